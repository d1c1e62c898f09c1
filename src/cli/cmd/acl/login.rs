//! `login`: exchanges an identity from elsewhere for a token of the cluster.

use serde_json::Value;

use super::{OutputFlags, oidc, token};
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext};
use crate::http_client::Client;
use tumen_dto::sign_in::{AuthMethodStub, LoginRequest};

/// Get a token by single sign-on (OIDC, JWT)
///
/// Prints a token of the cluster, which is valid for a limited time.
#[derive(Debug, clap::Args)]
pub struct LoginArgs {
    /// For methods of the type JWT: the signed token; `-` reads standard input
    login_token: Option<String>,
    /// Name of the auth method [default: the default method]
    #[arg(long)]
    method: Option<String>,
    /// Type of the auth method: `JWT` or `OIDC`
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,
    /// The same as the argument
    #[arg(long = "login-token", value_name = "JWT")]
    login_token_flag: Option<String>,
    /// For methods of the type OIDC: where this command waits for the browser. The method must allow
    /// `http://ADDRESS/oidc/callback`
    #[arg(long, value_name = "ADDRESS", default_value = "localhost:4649")]
    oidc_callback_addr: String,
    #[command(flatten)]
    output: OutputFlags,
}

pub fn login(ctx: &mut Ctx, args: &LoginArgs) -> CommandResult {
    // An old token would be refused.
    let mut general = args.output.general.clone();
    general.token = Some(String::new());
    let client = ctx.client(&general)?;
    let method = method(&client, args)?;
    let token = match method.kind.as_str() {
        "JWT" => with_jwt(ctx, &client, args, &method.name)?,
        _ => oidc::sign_in(ctx, &client, &method.name, &args.oidc_callback_addr)?,
    };
    if !args.output.format.is_set() {
        let (kind, name) = (&method.kind, &method.name);
        ctx.println(format!("Successfully logged in via {kind} and {name}\n"));
    }
    args.output.print(ctx, token, token::block)
}

/// The auth method that the flags select.
fn method(client: &Client, args: &LoginArgs) -> Result<AuthMethodStub, CommandError> {
    let call = client.get("/v1/acl/auth-methods");
    let methods: Vec<AuthMethodStub> = call.read().context("Error listing ACL auth methods")?;
    let kind = args.kind.as_deref();
    let is_kind =
        |method: &AuthMethodStub| kind.is_none_or(|k| method.kind.eq_ignore_ascii_case(k));
    let mut matching = methods.into_iter().filter(is_kind);
    let error = match &args.method {
        Some(name) => match matching.find(|method| method.name == *name) {
            Some(found) => return Ok(found),
            None => format!("There is no auth method {name} of this type"),
        },
        None => match matching.find(|method| method.default) {
            Some(found) => return Ok(found),
            None => "Must specify an auth method name and type, no default found".to_owned(),
        },
    };
    let error = match kind {
        Some(_) => error,
        None => error.trim_end_matches(" of this type").to_owned(),
    };
    Err(CommandError::new(error).hint("`tumen acl auth-method list` lists the auth methods."))
}

fn with_jwt(
    ctx: &mut Ctx,
    client: &Client,
    args: &LoginArgs,
    method: &str,
) -> Result<Value, CommandError> {
    let given = args.login_token.as_ref().or(args.login_token_flag.as_ref());
    let login_token = match given.map(String::as_str) {
        Some("-") => super::read_file(ctx, "-")?,
        Some(token) => token.to_owned(),
        None => {
            let text = "You need to provide a login token: the JWT, or - to read it from standard \
                        input";
            return Err(CommandError::usage(text));
        }
    };
    let request = LoginRequest {
        auth_method_name: method.to_owned(),
        login_token: login_token.trim().to_owned(),
    };
    let call = client.put_json("/v1/acl/login", &request);
    call.read().context("Error performing login")
}

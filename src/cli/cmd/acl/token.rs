//! `acl bootstrap` and `acl token …`

use std::time::Duration;

use serde_json::Value;

use super::{Listed, OutputFlags, read_file, time};
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::escape;
use crate::output::{Pairs, section, table};
use crate::values;
use tumen_dto::acl::{AclToken, AclTokenRole, BootstrapRequest};

commands! {
    /// `acl token …`
    Command {
        Create(CreateArgs) => create,
        Delete(DeleteArgs) => delete,
        Info(InfoArgs) => info,
        /// List tokens
        List(OutputFlags) => list,
        /// Show the token that is used
        #[command(name = "self")]
        Own(OutputFlags) => own,
        Update(UpdateArgs) => update,
    }
}

/// Create the first token, which permits everything
///
/// Keep its secret: it is needed to create others.
#[derive(Debug, clap::Args)]
pub struct BootstrapArgs {
    /// File with the secret of the token; `-` reads standard input [default: a new secret]
    file: Option<String>,
    #[command(flatten)]
    output: OutputFlags,
}

/// Create a token
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// File with the secret of the token, for -accessor; `-` reads standard input
    #[arg(requires = "accessor")]
    file: Option<String>,
    /// Accessor id of the token, whose secret is in the file [default: a new id and secret]
    #[arg(long, value_name = "ID", requires = "file")]
    accessor: Option<String>,
    /// Name of the token
    #[arg(long)]
    name: Option<String>,
    /// `client`, or `management` for a token that permits everything
    #[arg(long = "type", value_name = "TYPE", default_value = "client")]
    kind: String,
    /// Accepted for compatibility: there is only one region
    #[arg(long)]
    global: bool,
    /// How long the token is valid [default: without limit]
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    ttl: Option<Duration>,
    #[command(flatten)]
    rights: RightsFlags,
    #[command(flatten)]
    output: OutputFlags,
}

/// The policies and roles of a token.
#[derive(Debug, clap::Args)]
pub struct RightsFlags {
    /// Name of a policy; may be repeated
    #[arg(long, action = clap::ArgAction::Append)]
    policy: Vec<String>,
    /// Id of a role; may be repeated
    #[arg(long, value_name = "ID", action = clap::ArgAction::Append)]
    role_id: Vec<String>,
    /// Name of a role; may be repeated
    #[arg(long, value_name = "NAME", action = clap::ArgAction::Append)]
    role_name: Vec<String>,
}

impl RightsFlags {
    fn roles(&self) -> Vec<AclTokenRole> {
        let by_id = self.role_id.iter().map(|id| AclTokenRole {
            id: id.clone(),
            name: String::new(),
        });
        let by_name = self.role_name.iter().map(|name| AclTokenRole {
            id: String::new(),
            name: name.clone(),
        });
        by_id.chain(by_name).collect()
    }
}

/// Change a token
#[derive(Debug, clap::Args)]
pub struct UpdateArgs {
    /// Accessor id of the token
    accessor: String,
    /// New name
    #[arg(long)]
    name: Option<String>,
    /// New type: `client` or `management`
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,
    /// Accepted for compatibility: there is only one region
    #[arg(long = "global")]
    _global: bool,
    #[command(flatten)]
    rights: RightsFlags,
    #[command(flatten)]
    output: OutputFlags,
}

/// Delete a token
#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// Accessor id of the token
    accessor: String,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Show a token with its secret
#[derive(Debug, clap::Args)]
pub struct InfoArgs {
    /// Accessor id of the token
    accessor: String,
    #[command(flatten)]
    output: OutputFlags,
}

/// The lines about a token.
pub(super) fn block(object: Value) -> Result<String, serde_json::Error> {
    let token: AclToken = serde_json::from_value(object)?;
    let management = token.kind == "management";
    let mut pairs = Pairs::new()
        .with("Accessor ID", token.accessor_id)
        .with("Secret ID", token.secret_id.unwrap_or_default())
        .with("Name", token.name)
        .with("Type", token.kind)
        .with("Global", token.global.to_string())
        .with("Create Time", time(Some(token.create_time)))
        .with("Expiry Time", time(token.expiration_time))
        .with("Create Index", token.create_index.to_string())
        .with("Modify Index", token.modify_index.to_string());
    if management {
        pairs.add("Policies", "n/a");
        pairs.add("Roles", "n/a");
        return Ok(pairs.render());
    }
    pairs.add("Policies", format!("[{}]", token.policies.join(" ")));
    let mut roles = table(["ID", "Name"]);
    for role in token.roles {
        roles.row([role.id, role.name]);
    }
    let roles = if roles.is_empty() {
        "<none>".to_owned()
    } else {
        roles.render()
    };
    Ok(format!("{}\n{}", pairs.render(), section("Roles", &roles)))
}

pub fn bootstrap(ctx: &mut Ctx, args: &BootstrapArgs) -> CommandResult {
    let bootstrap_secret = match &args.file {
        Some(path) => read_file(ctx, path)?.trim().to_owned(),
        None => String::new(),
    };
    let client = ctx.client(&args.output.general)?;
    let request = BootstrapRequest { bootstrap_secret };
    let call = client.put_json("/v1/acl/bootstrap", &request);
    let token = call.read().context("Error bootstrapping")?;
    args.output.print(ctx, token, block)
}

fn create(ctx: &mut Ctx, args: &CreateArgs) -> CommandResult {
    let secret = args.file.as_ref().map(|path| read_file(ctx, path));
    let token = AclToken {
        accessor_id: args.accessor.clone().unwrap_or_default(),
        secret_id: secret.transpose()?.map(|text| text.trim().to_owned()),
        name: args.name.clone().unwrap_or_default(),
        kind: args.kind.clone(),
        global: args.global,
        expiration_ttl: args.ttl,
        policies: args.rights.policy.clone(),
        roles: args.rights.roles(),
        ..AclToken::default()
    };
    let client = ctx.client(&args.output.general)?;
    let call = client.put_json("/v1/acl/token", &token);
    let token = call.read().context("Error creating token")?;
    args.output.print(ctx, token, block)
}

fn update(ctx: &mut Ctx, args: &UpdateArgs) -> CommandResult {
    let client = ctx.client(&args.output.general)?;
    let path = format!("/v1/acl/token/{}", escape(&args.accessor));
    let mut token: AclToken = client.get(&path).read().context("Error fetching token")?;
    token.name = args.name.clone().unwrap_or(token.name);
    token.kind = args.kind.clone().unwrap_or(token.kind);
    if !args.rights.policy.is_empty() {
        token.policies = args.rights.policy.clone();
    }
    let roles = args.rights.roles();
    if !roles.is_empty() {
        token.roles = roles;
    }
    let call = client.put_json(&path, &token);
    let token = call.read().context("Error updating token")?;
    args.output.print(ctx, token, block)
}

fn delete(ctx: &mut Ctx, args: &DeleteArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    client
        .delete(format!("/v1/acl/token/{}", escape(&args.accessor)))
        .send()
        .context("Error deleting token")?;
    ctx.println(format!("Token {} successfully deleted", args.accessor));
    Ok(OK)
}

fn info(ctx: &mut Ctx, args: &InfoArgs) -> CommandResult {
    let client = ctx.client(&args.output.general)?;
    let call = client.get(format!("/v1/acl/token/{}", escape(&args.accessor)));
    let token = call.read().context("Error fetching token")?;
    args.output.print(ctx, token, block)
}

fn list(ctx: &mut Ctx, args: &OutputFlags) -> CommandResult {
    let tokens = Listed {
        path: "tokens",
        what: "ACL tokens",
        none: "No tokens found",
    };
    let columns = ["Name", "Type", "Global", "Accessor ID", "Expired"];
    let now = ctx.now();
    super::list(ctx, args, &tokens, columns, |token: AclToken| {
        let expired = token.expiration_time.is_some_and(|at| at.0.0 < now);
        let [global, expired] = [token.global, expired].map(|flag| flag.to_string());
        [token.name, token.kind, global, token.accessor_id, expired]
    })
}

fn own(ctx: &mut Ctx, args: &OutputFlags) -> CommandResult {
    let client = ctx.client(&args.general)?;
    if client.config.token.is_none() {
        let text = "No token present in the environment or set via the CLI flag";
        return Err(CommandError::new(text));
    }
    let call = client.get("/v1/acl/token/self");
    let token = call.read().context("Error fetching self token")?;
    args.print(ctx, token, block)
}

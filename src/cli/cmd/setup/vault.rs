//! `setup vault`: lets the tasks of a cluster log in to a Vault.

use std::path::{Path, PathBuf};

use hyper::{Method, StatusCode};
use serde_json::{Value, json};

use crate::api_config::{ApiConfig, GeneralFlags};
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::{ApiError, Client};
use crate::json;

/// The path of the auth method that agents use by default.
const METHOD: &str = "jwt-nomad";
/// The name of the role and of its policy.
const ROLE: &str = "nomad-workloads";

/// Set up a Vault for the tasks of this cluster
///
/// Creates the auth method `jwt-nomad`, which verifies the identities of tasks, and the role and policy
/// `nomad-workloads`, with which a job reads the secrets at and below `secret/NAMESPACE/JOB`. What
/// exists already is kept. Vault is found as its own program finds it: with VAULT_ADDR, VAULT_TOKEN,
/// VAULT_NAMESPACE and VAULT_CACERT.
#[derive(Debug, clap::Args)]
pub struct VaultArgs {
    /// URL at which Vault reads the cluster's public keys [default: that of the agent]
    #[arg(long, value_name = "URL")]
    jwks_url: Option<String>,
    /// Certificate of the CA that verifies this URL
    #[arg(long, value_name = "PATH")]
    jwks_ca_file: Option<PathBuf>,
    /// Path of the secrets engine (key-value, version 2)
    #[arg(long, value_name = "PATH", default_value = "secret")]
    kv_path: String,
    /// Delete the auth method with all its roles and tokens, and the policy
    #[arg(long)]
    destroy: bool,
    /// Only print what in the cluster still needs a Vault token instead of an identity
    #[arg(long, conflicts_with = "destroy")]
    check: bool,
    /// Do not ask
    #[arg(long = "y")]
    yes: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn vault(ctx: &mut Ctx, args: &VaultArgs) -> CommandResult {
    let cluster = ctx.client(&args.general)?;
    if args.check {
        let call = cluster.get("/v1/operator/upgrade-check/vault-workload-identity");
        let found: Value = call.read().context("Error checking the cluster")?;
        ctx.println(json::pretty(&found));
        return Ok(OK);
    }
    let vault = Vault::new(ctx)?;
    let address = &vault.client.config.address;
    let question = if args.destroy {
        format!("Delete the auth method {METHOD} and the policy {ROLE} from {address}?")
    } else {
        format!("Create the auth method {METHOD}, and the role and policy {ROLE} in {address}?")
    };
    let config = method_config(args, &cluster)?;
    if !args.yes && !ctx.confirm(&question)? {
        ctx.println("Nothing was changed.");
        return Ok(OK);
    }
    if args.destroy {
        vault.send(Method::DELETE, &format!("sys/auth/{METHOD}"), None)?;
        vault.send(Method::DELETE, &format!("sys/policies/acl/{ROLE}"), None)?;
        ctx.println(format!(
            "Deleted the auth method {METHOD} and the policy {ROLE}."
        ));
        return Ok(OK);
    }
    create(ctx, &vault, args.kv_path.trim_matches('/'), &config)?;
    ctx.println(format!(
        "\nAdd this to the configuration of every agent, and restart it:\n\n\
         vault {{\n  enabled = true\n  address = \"{address}\"\n{}}}",
        (vault.namespace.as_ref()).map_or(String::new(), |n| format!("  namespace = {n:?}\n"))
    ));
    Ok(OK)
}

/// Creates what is missing, so that it can go on after an error.
fn create(ctx: &mut Ctx, vault: &Vault, kv: &str, config: &Value) -> Result<(), CommandError> {
    let accessor = match vault.accessor()? {
        Some(accessor) => accessor,
        None => {
            let method = json!({"type": "jwt", "description": "Identities of tasks"});
            vault.send(Method::POST, &format!("sys/auth/{METHOD}"), Some(&method))?;
            ctx.println(format!("Created the auth method {METHOD}."));
            let missing = || CommandError::new(format!("Vault does not list {METHOD}"));
            vault.accessor()?.ok_or_else(missing)?
        }
    };
    let (policy, role) = (json!({"policy": policy(kv, &accessor)}), role());
    for (what, name, path, content) in [
        (
            "configuration of",
            METHOD,
            format!("auth/{METHOD}/config"),
            config,
        ),
        ("policy", ROLE, format!("sys/policies/acl/{ROLE}"), &policy),
        ("role", ROLE, format!("auth/{METHOD}/role/{ROLE}"), &role),
    ] {
        if vault.send(Method::GET, &path, None)?["data"].is_null() {
            vault.send(Method::POST, &path, Some(content))?;
            ctx.println(format!("Created the {what} {name}."));
        } else {
            ctx.println(format!("Kept the existing {what} {name}."));
        }
    }
    Ok(())
}

fn method_config(args: &VaultArgs, cluster: &Client) -> Result<Value, CommandError> {
    let own = || format!("{}/.well-known/jwks.json", cluster.config.url());
    let authority = args.jwks_ca_file.as_ref().map(|path| {
        let text = std::fs::read_to_string(path);
        text.map_err(|e| CommandError::new(format!("Error reading `{}`: {e}", path.display())))
    });
    Ok(json!({
        "jwks_url": args.jwks_url.clone().unwrap_or_else(own),
        "jwks_ca_pem": authority.transpose()?.unwrap_or_default(),
        "jwt_supported_algs": ["EdDSA", "RS256"],
        "default_role": ROLE,
    }))
}

/// Lets a job read its own secrets. `accessor` is that of the auth method.
fn policy(kv: &str, accessor: &str) -> String {
    let claim = |name: &str| format!("{{{{identity.entity.aliases.{accessor}.metadata.{name}}}}}");
    let own = format!("{}/{}", claim("nomad_namespace"), claim("nomad_job_id"));
    let rules = [
        (format!("{kv}/data/{own}"), "read"),
        (format!("{kv}/data/{own}/*"), "read"),
        (format!("{kv}/metadata/{own}/*"), "list"),
    ];
    let rule = |(path, right)| format!("path \"{path}\" {{\n  capabilities = [\"{right}\"]\n}}\n");
    rules.map(rule).concat()
}

fn role() -> Value {
    json!({
        "role_type": "jwt",
        "bound_audiences": ["vault.io"],
        "user_claim": "sub",
        "claim_mappings": {"nomad_namespace": "nomad_namespace", "nomad_job_id": "nomad_job_id"},
        "token_period": "30m",
        "token_policies": [ROLE],
    })
}

/// The API of the Vault that the environment names.
struct Vault {
    client: Client,
    token: String,
    namespace: Option<String>,
}

impl Vault {
    fn new(ctx: &Ctx) -> Result<Self, CommandError> {
        let env = |name: &str| (ctx.env)(name).filter(|value| !value.is_empty());
        let missing = |name: &str| CommandError::new(format!("{name} is not set"));
        env("VAULT_ADDR").ok_or_else(|| missing("VAULT_ADDR"))?;
        // Where `vault login` stores it.
        let stored = || std::fs::read_to_string(Path::new(&env("HOME")?).join(".vault-token")).ok();
        let token = env("VAULT_TOKEN").or_else(stored);
        let token = token.ok_or_else(|| missing("VAULT_TOKEN"))?;
        // The variables for the address and for TLS have the same names as Nomad's.
        let of_vault = |name: &str| match name.strip_prefix("NOMAD_") {
            Some("TOKEN" | "NAMESPACE" | "REGION" | "HTTP_AUTH") => None,
            Some(rest) => env(&format!("VAULT_{rest}")),
            None => env(name),
        };
        let config = ApiConfig::read(&GeneralFlags::default(), &of_vault)?;
        Ok(Self {
            client: Client::new(config, ctx.runtime.clone()),
            token: token.trim().to_owned(),
            namespace: env("VAULT_NAMESPACE"),
        })
    }

    /// The response; null if a read finds nothing.
    fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CommandError> {
        let mut call = self.client.call(method.clone(), format!("/v1/{path}"));
        call = call.header("X-Vault-Token", &self.token);
        if let Some(namespace) = &self.namespace {
            call = call.header("X-Vault-Namespace", namespace);
        }
        let call = call.body(body.map(Value::to_string).unwrap_or_default());
        match call.read() {
            Err(ApiError::Status { code, .. })
                if method == Method::GET && code == StatusCode::NOT_FOUND =>
            {
                Ok(Value::Null)
            }
            read => {
                read.map_err(|e| CommandError::new(format!("Error from Vault for {path}: {e}")))
            }
        }
    }

    /// The accessor of the auth method, if it exists.
    fn accessor(&self) -> Result<Option<String>, CommandError> {
        let methods = self.send(Method::GET, "sys/auth", None)?;
        let accessor = methods["data"][format!("{METHOD}/")]["accessor"].as_str();
        Ok(accessor.map(str::to_owned))
    }
}

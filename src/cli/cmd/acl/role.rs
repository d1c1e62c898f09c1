//! `acl role …`

use serde_json::Value;

use super::{Listed, OutputFlags};
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext};
use crate::http_client::escape;
use crate::output::Pairs;
use tumen_dto::acl::{AclRole, AclRolePolicy};

commands! {
    /// `acl role …`
    Command {
        Create(CreateArgs) => create,
        Delete(DeleteArgs) => delete,
        Info(InfoArgs) => info,
        /// List roles
        List(OutputFlags) => list,
        Update(UpdateArgs) => update,
    }
}

/// Create a role
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Name of the role
    #[arg(long)]
    name: Option<String>,
    /// Description of the role
    #[arg(long)]
    description: Option<String>,
    /// Name of a policy; may be repeated
    #[arg(long, action = clap::ArgAction::Append)]
    policy: Vec<String>,
    #[command(flatten)]
    output: OutputFlags,
}

/// Change a role
///
/// Policies are added to those that it has, unless -no-merge is given.
#[derive(Debug, clap::Args)]
pub struct UpdateArgs {
    /// Id of the role
    id: String,
    /// New name
    #[arg(long)]
    name: Option<String>,
    /// New description
    #[arg(long)]
    description: Option<String>,
    /// Name of a policy; may be repeated
    #[arg(long, action = clap::ArgAction::Append)]
    policy: Vec<String>,
    /// Replace everything with what is given
    #[arg(long)]
    no_merge: bool,
    #[command(flatten)]
    output: OutputFlags,
}

/// Delete a role
#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// Id of the role
    id: String,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Show a role
#[derive(Debug, clap::Args)]
pub struct InfoArgs {
    /// Id of the role
    id: String,
    /// Find the role by its name instead
    #[arg(long)]
    by_name: bool,
    #[command(flatten)]
    output: OutputFlags,
}

fn names(role: &AclRole) -> String {
    let names: Vec<&str> = role
        .policies
        .iter()
        .map(|policy| policy.name.as_str())
        .collect();
    names.join(",")
}

fn links(names: &[String]) -> impl Iterator<Item = AclRolePolicy> {
    names
        .iter()
        .map(|name| AclRolePolicy { name: name.clone() })
}

fn block(object: Value) -> Result<String, serde_json::Error> {
    let role: AclRole = serde_json::from_value(object)?;
    let policies = names(&role);
    let pairs = Pairs::new()
        .with("ID", role.id)
        .with("Name", role.name)
        .with("Description", role.description)
        .with("Policies", policies)
        .with("Create Index", role.create_index.to_string())
        .with("Modify Index", role.modify_index.to_string());
    Ok(pairs.render())
}

fn create(ctx: &mut Ctx, args: &CreateArgs) -> CommandResult {
    let role = AclRole {
        name: args.name.clone().unwrap_or_default(),
        description: args.description.clone().unwrap_or_default(),
        policies: links(&args.policy).collect(),
        ..AclRole::default()
    };
    let client = ctx.client(&args.output.general)?;
    let call = client.put_json("/v1/acl/role", &role);
    let role = call.read().context("Error creating ACL role")?;
    args.output.print(ctx, role, block)
}

fn update(ctx: &mut Ctx, args: &UpdateArgs) -> CommandResult {
    let client = ctx.client(&args.output.general)?;
    let path = format!("/v1/acl/role/{}", escape(&args.id));
    let known: AclRole = client.get(&path).read().context("Error reading ACL role")?;
    let mut role = AclRole {
        id: args.id.clone(),
        ..AclRole::default()
    };
    if !args.no_merge {
        role = known;
    }
    role.name = args.name.clone().unwrap_or(role.name);
    role.description = args.description.clone().unwrap_or(role.description);
    for policy in links(&args.policy) {
        if !role.policies.contains(&policy) {
            role.policies.push(policy);
        }
    }
    let call = client.put_json(&path, &role);
    let role = call.read().context("Error updating ACL role")?;
    args.output.print(ctx, role, block)
}

fn delete(ctx: &mut Ctx, args: &DeleteArgs) -> CommandResult {
    let kind = ("role", "ACL role");
    super::delete(ctx, &args.general, kind, &args.id)
}

fn info(ctx: &mut Ctx, args: &InfoArgs) -> CommandResult {
    let client = ctx.client(&args.output.general)?;
    let path = if args.by_name {
        format!("/v1/acl/role/name/{}", escape(&args.id))
    } else {
        format!("/v1/acl/role/{}", escape(&args.id))
    };
    let role = client.get(path).read().context("Error reading ACL role")?;
    args.output.print(ctx, role, block)
}

fn list(ctx: &mut Ctx, args: &OutputFlags) -> CommandResult {
    let roles = Listed {
        path: "roles",
        what: "ACL roles",
        none: "No ACL roles found",
    };
    let columns = ["ID", "Name", "Description", "Policies"];
    super::list(ctx, args, &roles, columns, |role: AclRole| {
        let policies = names(&role);
        [role.id, role.name, role.description, policies]
    })
}

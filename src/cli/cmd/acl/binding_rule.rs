//! `acl binding-rule …`

use serde_json::Value;

use super::{Listed, OutputFlags, time};
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandResult, ErrorContext};
use crate::http_client::escape;
use crate::output::Pairs;
use tumen_dto::sign_in::{BindingRule, BindingRuleStub};

commands! {
    /// `acl binding-rule …`
    Command {
        Create(CreateArgs) => create,
        Delete(DeleteArgs) => delete,
        Info(InfoArgs) => info,
        /// List binding rules
        List(OutputFlags) => list,
        Update(UpdateArgs) => update,
    }
}

/// Give a role or policy to those who sign in with an auth method
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Name of the auth method
    #[arg(long, value_name = "NAME")]
    auth_method: Option<String>,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    output: OutputFlags,
}

/// Change a binding rule
///
/// What is not given stays as it is.
#[derive(Debug, clap::Args)]
pub struct UpdateArgs {
    /// Id of the rule
    id: String,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    output: OutputFlags,
}

/// The settings of a binding rule.
#[derive(Debug, clap::Args)]
struct Settings {
    /// Description of the rule
    #[arg(long)]
    description: Option<String>,
    /// Whom it is for, such as 'admins in list.groups' [default: everybody]
    #[arg(long, value_name = "EXPRESSION")]
    selector: Option<String>,
    /// `role`, `policy`, or `management` for tokens that permit everything
    #[arg(long, value_name = "TYPE")]
    bind_type: Option<String>,
    /// Name of the role or policy, which may contain '${value.NAME}'
    #[arg(long, value_name = "NAME")]
    bind_name: Option<String>,
}

impl Settings {
    fn rule(&self) -> BindingRule {
        let text = |flag: &Option<String>| flag.clone().unwrap_or_default();
        BindingRule {
            bind_name: text(&self.bind_name),
            bind_type: text(&self.bind_type),
            description: text(&self.description),
            selector: text(&self.selector),
            ..BindingRule::default()
        }
    }
}

/// Delete a binding rule
#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// Id of the rule
    id: String,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Show a binding rule
#[derive(Debug, clap::Args)]
pub struct InfoArgs {
    /// Id of the rule
    id: String,
    #[command(flatten)]
    output: OutputFlags,
}

fn block(object: Value) -> Result<String, serde_json::Error> {
    let rule: BindingRule = serde_json::from_value(object)?;
    let pairs = Pairs::new()
        .with("ID", rule.id)
        .with("Description", rule.description)
        .with("Auth Method", rule.auth_method)
        .with("Selector", format!("{:?}", rule.selector))
        .with("Bind Type", rule.bind_type)
        .with("Bind Name", rule.bind_name)
        .with("Create Time", time(Some(rule.create_time)))
        .with("Modify Time", time(Some(rule.modify_time)))
        .with("Create Index", rule.create_index.to_string())
        .with("Modify Index", rule.modify_index.to_string());
    Ok(pairs.render())
}

fn create(ctx: &mut Ctx, args: &CreateArgs) -> CommandResult {
    let rule = BindingRule {
        auth_method: args.auth_method.clone().unwrap_or_default(),
        ..args.settings.rule()
    };
    let client = ctx.client(&args.output.general)?;
    let call = client.put_json("/v1/acl/binding-rule", &rule);
    let rule = call.read().context("Error creating ACL binding rule")?;
    args.output.print(ctx, rule, block)
}

fn update(ctx: &mut Ctx, args: &UpdateArgs) -> CommandResult {
    let client = ctx.client(&args.output.general)?;
    let path = format!("/v1/acl/binding-rule/{}", escape(&args.id));
    let call = client.put_json(&path, &args.settings.rule());
    let rule = call.read().context("Error updating ACL binding rule")?;
    args.output.print(ctx, rule, block)
}

fn delete(ctx: &mut Ctx, args: &DeleteArgs) -> CommandResult {
    let kind = ("binding-rule", "ACL binding rule");
    super::delete(ctx, &args.general, kind, &args.id)
}

fn info(ctx: &mut Ctx, args: &InfoArgs) -> CommandResult {
    let client = ctx.client(&args.output.general)?;
    let call = client.get(format!("/v1/acl/binding-rule/{}", escape(&args.id)));
    let rule = call.read().context("Error reading ACL binding rule")?;
    args.output.print(ctx, rule, block)
}

fn list(ctx: &mut Ctx, args: &OutputFlags) -> CommandResult {
    let rules = Listed {
        path: "binding-rules",
        what: "ACL binding rules",
        none: "No ACL binding rules found",
    };
    let columns = ["ID", "Description", "Auth Method"];
    super::list(ctx, args, &rules, columns, |rule: BindingRuleStub| {
        [rule.id, rule.description, rule.auth_method]
    })
}

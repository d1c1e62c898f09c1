//! The pages of tokens. A secret is only on the page that follows the creation of its token.

use maud::{Markup, html};
use serde_json::json;

use super::format::{ago, or_dash, span};
use super::settings::{TOKENS, delete, view};
use super::{
    Action, Column, Command, Field, PageError, PageRequest, Source, Table, View, actions, paged,
    text,
};
use tumen_model::Timestamp;
use tumen_model::acl::AclToken;
use tumen_rpc::read;

/// `/ui/tokens`
pub(crate) async fn tokens(source: &Source, request: &PageRequest) -> Result<View, PageError> {
    if !source.ui.agent.info().acl_enabled {
        let command = Command::new("operator secure");
        let note = html! { p.empty { "Access is not controlled. To change that: " (command) } };
        return Ok(view("Tokens", html! {}, note));
    }
    let paged = paged(source.read(read::acl_tokens()).await?.value, request);
    let policies = source.read(read::acl_policies()).await?.value;
    let policies = policies.into_iter().map(|policy| policy.name);
    let roles = source.read(read::acl_roles()).await?.value;
    let roles = roles.into_iter().map(|role| role.name);
    let create = create(policies.collect(), roles.collect());
    let list = html! { (table(&paged.rows, source.now())) (paged.links) };
    Ok(view("Tokens", actions(TOKENS, &[create]), list))
}

fn create(policies: Vec<String>, roles: Vec<String>) -> Action {
    let mut command = Command::new("acl token create")
        .field(" -name=", "/Name", "NAME")
        .field(" -type=", "/Type", "TYPE");
    if !policies.is_empty() {
        command = command.optional(" -policy=", "/Policies", "POLICY");
    }
    if !roles.is_empty() {
        command = command.optional(" -role-name=", "/Roles", "ROLE");
    }
    let command = command.optional(" -ttl=", "/ExpirationTTL", "DURATION");
    let about = if policies.is_empty() {
        "A client token needs a policy, and there is none yet: tumen acl policy apply writes one."
    } else {
        "A client token needs a policy or a role. The next page shows its secret, once."
    };
    let types = [
        ("client", "client: what its policies permit"),
        ("management", "management: everything"),
    ];
    let types = types.map(|(value, label)| (value.to_string(), label.to_string()));
    Action::put("Create", "/v1/acl/token".into(), json!({}), command)
        .about(about.to_string())
        .field(Field::text("/Name", "Name"))
        .field(Field::one_of("/Type", "Type", types.into()))
        .field(Field::any_of("/Policies", "Policies", policies))
        .field(Field::any_of("/Roles", "Roles", roles))
        .field(Field::text("/ExpirationTTL", "Valid for, such as 8h").optional())
}

/// The page after a token was created.
pub(crate) fn created_token(name: &str, secret: &str) -> View {
    let content = html! {
        p.crumb { a href=(TOKENS) { "Tokens" } }
        h1 { "Token " (name) " was created" }
        div.why.wait data-address=(TOKENS) {
            p { b { "Copy its secret now. No page shows it again." } }
            p #secret { (Command::shell(secret)) }
            p { "It signs in to these pages. Commands take it from the environment:" }
            p { (Command::shell("export NOMAD_TOKEN=").text(secret)) }
        }
        p { a href=(TOKENS) { "Back to the tokens" } }
    };
    View::new("settings", "New token").part("token", content)
}

fn table(tokens: &[AclToken], now: Timestamp) -> Markup {
    const COLUMNS: [Column; 6] = [
        text("Name"),
        text("Accessor"),
        text("Policies and roles"),
        text("Created"),
        text("Valid for"),
        text("Actions"),
    ];
    let mut table = Table::new(&COLUMNS, "No tokens.");
    for token in tokens {
        let id = token.accessor;
        let roles = token.roles.iter().map(|role| &role.name);
        let rights: Vec<_> = token
            .policies
            .iter()
            .chain(roles)
            .map(String::as_str)
            .collect();
        let cells = vec![
            or_dash(&token.name),
            html! { code { (id) } },
            html! { @if token.management { "management" } @else { (rights.join(", ")) } },
            ago(now, token.create_time),
            html! { @if token.expires.is_set() { (span(token.expires.since(now))) } @else { "unlimited" } },
            delete(
                TOKENS,
                format!("/v1/acl/token/{id}"),
                Command::new("acl token delete").arg(id),
                format!(
                    "Whoever uses the token {:?} loses its rights at once.",
                    token.name
                ),
            ),
        ];
        table.row(format!("token-{id}"), "", cells);
    }
    table.render()
}

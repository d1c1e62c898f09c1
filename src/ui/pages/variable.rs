//! The pages of variables. Their values are in a page only after the viewer has asked for them.

use maud::html;
use serde_json::json;

use super::format::{ago, encoded};
use super::{
    Action, Column, Command, Field, PageError, PageRequest, Source, Table, View, actions, filter,
    is_chosen, namespace_of, paged, passes, text,
};
use tumen_model::VariableMeta;
use tumen_rpc::read;

/// The field with the value of an item.
const VALUE: &str = "/Items/{key}";

/// `/ui/variables`
pub(crate) async fn variables(source: &Source, request: &PageRequest) -> Result<View, PageError> {
    const COLUMNS: [Column; 5] = [
        text("Path"),
        text("Namespace"),
        text("Created"),
        text("Modified"),
        text("Lock"),
    ];
    let read = read::variables(None, String::new());
    let mut all = source.read(read).await?.value;
    let namespace = encoded(namespace_of(request).as_str());
    let target = format!("/v1/var/{{name}}?cas=0&namespace={namespace}");
    let command = Command::new("var put")
        .namespace(&namespace_of(request))
        .field(" ", "name", "PATH");
    let create = Action::put("Create", target, json!({}), item_argument(command));
    let create = with_item(create.field(Field::text("name", "Path")));
    let head = html! {
        h1 { "Variables " span.count { (all.len()) } }
        (filter("/ui/variables", request, &[], all.iter().map(|v| &v.namespace)))
    };
    all.retain(|v| is_chosen(request, &v.namespace) && passes(request, &[&v.path], ""));
    let paged = paged(all, request);
    let now = source.now();
    let mut table = Table::new(&COLUMNS, "No variables.");
    for v in &paged.rows {
        let cells = vec![
            html! { a href=(address(v)) { code { (v.path) } } },
            html! { (v.namespace) },
            ago(now, v.create_time),
            ago(now, v.modify_time),
            html! { @if v.lock.is_some() { "locked" } },
        ];
        table.row("", "", cells);
    }
    Ok(View::new("variables", "Variables")
        .part("head", head)
        .part("actions", actions("/ui/variables", &[create]))
        .part("variables", html! { (table.render()) (paged.links) }))
}

fn address(meta: &VariableMeta) -> String {
    format!(
        "/ui/variables/{}?namespace={}",
        encoded(&meta.path),
        encoded(meta.namespace.as_str())
    )
}

fn with_item(action: Action) -> Action {
    action
        .field(Field::text("key", "Key"))
        .field(Field::lines(VALUE, "Value").optional())
}

fn item_argument(command: Command) -> Command {
    command
        .field(" ", "key", "KEY")
        .text("=")
        .optional("", VALUE, "VALUE")
}

/// `/ui/variables/<path>`
pub(crate) async fn variable(
    source: &Source,
    path: &str,
    request: &PageRequest,
) -> Result<View, PageError> {
    const COLUMNS: [Column; 2] = [text("Key"), text("Value")];
    let read = read::variable(namespace_of(request), path.to_string());
    let Some(variable) = source.read(read).await?.value else {
        return Err(PageError::NotFound(format!(
            "There is no variable `{path}`."
        )));
    };
    let (meta, is_shown) = (&variable.meta, request.text("show") == "true");
    let mut table = Table::new(&COLUMNS, "No items.");
    for (key, value) in &variable.items.0 {
        let value =
            html! { @if is_shown { pre.value { (value) } } @else { span.soft { "hidden" } } };
        table.row("", "", vec![html! { code { (key) } }, value]);
    }
    let namespace = encoded(meta.namespace.as_str());
    let target = format!(
        "/v1/var/{}?namespace={namespace}&cas={}",
        encoded(path),
        meta.modify_index
    );
    let command = |words| Command::new(words).namespace(&meta.namespace).arg(path);
    let delete = Action::put("Delete", target.clone(), json!({}), command("var purge"))
        .delete()
        .then("/ui/variables")
        .ends(format!("This deletes {path} with all its items."));
    let shown = format!("{}&show=true", address(meta));
    // Its form has all values, since a write replaces all items.
    let set = is_shown.then(|| {
        with_item(Action::put(
            "Set an item",
            target,
            json!({"Items": variable.items.0}),
            item_argument(command("var get -out=json").text(" | tumen var put -in=json -")),
        ))
    });
    let content = html! {
        p.crumb { a href="/ui/variables" { "Variables" } " / " (meta.namespace) }
        h1 {
            (path) " "
            @if is_shown { a.button href=(address(meta)) { "Hide values" } }
            @else { a.button href=(shown) { "Show and edit values" } }
        }
        (actions(&shown, &Vec::from_iter(set.into_iter().chain([delete]))))
        (table.render())
    };
    Ok(View::new("variables", path).part("variable", content))
}

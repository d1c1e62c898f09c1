//! Buttons that change something. Each sends a form that stands for a request to the API.

use maud::{Markup, html};
use serde_json::Value;

use crate::http::dto::page::ACT;

/// Something that the viewer can do with the object of a page.
pub(super) struct Action {
    title: &'static str,
    /// What it ends or deletes. The viewer has to confirm such an action.
    ends: Option<String>,
    method: &'static str,
    /// The path of the request, with its query.
    target: String,
    body: Value,
    /// The command that does the same.
    command: String,
    /// Fields that the viewer fills in: their places in the body, as JSON pointers, and their labels.
    fields: Vec<(String, String)>,
}

impl Action {
    pub(super) fn put(title: &'static str, target: String, body: Value, command: String) -> Self {
        Self {
            title,
            ends: None,
            method: "PUT",
            target,
            body,
            command,
            fields: Vec::new(),
        }
    }

    /// The same request with the method DELETE.
    pub(super) fn delete(self) -> Self {
        Self {
            method: "DELETE",
            ..self
        }
    }

    /// The viewer fills in these fields.
    pub(super) fn fields(self, fields: Vec<(String, String)>) -> Self {
        Self { fields, ..self }
    }

    /// The viewer fills in a field: a JSON pointer, `name` for `{name}` in the target, or `key` for
    /// `{key}` in pointers.
    pub(super) fn field(mut self, name: &str, label: &str) -> Self {
        self.fields.push((name.to_string(), label.to_string()));
        self
    }

    /// The viewer has to confirm it.
    pub(super) fn ends(self, what: String) -> Self {
        Self {
            ends: Some(what),
            ..self
        }
    }

    /// The form; `back`: the page that follows.
    fn form(&self, back: &str, button: Markup) -> Markup {
        html! {
            form method="post" action=(ACT) {
                input type="hidden" name="method" value=(self.method);
                input type="hidden" name="target" value=(self.target);
                input type="hidden" name="body" value=(self.body);
                input type="hidden" name="back" value=(back);
                @for (pointer, label) in &self.fields {
                    label { (label) " " input name=(pointer) autocomplete="off" required[!pointer.starts_with('/')]; }
                }
                (button)
            }
        }
    }
}

/// The buttons of a page at the address `back`.
pub(super) fn actions(back: &str, all: &[Action]) -> Markup {
    html! {
        @if !all.is_empty() {
            div.actions {
                @for action in all {
                    @if action.ends.is_none() && action.fields.is_empty() {
                        (action.form(back, html! { button title=(action.command) { (action.title) } }))
                    } @else {
                        details {
                            summary { (action.title) "…" }
                            @if let Some(what) = &action.ends { p { (what) } }
                            p { code { (action.command) } }
                            (action.form(back, html! {
                                button.danger[action.ends.is_some()] { (action.title) }
                            }))
                        }
                    }
                }
            }
        }
    }
}

/// The page after a request that was refused.
pub(super) fn refused(error: &str, back: &str) -> Markup {
    html! {
        h1 { "This was not done" }
        p.warning role="alert" { (error) }
        p { a href=(super::sign_in::target(back)) { "Back" } }
    }
}

//! Buttons that change something. Each sends a form that stands for a request to the API.

use maud::{Markup, html};
use serde_json::Value;

use super::command::Command;
use super::field::Field;
use super::layout::content_hash;
use tumen_dto::page::ACT;

/// The id of the note that a page shows after an action.
pub(super) const DONE: &str = "done";

/// Something that the viewer can do with the object of a page.
pub(super) struct Action {
    title: String,
    /// What it does. The viewer has to confirm an action that has such a text.
    about: Option<String>,
    /// Whether it ends or deletes something.
    is_dangerous: bool,
    /// The hidden fields that describe the request; see `http::page_form`.
    request: Vec<(&'static str, String)>,
    method: &'static str,
    /// The path of the request, with its query.
    target: String,
    /// The command that does the same.
    command: Command,
    fields: Vec<Field>,
    /// The page that follows, if it is not the one with the button.
    next: Option<&'static str>,
}

impl Action {
    pub(super) fn put(title: &str, target: String, body: Value, command: Command) -> Self {
        Self {
            title: title.to_string(),
            about: None,
            is_dangerous: false,
            request: vec![("body", body.to_string())],
            method: "PUT",
            target,
            command,
            fields: Vec::new(),
            next: None,
        }
    }

    /// The same request with the method DELETE.
    pub(super) fn delete(self) -> Self {
        Self {
            method: "DELETE",
            ..self
        }
    }

    /// The request is made for each running allocation of a list in the API, whose id replaces
    /// `{alloc}` in the target.
    pub(super) fn for_each(mut self, allocations: String) -> Self {
        self.request.push(("each", allocations));
        self
    }

    /// The request is refused if its target exists.
    pub(super) fn only_new(mut self) -> Self {
        self.request.push(("new", "true".to_string()));
        self
    }

    /// Leads to another page, because the object of this one is gone.
    pub(super) fn then(self, next: &'static str) -> Self {
        Self {
            next: Some(next),
            ..self
        }
    }

    pub(super) fn field(mut self, field: Field) -> Self {
        self.fields.push(field);
        self
    }

    /// Says what it does.
    pub(super) fn about(self, what: String) -> Self {
        Self {
            about: Some(what),
            ..self
        }
    }

    /// Says what it ends or deletes.
    pub(super) fn ends(self, what: String) -> Self {
        Self {
            is_dangerous: true,
            ..self.about(what)
        }
    }

    /// Whether a single click does it.
    fn is_direct(&self) -> bool {
        self.about.is_none() && self.fields.is_empty()
    }

    /// Lets a live update find the element, so that an open form never turns into another action.
    fn id(&self) -> String {
        let identity = html! { (self.title) (self.target) (self.command) };
        format!("action-{}", content_hash(&identity.0))
    }

    /// The hidden fields; `back`: the page that follows.
    fn hidden(&self, back: &str) -> Markup {
        html! {
            input type="hidden" name="method" value=(self.method);
            input type="hidden" name="target" value=(self.target);
            @for (name, value) in &self.request { input type="hidden" name=(name) value=(value); }
            input type="hidden" name="back" value={ (self.next.unwrap_or(back)) "#" (DONE) };
        }
    }

    fn render(&self, back: &str) -> Markup {
        let id = self.id();
        html! {
            @if self.is_direct() {
                form id=(id) method="post" action=(ACT) { (self.hidden(back)) button { (self.title) } }
            } @else {
                details id=(id) name="action" {
                    summary { (self.title) "…" }
                    form.panel method="post" action=(ACT) aria-label=(self.title) {
                        (self.hidden(back))
                        @if let Some(what) = &self.about { p { (what) } }
                        @for field in &self.fields { (field) }
                        button class=(if self.is_dangerous { "danger" } else { "main" }) { (self.title) }
                        div.same { span.soft { "The same in a terminal" } (self.command) }
                    }
                }
            }
        }
    }
}

/// The buttons of a page at the address `back`.
pub(super) fn actions(back: &str, all: &[Action]) -> Markup {
    let direct: Vec<_> = all.iter().filter(|action| action.is_direct()).collect();
    html! {
        @if !all.is_empty() {
            div.actions {
                @for action in all { (action.render(back)) }
                @if !direct.is_empty() {
                    details.quiet name="action" {
                        summary { @if direct.len() == 1 { "Command…" } @else { "Commands…" } }
                        div.panel {
                            @for action in direct {
                                div { span.soft { "“" (action.title) "” in a terminal" } (action.command) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// The page after a request that failed.
pub(super) fn refused(error: &str, back: &str) -> Markup {
    let back = back.split('#').next().unwrap_or_default();
    html! {
        h1 { "This was not done" }
        p.warning role="alert" { (error) }
        p { a href=(super::sign_in::target(back)) { "Back" } }
    }
}

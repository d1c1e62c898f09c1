//! The commands that pages offer to copy. Whatever users have named is quoted for the shell.

use std::fmt::Display;

use maud::{Markup, Render, html};

use tumen_model::Namespace;
pub(super) use tumen_model::text::shell_word as quoted;

/// A line for the shell. Add flags before arguments.
#[derive(Clone)]
pub(super) struct Command(Vec<Piece>);

#[derive(Clone)]
enum Piece {
    /// Text in the syntax of the shell.
    Text(String),
    /// The script writes each value of a form's field here, after `before`.
    Field {
        before: String,
        name: String,
        placeholder: &'static str,
        /// Whether the piece is left out while the field is empty.
        optional: bool,
    },
}

impl Command {
    /// `tumen` with these words.
    pub(super) fn new(words: &str) -> Self {
        Self::shell("tumen ").text(words)
    }

    /// A line that starts with another program.
    pub(super) fn shell(text: &str) -> Self {
        Self(Vec::new()).text(text)
    }

    /// Appends text without quoting it.
    pub(super) fn text(mut self, text: &str) -> Self {
        self.0.push(Piece::Text(text.to_string()));
        self
    }

    pub(super) fn flag(self, name: &str, value: impl Display) -> Self {
        self.text(&format!(" -{name}={}", quoted(&value.to_string())))
    }

    /// The flag of a namespace, unless that is the default one.
    pub(super) fn namespace(self, namespace: &Namespace) -> Self {
        if *namespace == Namespace::default() {
            return self;
        }
        self.flag("namespace", namespace)
    }

    /// Appends an argument; after `--` if it looks like a flag.
    pub(super) fn arg(mut self, value: impl Display) -> Self {
        const END_OF_FLAGS: &str = " --";
        let value = value.to_string();
        let ends_flags = |piece: &Piece| matches!(piece, Piece::Text(text) if text == END_OF_FLAGS);
        if value.starts_with('-') && !self.0.iter().any(ends_flags) {
            self = self.text(END_OF_FLAGS);
        }
        self.text(&format!(" {}", quoted(&value)))
    }

    /// Appends `before` and the value of the field `name`.
    pub(super) fn field(self, before: &str, name: &str, placeholder: &'static str) -> Self {
        self.filled(before, name, placeholder, false)
    }

    /// Like [`field`](Self::field), but nothing while the field is empty.
    pub(super) fn optional(self, before: &str, name: &str, placeholder: &'static str) -> Self {
        self.filled(before, name, placeholder, true)
    }

    fn filled(
        mut self,
        before: &str,
        name: &str,
        placeholder: &'static str,
        optional: bool,
    ) -> Self {
        self.0.push(Piece::Field {
            before: before.to_string(),
            name: name.to_string(),
            placeholder,
            optional,
        });
        self
    }
}

impl Render for Command {
    fn render(&self) -> Markup {
        html! {
            span.command {
                code {
                    @for piece in &self.0 {
                        @match piece {
                            Piece::Text(text) => (text),
                            Piece::Field { before, name, placeholder, optional } => {
                                var data-field=(name) data-before=(before) data-own
                                    data-placeholder=[(!optional).then_some(placeholder)] { (before) (placeholder) }
                            },
                        }
                    }
                }
                button.copy type="button" { "Copy" }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(command: Command, expected: &str) {
        let shown = command.render().into_string();
        assert!(
            shown.contains(&format!("<code>{expected}</code>")),
            "{shown}"
        );
    }

    #[test]
    fn names_stay_one_argument() {
        let stop = || Command::new("job stop");
        check(
            stop().namespace(&"default".into()).arg("web"),
            "tumen job stop web",
        );
        check(
            stop().namespace(&"team".into()).arg("a;$(b)"),
            "tumen job stop -namespace=team 'a;$(b)'",
        );
        check(
            stop().arg("it's<").arg(""),
            r"tumen job stop 'it'\''s&lt;' ''",
        );
        check(
            stop().arg("-purge").arg("-x"),
            "tumen job stop -- -purge -x",
        );
    }
}

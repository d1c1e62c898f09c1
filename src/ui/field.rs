//! The fields that the viewer fills in before an action.

use maud::{Markup, Render, html};

/// A field with its label.
pub(super) struct Field {
    /// Its place in the body of the request as a JSON pointer, `name` for `{name}` in the target, or
    /// `key` for `{key}` in pointers.
    name: String,
    label: String,
    kind: Kind,
    value: String,
    required: bool,
}

enum Kind {
    Text,
    Lines,
    Number,
    /// Values with their labels.
    OneOf(Vec<(String, String)>),
    AnyOf(Vec<String>),
}

impl Field {
    /// A line of text, which must not be empty.
    pub(super) fn text(name: &str, label: &str) -> Self {
        Self {
            name: name.to_string(),
            label: label.to_string(),
            kind: Kind::Text,
            value: String::new(),
            required: true,
        }
    }

    /// Text of several lines.
    pub(super) fn lines(name: &str, label: &str) -> Self {
        Self {
            kind: Kind::Lines,
            ..Self::text(name, label)
        }
    }

    /// A whole number that is not negative.
    pub(super) fn number(name: &str, label: &str, value: u64) -> Self {
        Self {
            kind: Kind::Number,
            ..Self::text(name, label).value(&value.to_string())
        }
    }

    /// A choice of one value, at first the first. `options`: values with their labels.
    pub(super) fn one_of(name: &str, label: &str, options: Vec<(String, String)>) -> Self {
        Self {
            kind: Kind::OneOf(options),
            ..Self::text(name, label)
        }
    }

    /// A choice of any number of values.
    pub(super) fn any_of(name: &str, label: &str, options: Vec<String>) -> Self {
        Self {
            kind: Kind::AnyOf(options),
            ..Self::text(name, label)
        }
    }

    /// What the field contains at first.
    pub(super) fn value(self, value: &str) -> Self {
        Self {
            value: value.to_string(),
            ..self
        }
    }

    pub(super) fn optional(self) -> Self {
        Self {
            required: false,
            ..self
        }
    }
}

impl Render for Field {
    fn render(&self) -> Markup {
        let Self {
            name,
            value,
            required,
            ..
        } = self;
        let label = html! { span { (self.label) @if !required { span.soft { " (optional)" } } } };
        html! {
            @match &self.kind {
                Kind::Text => label {
                    (label) input name=(name) value=(value) autocomplete="off" spellcheck="false" required[*required];
                },
                Kind::Lines => label {
                    (label) textarea name=(name) rows="3" spellcheck="false" required[*required] { (value) }
                },
                Kind::Number => label {
                    (label) input type="number" min="0" name=(name) value=(value) required[*required];
                },
                Kind::OneOf(options) => label {
                    (label) select name=(name) { @for (value, text) in options { option value=(value) { (text) } } }
                },
                Kind::AnyOf(options) => @if !options.is_empty() {
                    fieldset {
                        legend { (label) }
                        @for value in options { label { input type="checkbox" name=(name) value=(value); " " (value) } }
                    }
                },
            }
        }
    }
}

/// `key` as a part of a JSON pointer.
pub(super) fn pointer_part(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}

//! `-json` and `-t`: prints the API's data as indented JSON, or through a template.

use serde::Serialize;
use serde_json::Value;

use super::error::CommandError;
use super::template;

/// The flags that print the API's data instead of a table.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct FormatFlags {
    /// Print the API's JSON
    #[arg(long)]
    pub json: bool,
    /// Print the API's data through a Go template, such as '{{range .}}{{.ID}}{{end}}'
    #[arg(long = "t")]
    template: Option<String>,
}

impl FormatFlags {
    /// Whether either flag is given.
    pub fn is_set(&self) -> bool {
        self.json || self.template().is_some()
    }

    /// The template, unless it is empty.
    pub fn template(&self) -> Option<&str> {
        self.template.as_deref().filter(|t| !t.is_empty())
    }

    /// Formats the data according to the flags.
    pub fn render(&self, data: &Value) -> Result<String, CommandError> {
        match self.template() {
            Some(_) if self.json => Err(CommandError::new(
                "Both json and template formatting are not allowed",
            )),
            Some(text) => template::render(text, data)
                .map_err(|e| CommandError::new(format!("Error formatting the data: {e}"))),
            None => Ok(pretty(data)),
        }
    }
}

/// JSON with an indentation of four spaces.
pub fn pretty(data: &impl Serialize) -> String {
    let mut out = Vec::new();
    let formatter = serde_json::ser::PrettyFormatter::with_indent(b"    ");
    let mut to = serde_json::Serializer::with_formatter(&mut out, formatter);
    data.serialize(&mut to)
        .expect("the API's types have text keys");
    escape_controls(&String::from_utf8(out).expect("JSON is UTF-8"))
}

/// Escapes the control characters that JSON permits in strings, which would not be printed.
pub fn escape_controls(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for c in json.chars() {
        match c {
            '\x7f'..='\u{9f}' => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => out.push(c),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_json_keeps_every_character() {
        let value = Value::from("\x1b[2J\r\x7f\u{9b}é");
        let printed = crate::style::plain(&pretty(&value));
        assert_eq!(serde_json::from_str::<Value>(&printed).unwrap(), value);
    }
}

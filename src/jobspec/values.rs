//! Reads HCL files that have no schema here, such as the specification of a variable.

use hcl_edit::Span as _;
use hcl_edit::structure::{Body, Structure};
use serde_json::{Map, Value as Json};

use super::diag::limited;
use super::eval::Eval;
use super::scope::Scope;
use super::{Diagnostic, NoHostAccess, Source, syntax};

/// Evaluates a file: arguments become values, and blocks without labels become objects.
pub fn values(source: &Source) -> Result<Map<String, Json>, Vec<Diagnostic>> {
    let body = syntax::parse(source)?;
    let mut eval = Eval::new(source, &NoHostAccess);
    let values = object(&mut eval, &body);
    if eval.diags.iter().any(Diagnostic::is_error) {
        return Err(limited(eval.diags));
    }
    Ok(values)
}

fn object(eval: &mut Eval<'_>, body: &Body) -> Map<String, Json> {
    let mut found = Map::new();
    for structure in body {
        let (name, value, span) = match structure {
            Structure::Attribute(attribute) => {
                let value = eval.value(&attribute.value, &Scope::default());
                (
                    attribute.key.as_str(),
                    value.to_json(),
                    attribute.key.span(),
                )
            }
            Structure::Block(block) => {
                let span = block.ident.span();
                if !block.labels.is_empty() {
                    let detail = "A block has no labels here.";
                    eval.error(span.clone(), "Unexpected label", detail);
                }
                let inner = Json::Object(object(eval, &block.body));
                (block.ident.as_str(), inner, span)
            }
        };
        if found.insert(name.to_string(), value).is_some() {
            let detail = format!("{name} is defined more than once.");
            eval.error(span, "Duplicate definition", detail);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Json, String> {
        let read = values(&Source::new("a.hcl", text));
        read.map(Json::Object)
            .map_err(|diags| super::super::render::error_lines(&diags))
    }

    #[test]
    fn arguments_and_blocks_become_json() {
        let text = "path = \"a/b\"\nitems {\n  port = 80\n  cert = <<EOF\none\ntwo\nEOF\n}\n";
        let expected = serde_json::json!({
            "path": "a/b", "items": {"port": 80, "cert": "one\ntwo\n"},
        });
        assert_eq!(read(text), Ok(expected));
        assert!(read("a = 1\na = 2").unwrap_err().contains("once"));
        assert!(read("a \"b\" {}").unwrap_err().contains("no labels"));
    }
}

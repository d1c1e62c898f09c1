//! Indents JSON for `?pretty`. It works on the bytes, so that no type needs a second serializer.

/// Indents valid JSON by four spaces, and ends it with a newline.
pub(crate) fn indent(json: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(json.len() * 2);
    let new_line = |out: &mut Vec<u8>, depth: usize| {
        out.push(b'\n');
        out.resize(out.len() + 4 * depth, b' ');
    };
    let (mut depth, mut just_opened) = (0, false);
    let mut rest = json;
    while let Some(&first) = rest.first() {
        let token;
        (token, rest) = rest.split_at(if first == b'"' { string_len(rest) } else { 1 });
        if first.is_ascii_whitespace() {
            continue;
        }
        let closes = matches!(first, b'}' | b']');
        depth -= usize::from(closes);
        // An empty object or list stays on its line.
        if closes != just_opened {
            new_line(&mut out, depth);
        }
        out.extend_from_slice(token);
        just_opened = matches!(first, b'{' | b'[');
        depth += usize::from(just_opened);
        match first {
            b',' => new_line(&mut out, depth),
            b':' => out.push(b' '),
            _ => {}
        }
    }
    out.push(b'\n');
    out
}

/// The length of the string at the start of `json`, with its quotes.
fn string_len(json: &[u8]) -> usize {
    let mut at = 1;
    while let Some(byte) = json.get(at) {
        match byte {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    json.len()
}

#[cfg(test)]
mod tests {
    use serde::Serialize;
    use serde_json::json;
    use serde_json::ser::{PrettyFormatter, Serializer};

    use super::*;

    #[test]
    fn json_is_indented_as_serde_json_does_it() {
        for value in [
            json!(null),
            json!("a, b: [c]"),
            json!([]),
            json!([[], {}, [[-1.5e300, true]]]),
            json!({"a\\": "\"}", "b": {"c": [{"d": {}}, "ü \n"]}, "": u64::MAX}),
        ] {
            let formatter = PrettyFormatter::with_indent(b"    ");
            let mut serializer = Serializer::with_formatter(Vec::new(), formatter);
            value.serialize(&mut serializer).unwrap();
            let expected = String::from_utf8(serializer.into_inner()).unwrap() + "\n";
            for input in [value.to_string(), format!("{value:#}")] {
                assert_eq!(str::from_utf8(&indent(input.as_bytes())), Ok(&*expected));
            }
        }
    }
}

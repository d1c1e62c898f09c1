//! The functions `yamlencode` and `yamldecode`, which are compatible with Nomad's.
//!
//! They use two crates. The parser of `libyaml-safer` panics on invalid input, so `saphyr-parser`
//! is used instead. The emitter of `libyaml-safer` breaks lines and quotes like Go's port of
//! libyaml.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use libyaml_safer::{Emitter, Encoding, MappingStyle, SequenceStyle};
use saphyr_parser::{Event, Parser, ScalarStyle, StrInput, Tag};

use super::date::{self, rfc3339};
use super::{CallError, Function, Kind, Param, TEXT_MAX, check_document, check_size, failed, text};
use crate::value::{Number, Value};

/// The maximum nesting depth of lists and maps, including those of aliases.
const DEPTH_MAX: usize = 64;
/// The prefix that `!!` abbreviates.
const CORE_SCHEMA: &str = "tag:yaml.org,2002:";

pub(super) static TABLE: &[Function] = &[
    Function {
        name: "yamlencode",
        params: &[Param("value", Kind::Any)],
        rest: None,
        run: |a, _| {
            // Every line is indented.
            check_size(a[0].size().saturating_mul(a[0].depth()))?;
            match encode(&a[0]) {
                Ok(yaml) => Ok(Value::String(yaml)),
                Err(error) => failed(error.to_string()),
            }
        },
    },
    Function {
        name: "yamldecode",
        params: &[Param("src", Kind::String)],
        rest: None,
        run: |a, _| decode(text(&a[0]), false),
    },
];

fn encode(value: &Value) -> libyaml_safer::Result<String> {
    use libyaml_safer::Event;
    if let Value::Unknown | Value::Null | Value::Bool(_) | Value::Number(_) = value {
        // A plain scalar could continue, so the end of the document is marked.
        return Ok(format!("{}\n...\n", plain_text(value)));
    }
    let mut out = Vec::new();
    let mut emitter = Emitter::new();
    emitter.set_output_string(&mut out);
    emitter.set_unicode(true);
    emitter.emit(Event::stream_start(Encoding::Utf8))?;
    emitter.emit(Event::document_start(None, &[], true))?;
    emit(value, &mut emitter)?;
    emitter.emit(Event::document_end(true))?;
    emitter.emit(Event::stream_end())?;
    emitter.flush()?;
    drop(emitter);
    let yaml = String::from_utf8_lossy(&out);
    // Newer versions of libyaml also mark the end after a string that ends with empty lines.
    let yaml = yaml.strip_suffix("\n...\n").map(|yaml| format!("{yaml}\n"));
    Ok(yaml.unwrap_or_else(|| String::from_utf8_lossy(&out).into_owned()))
}

fn emit(value: &Value, to: &mut Emitter<'_>) -> libyaml_safer::Result<()> {
    use libyaml_safer::{Event, ScalarStyle};
    let scalar = |text: &str, style| Event::scalar(None, None, text, true, true, style);
    let string = |text: &str| {
        let block = text.contains('\n');
        let style = if block {
            ScalarStyle::Literal
        } else {
            ScalarStyle::DoubleQuoted
        };
        scalar(text, style)
    };
    match value {
        Value::Object(entries) => {
            to.emit(Event::mapping_start(None, None, true, MappingStyle::Block))?;
            for (key, value) in entries {
                to.emit(string(key))?;
                emit(value, to)?;
            }
            to.emit(Event::mapping_end())
        }
        Value::List(items) => {
            to.emit(Event::sequence_start(
                None,
                None,
                true,
                SequenceStyle::Block,
            ))?;
            for item in items {
                emit(item, to)?;
            }
            to.emit(Event::sequence_end())
        }
        Value::String(text) => to.emit(string(text)),
        other => to.emit(scalar(&plain_text(other), ScalarStyle::Plain)),
    }
}

fn plain_text(value: &Value) -> String {
    value.to_text().unwrap_or_else(|| "null".to_string())
}

/// Why a text is not YAML.
#[derive(Debug, PartialEq, Eq)]
pub struct YamlError(String);

impl std::fmt::Display for YamlError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for YamlError {}

/// Reads a configuration file of another program: scalars stay as they are written, and a key may not
/// be repeated.
pub fn yaml_texts(source: &str) -> Result<serde_json::Value, YamlError> {
    match decode(source, true) {
        Ok(value) => Ok(value.to_json()),
        Err(CallError::Failed(reason)) => Err(YamlError(reason)),
        Err(other) => Err(YamlError(format!("{other:?}"))),
    }
}

fn decode(source: &str, keeps_text: bool) -> Result<Value, CallError> {
    check_document(source, &[':', '?', '{'], &[',', '-', '['])?;
    let mut decoder = Decoder {
        parser: Parser::new_from_str(source),
        anchors: BTreeMap::new(),
        copied: 0,
        keeps_text,
    };
    decoder.next()?; // the start of the stream
    if decoder.next()? == Event::StreamEnd {
        return if keeps_text {
            Ok(Value::Null)
        } else {
            failed("missing start of document")
        };
    }
    let first = decoder.next()?;
    let value = decoder.value(first, 0)?;
    decoder.next()?; // the end of the document
    match decoder.next()? {
        Event::StreamEnd => Ok(value),
        _ => failed("only a single document is allowed"),
    }
}

/// Turns the parser's events into a value.
struct Decoder<'t> {
    parser: Parser<'t, StrInput<'t>>,
    /// The values of the anchors whose nodes are complete.
    anchors: BTreeMap<usize, Value>,
    /// The bytes of all values copied for anchors and aliases, at most [`TEXT_MAX`].
    copied: usize,
    /// As for [`yaml_texts`].
    keeps_text: bool,
}

impl<'t> Decoder<'t> {
    fn next(&mut self) -> Result<Event<'t>, CallError> {
        match self.parser.next_event() {
            Some(Ok((event, _))) => Ok(event),
            Some(Err(error)) => {
                let (at, what) = (error.marker(), error.info());
                let (line, column) = (at.line(), at.col() + 1);
                failed(format!("on line {line}, column {column}: {what}"))
            }
            None => failed("unexpected end of the stream"),
        }
    }

    /// The value that starts with `event`, inside `depth` lists and maps.
    fn value(&mut self, event: Event<'t>, depth: usize) -> Result<Value, CallError> {
        if depth > DEPTH_MAX {
            return failed(format!("nested deeper than {DEPTH_MAX} levels"));
        }
        let (anchor, value) = match event {
            Event::Scalar(text, _, anchor, _) if self.keeps_text => (anchor, Value::text(text)),
            Event::Scalar(text, style, anchor, tag) => {
                (anchor, scalar(tag.as_deref(), &text, style)?)
            }
            Event::SequenceStart(anchor, tag) => {
                check_collection("sequence", "seq", tag.as_deref())?;
                (anchor, self.list(depth)?)
            }
            Event::MappingStart(anchor, tag) => {
                check_collection("mapping", "map", tag.as_deref())?;
                (anchor, self.object(depth)?)
            }
            Event::Alias(anchor) => return self.alias(anchor, depth),
            other => return failed(format!("unexpected {other:?}")),
        };
        if anchor != 0 {
            self.count_copy(&value)?;
            self.anchors.insert(anchor, value.clone());
        }
        Ok(value)
    }

    fn list(&mut self, depth: usize) -> Result<Value, CallError> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                Event::SequenceEnd => return Ok(Value::List(items)),
                event => items.push(self.value(event, depth + 1)?),
            }
        }
    }

    fn object(&mut self, depth: usize) -> Result<Value, CallError> {
        let (mut entries, mut own) = (BTreeMap::new(), BTreeSet::new());
        loop {
            let (text, style, tag) = match self.next()? {
                Event::MappingEnd => return Ok(Value::Object(entries)),
                Event::Scalar(text, style, _, tag) => (text, style, tag),
                _ => return failed("only strings are allowed as mapping keys"),
            };
            let event = self.next()?;
            let value = self.value(event, depth + 1)?;
            let merges = match tag.as_deref() {
                None => text == "<<",
                Some(tag) => name_of(tag) == "!!merge",
            };
            if merges {
                merge(&mut entries, value)?;
                continue;
            }
            if self.keeps_text {
                if !own.insert(text.clone()) {
                    return failed(format!("the key {text:?} is there twice"));
                }
                entries.insert(text.into_owned(), value);
                continue;
            }
            match scalar(tag.as_deref(), &text, style)?.to_text() {
                Some(key) => entries.insert(key, value),
                None => return failed("mapping key cannot be null"),
            };
        }
    }

    fn alias(&mut self, anchor: usize, depth: usize) -> Result<Value, CallError> {
        let Some(value) = self.anchors.get(&anchor).cloned() else {
            return failed("cannot refer to an anchor from inside its own definition");
        };
        self.count_copy(&value)?;
        if depth + value.depth() > DEPTH_MAX {
            return failed(format!("nested deeper than {DEPTH_MAX} levels"));
        }
        Ok(value)
    }

    /// Limits the size of all copies, since a few aliases can expand to gigabytes.
    fn count_copy(&mut self, value: &Value) -> Result<(), CallError> {
        self.copied += value.size();
        if self.copied > TEXT_MAX {
            return failed("the aliases expand to more than 16 MiB");
        }
        Ok(())
    }
}

/// Adds the entries of the value of a `<<` key, which is a map or a list of maps.
fn merge(entries: &mut BTreeMap<String, Value>, value: Value) -> Result<(), CallError> {
    let maps = match value {
        Value::List(items) => items,
        value => vec![value],
    };
    for map in maps {
        match map {
            Value::Object(merged) => entries.extend(merged),
            other => return failed(format!("cannot merge {} into mapping", other.type_name())),
        }
    }
    Ok(())
}

/// The short form of a tag, such as `!!str`.
fn name_of(tag: &Tag) -> String {
    let full = format!("{}{}", tag.handle, tag.suffix);
    match full.strip_prefix(CORE_SCHEMA) {
        Some(name) => format!("!!{name}"),
        None => full,
    }
}

fn check_collection(kind: &str, name: &str, tag: Option<&Tag>) -> Result<(), CallError> {
    match tag.map(name_of) {
        Some(tag) if tag != format!("!!{name}") => {
            failed(format!("can't interpret {kind} as {tag}"))
        }
        _ => Ok(()),
    }
}

fn scalar(tag: Option<&Tag>, text: &str, style: ScalarStyle) -> Result<Value, CallError> {
    let Some(tag) = tag.map(name_of) else {
        let value = match style {
            ScalarStyle::Plain => plain(text)?,
            _ => None,
        };
        return Ok(value.unwrap_or_else(|| Value::text(text)));
    };
    let quoted = matches!(style, ScalarStyle::SingleQuoted | ScalarStyle::DoubleQuoted);
    let value = match tag.as_str() {
        "!!str" => Some(Value::text(text)),
        "!!null" => Some(Value::Null),
        // The value is not decoded, but must be valid base64.
        "!!binary" => BASE64_STANDARD
            .decode(text)
            .is_ok()
            .then(|| Value::text(text)),
        "!!bool" | "!!int" | "!!float" | "!!timestamp" if quoted => Some(Value::text(text)),
        "!!int" | "!!float" => plain(&text.replace('_', ""))?,
        "!!bool" | "!!timestamp" => plain(text)?,
        _ => return failed(format!("unsupported tag {tag:?}")),
    };
    value.map_or_else(|| failed(format!("cannot parse {text:?} as {tag}")), Ok)
}

/// The value of an unquoted scalar, or `None` if it is a string.
fn plain(text: &str) -> Result<Option<Value>, CallError> {
    Ok(Some(match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => {
            Value::Bool(true)
        }
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            Value::Bool(false)
        }
        ".nan" | ".NaN" | ".NAN" => return failed("floating point NaN is not supported"),
        ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => {
            Value::Number(Number::Float(f64::INFINITY))
        }
        "-.inf" | "-.Inf" | "-.INF" => Value::Number(Number::Float(f64::NEG_INFINITY)),
        _ => return Ok(number(text).map(Value::Number).or_else(|| timestamp(text))),
    }))
}

fn number(text: &str) -> Option<Number> {
    let radix = |digits: &str, radix| i64::from_str_radix(digits, radix).ok().map(Number::Int);
    match (text.strip_prefix("0x"), text.strip_prefix("0o")) {
        (Some(hex), _) if !hex.starts_with(['+', '-']) => radix(hex, 16),
        (_, Some(octal)) if !octal.starts_with(['+', '-']) => radix(octal, 8),
        _ => match text.strip_prefix('+') {
            Some(positive) if positive.starts_with('-') => None,
            Some(positive) => Number::parse(positive),
            None => Number::parse(text),
        },
    }
}

/// Converts a date or time to the format of the date and time functions.
fn timestamp(text: &str) -> Option<Value> {
    let year = text.find('-').filter(|at| *at == 4)?;
    text[..year].parse::<u16>().ok()?;
    let in_utc = match (text.len(), text.split_once(' ')) {
        (10, None) => format!("{text}T00:00:00Z"),
        (_, Some((day, time))) if !time.contains(['+', '-', 'Z']) => format!("{day}T{time}Z"),
        (_, Some(_)) => return None,
        _ => text.to_string(),
    };
    let time = date::parse(&in_utc).ok()?;
    Some(Value::String(rfc3339(&time)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Documents, and the result of Nomad's `yamldecode` as JSON.
    const DECODED_BY_GO: &[(&str, &str)] = &[
        ("a: 3", r#"{"a":3}"#),
        (
            "a:\n  - 1\n  - x: [true, null]\nb: 'q'\n",
            r#"{"a":[1,{"x":[true,null]}],"b":"q"}"#,
        ),
        (
            "base: &b\n  x: 1\n  y: 2\nweb:\n  <<: *b\n  y: 3\n",
            r#"{"base":{"true":2,"x":1},"web":{"true":3,"x":1}}"#,
        ),
        (
            "web:\n  y: 3\n  <<: {x: 1, y: 2}\n",
            r#"{"web":{"true":2,"x":1}}"#,
        ),
        ("a: &x [1, 2]\nb: *x\n", r#"{"a":[1,2],"b":[1,2]}"#),
        (
            "m:\n  <<: [{a: 1}, {a: 2, b: 3}]\n",
            r#"{"m":{"a":2,"b":3}}"#,
        ),
        (
            "a: !!str 5\nb: !!int \"5\"\nc: !!float 1\nd: !!bool yes\ne: !!null x\n",
            r#"{"a":"5","b":"5","c":1,"d":true,"e":null}"#,
        ),
        ("a: !!binary aGk=", r#"{"a":"aGk="}"#),
        ("yes", "true"),
        (
            r#"[y, n, on, off, Yes, NO, ~, null, '', ""]"#,
            r#"[true,false,true,false,true,false,null,null,"",""]"#,
        ),
        (
            "on: push\nn: 5\n1: x\n1.5: y\n",
            r#"{"1":"x","1.5":true,"false":5,"true":"push"}"#,
        ),
        (
            "[2001-12-14, 2001-12-14t21:59:43.10-05:00, 2001-12-14 21:59:43, 2001-12-14T21:59:43Z, '2001-12-14']",
            r#"["2001-12-14T00:00:00Z","2001-12-14T21:59:43-05:00","2001-12-14T21:59:43Z","2001-12-14T21:59:43Z","2001-12-14"]"#,
        ),
        (
            "a: |\n  x\n   y\nb: >-\n  one\n  two\n\n  three\nc: |+\n  k\n\n",
            "{\"a\":\"x\\n y\\n\",\"b\":\"one two\\nthree\",\"c\":\"k\\n\\n\"}",
        ),
        ("a: |-\n  123\n", r#"{"a":"123"}"#),
        ("a: !!int |-\n  123\n", r#"{"a":123}"#),
        ("a: !!int \"123\"\n", r#"{"a":"123"}"#),
        ("---\na: 1\n", r#"{"a":1}"#),
        ("a: 1\n...\n", r#"{"a":1}"#),
        ("a: 1\na: 2\n", r#"{"a":2}"#),
        ("'it''s'", r#""it's""#),
        ("\"a\\tb\\u00e9\\x41\"", "\"a\\tbéA\""),
        ("a: \"x\n  y\"", r#"{"a":"x y"}"#),
        (
            "{a: 1, b: [x, y], c: {d: e}}",
            r#"{"a":1,"b":["x",true],"c":{"d":"e"}}"#,
        ),
        (
            "- a\n- b: 1\n  c: 2\n-\n  - 3\n",
            r#"["a",{"b":1,"c":2},[3]]"#,
        ),
        (r#""<<": {a: 1}"#, r#"{"a":1}"#),
        ("a: 0.1", r#"{"a":0.1}"#),
        ("a: 1.0", r#"{"a":1}"#),
        ("a: x # c\nb: 'x # c'\n", r#"{"a":"x","b":"x # c"}"#),
        ("a: http://x:80/y", r#"{"a":"http://x:80/y"}"#),
        ("key with spaces: v", r#"{"key with spaces":"v"}"#),
        ("a:\n- 1\n- 2\n", r#"{"a":[1,2]}"#),
        ("%YAML 1.1\n---\na: 1", r#"{"a":1}"#),
        (
            "a: &x 1\nb: *x\nc: &x 2\nd: *x\n",
            r#"{"a":1,"b":1,"c":2,"d":2}"#,
        ),
        ("a: !!str\nb: !!str ~\n", r#"{"a":"","b":"~"}"#),
        ("!!map {a: 1}", r#"{"a":1}"#),
        ("!!seq [a]", r#"["a"]"#),
        ("a: !!float 0x1F", r#"{"a":31}"#),
        ("a: !!int 1_000", r#"{"a":1000}"#),
        (
            "[0x1F, 0o17, 017, 1_000, 1e3, -5, +7, .5, 5., 1.50, +.5, -.5e2, 0b1, 12:30, 1.2.3, 0x, +-5, 1e]",
            r#"[31,15,17,"1_000",1000,-5,7,0.5,5,1.5,0.5,-50,"0b1","12:30","1.2.3","0x","+-5","1e"]"#,
        ),
        ("a: !<tag:yaml.org,2002:str> 5", r#"{"a":"5"}"#),
        ("{a}", r#"{"a":null}"#),
    ];

    /// Values as JSON, and the result of Nomad's `yamlencode`.
    const ENCODED_BY_GO: &[(&str, &str)] = &[
        (r#"{"a": 1, "b": ["x"]}"#, "\"a\": 1\n\"b\":\n- \"x\"\n"),
        (r#""x""#, "\"x\"\n"),
        ("5", "5\n...\n"),
        ("1.5", "1.5\n...\n"),
        ("true", "true\n...\n"),
        ("null", "null\n...\n"),
        ("[]", "[]\n"),
        ("{}", "{}\n"),
        (r#"{"a": [], "b": {}}"#, "\"a\": []\n\"b\": {}\n"),
        ("[[1, 2], [3]]", "- - 1\n  - 2\n- - 3\n"),
        (
            r#"[{"a": 1, "b": [1]}, {"c": {"d": 1}}]"#,
            "- \"a\": 1\n  \"b\":\n  - 1\n- \"c\":\n    \"d\": 1\n",
        ),
        ("{\"t\": \"one\\ntwo\\n\"}", "\"t\": |\n  one\n  two\n"),
        ("{\"t\": \"one\\ntwo\"}", "\"t\": |-\n  one\n  two\n"),
        ("{\"t\": \"one\\n\\n\"}", "\"t\": |+\n  one\n\n"),
        ("{\"t\": \"  lead\\nx\\n\"}", "\"t\": |2\n    lead\n  x\n"),
        ("\"one\\ntwo\\n\"", "|\n  one\n  two\n"),
        ("\"\\n\"", "|2+\n\n"),
        ("\"a\\n\"", "|\n  a\n"),
        (
            r#"{"long": "word word word word word word word word word word word word word word word word word word word word word word word word word word word word word word "}"#,
            "\"long\": \"word word word word word word word word word word word word word word word\n  word word word word word word word word word word word word word word word \"\n",
        ),
        (
            r#"{"long": "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"}"#,
            "\"long\": \"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx\"\n",
        ),
        (
            r#"{"a b": 1, "5": 2, "": 3, "true": 4}"#,
            "\"\": 3\n\"5\": 2\n\"a b\": 1\n\"true\": 4\n",
        ),
        (
            r#"[["a", ["b"]], "c"]"#,
            "- - \"a\"\n  - - \"b\"\n- \"c\"\n",
        ),
        (
            "[\"one\\ntwo\\n\", {\"t\": \"k\\nl\"}]",
            "- |\n  one\n  two\n- \"t\": |-\n    k\n    l\n",
        ),
        (
            "{\"a\": {\"b\": {\"c\": \"x\\ny\\n\"}}}",
            "\"a\":\n  \"b\":\n    \"c\": |\n      x\n      y\n",
        ),
        ("1e+21", "1000000000000000000000\n...\n"),
        ("123456789012", "123456789012\n...\n"),
        ("1e-06", "0.000001\n...\n"),
        ("{\"k\\nl\": 1}", "? |-\n  k\n  l\n: 1\n"),
        (
            "[\"a\\tb\\nc\", \"a \\nb\", \" \"]",
            "- \"a\\tb\\nc\"\n- \"a \\nb\"\n- \" \"\n",
        ),
        (
            r#"{"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx": 1}"#,
            "? \"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx\"\n: 1\n",
        ),
        ("{\"t\": \"a\\r\\nb\\r\\n\"}", "\"t\": \"a\\r\\nb\\r\\n\"\n"),
        (
            "{\"t\": \"tab\\tin\\nblock\\u0001\"}",
            "\"t\": \"tab\\tin\\nblock\\x01\"\n",
        ),
        ("\"\\u2028x\"", "\"\\Lx\"\n"),
        (
            "\"word word word word word word word word word word word word word word word word word word word word word word word word word word word word word word \\nword word word word word word word word word word word word word word word word word word word word word word word word word word word word word word \"",
            "\"word word word word word word word word word word word word word word word word word\n  word word word word word word word word word word word word word \\nword word word\n  word word word word word word word word word word word word word word word word\n  word word word word word word word word word word word \"\n",
        ),
        (
            r#""aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa b c""#,
            "\"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa b c\"\n",
        ),
        (
            r#""http://a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/ x""#,
            "\"http://a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/\n  x\"\n",
        ),
    ];

    #[test]
    fn documents_are_decoded_as_in_nomad() {
        for (yaml, json) in DECODED_BY_GO {
            let value = decode(yaml, false).map(|value| value.to_json().to_string());
            assert_eq!(value, Ok(json.to_string()), "{yaml}");
        }
    }

    #[test]
    fn values_are_encoded_as_in_nomad() {
        for (json, yaml) in ENCODED_BY_GO {
            let value = Value::from_json(&serde_json::from_str(json).unwrap());
            assert_eq!(encode(&value).unwrap(), *yaml, "{json}");
        }
    }

    #[test]
    fn invalid_documents_are_rejected() {
        for (yaml, expected) in [
            ("", "missing start of document"),
            ("a: 1\n---\nb: 2\n", "only a single document is allowed"),
            ("a: !foo 1", "unsupported tag \"!foo\""),
            ("a: !!int x", "cannot parse \"x\" as !!int"),
            ("a: !!binary a", "cannot parse \"a\" as !!binary"),
            ("a: !!set {x: null}", "can't interpret mapping as !!set"),
            (".nan", "floating point NaN is not supported"),
            ("? [a]\n: 1\n", "only strings are allowed as mapping keys"),
            ("~: 1", "mapping key cannot be null"),
            ("<<: 3", "cannot merge number into mapping"),
            (
                "a: &a [*a]",
                "cannot refer to an anchor from inside its own definition",
            ),
            ("a: [1, 2", "on line 2, column 1: "),
            ("a: *x", "on line 1, column"),
        ] {
            match decode(yaml, false) {
                Err(CallError::Failed(why)) => assert!(why.starts_with(expected), "{yaml}: {why}"),
                other => panic!("{yaml}: {other:?}"),
            }
        }
    }

    /// Each line refers to the previous one nine times, so a kilobyte expands to 9^20 elements.
    #[test]
    fn the_expansion_of_aliases_is_limited() {
        let lines: Vec<String> = (1..20)
            .map(|n| {
                format!(
                    "a{n}: &a{n} [{}]",
                    vec![format!("*a{}", n - 1); 9].join(", ")
                )
            })
            .collect();
        let wide = format!("a0: &a0 lol\n{}\n", lines.join("\n"));
        let lines: Vec<String> = (1..200).map(|n| format!("- &a{n} [*a{}]", n - 1)).collect();
        let deep = format!("- &a0 1\n{}\n", lines.join("\n"));
        let nested = "[".repeat(100_000);
        for (yaml, expected) in [
            (wide, "the aliases expand to more than 16 MiB"),
            (deep, "nested deeper than 64 levels"),
            (nested, "on line 1, column 256: recursion limit exceeded"),
        ] {
            assert_eq!(decode(&yaml, false), failed(expected));
        }
    }
}

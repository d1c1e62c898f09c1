use super::*;

struct NoFunctions;

impl Functions for NoFunctions {
    fn check(&self, name: &str) -> Result<(), String> {
        Err(format!("function {name} is not defined"))
    }

    fn call(&self, name: &str, _: &[Value], _: &Budget) -> Result<Value, String> {
        unreachable!("{name} is refused")
    }
}

fn from_json(json: &serde_json::Value) -> Value {
    match json {
        serde_json::Value::Null => Value::Nil,
        serde_json::Value::Bool(flag) => Value::Bool(*flag),
        serde_json::Value::Number(number) => match number.as_i64() {
            Some(number) => Value::Int(number),
            None => Value::Float(number.as_f64().unwrap()),
        },
        serde_json::Value::String(text) => text.into(),
        serde_json::Value::Array(items) => items.iter().map(from_json).collect(),
        serde_json::Value::Object(map) => Value::map(
            map.iter()
                .map(|(key, value)| (key.as_str(), from_json(value))),
        ),
    }
}

fn data() -> Value {
    from_json(&serde_json::json!({
        "l": [1, 2, 3],
        "m": {"k": 1, "b": "x"},
        "n": null,
        "deep": {"a": {"b": [{"c": "found"}]}},
        "float": 20_971_520.5,
        "tags": ["a", "b"],
    }))
}

fn run(template: &str) -> Result<String, TemplateError> {
    let budget = Budget::new(Limits::default());
    let template = Template::parse(template, Syntax::default(), &NoFunctions)?;
    let out = template.execute(&data(), &NoFunctions, Absent::Zero, &budget)?;
    Ok(String::from_utf8(out).unwrap())
}

/// Templates with their output from Go's `text/template`, with `missingkey=zero`.
const RENDERED_BY_GO: &[(&str, &str)] = &[
    ("plain", "plain"),
    (
        "{{.m.b}} {{.l}} {{.m}} {{true}}",
        "x [1 2 3] map[b:x k:1] true",
    ),
    // Absent values.
    (
        "{{.m.x}}|{{.n}}|{{(index . \"x\").y}}",
        "<no value>|<no value>|<no value>",
    ),
    ("{{$v := .nope}}{{$v.x}}", "<no value>"),
    (
        "{{print nil}} {{.n | print}} {{eq .n nil}}",
        "<nil> <nil> true",
    ),
    // White space and comments.
    ("{{- /* c */}} x", " x"),
    ("a {{- /* c */}} x", "a x"),
    ("a {{/* c */ -}} x", "a x"),
    ("{{\"x\"}}{{ \"y\" -}}  z", "xyz"),
    ("a\n\t {{- 1 -}} \r\n b", "a1b"),
    ("{{ 3 -}} x {{- -3 }}", "3x-3"),
    ("{{/* a\nb */}}{{\n1\n}}", "1"),
    // Constants.
    (
        "{{1e3}} {{0x10}} {{'a'}} {{1_000}} {{010}} {{'\\''}} {{.5}}",
        "1000 16 97 1000 8 39 0.5",
    ),
    (
        "{{ `raw\\n` }} {{\"\\u00e9\\x41\\101\\\"\"}}",
        "raw\\n éAA\"",
    ),
    // Variables.
    ("{{with $x := 5}}{{$x}}{{else}}{{$x}}{{end}}", "5"),
    ("{{$x := 1}}{{if true}}{{$x = 2}}{{end}}{{$x}}", "2"),
    ("{{$x := 1}}{{if true}}{{$x := 2}}{{end}}{{$x}}", "1"),
    ("{{$x := 1}}{{range .l}}{{$x = .}}{{end}}{{$x}}", "3"),
    ("{{range .l}}{{$.m.b}}{{end}}", "xxx"),
    // Ranges.
    ("{{range $i, $e := .l}}{{$i}}{{$e}}{{end}}", "011223"),
    ("{{range $k, $v := .m}}{{$k}}={{$v}} {{end}}", "b=x k=1 "),
    (
        "{{range 3}}{{.}}{{end}}{{range $i := 3}}{{$i}}{{end}}",
        "012012",
    ),
    (
        "{{range .l}}{{if eq . 2}}{{continue}}{{end}}{{.}}{{else}}none{{end}}",
        "13",
    ),
    ("{{range .l}}{{if eq . 2}}{{break}}{{end}}{{.}}{{end}}", "1"),
    ("{{range .nope}}x{{else}}none{{end}}", "none"),
    // Conditions.
    (
        "{{if .nope}}a{{else if .n}}b{{else if .l}}c{{else}}d{{end}}",
        "c",
    ),
    ("{{with .nope}}a{{else with .m}}{{.b}}{{end}}", "x"),
    (
        "{{and 1 0 2}} {{or 0 \"\" \"x\"}} {{not 0}} {{and 1 2}}",
        "0 x true 2",
    ),
    (
        "{{or true (index .l 99)}} {{and false (index .l 99)}}",
        "true false",
    ),
    (
        "{{eq 1 2 3 1}} {{ne 1 2}} {{lt 1 2}} {{lt \"a\" \"b\"}} {{ge 2 2}}",
        "true true true true true",
    ),
    // Pipelines and functions.
    (
        "{{printf \"%v %d\" 1.0 3 | printf \"%s-%s\" \"x\"}}",
        "x-1 3",
    ),
    ("{{\"a\\tb\" | printf \"%q\"}}", "\"a\\tb\""),
    (
        "{{len \"héé\"}} {{index \"abc\" 1}} {{slice \"abcdef\" 1 3}} {{slice .l 1}}",
        "5 98 bc [2 3]",
    ),
    (
        "{{index .deep \"a\" \"b\" 0 \"c\"}} {{(index .deep.a.b 0).c}}",
        "found found",
    ),
    (
        "{{print 1 2 \"a\" \"b\" 3}} {{println 1 \"a\"}}",
        "1 2ab3 1 a\n",
    ),
    ("{{html \"<a&'\\\">\"}}", "&lt;a&amp;&#39;&#34;&gt;"),
    (
        "{{js \"it's <b>=\\n\"}}",
        "it\\'s \\u003Cb\\u003E\\u003D\\u000A",
    ),
    ("{{urlquery \"a b/c~é*\"}}", "a+b%2Fc~%C3%A9%2A"),
    (
        "{{.float}} {{printf \"%.1f\" .float}}",
        "2.09715205e+07 20971520.5",
    ),
    // Defined templates.
    (
        "{{define \"x\"}}[{{.}}]{{end}}{{template \"x\" 5}}{{template \"x\"}}",
        "[5][<no value>]",
    ),
    ("{{block \"b\" 3}}B{{.}}{{end}}", "B3"),
    (
        "{{define \"x\"}}{{if .}}{{len .}}{{template \"x\" (slice . 1)}}{{end}}{{end}}{{template \"x\" .l}}",
        "321",
    ),
];

#[test]
fn templates_render_as_in_go() {
    for (template, expected) in RENDERED_BY_GO {
        assert_eq!(run(template).as_deref(), Ok(*expected), "{template}");
    }
}

#[test]
fn comparisons_and_methods_are_more_permissive_than_in_go() {
    for (template, expected) in [
        ("{{eq 1 1.0}} {{lt 1 1.5}}", "true true"),
        (
            "{{.tags.Contains \"b\"}} {{if .tags.Contains \"c\"}}x{{end}}",
            "true ",
        ),
    ] {
        assert_eq!(run(template).as_deref(), Ok(expected), "{template}");
    }
}

/// Formats of `printf`, and what Go writes.
#[test]
fn formats_are_those_of_go() {
    for (arguments, expected) in [
        (
            "\"%v|%g|%.3g|%e|%.2f|%6.1f|%G\" 8080.0 8080.0 8080.0 1.5 1.5 1.5 1e20",
            "8080|8080|8.08e+03|1.500000e+00|1.50|   1.5|1E+20",
        ),
        (
            "\"%v %v %v %v\" 1e6 100000.0 0.0001 0.00001",
            "1e+06 100000 0.0001 1e-05",
        ),
        ("\"%.10g %g\" 1e6 123456789.0", "1000000 1.23456789e+08"),
        (
            "\"%s %q %x\" .tags .tags \"hi\"",
            "[a b] [\"a\" \"b\"] 6869",
        ),
        (
            "\"%5d|%-5d|%05d|%+d|%x|%X|%#x|%o|%#o|%b\" 42 42 42 42 255 255 255 8 8 5",
            "   42|42   |00042|+42|ff|FF|0xff|10|010|101",
        ),
        (
            "\"%c|%U|%q|%3c|%08b|% d\" 65 65 65 'x' 5 7",
            "A|U+0041|'A'|  x|00000101| 7",
        ),
        ("\"%v %s %d\" nil nil nil", "<nil> %!s(<nil>) %!d(<nil>)"),
        ("\"%d %d\" 1", "1 %!d(MISSING)"),
        ("\"%d\" 1 \"x\" 2.5", "1%!(EXTRA string=x, float64=2.5)"),
        (
            "\"%z %d %s\" 1 \"x\" true",
            "%!z(int=1) %!d(string=x) %!s(bool=true)",
        ),
        ("\"100%% %\"", "100% %!(NOVERB)"),
        ("\"%[2]d %[1]d\" 1 2", "2 1"),
        ("\"%*d|%-*d|\" 5 42 6 7", "   42|7     |"),
        ("\"%v %+v\" .m .m", "map[b:x k:1] map[b:x k:1]"),
        (
            "\"%t|%6s|%-6s|%.2s|%06s|%06.1f|%+.1f\" true \"ab\" \"ab\" \"abcdef\" \"ab\" 2.5 2.5",
            "true|    ab|ab    |ab|0000ab|0002.5|+2.5",
        ),
        (
            "\"% x %#x %X\" \"abc\" \"abc\" \"xyz\"",
            "61 62 63 0x616263 78797A",
        ),
        (
            "\"%T %T %T %T %T\" 1 \"a\" 2.5 true nil",
            "int string float64 bool <nil>",
        ),
        (
            "\"%q %#q\" \"a\\\"b\\né\\u2028\" \"abc\"",
            "\"a\\\"b\\né\\u2028\" `abc`",
        ),
        ("\"%s|%v\" \"\" \"\"", "|"),
    ] {
        let template = format!("{{{{printf {arguments}}}}}");
        assert_eq!(run(&template).as_deref(), Ok(expected), "{template}");
    }
}

#[test]
fn errors_name_the_place_and_the_cause() {
    for (template, expected) in [
        (
            "a\n é{{.x.y}}",
            "line 2, column 5: there is no y: the value before it is empty",
        ),
        (
            "{{.n.y}}",
            "line 1, column 3: there is no y: the value before it is empty",
        ),
        ("{{foo 1}}", "line 1, column 3: function foo is not defined"),
        (
            "{{.m.my-key}}",
            "line 1, column 8: unexpected '-' in a name; write (index . \"a-b\") for such a key",
        ),
        ("{{if 1}}x", "line 1, column 3: if has no {{end}}"),
        ("x{{end}}", "line 1, column 2: unexpected {{end}}"),
        ("{{else}}", "line 1, column 1: unexpected {{else}}"),
        ("{{break}}", "line 1, column 3: break outside of a range"),
        ("{{ .x", "line 1, column 1: unclosed action"),
        (
            "{{ \"x }}",
            "line 1, column 4: a string has no closing quote",
        ),
        ("{{/* x }}", "line 1, column 3: unclosed comment"),
        ("{{$x}}", "line 1, column 3: undefined variable $x"),
        (
            "{{if true}}{{$x := 1}}{{end}}{{$x}}",
            "line 1, column 32: undefined variable $x",
        ),
        (
            "{{5 | 3}}",
            "line 1, column 7: only a function or method can follow a |",
        ),
        ("{{5 3}}", "line 1, column 3: a value cannot have arguments"),
        ("{{.l.x}}", "line 1, column 3: a list has no field x"),
        (
            "{{range \"abc\"}}{{end}}",
            "line 1, column 9: range cannot iterate over a string",
        ),
        (
            "{{index .l 5}}",
            "line 1, column 3: index: the index 5 is out of range",
        ),
        (
            "{{eq \"a\" 1}}",
            "line 1, column 3: eq: cannot compare a string with an integer",
        ),
        (
            "{{template \"x\"}}",
            "line 1, column 3: the template \"x\" is not defined",
        ),
        (
            "{{define \"x\"}}a{{end}}{{define \"x\"}}b{{end}}",
            "line 1, column 25: \"x\" is defined twice",
        ),
        ("{{nil}}", "line 1, column 3: nil is no command"),
        (
            "{{.l.0}}",
            "line 1, column 5: unexpected number in a command",
        ),
    ] {
        let error = run(template).unwrap_err().to_string();
        assert_eq!(error, expected, "{template}");
    }
}

#[test]
fn absent_keys_can_be_errors() {
    let budget = Budget::new(Limits::default());
    for (source, expected) in [
        ("{{.m.x}}", "line 1, column 3: the map has no key \"x\""),
        (
            "{{(index .m \"x\").y}}",
            "line 1, column 3: there is no y: the value before it is empty",
        ),
    ] {
        let template = Template::parse(source, Syntax::default(), &NoFunctions).unwrap();
        let result = template.execute(&data(), &NoFunctions, Absent::Error, &budget);
        assert_eq!(result.unwrap_err().to_string(), expected);
    }
}

#[test]
fn delimiters_can_be_changed() {
    let budget = Budget::new(Limits::default());
    let syntax = Syntax {
        left: "[[",
        right: "]]",
    };
    let template = Template::parse("{{x}} [[- .m.b -]] !", syntax, &NoFunctions).unwrap();
    let out = template.execute(&data(), &NoFunctions, Absent::Zero, &budget);
    assert_eq!(out.unwrap(), b"{{x}}x!");
}

/// Templates that would need more time, memory or stack than there is.
#[test]
fn every_template_ends() {
    let deep = format!(
        "{}1{}",
        "{{if ".to_string() + &"(".repeat(5000),
        ")".repeat(5000) + "}}{{end}}"
    );
    let blocks = "{{if 1}}".repeat(100_000);
    let call = |n: usize| format!("{{{{template \"{n}\"}}}}");
    let define = |n: usize| format!("{{{{define \"{n}\"}}}}{}{{{{end}}}}", call(n + 1).repeat(2));
    let doubling = (0..60).map(define).collect::<String>() + "{{define \"60\"}}{{end}}" + &call(0);
    let words = format!("{{{{print{}}}}}", " 1".repeat(500_000));
    let variables = "{{$a := 1}}".repeat(2000);
    let name = format!("{{{{.{}}}}}", "a".repeat(257));
    for (template, expected) in [
        (
            "{{range 1000000000}}{{range 1000000000}}{{end}}{{end}}",
            "does too much work",
        ),
        (
            "{{range 1000000000}}0123456789{{end}}",
            "the output is larger than 16 MiB",
        ),
        (
            "{{$s := \"ab\"}}{{range 100}}{{$s = print $s $s}}{{end}}",
            "the arguments are larger than 32 MiB",
        ),
        ("{{printf \"%1000000000d\" 1}}", "a width above 1000000"),
        (
            "{{define \"x\"}}{{template \"x\"}}{{end}}{{template \"x\"}}",
            "is a recursion endless?",
        ),
        (
            "{{define \"x\"}}{{with 1}}{{if (eq (len (print .)) 1)}}{{template \"x\"}}{{end}}{{end}}{{end}}{{template \"x\"}}",
            "is a recursion endless?",
        ),
        (&deep, "nested deeper than 60 levels"),
        (&blocks, "nested deeper than 60 levels"),
        (&doubling, "does too much work"),
        (&words, "more than 500000 words"),
        (&variables, "more than 2000 variables"),
        (&name, "longer than 256 bytes"),
    ] {
        let error = run(template).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn long_chains_need_no_stack() {
    let pipeline = format!("{{{{true{}}}}}", " | not".repeat(100_000));
    assert_eq!(run(&pipeline).unwrap(), "true");
    let fields = format!("{{{{.m{}}}}}", ".x".repeat(100_000));
    assert!(run(&fields).unwrap_err().message.contains("there is no x"));
    let branches = format!("{{{{if 0}}}}{}{{{{end}}}}", "{{else if 0}}".repeat(50_000));
    let error = run(&branches).unwrap_err().message;
    assert_eq!(error, "nested deeper than 60 levels");
}

/// A function that says nothing about its cost is not called with arguments that are too large.
#[test]
fn arguments_are_counted_before_the_call() {
    struct Forgetful;
    impl Functions for Forgetful {
        fn check(&self, _: &str) -> Result<(), String> {
            Ok(())
        }

        fn call(&self, _: &str, _: &[Value], _: &Budget) -> Result<Value, String> {
            Err("was called".to_string())
        }
    }
    let twice = |inner: Value, _| Value::list(vec![inner.clone(), inner]);
    for (levels, expected) in [
        (10, "new: was called"),
        (18, "new: the arguments are larger than 4 MiB"),
        (
            90,
            "new: the template does too much work or needs too much memory",
        ),
    ] {
        let dot = (0..levels).fold(Value::Nil, twice);
        let template = Template::parse("{{new .}}", Syntax::default(), &Forgetful).unwrap();
        let budget = Budget::new(Limits::default());
        let result = template.execute(&dot, &Forgetful, Absent::Zero, &budget);
        assert_eq!(result.unwrap_err().message, expected);
    }
}

#[test]
fn a_precision_beyond_that_of_rust_is_no_panic() {
    assert_eq!(
        run("{{printf \"%.70000f\" 1.5}}").unwrap(),
        "%!f(float64=1.5)"
    );
}

//! Files that would need more stack, memory or time than there is.

use super::*;

/// The errors of a job whose `meta.a` is this expression.
fn errors_of(expression: &str) -> String {
    let text = format!("job \"a\" {{\n  meta {{\n    a = {expression}\n  }}\n}}\n");
    render::error_lines(&diagnostics(&text))
}

fn diagnostics(text: &str) -> Vec<Diagnostic> {
    let source = Source::new("input.hcl", text);
    parse(&source, &Variables::default(), &NoHostAccess).1
}

/// Threat: deep-input
#[test]
fn long_chains_give_a_result_or_an_error() {
    for (start, link, end, expected) in [
        ("length([[1]]", "[*]", ")", "At most 32 splats"),
        ("length([[1]]", ".*", ")", ""),
        ("node", ".a", "", ""),
        ("[1]", "[0]", "", "Invalid index"),
        ("1", " + 1", "", "at most 128 chained binary operators"),
        (
            "true",
            " && true",
            "",
            "at most 128 chained binary operators",
        ),
        ("", "true ? 1 : ", "2", "at most 64 nested levels"),
        ("", "!", "true", "at most 64 nested levels"),
        ("\"", "%{ if true }", "\"", "at most 64 nested levels"),
    ] {
        let errors = errors_of(&format!("{start}{}{end}", link.repeat(30_000)));
        let is_right = errors.contains(expected) && errors.is_empty() == expected.is_empty();
        assert!(is_right, "{link}: {errors:.300}");
    }
}

/// Each `for` wraps the result of the one inside of it.
#[test]
fn values_cannot_grow_deeper_than_their_text() {
    let wrapped = format!("{}v{}", "[".repeat(30), "]".repeat(30));
    let deep = (0..30).fold("[1]".to_string(), |inner, _| {
        format!("[for v in {inner} : {wrapped}]")
    });
    let errors = errors_of(&format!("length({deep})"));
    assert!(errors.contains("nested at most 128 deep"), "{errors}");
}

/// Threat: deep-input
#[test]
fn diagnostics_stop_at_100() {
    let unknown: String = (0..40_000).map(|n| format!("a{n} = 1\n")).collect();
    for text in [
        "a=1\n".repeat(40_000),
        format!("a = \"{}\"", "${}".repeat(40_000)),
        format!("job \"a\" {{\n{unknown}}}"),
        "locals {\n a = [for n in range(1000) : n.x]\n}".to_string(),
    ] {
        let found = diagnostics(&text);
        assert_eq!(found.len(), 101, "{text:.40}");
        assert_eq!(found[100].summary, "Too many problems");
    }
    let mut variables = Variables::default();
    let file = Source::new("input.vars", unknown);
    assert_eq!(variables.add_file(&file, &NoHostAccess), []);
    let job = Source::new("input.hcl", "job \"a\" {}");
    assert_eq!(parse(&job, &variables, &NoHostAccess).1.len(), 101);
}

#[test]
fn errors_that_are_caught_do_not_count() {
    assert_eq!(errors_of("try([for n in range(1000) : n.x], 1)"), "");
}

#[test]
fn functions_refuse_results_before_they_build_them() {
    // A million times the text.
    let many = |text: &str| {
        let thousand = r#"format("%1000s", "")"#;
        format!(r#"replace(replace({thousand}, " ", {thousand}), " ", "{text}")"#)
    };
    for call in [
        format!(r#"split("", {})"#, many("abcd")),
        format!(r#"jsondecode("[${{{}}}0]")"#, many("{},")),
        format!("yamldecode({})", many(r"- a:\n")),
        format!(
            r#"csvdecode("${{{}}}${{substr({}, 0, 9000)}}")"#,
            many("h"),
            many(r"\na")
        ),
        format!(
            r#"formatlist("%4000s", split("", substr({}, 0, 9000)))"#,
            many("a")
        ),
    ] {
        let errors = errors_of(&format!("length({call})"));
        assert!(errors.contains("the result would"), "{call}: {errors:.300}");
    }
}

#[test]
fn the_work_of_patterns_is_counted() {
    let long = r#"replace(format("%4000s", ""), " ", format("%100s", ""))"#;
    let errors = errors_of(&format!(r#"regex_replace({long}, "[a-z]{{1000}}", "")"#));
    assert!(errors.contains("Too much to evaluate"), "{errors}");
}

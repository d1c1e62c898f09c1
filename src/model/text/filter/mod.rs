//! The language of the parameter `filter` and of selectors: expressions such as
//! `Status == "running" and "v1" in Tags`.
//!
//! [`Filter::parse`] parses the expression once; [`Filter::matches`] applies it to the JSON of an
//! object. Fields are selected by their JSON keys (`Meta.team`, `Meta["team"]`), or by a JSON
//! pointer (`"/Meta/team"`). An unknown key is an error at the first level,
//! and matches nothing below it.

mod eval;
mod parse;

use std::cell::Cell;

use serde_json::Value;

/// A parsed expression.
#[derive(Clone, Debug, PartialEq)]
pub struct Filter(Expr);

/// A syntax or field error; the text names the position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FilterError(pub String);

/// A chain is one node, so a tree is only as deep as its text is nested, which the parser limits.
#[derive(Clone, Debug, PartialEq)]
enum Expr {
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    Match(Vec<String>, Test),
    Each(Box<Each>),
}

/// `any Tags as tag { … }` or `all Meta as key, value { … }`.
#[derive(Clone, Debug, PartialEq)]
struct Each {
    /// Whether all entries must match, not just one.
    all: bool,
    path: Vec<String>,
    /// The names of the entry in `inner`: of an item or a key; with two names, of the index or key
    /// and the value.
    names: (String, Option<String>),
    inner: Expr,
}

/// A condition on a field.
#[derive(Clone, Debug)]
enum Test {
    Equal(String),
    NotEqual(String),
    Contains(String),
    NotContains(String),
    Matches(regex::Regex),
    NotMatches(regex::Regex),
    Empty,
    NotEmpty,
    Nil,
    NotNil,
}

impl PartialEq for Test {
    fn eq(&self, other: &Self) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}

impl Filter {
    /// Parses an expression.
    pub fn parse(text: &str) -> Result<Self, FilterError> {
        parse::parse(text).map(Self)
    }

    /// Whether `object` matches. `fields` are the keys that may be missing from it.
    pub fn matches(&self, object: &Value, fields: &[&str]) -> Result<bool, FilterError> {
        let scope = eval::Scope {
            object,
            fields,
            names: Vec::new(),
            steps: &Cell::new(0),
        };
        eval::eval(&self.0, &scope)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn check(filter: &str, expected: bool) {
        let object = json!({
            "ID": "web", "Status": "running", "Priority": 50, "Stop": false, "Note": "",
            "Datacenters": ["dc1", "dc2"], "Meta": {"team": "a.b", "x.y": "z", "a/b~": "c"}, "None": null,
            "Drivers": {"docker": {"Healthy": true}},
        });
        let got = Filter::parse(filter)
            .and_then(|f| f.matches(&object, &["Left"]))
            .unwrap_or_else(|e| panic!("{filter}: {e}"));
        assert_eq!(got, expected, "{filter}");
    }

    #[test]
    fn comparison_operators() {
        check(r#"Status == "running""#, true);
        check("Status != running", false);
        check("Status == `running`", true);
        check("Priority == 50", true);
        check("Priority != 50", false);
        check("Stop == false", true);
        check(r#"None == """#, true);
        check(r#"Left == """#, true);
        check("Left == 0", true);
        check("Drivers.docker.Healthy == true", true);
        check("Drivers.qemu.Healthy == true", false);
        check(r#"Meta.team == "a.b""#, true);
        check(r#"Meta["x.y"] == "z""#, true);
        check(r#"Meta.none != "z""#, true);
    }

    #[test]
    fn membership_and_patterns() {
        check(r#""dc1" in Datacenters"#, true);
        check(r#""dc3" not in Datacenters"#, true);
        check(r#"Datacenters contains "dc2""#, true);
        check(r#"Datacenters not contains "dc2""#, false);
        check(r#""team" in Meta"#, true);
        check(r#"Status contains "unn""#, true);
        check(r#"Status matches "^run""#, true);
        check(r#"Status not matches "^run""#, false);
        check("Note is empty", true);
        check("Datacenters is not empty", true);
        check("None is empty", true);
    }

    #[test]
    fn nil_is_not_the_same_as_empty() {
        check("None is nil", true);
        check("Left is nil and Meta.none is nil", true);
        check("Note is nil", false);
        check("Drivers is not nil", true);
        check("Drivers.qemu is not nil", false);
    }

    #[test]
    fn fields_can_be_json_pointers_and_items_of_lists() {
        check(r#""/Meta/x.y" == z"#, true);
        check(r#""dc2" in "/Datacenters""#, true);
        check(r#"any "/Datacenters" as dc { dc == dc2 }"#, true);
        check(r#""/Meta/a~1b~0" == c"#, true);
        check("Datacenters.1 == dc2", true);
        check(r#""/Datacenters/0" == dc2"#, false);
        check(r#""/var" in Status"#, false);
    }

    #[test]
    fn a_value_without_quotes_may_have_dots() {
        check("Meta.team == a.b", true);
        check("Priority == 50.0", true);
        check("Status != 10.0.0.1", true);
    }

    #[test]
    fn entries_of_lists_and_maps() {
        check(r#"any Datacenters as dc { dc == "dc2" }"#, true);
        check(r#"all Datacenters as dc { dc == "dc2" }"#, false);
        check("any Datacenters as i, dc { i == 0 and dc == dc2 }", false);
        check(r#"any Drivers as name { name == "docker" }"#, true);
        check("all Drivers as _, driver { driver.Healthy == true }", true);
        check(
            "any Meta as k, v { k == team and v == `a.b` } and Stop == false",
            true,
        );
        check("any None as x { x == 1 } or all None as x { x == 1 }", true);
        check(
            "not any Datacenters as a { any Drivers as b { a == dc1 and b == docker } }",
            false,
        );
    }

    #[test]
    fn and_binds_tighter_than_or() {
        check("Stop == true or Priority == 50 and Status == running", true);
        check("(Stop == true or Priority == 50) and Status == dead", false);
        check("not Stop == true", true);
        check("not (Stop == false and Priority == 50)", false);
    }

    #[test]
    fn errors_have_a_position_and_a_cause() {
        let fails = |filter: &str| {
            Filter::parse(filter)
                .and_then(|f| f.matches(&json!({"A": 1}), &[]))
                .unwrap_err()
                .0
        };
        assert_eq!(
            fails("Nope == 1"),
            "error finding value in datum: /Nope at part 0: couldn't find key: \
             struct field with name \"Nope\""
        );
        assert_eq!(
            fails("=="),
            "1:1 (0): expected a field or a value, found `==`"
        );
        assert_eq!(fails("A = 1"), "1:3 (2): unexpected character `=`");
        assert_eq!(
            fails("A == 1 B"),
            "1:8 (7): expected `and`, `or` or the end of the filter, found `B`"
        );
        assert_eq!(
            fails("(A == 1"),
            "1:8 (7): expected `)`, found the end of the filter"
        );
        assert_eq!(
            fails("A == x and"),
            "1:11 (10): expected a field or a value, found the end of the filter"
        );
        assert!(fails("A matches \"(\"").contains("not a regular expression"));
        assert_eq!(fails("A == \"x"), "1:6 (5): unterminated string");
        assert!(fails("A == x").contains("cannot compare"));
        assert!(fails("any A as x { x == 1 }").contains("needs a list or map"));
        assert!(fails("any A as x { x == 1").contains("expected `}`"));
    }

    /// Threat: deep-input
    #[test]
    fn long_chains_need_no_stack() {
        for (word, link) in [("or", "ID == a"), ("and", "ID == web")] {
            let chain = vec![link; 50_000].join(&format!(" {word} "));
            let text = format!("{chain} {word} Priority == 50");
            check(&text, true);
            let filter = Filter::parse(&text).unwrap();
            assert!(filter.clone() == filter);
        }
    }

    #[test]
    fn the_work_for_one_object_is_limited() {
        let object = json!({"A": vec![0; 1000]});
        let cubic = "any A as a { any A as b { any A as c { c == 1 } } }";
        let error = Filter::parse(cubic).unwrap().matches(&object, &[]);
        assert!(error.unwrap_err().0.contains("more than 1000000 steps"));
    }

    #[test]
    fn the_memory_of_patterns_is_limited() {
        let many = vec!["ID matches a"; 3000].join(" or ");
        let error = Filter::parse(&many).unwrap_err().0;
        assert!(error.contains("need more than 16 MiB"), "{error}");
    }

    #[test]
    fn deep_nesting_is_refused() {
        let text = format!("{}A == 1{}", "(".repeat(500), ")".repeat(500));
        assert!(
            Filter::parse(&text)
                .unwrap_err()
                .0
                .contains("nested too deeply")
        );
        let each = format!("{}A == 1{}", "any A as A { ".repeat(4), "}".repeat(4));
        let error = Filter::parse(&each).unwrap_err().0;
        assert!(error.contains("nested too deeply"), "{error}");
    }
}

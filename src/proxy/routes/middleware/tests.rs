use super::*;
use crate::routes::path::PathError;

fn parsed(options: &[&str]) -> Parsed<Middleware> {
    let pairs = options.iter().map(|one| one.split_once('=').unwrap());
    let pairs = pairs.map(|(name, value)| (name.to_string(), value.to_string()));
    Middleware::parse(&pairs.collect())
}

/// One that is left out would let requests through that it refuses.
///
/// Threat: unknown-guard
#[test]
fn unknown_middlewares_and_options_are_errors() {
    let auth = "forwardauth.address=http://a";
    for (options, reason) in [
        (
            &["digestauth.users=a"][..],
            "the type digestauth is not supported",
        ),
        (
            &["stripprefix.prefixes=/a", "compress=true"],
            "it has several types",
        ),
        (&["addprefix.prefx=/a"], "prefix is missing"),
        (
            &["addprefix.prefix=/a", "addprefix.x=1"],
            "the option x is not supported",
        ),
        (
            &["ipallowlist.sourcerange=a"],
            "\"a\" is neither an IP address nor a range of them",
        ),
        (
            &["ipallowlist.ipstrategy.ipv6subnet=0"],
            "ipstrategy.ipv6subnet=0 is not between 1 and 128",
        ),
        (&["redirectregex.regex=("], "\"(\" is no regular expression"),
        (&["ratelimit.average=NaN"], "average=NaN is no valid number"),
        (
            &[
                "ratelimit.sourcecriterion.requesthost=true",
                "ratelimit.sourcecriterion.ipstrategy.depth=1",
            ],
            "ipstrategy and requesthost exclude each other",
        ),
        (
            &["forwardauth.address=a:80"],
            "address=a:80 is no URL with http or https",
        ),
        (
            &[auth, "forwardauth.tls.ca=/etc/ca.pem"],
            "tls.ca names a file, which only the operator's file may do",
        ),
        (
            &["basicauth.usersfile=/etc/shadow"],
            "usersfile names a file, which only the operator's file may do",
        ),
        (
            &["retry.status=5xx"],
            "status=5xx is neither a status nor a range of them",
        ),
        (
            &["compress.encodings=br"],
            "encodings lacks gzip, the only one that is supported",
        ),
    ] {
        assert_eq!(parsed(options).unwrap_err().to_string(), reason);
    }
    parsed(&["compress=true"]).unwrap();
    assert!(parsed(&[auth]).unwrap().is_guard());
}

#[test]
fn all_matches_are_replaced_as_in_go() {
    for (replacement, expected) in [
        ("$2$1", "ba-ba"),
        ("$1x", "-"),
        ("${1}x", "ax-ax"),
        ("$last.$9", "b.-b."),
        ("$$1", "$1-$1"),
        ("$01${1$", "${1$-${1$"),
    ] {
        let rewrite = Rewrite::new(regex("(a)(?P<last>b)").unwrap(), replacement);
        assert_eq!(rewrite.apply("ab-ab").unwrap().unwrap(), expected);
        assert_eq!(rewrite.apply("ba"), Ok(None));
    }
}

/// Threat: ingress-abuse
#[test]
fn a_replacement_cannot_multiply_a_path_without_end() {
    let path = "a".repeat(1000);
    for (pattern, replacement) in [(".+", "$0".repeat(100)), (".", String::new())] {
        let rewrite = Rewrite::new(regex(pattern).unwrap(), &replacement);
        assert_eq!(rewrite.apply(&path), Err(PathError::TooLong));
    }
}

use proptest::prelude::*;

use super::policy::{Grade, Policy};
use super::{Acl, Workload};
use tumen_model::acl::access::{
    Access, Capability, PoolCapability, VariableCapability, VolumeCapability,
};
use tumen_model::{JobId, Namespace};

fn acl(policies: &[&str]) -> Acl {
    let parsed = policies.iter().map(|text| Policy::parse(text).unwrap());
    Acl::new(&parsed.collect::<Vec<_>>())
}

fn in_namespace(name: &str, capability: Capability) -> Access {
    Access::Namespace(name.into(), capability)
}

fn variable(path: &str, capability: VariableCapability) -> Access {
    Access::Variable {
        namespace: "default".into(),
        path: path.to_string(),
        capability,
    }
}

#[test]
fn short_forms_stand_for_capabilities() {
    let policy = Policy::parse(
        "namespace \"default\" {\n  policy = \"read\"\n  capabilities = [\"alloc-node-exec\"]\n}\n\
         node {\n  policy = \"read\"\n}\nplugin { policy = \"list\" }",
    )
    .unwrap();
    let names = policy.namespaces[0].capabilities.iter();
    let names: Vec<&str> = names.map(|c| c.as_str()).collect();
    assert_eq!(
        names.join(" "),
        "alloc-node-exec list-jobs parse-job read-job csi-list-volume csi-read-volume \
         read-job-scaling list-scaling-policies read-scaling-policy host-volume-read"
    );
    assert_eq!((policy.node, policy.agent), (Some(Grade::Read), None));
    assert_eq!(policy.plugin, Some(Grade::List));
}

#[test]
fn json_and_hcl_are_equivalent() {
    let hcl = r#"
        namespace "a" {
          policy = "write"
          variables {
            path "x/*" { capabilities = ["read"] }
          }
        }
        namespace "b-*" { policy = "deny" }
        operator = { policy = "write" }
        node_pool "gpu" { capabilities = ["delete"] }
        host_volume "certs" { policy = "read" }
    "#;
    let json = r#"{
        "namespace": [
            {"a": {"policy": "write", "variables": {"path": {"x/*": {"capabilities": ["read"]}}}}},
            {"b-*": [{"policy": "deny"}]}
        ],
        "operator": {"policy": "write"},
        "node_pool": {"gpu": {"capabilities": ["delete"]}},
        "host_volume": {"certs": {"policy": "read"}}
    }"#;
    assert_eq!(Policy::parse(hcl).unwrap(), Policy::parse(json).unwrap());
}

#[test]
fn errors_name_the_cause() {
    for (text, expected) in [
        ("nonsense {", "Failed to parse ACL Policy: At 1:"),
        (
            "namespace \"x\" { policy = \"maybe\" }",
            "Invalid namespace policy: \"maybe\" for \"x\"",
        ),
        (
            "namespace \"x\" { capabilities = [\"fly\"] }",
            "Invalid namespace capability 'fly'",
        ),
        (
            "namespace \"x\" { polcy = \"read\" }",
            "\"polcy\" is unknown",
        ),
        (
            "namespace \"a b\" { policy = \"read\" }",
            "Invalid namespace name: \"a b\"",
        ),
        (
            "nodes { policy = \"read\" }",
            "there are no rules for \"nodes\"",
        ),
        (
            "node { policy = \"list\" }",
            "Invalid node policy: \"list\"",
        ),
        ("node \"a\" { policy = \"read\" }", "it has no label"),
        ("node {}", "Invalid node policy: \"\""),
        (
            "agent { policy = \"read\" }\nagent { policy = \"write\" }",
            "more than one agent rule",
        ),
        ("host_volume { policy = \"read\" }", "it needs a label"),
        ("policy = \"write\"", "\"policy\" is not a rule"),
        (
            "namespace \"x\" { policy = upper(\"a\") }",
            "must be a literal",
        ),
        ("{\"node\": \"read\"}", "every rule must be an object"),
    ] {
        let error = Policy::parse(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
    assert_eq!(Policy::parse(" \n"), Ok(Policy::default()));
    // Without a label, a rule is not for all namespaces.
    let [unnamed, default] = ["", "\"default\""]
        .map(|label| Policy::parse(&format!("namespace {label} {{ policy = \"read\" }}")));
    assert_eq!(unnamed.unwrap(), default.unwrap());
}

#[test]
fn the_closest_rule_decides() {
    let acl = acl(&["
        namespace \"*\" { policy = \"write\" }
        namespace \"*-web\" { policy = \"deny\" }
        namespace \"shop-web\" { policy = \"read\" }
    "]);
    for (namespace, reads, submits) in [
        ("default", true, true),
        ("production-web", false, false),
        ("shop-web", true, false),
    ] {
        let permits = |capability| acl.permits(&in_namespace(namespace, capability));
        assert_eq!(permits(Capability::ReadJob), reads, "{namespace}");
        assert_eq!(permits(Capability::SubmitJob), submits, "{namespace}");
        // The finer ones are included.
        assert_eq!(permits(Capability::RevertJob), submits, "{namespace}");
        assert_eq!(acl.sees_namespace(&namespace.into()), reads, "{namespace}");
    }
}

#[test]
fn deny_wins_over_other_policies() {
    let (write, deny) = (
        "namespace \"a\" { policy = \"write\" }\nnode { policy = \"write\" }",
        "namespace \"a\" { policy = \"deny\" }\nnode { policy = \"deny\" }",
    );
    for policies in [[write, deny], [deny, write]] {
        let acl = acl(&policies);
        assert!(!acl.permits(&in_namespace("a", Capability::ReadJob)));
        assert!(!acl.permits(&Access::ReadNodes));
    }
}

#[test]
fn variables_have_rules_of_their_own() {
    use VariableCapability::{Destroy, List, Read, Write};
    let acl = acl(&["namespace \"default\" {
        policy = \"write\"
        variables {
          path \"app/*\" { capabilities = [\"write\"] }
          path \"app/db\" { capabilities = [\"read\"] }
          path \"app/secret/*\" { capabilities = [\"deny\", \"read\"] }
        }
    }"]);
    for (path, permitted) in [
        ("app/web", &[List, Write][..]),
        ("app/db", &[List, Read]),
        ("app/secret/x", &[]),
        ("other", &[]),
        ("nomad/jobs/web", &[]),
    ] {
        for capability in [List, Read, Write, Destroy] {
            let permits = acl.permits(&variable(path, capability));
            assert_eq!(
                permits,
                permitted.contains(&capability),
                "{path} {capability:?}"
            );
        }
    }
}

#[test]
fn only_management_tokens_see_join_tokens() {
    let acl = acl(&["namespace \"*\" {
        policy = \"write\"
        variables {
          path \"*\" { capabilities = [\"read\", \"write\"] }
        }
    }"]);
    assert!(acl.permits(&variable("nomad/jobs", VariableCapability::Read)));
    for path in ["nomad/join-tokens/1", "nomad/secure/certificates/1"] {
        let internal = variable(path, VariableCapability::Read);
        assert!(!acl.permits(&internal), "{path}");
        assert!(Acl::management().permits(&internal), "{path}");
    }
}

#[test]
fn a_task_reads_its_own_variables_and_services() {
    let acl = acl(&[]).for_workload(Workload {
        namespace: Namespace::default(),
        job: JobId::from("web"),
        group: "app".to_string(),
        task: "srv".to_string(),
    });
    for (path, own) in [
        ("nomad/jobs", true),
        ("nomad/jobs/web", true),
        ("nomad/jobs/web/app", true),
        ("nomad/jobs/web/app/srv", true),
        ("nomad/jobs/web2", false),
        ("nomad/jobs/web/app/other", false),
        ("nomad/jobs/web/other", false),
        ("app/db", false),
    ] {
        let reads = acl.permits(&variable(path, VariableCapability::Read));
        assert_eq!(reads, own, "{path}");
        assert!(!acl.permits(&variable(path, VariableCapability::Write)));
    }
    assert!(acl.reads_services(&Namespace::default()));
    assert!(!acl.reads_services(&"other".into()));
    assert!(!acl.permits(&Access::Management));
    assert!(!acl.permits(&in_namespace("default", Capability::ReadJob)));
}

/// Every right that a request may need, in some namespaces.
fn rights() -> Vec<Access> {
    let namespaces = ["a", "ab", "abc"];
    let capabilities = Capability::ALL.iter().filter(|c| **c != Capability::Deny);
    let mut all: Vec<Access> = capabilities
        .flat_map(|c| namespaces.map(|name| in_namespace(name, *c)))
        .collect();
    all.extend([
        Access::Management,
        Access::AnyNamespace(Capability::ListJobs),
        Access::NodePool("a".to_string(), PoolCapability::Read),
        Access::HostVolume("a".to_string(), VolumeCapability::MountReadOnly),
        Access::ReadNodes,
        Access::ChangeNodes,
        Access::ReadAgent,
        Access::ChangeAgent,
        Access::ReadOperator,
        Access::ChangeOperator,
    ]);
    all
}

#[test]
fn without_a_policy_nothing_is_permitted() {
    let acl = Acl::new([]);
    assert_eq!(rights().iter().find(|access| acl.permits(access)), None);
    let management = Acl::management();
    assert_eq!(
        rights().iter().find(|access| !management.permits(access)),
        None
    );
}

fn policy() -> impl Strategy<Value = String> {
    let name = prop::sample::select(vec!["*", "a", "a*", "*b", "ab", "a*c"]);
    let grade = prop::sample::select(vec!["deny", "read", "write", "scale"]);
    let rules = prop::collection::vec((name, grade), 0..4);
    let node = prop::option::of(prop::sample::select(vec!["deny", "read", "write"]));
    (rules, node).prop_map(|(rules, node)| {
        let rules = rules.iter();
        let rules =
            rules.map(|(name, grade)| format!("namespace {name:?} {{ policy = {grade:?} }}\n"));
        let node = node.map(|grade| format!("node {{ policy = {grade:?} }}"));
        rules.collect::<String>() + &node.unwrap_or_default()
    })
}

proptest! {
    #[test]
    fn the_order_of_policies_does_not_matter(mut policies in prop::collection::vec(policy(), 0..4)) {
        let texts: Vec<&str> = policies.iter().map(String::as_str).collect();
        let forwards = acl(&texts);
        policies.reverse();
        let texts: Vec<&str> = policies.iter().map(String::as_str).collect();
        let backwards = acl(&texts);
        for access in rights() {
            prop_assert_eq!(forwards.permits(&access), backwards.permits(&access), "{:?}", access);
        }
    }

    #[test]
    fn a_denied_namespace_stays_denied(policies in prop::collection::vec(policy(), 0..4)) {
        let mut texts: Vec<&str> = policies.iter().map(String::as_str).collect();
        texts.push("namespace \"ab\" { policy = \"deny\" }");
        let acl = acl(&texts);
        for capability in Capability::ALL.iter().filter(|c| **c != Capability::Deny) {
            prop_assert!(!acl.permits(&in_namespace("ab", *capability)));
        }
    }

    #[test]
    fn any_text_is_a_policy_or_an_error(text in "[a-z\"{}\\[\\]=:,* \n]{0,60}") {
        let parsed = Policy::parse(&text);
        let named = Policy::parse(&format!("namespace \"a\" {{ {text} }}"));
        prop_assert!(parsed.is_ok() || !parsed.unwrap_err().to_string().is_empty());
        prop_assert!(named.is_ok() || !named.unwrap_err().to_string().is_empty());
    }
}

/// The HCL parser limits operators and nesting, and a traversal is a flat list.
#[test]
fn long_chains_in_a_policy_are_errors() {
    for link in [" + 1", "[*]", ".a", " ? 1 : 1"] {
        let text = format!("node {{\n  policy = a{}\n}}", link.repeat(30_000));
        Policy::parse(&text).unwrap_err();
    }
}

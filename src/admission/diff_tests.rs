//! Compares diffs with captured responses of Nomad, and tests what the captures do not cover.

use serde_json::{Value, json};

use crate::canonicalize::CanonicalDefaults;
use crate::draft::JobDraft;
use tumen_model::job::diff::*;
use tumen_model::{Job, SmallMap, Timestamp};

/// The job of the captures, changed by `change`.
fn job(id: &str, change: impl FnOnce(&mut Value)) -> Job {
    let mut job = json!({
        "ID": id, "Name": id, "Datacenters": ["dc1"],
        "Update": {"MaxParallel": 2, "MinHealthyTime": 2_000_000_000},
        "TaskGroups": [{
            "Name": "app", "Count": 1,
            "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
            "Tasks": [{
                "Name": "server", "Driver": "docker",
                "Config": {
                    "image": "local/busybox:1", "command": "httpd",
                    "args": ["-f", "-p", "${NOMAD_PORT_http}", "-h", "/local"],
                    "network_mode": "host", "ports": ["http"]
                },
                "Env": {"COLOR": "one"},
                "Services": [{
                    "Name": "hweb", "PortLabel": "http", "Provider": "nomad",
                    "Tags": ["v1", "http"],
                    "Checks": [{
                        "Name": "up", "Type": "http", "Path": "/index.html",
                        "Interval": 2_000_000_000, "Timeout": 1_000_000_000
                    }]
                }],
                "Templates": [{
                    "DestPath": "local/index.html",
                    "EmbeddedTmpl": "hello from {{ env \"NOMAD_ALLOC_INDEX\" }}\n"
                }],
                "Resources": {"CPU": 50, "MemoryMB": 64}
            }]
        }]
    });
    change(&mut job);
    let draft: JobDraft = serde_json::from_value(job).unwrap();
    let canonical = draft.canonicalize(&CanonicalDefaults::default());
    assert!(canonical.errors.is_empty(), "{:?}", canonical.errors);
    Job::new(canonical.spec, Timestamp(1))
}

fn task(job: &mut Value) -> &mut Value {
    &mut job["TaskGroups"][0]["Tasks"][0]
}

fn captured(name: &str) -> Value {
    let folder = tumen_test_support::root().join("tests/fixtures/diff");
    let text = std::fs::read_to_string(folder.join(format!("{name}.json"))).unwrap();
    serde_json::from_str(&text).unwrap()
}

fn list(items: Vec<Value>) -> Value {
    if items.is_empty() {
        Value::Null
    } else {
        Value::Array(items)
    }
}

fn fields(of: &[FieldDiff]) -> Value {
    let one = |f: &FieldDiff| {
        json!({
            "Annotations": list(f.annotations.iter().map(|a| json!(a)).collect()),
            "Name": f.name, "New": f.new, "Old": f.old, "Type": f.kind.as_str()
        })
    };
    list(of.iter().map(one).collect())
}

fn objects(of: &[ObjectDiff]) -> Value {
    let one = |o: &ObjectDiff| {
        json!({
            "Fields": fields(&o.fields), "Name": o.name,
            "Objects": objects(&o.objects), "Type": o.kind.as_str()
        })
    };
    list(of.iter().map(one).collect())
}

fn tasks(of: &[TaskDiff]) -> Value {
    let one = |t: &TaskDiff| {
        json!({
            "Annotations": list(t.annotations.iter().map(|a| json!(a)).collect()),
            "Fields": fields(&t.fields), "Name": t.name,
            "Objects": objects(&t.objects), "Type": t.kind.as_str()
        })
    };
    list(of.iter().map(one).collect())
}

fn shown(diff: &JobDiff) -> Value {
    let group = |g: &GroupDiff| {
        let mut shown = json!({
            "Fields": fields(&g.fields), "Name": g.name, "Objects": objects(&g.objects),
            "Tasks": tasks(&g.tasks), "Type": g.kind.as_str()
        });
        if !g.updates.is_empty() {
            shown["Updates"] = json!(g.updates);
        }
        shown
    };
    json!({
        "Fields": fields(&diff.fields), "ID": diff.id, "Objects": objects(&diff.objects),
        "TaskGroups": list(diff.groups.iter().map(group).collect()), "Type": diff.kind.as_str()
    })
}

fn updates(captured: &Value) -> SmallMap<String, DesiredUpdates> {
    let app = &captured["Updates"]["app"];
    let count = |name: &str| app[name].as_u64().unwrap();
    let updates = DesiredUpdates {
        ignore: count("Ignore"),
        place: count("Place"),
        in_place_update: count("InPlaceUpdate"),
        destructive_update: count("DestructiveUpdate"),
        ..DesiredUpdates::default()
    };
    SmallMap::from_iter([("app".to_string(), updates)])
}

/// Sorts the constraints: Nomad adds the implied ones in random order.
fn sort_constraints(diff: &mut Value) {
    for group in diff["TaskGroups"].as_array_mut().unwrap() {
        if let Some(objects) = group["Objects"].as_array_mut() {
            let is_constraint = |o: &Value| o["Name"] == "Constraint";
            objects.sort_by_key(|o| is_constraint(o).then(|| o.to_string()));
        }
    }
}

/// Removes the unsupported block of the captured job: an identity.
fn remove_unsupported(diff: &mut Value) {
    let unsupported = ["Identity"];
    for group in diff["TaskGroups"].as_array_mut().unwrap() {
        if group["Updates"].is_null() {
            group["Updates"] = json!({"create": 1});
        }
        let tasks = group["Tasks"].as_array_mut().unwrap();
        let objects = tasks.iter_mut().map(|t| &mut t["Objects"]);
        for objects in objects.filter_map(Value::as_array_mut) {
            objects.retain(|o| !unsupported.contains(&o["Name"].as_str().unwrap()));
        }
        if let Some(objects) = group["Objects"].as_array_mut() {
            objects.retain(|o| !unsupported.contains(&o["Name"].as_str().unwrap()));
        }
    }
}

fn check(name: &str, old: Option<&Job>, new: &Job) {
    let mut expected = captured(name);
    let mut diff = between(old, Some(new));
    annotate(&mut diff, &updates(&expected));
    remove_unsupported(&mut expected["Diff"]);
    let mut shown = shown(&diff);
    sort_constraints(&mut shown);
    sort_constraints(&mut expected["Diff"]);
    assert_eq!(
        serde_json::to_string_pretty(&shown).unwrap(),
        serde_json::to_string_pretty(&expected["Diff"]).unwrap(),
        "{name}"
    );
}

#[test]
fn a_new_job_is_shown_completely() {
    check("new", None, &job("hplan", |_| {}));
}

#[test]
fn unchanged_allocations_are_ignored() {
    let known = job("hweb", |_| {});
    check("same", Some(&known), &known);
}

#[test]
fn a_higher_count_forces_create() {
    let more = job("hweb", |j| j["TaskGroups"][0]["Count"] = json!(3));
    check("count", Some(&job("hweb", |_| {})), &more);
}

#[test]
fn changed_blocks_are_shown_with_their_context() {
    let changed = job("hweb", |j| {
        task(j)["Config"]["image"] = json!("redis:7");
        task(j)["Env"] = json!({"COLOR": "two", "SIZE": "5"});
        task(j)["Resources"]["MemoryMB"] = json!(80);
    });
    check("changed", Some(&job("hweb", |_| {})), &changed);
}

#[test]
fn changes_that_need_no_restart_are_in_place() {
    let annotation = |change: fn(&mut Value)| {
        let mut diff = between(Some(&job("a", |_| {})), Some(&job("a", change)));
        annotate(&mut diff, &SmallMap::new());
        diff.groups[0].tasks[0].annotations.join(" ")
    };
    let in_place = "forces in-place update";
    let replace = "forces create/destroy update";
    assert_eq!(
        annotation(|j| task(j)["KillTimeout"] = json!(9_000_000_000u64)),
        in_place
    );
    assert_eq!(
        annotation(|j| task(j)["Services"][0]["Tags"] = json!(["x"])),
        in_place
    );
    assert_eq!(
        annotation(|j| task(j)["LogConfig"] = json!({"MaxFiles": 3})),
        in_place
    );
    assert_eq!(
        annotation(|j| task(j)["LogConfig"] = json!({"Disabled": true})),
        replace
    );
    assert_eq!(annotation(|j| task(j)["User"] = json!("redis")), replace);
    assert_eq!(annotation(|_| {}), "");
}

/// Every change is found, and reverting it gives a different diff.
#[test]
fn a_change_of_any_part_is_found() {
    let old = job("a", |_| {});
    let changes: [fn(&mut Value); 16] = [
        |j| j["Priority"] = json!(60),
        |j| j["Meta"] = json!({"k": "v"}),
        |j| j["Datacenters"] = json!(["dc2"]),
        |j| j["Constraints"] = json!([{"LTarget": "${attr.os}", "Operand": "=", "RTarget": "x"}]),
        |j| j["Affinities"] = json!([{"LTarget": "${attr.os}", "RTarget": "x", "Weight": 20}]),
        |j| j["Spreads"] = json!([{"Attribute": "${node.datacenter}", "Weight": 50}]),
        |j| j["TaskGroups"][0]["EphemeralDisk"] = json!({"SizeMB": 301}),
        |j| j["TaskGroups"][0]["RestartPolicy"] = json!({"Attempts": 9}),
        |j| j["TaskGroups"][0]["ReschedulePolicy"] = json!({"Delay": 60_000_000_000u64}),
        |j| j["TaskGroups"][0]["Migrate"] = json!({"MaxParallel": 4}),
        |j| j["TaskGroups"][0]["Networks"][0]["DynamicPorts"][0]["To"] = json!(80),
        |j| j["TaskGroups"][0]["ShutdownDelay"] = json!(1_000_000_000),
        |j| task(j)["Services"][0]["Checks"][0]["Path"] = json!("/other"),
        |j| task(j)["Services"][0]["Meta"] = json!({"k": "v"}),
        |j| task(j)["Lifecycle"] = json!({"Hook": "poststart", "Sidecar": true}),
        |j| task(j)["KillSignal"] = json!("SIGINT"),
    ];
    for (at, change) in changes.into_iter().enumerate() {
        // A group needs a main task beside one with a lifecycle.
        let with_main = |j: &mut Value| {
            let mut main = task(j).clone();
            main["Name"] = json!("main");
            main["Services"] = json!([]);
            j["TaskGroups"][0]["Tasks"]
                .as_array_mut()
                .unwrap()
                .push(main);
        };
        let old = job("a", with_main);
        let new = job("a", |j| {
            with_main(j);
            change(j);
        });
        let forward = between(Some(&old), Some(&new));
        assert_eq!(forward.kind, DiffKind::Edited, "change {at}");
        assert_ne!(forward, between(Some(&new), Some(&old)), "change {at}");
    }
    assert_eq!(between(Some(&old), None).kind, DiffKind::Deleted);
}

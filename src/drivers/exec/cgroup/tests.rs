use std::collections::BTreeMap;
use std::fs;

use super::limits::Curve;
use super::place::{Place, dir_name};
use super::scope::{slice_name, unit_name};
use super::trees::Controllers;
use super::*;
use crate::TaskResources;
use tumen_env::real::MountEntry;

fn mount(kind: &str, path: &str, options: &str) -> MountEntry {
    MountEntry {
        path: path.into(),
        flags: String::new(),
        is_shared: false,
        kind: kind.to_string(),
        options: options.to_string(),
    }
}

fn limits(cpu_mhz: u32, curve: Curve) -> Limits {
    let resources = TaskResources {
        cpu_mhz,
        memory_mb: 64,
        memory_max_mb: 0,
    };
    Limits::of(&resources, curve)
}

#[test]
fn the_version_follows_from_the_mounted_controllers() {
    let unified = mount("cgroup2", "/c", "rw");
    let v1 = [
        mount("cgroup", "/c/cpu,cpuacct", "rw,cpu,cpuacct"),
        mount("cgroup", "/c/memory", "rw,memory"),
        unified.clone(),
    ];
    let found = Hierarchies::among(&v1).unwrap();
    let group = Place::below(&found, "p", &dir_name("a/b\n")).group;
    let dirs: Vec<_> = group.dirs.iter().map(|d| d.display().to_string()).collect();
    assert_eq!(
        dirs,
        [
            "/c/cpu,cpuacct/p/a_b_.scope",
            "/c/memory/p/a_b_.scope",
            "/c/p/a_b_.scope"
        ]
    );
    assert_eq!(
        Hierarchies::among(&[unified]).unwrap(),
        Hierarchies::V2("/c".into())
    );
    let none = Hierarchies::among(&[]).unwrap_err();
    assert_eq!(none.to_string(), "no cgroups are mounted");
}

#[test]
fn a_tree_below_a_read_only_mount_is_of_no_use() {
    let writable = mount("cgroup2", "/c", "rw");
    let protected = MountEntry {
        flags: "ro,nosuid".to_string(),
        ..writable.clone()
    };
    Hierarchies::among(&[protected.clone(), writable.clone()]).unwrap();
    let error = Hierarchies::among(&[writable, protected]).unwrap_err();
    assert_eq!(error.to_string(), "/c is mounted read-only");
}

#[test]
fn without_the_memory_controller_the_share_of_cpu_stays() {
    let root = tempfile::tempdir().unwrap();
    fs::write(
        root.path().join("cgroup.controllers"),
        "cpuset cpu io pids\n",
    )
    .unwrap();
    let controllers = Controllers::of(root.path());
    assert_eq!(
        controllers.check().unwrap_err().consequence(),
        "without a limit of memory: the cgroup controller memory is not available"
    );
    let all = limits(100, Curve::Quadratic);
    assert!(all.memory.is_some());
    assert_eq!(
        all.within(controllers),
        Limits {
            memory: None,
            ..all
        }
    );
}

/// Files stand for the kernel here; `tests/vm` has the real one.
#[test]
fn in_version_2_an_outer_group_passes_the_controllers_on_and_has_the_weight() {
    let root = tempfile::tempdir().unwrap();
    let group = Place::below(&Hierarchies::V2(root.path().into()), "p", "a.web").group;
    let outer = root.path().join("p/tumen-a.web");
    fs::create_dir_all(outer.join("a.web.scope")).unwrap();
    fs::write(outer.join("cgroup.controllers"), "memory").unwrap();
    let expected = [
        ("cgroup.subtree_control", "+memory"),
        ("cpu.weight", "99"),
        ("a.web.scope/cpu.weight", "99"),
        ("a.web.scope/memory.max", "67108864"),
        ("a.web.scope/memory.low", "67108864"),
    ];
    for (file, _) in expected {
        fs::write(outer.join(file), "").unwrap();
    }
    group.create(Some(limits(1000, Curve::Quadratic))).unwrap();
    for (file, value) in expected {
        assert_eq!(fs::read_to_string(outer.join(file)).unwrap(), value);
    }
}

#[test]
fn weights_are_those_of_the_installed_runc() {
    let weights = |version: &str| {
        let curve = Curve::of_runc(&format!("runc version {version}\nspec: 1.2.1\n")).unwrap();
        [1, 100, 1000, 1024, 4000, 300_000].map(|mhz| limits(mhz, curve).cpu.unwrap().weight)
    };
    for version in ["1.3.2", "1.3.3+ds1", "1.4.0-rc.1", "1.10.0"] {
        assert_eq!(weights(version), [1, 17, 99, 100, 297, 10_000], "{version}");
    }
    for version in ["1.1.15+ds1", "1.3.0-0ubuntu2"] {
        assert_eq!(weights(version), [1, 4, 39, 39, 153, 10_000], "{version}");
    }
    assert_eq!(Curve::of_runc("runc version unknown"), None);
}

#[test]
fn only_names_and_paths_of_slices_are_left_to_systemd() {
    assert_eq!(slice_name("tumen.slice"), Some("tumen.slice"));
    assert_eq!(slice_name("a-b.slice"), Some("a-b.slice"));
    assert_eq!(slice_name("a.slice/a-b.slice"), Some("a-b.slice"));
    for path in [
        "tasks",
        "a.slice/tasks",
        "a.slice/b.slice",
        "-.slice",
        "a b.slice",
        ".slice",
    ] {
        assert_eq!(slice_name(path), None, "{path}");
    }
}

#[test]
fn any_task_has_a_valid_name_of_a_unit() {
    assert_eq!(unit_name("1-2.my wéb@", 255), "tumen-1-2.my_w_b_-ff.scope");
    assert!(unit_name(&"x".repeat(300), i64::MAX).len() < 256);
}

#[test]
fn the_group_of_an_earlier_version_is_read() {
    let group: Cgroup = serde_json::from_str(r#"{"dirs":["/c/p/a.scope"],"own":true}"#).unwrap();
    assert_eq!(group, Cgroup::new(["/c/p/a.scope".into()]));
}

#[test]
fn a_named_group_must_exist() {
    let root = tempfile::tempdir().unwrap();
    let v2 = Hierarchies::V2(root.path().to_path_buf());
    assert_eq!(v2.named(&BTreeMap::new(), ""), Ok(None));
    v2.named(&BTreeMap::new(), "mine").unwrap_err();
    fs::create_dir(root.path().join("mine")).unwrap();
    fs::write(root.path().join("mine/cgroup.procs"), "").unwrap();
    let absolute = root.path().join("mine").display().to_string();
    for path in ["mine", "/mine", &absolute] {
        let group = v2.named(&BTreeMap::new(), path).unwrap().unwrap();
        assert!(!group.own && group.dirs.contains(&root.path().join("mine")));
    }
}

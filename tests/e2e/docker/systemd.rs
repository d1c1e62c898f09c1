//! Tests `node add` and `node remove` on a machine with systemd, as a user who becomes root with sudo.

use tumen_test_support::require;

use super::machine::{Keys, Machine};
use crate::harness::{TUMEN, eventually};

/// A program that differs from the installed one, but does the same.
const OTHER: &str = "cp /usr/local/bin/tumen /run/other && echo >>/run/other";

#[test]
fn a_machine_with_systemd_is_added_changed_and_removed() {
    require!(Docker, Ssh);
    let keys = Keys::new();
    let first = Machine::start("systemd-first", &keys);
    let second = Machine::with_systemd("systemd-second", &keys);
    first.copy(TUMEN, "/usr/local/bin/tumen");
    first.start_program("tumen agent -server -secure -data-dir=/var/lib/tumen >/run/log 2>&1");
    eventually("variables can be written", || {
        let list = ["tumen", "operator", "join-token", "list"];
        first.try_run(&list).0.then_some(())
    });
    // An administrator has used the paths for something else before.
    second.run(&["mkdir", "-p", "/etc/tumen.d"]);
    let old = "echo 'data_dir = \"/old\"' >/etc/tumen.d/tumen.hcl; \
               printf '[Service]\\nExecStart=/bin/false\\n' >/etc/systemd/system/tumen.service";
    second.run(&["sh", "-c", old]);

    let machine = format!("admin@{}", second.ip());
    let add = |flags: &[&str]| {
        let (added, said) = first.add(&machine, flags);
        let log = ["journalctl", "-u", "tumen", "--no-pager"];
        assert!(added, "{said}{}", second.try_run(&log).1);
        said
    };
    let (refused, said) = first.add(&machine, &[]);
    assert!(!refused && said.contains("use -sudo"), "{said}");
    let said = add(&["-sudo"]);
    assert!(said.contains("systemd-second is ready: node "), "{said}");
    assert!(said.contains("apt install docker.io"), "{said}");
    assert!(!said.contains("could not"), "{said}");
    assert!(
        said.contains("is now in /etc/tumen.d/tumen.hcl.old"),
        "{said}"
    );
    let state = [
        "systemctl",
        "show",
        "tumen",
        "-p",
        "ActiveState,UnitFileState,Type",
    ];
    let state = second.run(&state);
    for expected in ["ActiveState=active", "UnitFileState=enabled", "Type=notify"] {
        assert!(state.contains(expected), "{state}");
    }
    // Other users read neither the configuration nor the keys, and the token is gone.
    let files = "stat -c '%a %U' /etc/tumen.d/tumen.hcl /var/lib/tumen/tls; ls /etc/tumen.d";
    let files = second.run(&["sh", "-c", files]);
    assert_eq!(files, "600 root\n700 root\ntumen.hcl\ntumen.hcl.old");

    // A second run changes nothing; another version replaces the program, and the node stays the same.
    let nodes = || first.api("/v1/nodes").unwrap();
    let id = nodes()[0]["ID"].as_str().unwrap().to_owned();
    let process = || second.run(&["systemctl", "show", "tumen", "-p", "MainPID"]);
    let before = process();
    assert!(add(&["-sudo"]).contains("is a member already"));
    assert_eq!(process(), before);
    first.run(&["sh", "-c", OTHER]);
    let said = add(&["-sudo", "-binary=/run/other"]);
    assert!(
        said.contains("Copying /run/other") && said.contains(&id),
        "{said}"
    );
    assert_ne!(process(), before);
    assert_eq!(nodes().as_array().unwrap().len(), 1);

    // The machine boots again.
    second.run(&["systemctl", "kill", "-s", "KILL", "tumen"]);
    eventually("the agent was started again", || {
        let now = process();
        (now != before && !now.ends_with("=0") && nodes()[0]["Status"] == "ready").then_some(())
    });

    first.run(&["tumen", "node", "remove", "-force", &id]);
    assert_eq!(nodes(), serde_json::json!([]));
    assert!(add(&["-sudo"]).contains("systemd-second is ready: node "));

    // The machine gets a package, which is used as soon as the copy is gone.
    let package = "cp /usr/local/bin/tumen /usr/bin/ && mkdir -p /usr/lib/systemd/system && \
                   sed s,/usr/local/bin,/usr/bin, /etc/systemd/system/tumen.service \
                   >/usr/lib/systemd/system/tumen.service";
    second.run(&["sh", "-c", package]);
    assert!(add(&["-sudo"]).contains("instead of the program of its package"));
    second.run(&["sh", "-c", "systemctl stop tumen; rm /usr/local/bin/tumen"]);
    assert!(add(&["-sudo"]).contains("runs the program of its package (Tumen v"));
    let unit = second.run(&[
        "systemctl",
        "show",
        "tumen",
        "-p",
        "ExecStart,UnitFileState",
    ]);
    assert!(
        unit.contains("path=/usr/bin/tumen ") && unit.contains("=enabled"),
        "{unit}"
    );
    assert_eq!(second.run(&["ls", "/usr/local/bin"]), "");
}

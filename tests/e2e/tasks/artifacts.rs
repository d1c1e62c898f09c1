//! Tests artifacts, which are served on the loopback interface and by local repositories.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tumen_test_support::require;

use crate::harness::Agent;

/// Serves files over HTTP until the test ends; returns the URL. A request for `/private` needs the
/// header `X-Token`.
fn serve(files: BTreeMap<&'static str, Vec<u8>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(stream.try_clone().unwrap()).lines();
            let request: Vec<String> = lines
                .map(Result::unwrap)
                .take_while(|l| !l.is_empty())
                .collect();
            let path = request
                .first()
                .and_then(|l| l.split(' ').nth(1))
                .unwrap_or("/");
            let allowed = path != "/private"
                || request
                    .iter()
                    .any(|l| l.eq_ignore_ascii_case("x-token: secret"));
            let (status, body) = match files.get(&path[1..]).filter(|_| allowed) {
                Some(body) => ("200 OK", body.as_slice()),
                None => ("404 Not Found", &b""[..]),
            };
            let length = body.len();
            let head = format!(
                "HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
            );
            stream.write_all(&[head.as_bytes(), body].concat()).ok();
        }
    });
    url
}

fn shell(dir: &Path, script: &str) {
    let ran = Command::new("sh")
        .args(["-ec", script])
        .current_dir(dir)
        .output()
        .unwrap();
    let err = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{script}: {err}");
}

/// A batch job that runs a script with these artifacts.
fn job(name: &str, script: &str, artifacts: &str) -> String {
    format!(
        "job \"{name}\" {{\n  type = \"batch\"\n  group \"g\" {{\n    restart {{\n      attempts = 0\n    }}\n    \
         reschedule {{\n      attempts = 0\n    }}\n    task \"t\" {{\n      driver = \"raw_exec\"\n      \
         config {{\n        command = \"/bin/sh\"\n        args = [\"-c\", \"{script}\"]\n      }}\n{artifacts}\n    \
         }}\n  }}\n}}\n"
    )
}

fn events(alloc: &Value) -> Vec<(String, String)> {
    let text = |event: &Value, key: &str| event[key].as_str().unwrap_or_default().to_string();
    let events = alloc["TaskStates"]["t"]["Events"]
        .as_array()
        .unwrap()
        .iter();
    events
        .map(|e| (text(e, "Type"), text(e, "DisplayMessage")))
        .collect()
}

#[test]
fn artifacts_are_there_when_the_task_starts() {
    require!(Git);
    let files = tempfile::tempdir().unwrap();
    std::fs::set_permissions(files.path(), PermissionsExt::from_mode(0o755)).unwrap();
    shell(
        files.path(),
        "echo 'Hello from an artifact' > index.html; tar czf site.tar.gz index.html; \
         sha256sum site.tar.gz > SHA256SUMS; mkdir -p repo/docs; cd repo; echo v1 > docs/page; \
         git init -q -b main; git add .; export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@b.test \
         GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@b.test; git commit -qm one; git tag v1; \
         echo v2 > docs/page; git commit -qam two",
    );
    let read = |name: &str| std::fs::read(files.path().join(name)).unwrap();
    let url = serve(BTreeMap::from([
        ("site.tar.gz", read("site.tar.gz")),
        ("SHA256SUMS", read("SHA256SUMS")),
        ("private", b"key".to_vec()),
    ]));
    let dir = files.path().display();
    let agent = Agent::dev(&format!(
        "client {{\n  artifact {{\n    filesystem_isolation_extra_paths = [\"d:r:{dir}\"]\n  }}\n}}"
    ));

    let example = include_str!("../../../examples/artifact.nomad.hcl");
    agent.submit_with(example, &format!("files={url}"));
    assert_eq!(agent.output("site"), "Hello from an artifact\n");

    let sources = format!(
        "artifact {{\n  source = \"git::file://{dir}/repo//docs?ref=v1\"\n  destination = \"local/old\"\n}}\n\
         artifact {{\n  source = \"git::file://{dir}/repo\"\n  destination = \"local/new\"\n  \
         options {{\n    depth = 1\n  }}\n}}\n\
         artifact {{\n  source = \"{dir}/index.html\"\n}}\n\
         artifact {{\n  source = \"{url}/private\"\n  mode = \"file\"\n  \
         destination = \"${{NOMAD_ALLOC_DIR}}/data/key\"\n  headers {{\n    X-Token = \"secret\"\n  }}\n}}\n"
    );
    let script = "cat local/old/page local/new/docs/page local/index.html $NOMAD_ALLOC_DIR/data/key; \
                  stat -c %u local/index.html";
    agent.submit(&job("all", script, &sources));
    let output = agent.output("all");
    let (content, owner) = output.trim_end().rsplit_once("key").unwrap();
    assert_eq!(content, "v1\nv2\nHello from an artifact\n");
    // The files were written by an unprivileged user if the agent is root.
    let own = std::fs::metadata(files.path()).unwrap().uid();
    assert!(own != 0 || owner != "0", "{owner}");

    let with_password = url.replace("://", "://me:hunter2@");
    let missing = format!("artifact {{\n  source = \"{with_password}/nothing?s=hunter2\"\n}}\n");
    agent.submit(&job("missing", "true", &missing));
    let alloc = agent.alloc("missing", "failed");
    let events = events(&alloc);
    let failed = events
        .iter()
        .find(|(kind, _)| kind == "Failed Artifact Download");
    let (_, message) = failed.expect("the download has failed");
    assert!(
        message.contains("/nothing") && message.contains("404") && !message.contains("hunter2"),
        "{message}"
    );
    assert!(
        events
            .iter()
            .any(|(kind, _)| kind == "Downloading Artifacts")
    );
    assert!(agent.ok(&["why", "missing"]).contains("failed to download"));

    // CVE-2022-41606: the source is known only on the client, where it is no URL.
    for (number, source) in ["http://[", "git::", "://", "http://h:99999/x", "%"]
        .iter()
        .enumerate()
    {
        let name = format!("broken-{number}");
        let artifact = "artifact {\n  source = \"${NOMAD_META_source}\"\n}\n";
        let meta = format!("meta {{\n  source = {source:?}\n}}\n");
        agent.submit(&job(&name, "true", &(meta + artifact)));
        agent.alloc(&name, "failed");
    }
    agent.submit(&job("after", "echo still here", ""));
    assert_eq!(agent.output("after"), "still here\n");
}

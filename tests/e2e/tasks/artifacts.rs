//! Tests artifacts, which are served on the loopback interface and by local repositories.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tumen_test_support::require;

use crate::harness::{Agent, Role, TUMEN};

/// The status with the headers of a response, and its body.
type Response = (String, Vec<u8>);

/// Serves HTTP until the test ends; returns the URL. `respond` gets a target, and the lines of the
/// request in lower case.
pub(super) fn serve_with(
    respond: impl Fn(&str, &str) -> Option<Response> + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(stream.try_clone().unwrap()).lines();
            let request: Vec<String> = lines
                .map(Result::unwrap)
                .take_while(|l| !l.is_empty())
                .collect();
            let target = request.first().and_then(|l| l.split(' ').nth(1));
            let response = respond(target.unwrap_or("/"), &request.join("\n").to_lowercase());
            let (status, body) = response.unwrap_or(("404 Not Found".into(), Vec::new()));
            let length = body.len();
            let head = format!(
                "HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
            );
            stream.write_all(&[head.as_bytes(), &body].concat()).ok();
        }
    });
    url
}

/// Serves files. A request for `/private` needs the header `X-Token`.
pub(super) fn serve(files: BTreeMap<&'static str, Vec<u8>>) -> String {
    serve_with(move |target, request| {
        let is_allowed = target != "/private" || request.contains("x-token: secret");
        let body = files.get(&target[1..]).filter(|_| is_allowed)?;
        Some(("200 OK".into(), body.clone()))
    })
}

pub(super) fn shell(dir: &Path, script: &str) {
    let ran = Command::new("sh")
        .args(["-ec", script])
        .current_dir(dir)
        .output()
        .unwrap();
    let err = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{script}: {err}");
}

/// A batch job that runs a script with these artifacts.
pub(super) fn job(name: &str, script: &str, artifacts: &str) -> String {
    format!(
        "job \"{name}\" {{\n  type = \"batch\"\n  group \"g\" {{\n    restart {{\n      attempts = 0\n    }}\n    \
         reschedule {{\n      attempts = 0\n    }}\n    task \"t\" {{\n      driver = \"raw_exec\"\n      \
         config {{\n        command = \"/bin/sh\"\n        args = [\"-c\", \"{script}\"]\n      }}\n{artifacts}\n    \
         }}\n  }}\n}}\n"
    )
}

pub(super) fn events(alloc: &Value) -> Vec<(String, String)> {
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

    let as_file = format!(
        "artifact {{\n  source = \"{dir}/tree.tar\"\n  mode = \"file\"\n  destination = \"local/a\"\n}}\n"
    );
    shell(
        files.path(),
        "tar -cf tree.tar repo/docs && chmod 644 tree.tar",
    );
    agent.submit(&job("tree", "true", &as_file));
    let refused = events(&agent.alloc("tree", "failed"));
    let is_explained = |(_, text): &(String, String)| text.contains("is not a single file");
    assert!(refused.iter().any(is_explained), "{refused:?}");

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

#[test]
fn logins_redirects_encodings_and_buckets_are_understood() {
    let files = tempfile::tempdir().unwrap();
    shell(
        files.path(),
        "mkdir app-1; printf 'ok ' > app-1/f; tar czf a.tgz app-1; gzip -k a.tgz -c > twice; \
         gzip -c app-1/f > encoded; echo 'machine 127.0.0.1 login ci@shop password a/b' > .netrc",
    );
    let dir = files.path().to_owned();
    let url = serve_with(move |target, request| {
        let ok = |body: &str| Some(("200 OK".to_string(), body.into()));
        let encoded = |name| {
            let status = "200 OK\r\nContent-Encoding: gzip".to_string();
            Some((status, std::fs::read(dir.join(name)).unwrap()))
        };
        let is_signed =
            request.contains("credential=id/") && request.contains("/r/s3/aws4_request");
        match target {
            "/latest/f" => Some(("302 Found\r\nLocation: /v1%2Ff".into(), Vec::new())),
            // `ci@shop:a/b`, and the other login.
            "/v1%2Ff" if request.contains(&"Basic Y2lAc2hvcDphL2I=".to_lowercase()) => ok("ok "),
            "/v1%2Ff" if request.contains("bearer t") => ok("bearer "),
            "/encoded/f" => encoded("encoded"),
            "/labelled.tgz" => encoded("a.tgz"),
            "/twice.tgz" => encoded("twice"),
            "/b/?list-type=2&prefix=d%2F" if is_signed => {
                ok("<Key>d/</Key><NextContinuationToken>n</NextContinuationToken>")
            }
            "/b/?continuation-token=n&list-type=2&prefix=d%2F" => ok("<Key>d/f</Key>"),
            "/b/d/f" if is_signed => ok("signed "),
            "/b/d/f" => ok("anonymous "),
            _ => None,
        }
    });
    let netrc = files.path().join(".netrc");
    let netrc = format!("NETRC={}", netrc.display());
    let mut agent = Agent::new(Role::Dev).with_program(&["env", &netrc, TUMEN]);
    agent.start("client {\n  artifact {\n    set_environment_variables = \"NETRC\"\n  }\n}");
    agent.await_node();
    // The `.netrc` has no entry for this name.
    let by_name = url.replace("127.0.0.1", "ci%40shop:a%2Fb@localhost");
    let keys = "aws_access_key_id=id&aws_access_key_secret=s&region=r";
    let cases = [
        (format!("{by_name}/latest/f"), "", "ok "),
        (format!("{url}/v1%2Ff"), "", "ok "),
        (
            format!("{url}/latest/f"),
            "Authorization = \"Bearer t\"",
            "bearer ",
        ),
        (format!("{url}/encoded/f"), "", "ok "),
        (format!("{url}/labelled.tgz//*"), "", "ok "),
        (format!("{url}/twice.tgz//app-*"), "", "ok "),
        (format!("s3::{url}/b/d/f"), "", "anonymous "),
        (format!("s3::{url}/b/d?{keys}"), "", "signed "),
    ];
    let blocks = cases.iter().enumerate().map(|(n, (source, header, _))| {
        format!("artifact {{\nsource = {source:?}\ndestination = \"local/{n}\"\nheaders {{\n{header}\n}}\n}}\n")
    });
    agent.submit(&job("all", "cat local/*/f", &String::from_iter(blocks)));
    assert_eq!(
        agent.output("all"),
        String::from_iter(cases.map(|case| case.2))
    );
}

#[test]
fn a_task_reads_its_files_whatever_the_umask_of_the_agent() {
    require!(Root, Namespaces);
    let url = serve(BTreeMap::from([("f", b"artifact ".to_vec())]));
    // Only this thread, and what it starts.
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_FS).unwrap();
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    let agent = Agent::dev("");
    let script = "cat /etc/d/f /local/payload /etc/resolv.conf /alloc/logs/t.stderr.0; umask; \
                  find /sys/fs/cgroup -name $NOMAD_ALLOC_ID.* ! -perm -5";
    let blocks = format!(
        "artifact {{\nsource = \"{url}/f?filename=d/f\"\ndestination = \"/etc\"\n}}\n\
         dispatch_payload {{\nfile = \"payload\"\n}}"
    );
    let job = job("files", script, &blocks)
        .replace("raw_exec", "exec")
        .replace(
            "group \"g\" {",
            "parameterized {}\ngroup \"g\" {\nnetwork {\ndns {\nservers = [\"192.0.2.53\"]\n}\n}",
        );
    agent.submit(&job);
    let payload = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&payload, "payload ").unwrap();
    agent.ok(&[
        "job",
        "dispatch",
        "-detach",
        "files",
        payload.path().to_str().unwrap(),
    ]);
    let jobs = agent.api("/v1/jobs?prefix=files/");
    let output = agent.output(jobs[0]["ID"].as_str().unwrap());
    assert_eq!(output, "artifact payload nameserver 192.0.2.53\n0022\n");
}

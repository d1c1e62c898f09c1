//! Tests all readers of external input with damaged samples. `TUMEN_INPUTS=1000000 cargo test
//! -p tumen-sim garbage` runs more of them; `fuzz/` is guided by coverage.

use std::fs;

use tumen_env::Entropy;
use tumen_env::sim::SimEntropy;
use tumen_sim::docker::FakeDocker;
use tumen_sim::garbage::{self, Targets};

/// Reads the files with this ending in folders below the repository's root.
fn samples(folders: &[&str], ending: &str) -> Vec<Vec<u8>> {
    let root = tumen_test_support::root();
    let files = folders
        .iter()
        .flat_map(|f| fs::read_dir(root.join(f)).unwrap());
    let mut files: Vec<_> = files.map(|f| f.unwrap().path()).collect();
    files.retain(|f| f.is_file() && f.to_string_lossy().ends_with(ending));
    files.sort();
    assert!(!files.is_empty(), "no samples in {folders:?}");
    files.into_iter().map(|f| fs::read(f).unwrap()).collect()
}

/// Damages a sample: flips, removes, duplicates and inserts bytes.
fn damage(rng: &dyn Entropy, bytes: &mut Vec<u8>) {
    for _ in 0..=rng.range(0..4) {
        let len = bytes.len() as u64;
        let at = rng.range(0..len) as usize;
        let to = (at + rng.range(0..64) as usize).min(bytes.len());
        match rng.range(0..5) {
            0 if len > 0 => bytes[at] = rng.range(0..256) as u8,
            1 => bytes.truncate(at),
            2 => drop(bytes.drain(at..to)),
            3 => {
                let part = bytes[at..to].to_vec();
                let place = rng.range(0..len) as usize;
                bytes.splice(place..place, part);
            }
            _ => bytes.insert(at, rng.range(0..256) as u8),
        }
    }
}

/// Calls `target` with damaged samples, `TUMEN_INPUTS` times or by default `inputs` times.
fn feed(name: &str, inputs: u64, samples: &[Vec<u8>], mut target: impl FnMut(&[u8])) {
    let configured = std::env::var("TUMEN_INPUTS");
    let inputs = configured.map_or(inputs, |n| n.parse().unwrap());
    let rng = SimEntropy::named(1, name);
    for _ in 0..inputs {
        let mut bytes = samples[rng.range(0..samples.len() as u64) as usize].clone();
        damage(&rng, &mut bytes);
        target(&bytes);
    }
}

/// `tests/fixtures/fuzz` has a folder for each target of `fuzz/` that has found something.
#[test]
fn what_the_fuzzers_have_found_is_handled() {
    let found = fs::read_dir(tumen_test_support::root().join("tests/fixtures/fuzz")).unwrap();
    for name in found.map(|folder| folder.unwrap().file_name().into_string().unwrap()) {
        let target: fn(&[u8]) = match name.as_str() {
            "agent_file" => garbage::agent_file,
            "docker_response" => |bytes| FakeDocker::new().check_driver(bytes),
            "frame_and_messages" => garbage::frame_and_messages,
            "job_file" => garbage::job_file,
            "job_request" => garbage::job_request,
            "proxy_header" => garbage::proxy_header,
            "route_tags" => garbage::route_tags,
            "saved_state" => garbage::saved_state,
            "template" => garbage::template,
            other => panic!("{other} is no target"),
        };
        for input in samples(&[&format!("tests/fixtures/fuzz/{name}")], "") {
            target(&input);
        }
    }
}

#[test]
fn damaged_job_files_are_handled() {
    let samples = samples(&["examples", "tests/fixtures/parse"], ".hcl");
    feed("job files", 2_000, &samples, garbage::job_file);
}

#[test]
fn damaged_agent_files_are_handled() {
    let samples = samples(&["testnet/workshop"], ".hcl");
    feed("agent files", 2_000, &samples, garbage::agent_file);
}

/// The samples are the examples of the documentation, one template a line.
#[test]
fn damaged_templates_are_handled() {
    let page = samples(&["docs/reference"], "template-functions.md").remove(0);
    let lines = page.split(|byte| *byte == b'\n').map(<[u8]>::to_vec);
    let examples: Vec<_> = lines.filter(|line| line.starts_with(b"| `")).collect();
    feed("templates", 5_000, &examples, garbage::template);
}

#[test]
fn damaged_tags_of_services_are_handled() {
    let tags = r"traefik.enable=true
traefik.http.routers.a.rule=Host(`a.example`, `b`) && !(PathPrefix(`/x`) || Query(`q`, `1`))
traefik.http.routers.a.middlewares=auth,strip
traefik.http.routers.b.rule=HostRegexp(`{any:[a-z]{1,9}}.example`) && ClientIP(`10.0.0.0/8`)
traefik.http.middlewares.auth.basicauth.users=eva:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=
traefik.http.middlewares.strip.replacepathregex.regex=^/(a|b)
traefik.http.middlewares.strip.replacepathregex.replacement=/$1x
traefik.http.services.a.loadbalancer.server.port=80
urlprefix-*.a.example/api strip=/api";
    let sample = tags.as_bytes().to_vec();
    feed("tags", 3_000, &[sample], garbage::route_tags);
}

#[test]
fn damaged_headers_of_the_proxy_protocol_are_handled() {
    let samples = [
        &b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\nGET /"[..],
        b"PROXY TCP6 2001:db8::1 ::1 65535 2\r\n",
        b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0caaaabbbbccddGET /",
        b"\r\n\r\n\0\r\nQUIT\n\x21\x21\0\x28aaaaaaaaaaaaaaaabbbbbbbbbbbbbbbbccdd\x04\0\x01\0",
    ];
    let samples = samples.map(<[u8]>::to_vec);
    feed("PROXY headers", 5_000, &samples, garbage::proxy_header);
}

#[test]
fn damaged_job_requests_are_handled() {
    let job = tumen_sim::jobs::service("web", 2, serde_json::json!({"run_for": "1s"}));
    let request = serde_json::json!({"Job": job}).to_string().into_bytes();
    feed("job requests", 5_000, &[request], garbage::job_request);
}

#[test]
fn damaged_frames_and_messages_are_handled() {
    let samples = samples(&["tests/golden"], ".bin");
    feed("frames", 5_000, &samples, garbage::frame_and_messages);
}

#[test]
fn damaged_snapshots_are_handled() {
    let samples = samples(&["tests/golden"], ".bin");
    feed("saved states", 1_000, &samples, garbage::saved_state);
}

#[test]
fn agents_survive_malformed_input_on_all_ports() {
    let targets = Targets::new();
    let mut samples = samples(&["tests/golden"], ".bin");
    samples.push(b"PUT /v1/jobs HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}".to_vec());
    samples.push(b"GET /v1/jobs?index=1&wait=1s HTTP/1.1\r\nHost: a\r\n\r\n".to_vec());
    feed("ports", 200, &samples, |bytes| targets.send(bytes));
}

#[test]
fn malformed_docker_responses_are_handled() {
    let docker = FakeDocker::new();
    let responses = [
        r#"{"Version":"28.2.2","ApiVersion":"1.41","OSType":"linux","Runtimes":{"runc":{}}}"#,
        r#"{"IPAM":{"Config":[{"Subnet":"172.17.0.0/16","Gateway":"172.17.0.1"}]}}"#,
        r#"{"Id":"c1","State":{"Status":"running","Running":true,"ExitCode":0,"StartedAt":"2026-01-02T03:04:05Z"},"Config":{"Labels":{"a":"b"}}}"#,
        r#"[{"Id":"c1","Names":["/web"],"Labels":null}]"#,
        r#"{"cpu_stats":{"cpu_usage":{"total_usage":7}},"memory_stats":{"usage":9,"stats":{"rss":1}}}"#,
        "\x01\0\0\0\0\0\0\x2b2026-01-02T03:04:05.000000006Z hello there\n",
        "\x02\0\0\0\x7f\0\0\0no such frame",
        r#"{"message":"No such container: c1"}"#,
    ];
    let responses = responses.map(|body| {
        let length = body.len();
        format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{body}").into_bytes()
    });
    feed("docker", 500, &responses, |bytes| {
        docker.check_driver(bytes)
    });
}

#[test]
fn servers_handle_damaged_files() {
    let mut targets = Targets::new();
    let rng = SimEntropy::named(1, "disks");
    for _ in 0..60 {
        let which = rng.range(0..1 << 20) as usize;
        targets.damage(which, |file| damage(&rng, file));
    }
}

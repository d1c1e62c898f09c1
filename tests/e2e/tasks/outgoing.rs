//! Tests HTTP proxies and TLS with the requests of artifacts and commands.
//!
//! `0.0.0.0` stands for a private address: it is this machine, but no exception as loopback is.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::Arc;

use tokio_rustls::rustls::{ServerConnection, StreamOwned};
use tumen::env::tls::{self, Clients, Identity, Protocol};
use tumen_test_support::require;

use super::artifacts::{events, job, serve, serve_with, shell};
use crate::harness::{Agent, Role, TUMEN, User};

/// An address for documentation, which only the proxy of a test knows.
const PUBLIC: &str = "http://203.0.113.1";

fn agent_with(variables: &[String], inherited: &str) -> Agent {
    let words = variables.iter().map(String::as_str);
    let words: Vec<&str> = ["env"].into_iter().chain(words).chain([TUMEN]).collect();
    let mut agent = Agent::new(Role::Dev).with_program(&words);
    agent.start(&format!(
        "client {{\n artifact {{\n set_environment_variables = {inherited:?}\n }}\n}}"
    ));
    agent.await_node();
    agent
}

fn artifact(source: &str) -> String {
    format!("artifact {{\n source = {source:?}\n}}\n")
}

/// Why a task does not get this artifact.
fn failure(agent: &Agent, name: &str, source: &str) -> String {
    agent.submit(&job(name, "true", &artifact(source)));
    let mut events = events(&agent.alloc(name, "failed")).into_iter();
    let failed = events.find(|(kind, _)| kind == "Failed Artifact Download");
    failed.expect("the download has failed").1
}

/// Threat: proxy-password, redirected-login
#[test]
fn artifacts_of_the_internet_come_through_the_proxy() {
    require!(Git);
    let files = tempfile::tempdir().unwrap();
    shell(
        files.path(),
        "echo public > a; git init -q work; cd work; echo git > c; git add c; \
         git -c user.name=a -c user.email=a@b.test commit -qm one; \
         git clone -q --bare . ../repo; git -C ../repo update-server-info",
    );
    let dir = files.path().to_owned();
    let proxy = serve_with(move |target, request| {
        let response = |status: &str| Some((status.to_owned(), Vec::new()));
        if !request.contains("proxy-authorization: basic bwu6ahvudgvymg==") {
            return response("407 Login\r\nProxy-Authenticate: Basic realm=\"proxy\"");
        }
        if target == "http://203.0.113.2/a" {
            return response(&format!("302 Found\r\nLocation: {PUBLIC}/a"));
        }
        match target.strip_prefix(PUBLIC) {
            Some(path) if !request.contains("\nauthorization") => {
                let file = dir.join(path[1..].split('?').next()?);
                Some(("200 OK".into(), std::fs::read(file).ok()?))
            }
            _ => response("403 Forbidden\r\nContent-Type: text/html"),
        }
    });
    let variables = [
        format!("HTTP_PROXY={}", proxy.replace("://", "://me:hunter2@")),
        "HTTPS_PROXY=http://me:hunter2@127.0.0.1:port".to_owned(),
    ];
    let private = serve(BTreeMap::from([("b", b"private\n".to_vec())]));
    let private = format!("{}/b", private.replace("127.0.0.1", "0.0.0.0"));

    let agent = agent_with(&variables, "");
    let repository = format!("git::{PUBLIC}/repo");
    let sources = ["http://you:secret@203.0.113.2/a", &private, &repository];
    agent.submit(&job("all", "cat local/?", &sources.map(artifact).concat()));
    assert_eq!(agent.output("all"), "public\nprivate\ngit\n");
    let of_download = failure(&agent, "malformed", "https://203.0.113.1/a");
    assert!(of_download.contains("HTTPS_PROXY is not"), "{of_download}");
    let of_git = failure(&agent, "git", "git::https://203.0.113.1/repo");
    let all = [of_download, of_git, agent.log()].concat();
    assert!(!all.contains("hunter2"), "{all}");

    let insisting = agent_with(&variables, "HTTP_PROXY");
    let refused = failure(&insisting, "private", &private);
    assert!(
        refused.contains("HTTP_PROXY responded with 403"),
        "{refused}"
    );
}

#[test]
fn a_command_uses_the_proxy_for_an_agent_that_it_does_not_reach() {
    let regions = |name: &str| Some(("200 OK".to_owned(), format!("[{name:?}]").into_bytes()));
    let proxy = serve_with(move |target, _| regions(target));
    let direct = serve_with(move |_, _| regions("direct"));
    let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr();
    let closed = format!("http://0.0.0.0:{}", closed.unwrap().port());
    let dir = tempfile::tempdir().unwrap();
    let user = User::in_dir(dir.path()).and("http_proxy", &proxy);
    let ask = ["operator", "api", "/v1/regions"];

    let reachable = user.and("NOMAD_ADDR", direct.replace("127.0.0.1", "0.0.0.0"));
    assert!(reachable.ok(&ask).contains("direct"));
    let user = user.and("NOMAD_ADDR", &closed);
    assert!(user.ok(&ask).contains(&format!("{closed}/v1/regions")));
    let refused = user.and("HTTP_PROXY", "socks5://127.0.0.1").refused(&ask);
    assert!(refused.contains("HTTP_PROXY names a SOCKS"), "{refused}");
}

#[test]
fn the_server_of_an_artifact_may_be_its_own_authority() {
    require!(Openssl);
    let files = tempfile::tempdir().unwrap();
    shell(
        files.path(),
        "for name in trusted other; do openssl req -x509 -newkey ec -nodes -subj /CN=$name \
         -pkeyopt ec_paramgen_curve:P-256 -addext subjectAltName=IP:127.0.0.1 \
         -keyout $name.key -out $name.pem; done; chmod 755 .",
    );
    let [trusted, other] = ["trusted", "other"].map(|name| {
        let [certificate, key] =
            ["pem", "key"].map(|end| files.path().join(format!("{name}.{end}")));
        serve_tls(&Identity::read(&certificate, &key).unwrap())
    });
    let dir = files.path().display();
    let program = ["env", &format!("SSL_CERT_FILE={dir}/trusted.pem"), TUMEN];
    let mut agent = Agent::new(Role::Dev).with_program(&program);
    agent.start(&format!(
        "client {{\n artifact {{\n set_environment_variables = \"SSL_CERT_FILE\"\n \
         filesystem_isolation_extra_paths = [\"d:r:{dir}\"]\n }}\n}}"
    ));
    agent.await_node();
    agent.submit(&job("trusted", "cat local/f", &artifact(&trusted)));
    assert_eq!(agent.output("trusted"), "ok");
    let refused = failure(&agent, "other", &other);
    assert!(refused.contains("of an unknown authority"), "{refused}");
}

/// Serves the file `f` until the test ends; returns its URL.
fn serve_tls(identity: &Identity) -> String {
    let config = Arc::new(tls::server(identity, Clients::Any, &Protocol::default()).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}/f", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming().map(Result::unwrap) {
            let mut stream =
                StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream);
            if stream.read(&mut [0; 4096]).is_ok() {
                let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
                stream.write_all(response).unwrap();
            }
        }
    });
    url
}

//! Tests single sign-on with OIDC and JWTs.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Stdio;

use serde_json::json;
use tumen_test_support::free_ports;

use crate::harness::{Agent, User};
use crate::mocks::oidc;

const READER: &str = "namespace \"default\" {\n  policy = \"read\"\n}\n";

/// Creates an auth method and a rule that gives the policy `reader`.
fn set_up(agent: &Agent, name: &str, kind: &str, config: &str, selector: &str) {
    std::fs::write(agent.path("rules.hcl"), READER).unwrap();
    agent.ok(&["acl", "policy", "apply", "reader", "rules.hcl"]);
    std::fs::write(agent.path("config.json"), config).unwrap();
    let method = [
        "acl",
        "auth-method",
        "create",
        "-name",
        name,
        "-type",
        kind,
        "-token-locality=local",
        "-max-token-ttl=10m",
        "-config=@config.json",
    ];
    agent.ok(&method);
    let rule = [
        "acl",
        "binding-rule",
        "create",
        "-auth-method",
        name,
        "-bind-type=policy",
        "-bind-name=reader",
        "-selector",
        selector,
    ];
    agent.ok(&rule);
}

/// Whether the token can read jobs, and nothing that needs more.
fn reads_jobs(agent: &Agent, token: &str) -> bool {
    let run = |args: &[&str]| agent.run(args).status.success();
    let token = format!("-token={token}");
    run(&["job", "status", &token]) && !run(&["acl", "token", "list", &token])
}

/// A job proves to a cluster who it is; here to its own one.
#[test]
fn a_job_signs_in_with_its_identity() {
    let agent = Agent::with_acl("");
    let config = format!(
        "{{\"JWKSURL\": \"{}/.well-known/jwks.json\", \"SigningAlgs\": [\"EdDSA\"],\n\
         \"BoundAudiences\": [\"tumen\"], \"ClaimMappings\": {{\"nomad_job_id\": \"job\"}}}}",
        agent.address
    );
    set_up(&agent, "jobs", "JWT", &config, "value.job == signs-in");
    let job = |name: &str| {
        format!(
            "job \"{name}\" {{\n  type = \"batch\"\n  group \"g\" {{\n    task \"t\" {{\n      \
             driver = \"raw_exec\"\n      config {{\n        command = \"/bin/cat\"\n        \
             args = [\"secrets/nomad_login.jwt\"]\n      }}\n      identity {{\n        \
             name = \"login\"\n        aud = [\"tumen\"]\n        file = true\n        \
             ttl = \"1h\"\n      }}\n    }}\n  }}\n}}\n"
        )
    };
    agent.submit(&job("signs-in"));
    let jwt = agent.output("signs-in");
    let login = |jwt: &str| agent.run(&["login", "-method=jobs", "-t={{.SecretID}}", jwt]);
    let signed_in = login(jwt.trim());
    assert!(signed_in.status.success(), "{signed_in:?}");
    let token = String::from_utf8(signed_in.stdout).unwrap();
    assert!(reads_jobs(&agent, token.trim()));

    agent.submit(&job("other"));
    let refused = login(agent.output("other").trim());
    let error = String::from_utf8(refused.stderr).unwrap();
    assert!(
        error.contains("no role or policy bindings matched"),
        "{error}"
    );
    let refused = login("x.y.z");
    let error = String::from_utf8(refused.stderr).unwrap();
    assert!(error.contains("the token is not a signed JWT"), "{error}");
}

/// Requests an address as a browser does; returns the header and the body.
fn browse(url: &str, cookie: &str) -> (String, String) {
    let (host, path) = url
        .strip_prefix("http://")
        .unwrap()
        .split_once('/')
        .unwrap();
    let mut conn = TcpStream::connect(host).unwrap();
    let request = format!(
        "GET /{path} HTTP/1.1\r\nHost: {host}\r\nCookie: {cookie}\r\nConnection: close\r\n\r\n"
    );
    conn.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    conn.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), body.to_owned())
}

/// A header of a response.
fn header(head: &str, name: &str) -> String {
    let line = head.lines().find_map(|line| line.strip_prefix(name));
    line.unwrap_or_else(|| panic!("no {name} in {head}"))
        .to_owned()
}

#[test]
fn users_sign_in_at_a_provider() {
    let agent = Agent::with_acl("");
    let (url, ca) = oidc::start(true);
    let [port] = free_ports();
    let callback = format!("127.0.0.1:{port}");
    let mut config = json!({
        "OIDCDiscoveryURL": url,
        "OIDCClientID": "tumen",
        "OIDCClientSecret": "s",
        "SigningAlgs": ["EdDSA"],
        "ListClaimMappings": {"groups": "groups"},
        "AllowedRedirectURIs": [
            format!("http://{callback}/oidc/callback"),
            format!("{}/ui/settings/tokens", agent.address),
        ],
    });
    set_up(&agent, "untrusted", "OIDC", &config.to_string(), "");
    let flag = format!("-oidc-callback-addr={callback}");
    let refused = agent.run(&["login", "-method=untrusted", &flag]);
    let error = String::from_utf8(refused.stderr).unwrap();
    assert!(error.contains("TLS failed"), "{error}");
    config["DiscoveryCaPem"] = json!([ca]);
    let config = config.to_string();
    set_up(&agent, "sso", "OIDC", &config, "ops in list.groups");
    let shown = agent.ok(&["acl", "auth-method", "info", "sso"]);
    assert!(shown.contains("OIDC Client Secret") && shown.contains("= redacted"));

    // The command waits for the browser.
    let mut login = User::plain(&agent)
        .command(&["login", "-method=sso", "-t={{.SecretID}}"])
        .arg(format!("-oidc-callback-addr={callback}"))
        .env_remove("DISPLAY")
        .env_remove("WAYLAND_DISPLAY")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(login.stderr.take().unwrap()).lines();
    let address = lines.find_map(|line| {
        let line = line.unwrap();
        line.contains("/login?").then(|| line.trim().to_owned())
    });
    let (head, _) = browse(&address.unwrap(), "");
    let (_, page) = browse(&header(&head, "Location: "), "");
    assert!(page.contains("You are signed in"), "{page}");
    let output = login.wait_with_output().unwrap();
    assert!(output.status.success());
    let token = String::from_utf8(output.stdout).unwrap();
    assert!(reads_jobs(&agent, token.trim()));

    // The same with the web UI.
    let (_, page) = browse(&format!("{}/ui/sign-in", agent.address), "");
    let link = page
        .split("href=\"")
        .find(|part| part.contains("method=sso"));
    let link = link
        .unwrap()
        .split('"')
        .next()
        .unwrap()
        .replace("&amp;", "&");
    let (head, _) = browse(&format!("{}{link}", agent.address), "");
    let attempt = header(&head, "Set-Cookie: ");
    let (head, _) = browse(&header(&head, "Location: "), "");
    let back = header(&head, "Location: ");
    let (head, page) = browse(&back, attempt.split(';').next().unwrap());
    assert!(page.contains("http-equiv=\"refresh\""), "{head}\n{page}");
    let cookie = header(&head, "Set-Cookie: ");
    let jobs = format!("{}/ui/jobs", agent.address);
    let (head, _) = browse(&jobs, cookie.split(';').next().unwrap());
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    let (head, _) = browse(&back, "");
    assert!(head.starts_with("HTTP/1.1 403"), "{head}");
}

#[test]
fn guessing_tokens_is_slowed_down() {
    let agent = Agent::before_bootstrap("limits {\n  http_max_sign_in_failures = 5\n}\n");
    let created = agent.ok(&["acl", "bootstrap", "-t={{.SecretID}}"]);
    let valid = format!("-token={}", created.trim());
    agent.ok(&["job", "status", &valid]);
    let errors = (0..7).map(|n| {
        let guess = format!("-token=00000000-0000-0000-0000-00000000000{n}");
        let ran = agent.run(&["job", "status", &guess]);
        String::from_utf8(ran.stderr).unwrap()
    });
    let errors: Vec<String> = errors.collect();
    assert!(errors[0].contains("403"), "{errors:?}");
    let limited = errors
        .iter()
        .any(|error| error.contains("429 (too many failed attempts"));
    assert!(limited, "{errors:?}");
    agent.ok(&["job", "status", &valid]);
}

/// The settings of `docs/guides/single-sign-on.md`.
#[test]
fn the_documented_settings_are_accepted() {
    let page = include_str!("../../../docs/guides/single-sign-on.md");
    let blocks = page.split("\n```").skip(1).step_by(2);
    let script: String = blocks.filter(|block| block.contains("<<END")).collect();
    let agent = Agent::with_acl("");
    let out = agent.shell(&script);
    for shown in ["= gitlab", "= sso", "ops in list.groups"] {
        assert!(out.contains(shown), "{out}");
    }
}

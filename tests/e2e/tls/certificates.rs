//! Makes certificates with `tumen tls`.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Output;

use crate::harness::{Agent, User};

/// A directory with the certificates of one CA.
pub struct Certificates {
    dir: tempfile::TempDir,
}

impl Certificates {
    /// Makes a CA, and a certificate for each role.
    pub fn new() -> Self {
        let made = Self {
            dir: tempfile::tempdir().unwrap(),
        };
        made.ok(&["tls", "ca", "create"]);
        for role in ["-server", "-client", "-cli"] {
            made.ok(&["tls", "cert", "create", role]);
        }
        made
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The certificate of a role and its key.
    pub fn of(&self, role: &str) -> [PathBuf; 2] {
        ["", "-key"].map(|end| self.path(&format!("global-{role}-nomad{end}.pem")))
    }

    pub fn ca(&self) -> PathBuf {
        self.path("nomad-agent-ca.pem")
    }

    pub fn run(&self, args: &[&str]) -> Output {
        User::in_dir(self.dir.path()).run(args)
    }

    fn ok(&self, args: &[&str]) -> String {
        User::in_dir(self.dir.path()).ok(args)
    }

    /// A `tls` block with the files of a role.
    pub fn block(&self, role: &str, settings: &str) -> String {
        let ([certificate, key], ca) = (self.of(role), self.ca());
        format!(
            "tls {{\n {settings}\n ca_file = {ca:?}\n cert_file = {certificate:?}\n key_file = {key:?}\n}}"
        )
    }

    /// A user of an agent with a certificate of this CA.
    pub fn user(&self, agent: &Agent) -> User {
        let [certificate, key] = self.of("cli");
        User::plain(agent)
            .and("NOMAD_ADDR", format!("https://{}", agent.http))
            .and("NOMAD_CACERT", self.ca())
            .and("NOMAD_CLIENT_CERT", certificate)
            .and("NOMAD_CLIENT_KEY", key)
    }
}

#[test]
fn certificates_are_made_and_never_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let made = Certificates { dir };
    let missing = made.run(&["tls", "cert", "create", "-server"]);
    let text = String::from_utf8(missing.stderr).unwrap();
    assert!(
        text.contains("could not read `nomad-agent-ca.pem`"),
        "{text}"
    );
    assert!(text.contains("`tumen tls ca create`"), "{text}");

    assert_eq!(
        made.ok(&["tls", "ca", "create"]),
        "==> CA certificate saved to: nomad-agent-ca.pem\n\
         ==> CA certificate key saved to: nomad-agent-ca-key.pem\n"
    );
    let create = [
        "tls",
        "cert",
        "create",
        "-server",
        "-additional-ipaddress=10.0.0.7",
    ];
    assert_eq!(
        made.ok(&create),
        "==> Using CA file nomad-agent-ca.pem and CA key nomad-agent-ca-key.pem\n\
         ==> Server Certificate saved to global-server-nomad.pem\n\
         ==> Server Certificate key saved to global-server-nomad-key.pem\n"
    );
    for key in ["nomad-agent-ca-key.pem", "global-server-nomad-key.pem"] {
        let mode = std::fs::metadata(made.path(key)).unwrap().permissions();
        assert_eq!(mode.mode() & 0o777, 0o600, "{key}");
    }
    let info = made.ok(&["tls", "cert", "info", "global-server-nomad.pem"]);
    assert!(info.contains("CN=server.global.nomad"), "{info}");
    assert!(info.contains("[server.global.nomad localhost]"), "{info}");
    assert!(info.contains("[127.0.0.1 10.0.0.7]"), "{info}");

    let before = std::fs::read(made.path("global-server-nomad.pem")).unwrap();
    for again in [&["tls", "ca", "create"][..], &create] {
        let refused = made.run(again);
        assert!(!refused.status.success());
        let text = String::from_utf8(refused.stderr).unwrap();
        assert!(text.contains("already exists"), "{text}");
    }
    let after = std::fs::read(made.path("global-server-nomad.pem")).unwrap();
    assert_eq!(before, after);
}

//! Certificates for tests.

#![allow(clippy::unwrap_used, reason = "a test that panics fails")]

use std::path::PathBuf;

use jiff::Timestamp;

use super::{Authority, Identity, Issued, Lifetime, Names, RootCertStore, SubjectPart};

/// A certificate authority in a temporary directory.
pub struct TestAuthority {
    dir: tempfile::TempDir,
    authority: Authority,
}

impl TestAuthority {
    #[expect(clippy::new_without_default, reason = "each is another CA")]
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let name = dir.path().display().to_string();
        let subject = vec![(SubjectPart::CommonName, name)];
        let made = super::create_authority(&subject, &[], lifetime(1)).unwrap();
        let [certificate, key] = save(&dir, "ca", &made);
        let authority = Authority::read(&certificate, &key).unwrap();
        Self { dir, authority }
    }

    /// The files of a new certificate for `name`, which is valid for so many days, and of its key.
    pub fn files(&self, name: &str, days: u32) -> [PathBuf; 2] {
        let names = Names {
            common: name.to_owned(),
            dns: vec![name.to_owned()],
            ..Names::default()
        };
        let made = self.authority.issue(&names, true, lifetime(days)).unwrap();
        save(&self.dir, name, &made)
    }

    /// A certificate for `name`.
    pub fn identity(&self, name: &str) -> Identity {
        let [certificate, key] = self.files(name, 1);
        Identity::read(&certificate, &key).unwrap()
    }

    /// A certificate for several names, which is valid by simulated clocks, too.
    pub fn identity_for(&self, names: &[&str]) -> Identity {
        let names = Names {
            dns: names.iter().map(|name| (*name).to_owned()).collect(),
            ..Names::default()
        };
        let always = Lifetime::days("2000-01-01T00:00Z".parse().unwrap(), 100 * 365);
        let made = self.authority.issue(&names, true, always).unwrap();
        Identity::from_pem(&made.certificate, &made.key).unwrap()
    }

    /// The file of the authority's certificate.
    pub fn file(&self) -> PathBuf {
        self.dir.path().join("ca.pem")
    }

    pub fn roots(&self) -> RootCertStore {
        super::authorities(&[self.file()]).unwrap()
    }
}

fn lifetime(days: u32) -> Lifetime {
    let from = Timestamp::now() - jiff::Span::new().hours(1);
    Lifetime::days(from, days)
}

fn save(dir: &tempfile::TempDir, name: &str, made: &Issued) -> [PathBuf; 2] {
    let files = [
        (format!("{name}.pem"), &made.certificate),
        (format!("{name}-key.pem"), &made.key),
    ];
    files.map(|(name, text)| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    })
}

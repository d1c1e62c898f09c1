//! The file with the settings of a proxy, which its agent replaces.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::http::backend;
use crate::routes::Backend;
use tumen_env::tls::{self, ClientConfig, Clients, Identity, Protocol, ServerConfig};
use tumen_model::job::connect::ProxySettings;

/// The file, and what it said last.
pub(super) struct SettingsFile {
    path: PathBuf,
    last: Mutex<(Version, Arc<Current>)>,
}

/// The inode of the file, and its time of modification: each new version is another file.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Version(u64, i64, i64);

/// Settings that are ready to use.
pub(super) struct Current {
    pub(super) settings: ProxySettings,
    /// For connections to the service.
    pub(super) server: Arc<ServerConfig>,
    /// For connections to upstreams.
    pub(super) client: Arc<ClientConfig>,
    /// The instances of each upstream.
    pub(super) backends: Vec<Backend>,
    /// The positions of the upstreams that have each virtual address.
    pub(super) virtual_ips: BTreeMap<IpAddr, Vec<usize>>,
}

impl SettingsFile {
    /// Reads the file in `dir`.
    pub(super) fn open(dir: &Path) -> Result<Self, String> {
        let path = dir.join(ProxySettings::FILE);
        let version = version(&path);
        let version = version.map_err(|error| format!("could not read {path:?}: {error}"))?;
        let last = Mutex::new((version, Arc::new(Current::read(&path)?)));
        Ok(Self { path, last })
    }

    /// What the file says now. If it cannot be read, the last settings stay in effect.
    pub(super) fn current(&self) -> Arc<Current> {
        let mut last = self.last.lock();
        if let Ok(version) = version(&self.path)
            && version != last.0
        {
            last.0 = version;
            match Current::read(&self.path) {
                Ok(new) => last.1 = Arc::new(new),
                Err(reason) => {
                    tracing::error!(target: "connect_proxy", reason, "the settings are out of date");
                }
            }
        }
        last.1.clone()
    }
}

fn version(path: &Path) -> io::Result<Version> {
    let found = fs::metadata(path)?;
    Ok(Version(found.ino(), found.mtime(), found.mtime_nsec()))
}

impl Current {
    fn read(path: &Path) -> Result<Self, String> {
        let failed = |error: &dyn std::fmt::Display| format!("could not read {path:?}: {error}");
        let text = fs::read(path).map_err(|error| failed(&error))?;
        let settings = serde_json::from_slice(&text).map_err(|error| failed(&error))?;
        Self::new(settings).map_err(|error| failed(&error))
    }

    fn new(settings: ProxySettings) -> Result<Self, String> {
        let own = &settings.identity;
        let identity = Identity::from_pem(&own.certificate, &own.key)?;
        let authorities = tls::authorities_of(std::slice::from_ref(&own.authorities))?;
        let protocol = Protocol {
            tls13_only: true,
            ..Protocol::default()
        };
        let clients = Clients::Verified(authorities.clone());
        let server = tls::server(&identity, clients, &protocol).map_err(|e| e.to_string())?;
        let client = tls::agent_client(&identity, authorities).map_err(|e| e.to_string())?;
        let upstreams = settings.upstreams.iter();
        let mut virtual_ips: BTreeMap<IpAddr, Vec<usize>> = BTreeMap::new();
        for (at, upstream) in upstreams
            .clone()
            .enumerate()
            .filter(|(_, one)| one.bind.is_empty())
        {
            virtual_ips
                .entry(upstream.service.virtual_ip().into())
                .or_default()
                .push(at);
        }
        Ok(Self {
            backends: upstreams
                .map(|one| backend(&one.service, one.instances.clone(), one.http2))
                .collect(),
            virtual_ips,
            server: Arc::new(server),
            client: Arc::new(client),
            settings,
        })
    }
}

//! Clusters that are closed from the start (`secure`).
//!
//! The first server makes a certificate authority and a gossip key. Every further agent gets its
//! certificate from a server, with a [`JoinToken`](tumen_model::JoinToken); [`issue`] decides who
//! does. [`prepare`] runs before anything else connects, and turns the [`files`] of a member into
//! the configuration of TLS and gossip. [`renew`] replaces certificates before they expire. [`follow`]
//! learns which agents no longer belong to the cluster, and which authorities and gossip keys it has;
//! [`keeper`] replaces those.
//!
//! An open cluster becomes a secure one agent by agent (`rpc_upgrade_mode`): those that have a
//! certificate also talk to the others without TLS, and the gossip stays plain, until the servers
//! announce that everybody has one.

mod files;
mod follow;
mod issue;
mod join;
mod keeper;
mod renew;
mod steps;
mod store;

use std::net::{IpAddr, Ipv4Addr};

use jiff::Timestamp;
use sha2::{Digest, Sha256};

use tumen_env::Env;
use tumen_env::files::alloc_fs::FsError;
use tumen_env::files::atomic_file::AtomicFileError;
use tumen_env::tls::{self, Certificate, FileError, Lifetime, PemFile, Subject, SubjectPart};
use tumen_gossip::Key;
use tumen_model::cluster::member_name::{MemberName, RemovedAgents};
use tumen_rpc::{Membership, PeerRole};

use super::config::{Addrs, Config};
use super::dirs::Dirs;
use super::keys::AgentKeys;
use files::Files;

pub(super) use issue::Issuer;
pub(super) use renew::Renewal;

/// How long an authority is valid.
const AUTHORITY_DAYS: u32 = 20 * 365;

/// Why an agent is not a member of a secure cluster.
#[derive(Debug, thiserror::Error)]
pub enum SecureError {
    #[error(
        "this agent is a member of a secure cluster: set `secure = true`, or remove its data \
         directory"
    )]
    NotSet,
    #[error("could not store the certificate")]
    Save(#[from] FsError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("could not store the gossip keys")]
    Keys(#[from] AtomicFileError),
    #[error("could not make a certificate")]
    Certificate(#[from] rcgen::Error),
    #[error("the cluster refused this agent: {0}")]
    Refused(String),
    #[error("could not join a secure cluster: {}", .0.join("; "))]
    Unreachable(Vec<String>),
    #[error(
        "a secure cluster needs a join token from one of its servers (-join-token), or a first \
         server, which joins no other"
    )]
    NoToken,
}

/// Makes this agent a member of a secure cluster, if the configuration says so, and returns the
/// configuration that is in effect. `bound`: the addresses on which the agent listens.
pub(super) async fn prepare(
    env: &Env,
    dirs: &Dirs,
    mut config: Config,
    bound: Addrs,
) -> Result<Config, SecureError> {
    let files = Files::new(env, &dirs.root);
    if !config.secure {
        return if files.exist()? {
            Err(SecureError::NotSet)
        } else {
            Ok(config)
        };
    }
    if files.exist()? {
        if let Some(token) = &config.join_token
            && join::join_again(env, &config, token, &files).await?
        {
            // The gossip key has come with the certificate.
            AgentKeys::forget(env, &dirs.state).await?;
        }
    } else {
        let joins = !config.join.once.is_empty() || !config.join.retry.is_empty();
        match &config.join_token {
            Some(token) => join::join(env, &config, token, &files, join::LIMIT).await?,
            None if config.server.is_some() && (!joins || config.tls.rpc_upgrade_mode) => {
                let ip = config.advertise_with(bound).rpc.ip();
                create(env, &config, &files, ip).await?;
            }
            None => return Err(SecureError::NoToken),
        }
    }
    config.tls.rpc_upgrade_mode &= !files.is_required()?;
    use_files(env, &dirs.root, &mut config);
    if config.encrypt.is_none() {
        let text = files.read(&files.encrypt())?.text();
        let key = Key::parse(text.lines().next().unwrap_or_default());
        let key = key.map_err(|error| FileError::Key {
            path: files.encrypt(),
            reason: error.to_string(),
        })?;
        config.encrypt = Some(key);
        config.tls.plain_gossip = config.tls.rpc_upgrade_mode;
    }
    Ok(config)
}

/// Lets TLS use the files of a member in its data directory.
pub(super) fn use_files(env: &Env, data_dir: &std::path::Path, config: &mut Config) {
    let files = Files::new(env, data_dir);
    config.tls.optional_http = !config.tls.http;
    config.tls.rpc = true;
    config.tls.verify_server_hostname = true;
    config.tls.issues_certificates = config.server.is_some();
    config.tls.ca_file = Some(files.authority());
    config.tls.public_ca_file = Some(files.public());
    config.tls.cert_file = Some(files.agent());
    config.tls.key_file = Some(files.agent());
}

/// The agents that were removed, as far as this one knew when it last ran.
pub(super) fn removed_agents(env: &Env, dirs: &Dirs) -> Result<RemovedAgents, SecureError> {
    Ok(Files::new(env, &dirs.root).removed()?.into_iter().collect())
}

/// The SHA-256 hash of the first certificate in a file, by which agents know the cluster.
fn fingerprint(file: &PemFile) -> Option<[u8; 32]> {
    let certificates = file.certificates().ok()?;
    Some(Sha256::digest(certificates.first()?).into())
}

/// Makes the authority of a new cluster, and the certificate of its first server.
async fn create(env: &Env, config: &Config, files: &Files, ip: IpAddr) -> Result<(), SecureError> {
    let subject = authority_subject(env, &config.region);
    let lifetime = Lifetime::days(now(env), AUTHORITY_DAYS);
    let made = tls::create_authority(&subject, &[], lifetime)?;
    let mut gossip_key = [0; 32];
    env.entropy.fill(&mut gossip_key);
    let key = Key::new(gossip_key.to_vec()).expect("keys may have 32 bytes");
    let authority = format!("{}{}", made.certificate, made.key);
    files.save_authority(&authority).await?;
    let signer = files.signer()?;
    let (csr, own_key) = tls::signing_request()?;
    let owner = Owner {
        role: PeerRole::Server,
        member: MemberName::new(None, env.entropy.uuid()),
        ips: vec![ip],
    };
    let names = owner.names(&config.region);
    let lifetime = Lifetime {
        from: now(env),
        length: config.certificate_ttl,
    };
    let certificate = signer.sign(&csr, &names, lifetime)?;
    let encrypt = config.encrypt.as_ref().unwrap_or(&key).text();
    let member = Membership {
        certificate: format!("{certificate}{}", made.certificate),
        authority,
        encrypt,
    };
    files.save(&member, &own_key).await?;
    tracing::info!(target: "agent", "made the certificate authority of a new secure cluster");
    Ok(())
}

/// A name that no other authority has.
fn authority_subject(env: &Env, region: &str) -> Subject {
    let name = format!("Tumen {region} {}", env.entropy.uuid().simple());
    vec![(SubjectPart::CommonName, name)]
}

/// Whom a certificate is for.
struct Owner {
    role: PeerRole,
    member: MemberName,
    /// Its addresses, by which users reach its HTTP API.
    ips: Vec<IpAddr>,
}

impl Owner {
    /// The owner of a certificate of this region.
    fn of(certificate: &Certificate, role: PeerRole, region: &str) -> Option<Self> {
        let names = &certificate.names;
        let member = names
            .iter()
            .find_map(|name| MemberName::from_host(name, region))?;
        let ips = names.iter().filter_map(|name| name.parse().ok()).collect();
        Some(Self { role, member, ips })
    }

    /// The names in the certificate.
    fn names(&self, region: &str) -> tls::Names {
        let common = self.role.name(region);
        let local = IpAddr::from(Ipv4Addr::LOCALHOST);
        let others = self.ips.iter().copied().filter(|ip| *ip != local);
        tls::Names {
            dns: vec![
                common.clone(),
                "localhost".to_owned(),
                self.member.host(region),
            ],
            ips: [local].into_iter().chain(others).collect(),
            common,
            ..tls::Names::default()
        }
    }
}

fn now(env: &Env) -> Timestamp {
    Timestamp::from_nanosecond(env.clock.wall().into()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use tumen_env::files::alloc_fs::RootedPath;

    use super::*;
    use crate::config::{HostInfo, flags};

    /// A directory in the place of a file stands for any error but its absence.
    #[tokio::test(start_paused = true)]
    async fn a_file_that_cannot_be_read_is_not_made_anew() {
        let env = Env::sim(1);
        let args = ["-server", "-secure", "-bind=127.0.0.1", "-data-dir=/data"].map(str::to_string);
        let settings = flags::parse(&args).unwrap().settings();
        let config = Config::new(&settings, &HostInfo::default()).unwrap();
        let dirs = crate::dirs::create(&env, &config).await.unwrap();
        let files = Files::new(&env, &dirs.root);
        let start = async |config: &Config| prepare(&env, &dirs, config.clone(), config.bind).await;
        let hide = async |name: &str| {
            let file = RootedPath::whole(files.dir()).join(name);
            env.files.remove_all(&file).await.unwrap();
            env.files.create_dir_all(&file, 0o700).await.unwrap();
        };
        start(&config).await.unwrap();
        let authority = || files.read(&files.authority()).unwrap().text();
        let first = authority();

        hide("removed").await;
        assert!(removed_agents(&env, &dirs).is_err());
        hide("required").await;
        assert!(start(&config).await.is_err());
        hide("agent.pem").await;
        assert!(start(&config).await.is_err());
        assert_eq!(authority(), first);
        let open = Config {
            secure: false,
            ..config.clone()
        };
        assert!(start(&open).await.is_err());
    }
}

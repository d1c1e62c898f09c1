//! Renews the agent's certificate at two thirds of its life.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::files::Files;
use super::follow::Follower;
use super::issue::Refused;
use super::keeper::Keeper;
use super::{Issuer, Owner, SecureError};
use crate::config::Config;
use crate::keys::AgentKeys;
use crate::tls::AgentTls;
use tumen_consensus::Leadership;
use tumen_env::Env;
use tumen_env::tls;
use tumen_gossip::Key;
use tumen_model::cluster::member_name::MemberName;
use tumen_model::error_chain;
use tumen_rpc::{Api, JoinRequest, JoinResponse, Membership, PeerRole, ServerList, request_join};

/// How often the clock is compared with a certificate during its life: the machine may have slept, and an
/// attempt to renew it may have failed.
const CHECKS_PER_LIFE: u32 = 60;
/// The assumed life of a certificate that cannot be read.
const LIFE_UNKNOWN: Duration = Duration::from_secs(3600);

/// What the renewal of a certificate needs.
pub(crate) struct Renewal {
    pub(crate) env: Env,
    pub(crate) config: Config,
    pub(crate) tls: AgentTls,
    /// Set on servers, which issue their own certificates.
    pub(crate) issuer: Option<Arc<Issuer>>,
    /// Set on servers.
    pub(crate) leadership: Option<watch::Receiver<Leadership>>,
    pub(crate) servers: ServerList,
    pub(crate) api: Arc<dyn Api>,
    pub(crate) keys: AgentKeys,
    pub(crate) data_dir: PathBuf,
}

impl Renewal {
    /// Runs until `token` is cancelled.
    pub(crate) async fn run(self, token: CancellationToken) {
        let files = Files::new(&self.env, &self.data_dir);
        let following = async {
            if let Some(tls) = &self.tls.rpc {
                let follower = Follower {
                    env: &self.env,
                    renewal: &self,
                    tls,
                    keys: &self.keys,
                    files: &files,
                };
                follower.run().await;
            }
        };
        let keeping = async {
            if let (Some(issuer), Some(leadership)) = (&self.issuer, &self.leadership) {
                let keeper = Keeper {
                    env: &self.env,
                    store: &issuer.store,
                    files: &files,
                    keys: &self.keys,
                    region: &self.config.region,
                    ttl: issuer.ttl,
                };
                keeper.run(leadership).await;
            }
        };
        tokio::join!(
            self.renew_in_time(&token),
            token.run_until_cancelled(following),
            token.run_until_cancelled(keeping)
        );
    }

    async fn renew_in_time(&self, token: &CancellationToken) {
        let files = Files::new(&self.env, &self.data_dir);
        loop {
            let schedule = self.schedule(&files);
            let (due_in, life) = schedule.unwrap_or((Duration::ZERO, LIFE_UNKNOWN));
            if due_in.is_zero() {
                match self.renew().await {
                    Ok(_) => tracing::info!(target: "agent", "renewed the agent's certificate"),
                    Err(error) => {
                        let error = error_chain(&error);
                        tracing::warn!(target: "agent", error, "could not renew the certificate");
                    }
                }
            }
            tokio::select! {
                biased;
                () = token.cancelled() => return,
                () = self.env.clock.sleep(life / CHECKS_PER_LIFE) => {}
            }
        }
    }

    /// How long the current certificate need not be renewed, and its whole life.
    fn schedule(&self, files: &Files) -> Result<(Duration, Duration), SecureError> {
        let certificate = files.certificate()?;
        let from = certificate.not_before + tls::CLOCK_SKEW;
        let to = certificate.not_after;
        let life = Duration::try_from(to.duration_since(from)).unwrap_or_default();
        let age = super::now(&self.env).duration_since(from);
        let age = Duration::try_from(age).unwrap_or_default();
        Ok(((life * 2 / 3).saturating_sub(age), life))
    }

    /// Gets a new certificate; returns the keys of the gossip.
    pub(super) async fn renew(&self) -> Result<Vec<Key>, SecureError> {
        let files = Files::new(&self.env, &self.data_dir);
        let (csr, key) = tls::signing_request()?;
        let member = match &self.issuer {
            Some(issuer) => issuer.issue(&self.owner(&files)?, &csr)?,
            None => self.ask(&files, csr).await?,
        };
        files.save(&member, &key).await?;
        let reloaded = self.tls.reload(&self.config);
        reloaded.map_err(|error| SecureError::Refused(error_chain(&error)))?;
        if let Err(error) = self.register().await {
            // Without a leader this server still needs a certificate, or there will be none.
            let error = error_chain(&error);
            tracing::warn!(target: "agent", error, "could not write down this server's certificate");
        }
        let keys = member.encrypt.lines().map(Key::parse);
        Ok(keys.filter_map(Result::ok).collect())
    }

    /// Writes down the certificate of this agent, if it is a server. Servers do it for the others.
    pub(super) async fn register(&self) -> Result<(), Refused> {
        let Some(issuer) = &self.issuer else {
            return Ok(());
        };
        let owner = self.owner(&Files::new(&self.env, &self.data_dir))?;
        issuer.register(&owner, &self.config.name).await
    }

    /// Whom the current certificate of this server is for.
    fn owner(&self, files: &Files) -> Result<Owner, SecureError> {
        let certificate = files.certificate()?;
        let owner = Owner::of(&certificate, PeerRole::Server, &self.config.region);
        Ok(owner.unwrap_or_else(|| Owner {
            role: PeerRole::Server,
            member: MemberName::new(None, self.env.entropy.uuid()),
            ips: Vec::new(),
        }))
    }

    async fn ask(&self, files: &Files, csr: String) -> Result<Membership, SecureError> {
        let identity = files.identity()?;
        let roots = files.read(&files.authority())?.authorities()?;
        let name = PeerRole::Server.name(&self.config.region);
        let request = JoinRequest::Renew {
            csr,
            name: self.config.name.clone(),
        };
        let member = self.tls.rpc.as_ref();
        let mut failures = Vec::new();
        for addr in self.servers.all() {
            let config = tls::verifying(roots.clone(), Some(&identity));
            match request_join(&self.env, addr, &name, config, member, &request).await {
                Ok(JoinResponse::Issued(member)) => return Ok(*member),
                Ok(JoinResponse::Refused(reason)) => return Err(SecureError::Refused(reason)),
                Ok(JoinResponse::Later(reason)) => failures.push(format!("{addr}: {reason}")),
                Err(error) => failures.push(format!("{addr}: {}", tls::explain(&error))),
            }
        }
        Err(SecureError::Unreachable(failures))
    }
}

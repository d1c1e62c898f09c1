//! Starts the discovery of other agents and regions.

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{BuildError, Builder};
use crate::join::Joiner;
use crate::member_cache::MemberCache;
use crate::peer_discovery::PeerDiscovery;
use crate::subsystem::Subsystem;
use tumen_federation as federation;
use tumen_federation::Federation;
use tumen_gossip::Gossip;
use tumen_model::MemberRecord;
use tumen_model::cluster::node::GossipTransport;
use tumen_rpc::ServerList;

/// The discovery of other agents, and what it provides to other subsystems.
pub(super) struct Peers {
    pub(super) discovery: Subsystem,
    pub(super) cache: MemberCache,
    pub(super) joiner: Joiner,
    pub(super) federation: Federation,
    pub(super) servers: ServerList,
    pub(super) gossip_transport: watch::Receiver<GossipTransport>,
    /// Cancelled after one attempt to join each address.
    pub(super) join_attempted: CancellationToken,
}

impl Builder {
    pub(super) async fn start_discovery(
        &self,
        gossip: &Gossip,
        record: MemberRecord,
    ) -> Result<Peers, BuildError> {
        let (env, pool) = (self.env.clone(), self.pool.clone());
        let (servers, servers_seen) = watch::channel(Vec::new());
        let (saved_servers, saved_servers_seen) = watch::channel(Vec::new());
        let saved = federation::load_saved(&*self.store).await?;
        let peers = (gossip.members(), servers_seen.clone());
        let federation = Federation::new(env.clone(), pool.clone(), record.clone(), peers, saved);
        let joiner = Joiner::new(env.clone(), gossip.clone(), pool, federation.clone());
        let cache = MemberCache::new(self.store.clone());
        let (gossip_transport, gossip_transport_seen) = watch::channel(GossipTransport::default());
        let join_attempted = CancellationToken::new();
        let discovery = PeerDiscovery {
            env,
            joiner: joiner.clone(),
            join: self.config.join.clone(),
            members: gossip.members(),
            cache: cache.clone(),
            own_id: record.id,
            is_server: record.server.is_some(),
            servers,
            saved_servers,
            udp_blocked: gossip.udp_blocked(),
            gossip_transport,
            process: self.process.clone(),
            join_attempted: join_attempted.clone(),
        };
        let token = self.process.child_token();
        let (stop, regions) = (token.clone(), self.follow_regions(&federation, &joiner));
        let run = async move {
            tokio::join!(
                discovery.run(stop.clone()),
                stop.run_until_cancelled(regions)
            );
        };
        Ok(Peers {
            federation,
            discovery: Subsystem::start("discovery", token, &self.process, run),
            cache,
            joiner,
            servers: ServerList {
                live: servers_seen,
                saved: saved_servers_seen,
            },
            gossip_transport: gossip_transport_seen,
            join_attempted,
        })
    }

    /// Gossips with other regions, and looks for the authoritative one, until it is dropped.
    fn follow_regions(
        &self,
        federation: &Federation,
        joiner: &Joiner,
    ) -> impl Future<Output = ()> + Send + use<> {
        let (federation, joiner, store) = (federation.clone(), joiner.clone(), self.store.clone());
        let authoritative = self.config.acl.authoritative_region.clone();
        let join = self.config.join.clone();
        async move {
            let find = async {
                if let Some(region) = authoritative.filter(|_| federation.is_server()) {
                    joiner.find_region(&region, &join).await;
                }
            };
            tokio::join!(federation.run(&*store), find);
        }
    }
}

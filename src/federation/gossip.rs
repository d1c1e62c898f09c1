//! Keeps the directory up to date, and saves it for the next start.
//!
//! In each round a server exchanges [`Report`]s with one server of every other region, and with the
//! other servers of its own. A server that knows no other region sends nothing.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{join_all, select_ok};

use super::wire::{RegionRequest, RegionResponse, Report};
use super::{Federation, REQUEST_TIMEOUT};
use tumen_env::Store;
use tumen_env::files::store::{Batch, StoreError};
use tumen_model::{MemberRecord, level};

/// The key of the saved servers in the agent's store.
pub const SAVED_REGIONS_KEY: &[u8] = b"regions";

/// The pause between two rounds.
const INTERVAL: Duration = Duration::from_secs(2);

/// A server's response to a report.
struct Response {
    from: SocketAddr,
    report: Report,
    has_leader: bool,
}

/// The servers of other regions that were known in the last run.
pub async fn load_saved(store: &dyn Store) -> Result<Vec<MemberRecord>, StoreError> {
    let Some(bytes) = store.get(SAVED_REGIONS_KEY).await? else {
        return Ok(Vec::new());
    };
    Ok(level::decode_tagged(&bytes).unwrap_or_else(|error| {
        tracing::warn!(target: "federation", %error, "ignored the saved regions");
        Vec::new()
    }))
}

impl Federation {
    /// Joins the region of the server with this rpc address, and so all regions that it knows. The
    /// error is the reason why not.
    pub async fn join(&self, server: SocketAddr) -> Result<(), String> {
        let response = self.exchange(server).await?;
        if response.report.region == self.region() {
            return Err("it is a server of the same region".to_owned());
        }
        self.confirm(response);
        self.inner.changed.notify_one();
        Ok(())
    }

    /// Gossips until it is dropped.
    pub async fn run(&self, store: &dyn Store) {
        let mut saved = self.records();
        loop {
            let regions = self.other_regions();
            if !regions.is_empty() {
                let others = join_all(regions.iter().map(|region| self.refresh(region)));
                let siblings = self.siblings().into_iter();
                tokio::join!(others, join_all(siblings.map(|at| self.tell_sibling(at))));
            }
            self.save_if_changed(store, &mut saved).await;
            if regions.is_empty() {
                self.inner.changed.notified().await;
                continue;
            }
            tokio::select! {
                biased;
                () = self.inner.changed.notified() => {}
                () = self.inner.env.clock.sleep(INTERVAL) => {}
            }
        }
    }

    /// Takes the report of another server, and returns this one's.
    pub(super) fn receive(&self, report: Report) -> Result<Report, String> {
        self.check(&report)?;
        self.learn(report);
        Ok(self.report())
    }

    /// Asks the usual server of a region, and all others if that one does not respond.
    async fn refresh(&self, region: &str) {
        let (contact, mut others) = {
            let directory = self.inner.directory.lock();
            (directory.contact(region), directory.candidates(region))
        };
        others.retain(|server| Some(*server) != contact);
        let ask = async |server: SocketAddr| match self.exchange(server).await? {
            response if response.report.region == region => Ok(response),
            _ => Err(format!("{server} belongs to another region now")),
        };
        let mut result = match contact {
            Some(server) => ask(server).await,
            None => Err("its servers run an older version".to_owned()),
        };
        if result.is_err() && !others.is_empty() {
            let asking = others.into_iter().map(|server| Box::pin(ask(server)));
            result = select_ok(asking).await.map(|(response, _)| response);
        }
        match result {
            Ok(response) => self.confirm(response),
            Err(reason) => {
                if self.inner.directory.lock().miss(region) {
                    tracing::warn!(target: "federation", region, reason, "region is unreachable");
                }
            }
        }
    }

    async fn tell_sibling(&self, server: SocketAddr) {
        match self.exchange(server).await {
            Ok(response) => self.learn(response.report),
            Err(reason) => tracing::debug!(target: "federation", %server, reason, "gossip failed"),
        }
    }

    async fn exchange(&self, from: SocketAddr) -> Result<Response, String> {
        let request = RegionRequest::Gossip(self.report());
        let response = self.send(from, &request, REQUEST_TIMEOUT).await;
        let RegionResponse::Gossip { report, has_leader } = response.map_err(|e| e.to_string())?
        else {
            return Err(format!("the response of {from} does not match the request"));
        };
        self.check(&report)?;
        Ok(Response {
            from,
            report,
            has_leader,
        })
    }

    fn report(&self) -> Report {
        Report {
            region: self.region().to_owned(),
            own: self.own_servers(),
            others: self.inner.directory.lock().hints(),
        }
    }

    fn check(&self, report: &Report) -> Result<(), String> {
        let own = self.own_servers();
        self.inner.directory.lock().check(report, &own)
    }

    fn learn(&self, report: Report) {
        let servers = report.own.into_iter().chain(report.others);
        if self.inner.directory.lock().learn(servers) {
            self.inner.changed.notify_one();
        }
    }

    fn confirm(&self, response: Response) {
        let region = response.report.region.clone();
        let mut directory = self.inner.directory.lock();
        if directory.confirm(response.from, response.report, response.has_leader) {
            tracing::info!(target: "federation", region, "region is reachable");
            self.inner.changed.notify_one(); // so that the others learn of it at once
        }
    }

    fn records(&self) -> Vec<MemberRecord> {
        let servers = self.inner.directory.lock().servers();
        servers.into_iter().map(|member| member.record).collect()
    }

    async fn save_if_changed(&self, store: &dyn Store, saved: &mut Vec<MemberRecord>) {
        let records = self.records();
        if records == *saved {
            return;
        }
        let encoded = level::encode_tagged(&records);
        let encoded = encoded.expect("a list of plain records always encodes");
        let mut batch = Batch::new();
        batch.put(SAVED_REGIONS_KEY, encoded);
        if let Err(error) = store.commit(batch).await {
            tracing::warn!(target: "federation", %error, "could not save the regions");
        }
        *saved = records;
    }
}

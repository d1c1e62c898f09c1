//! Client side of [`Api`] over the network.
//!
//! A request takes at most two hops: [`RemoteApi`] sends it from an agent to any server, and
//! [`ForwardingApi`] from that server to the leader. A forwarded request is not forwarded again.
//! Retries are safe: reads change nothing, and a call carries its request id.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Fuse},
};
use tokio::{sync::watch, time::Instant};

use super::{
    api::{Api, ApiError, Call, CallResponse, Query, QueryResponse},
    call_error::CallError,
    handshake::{ConnKind, ConnRefusal},
    pool::Pool,
    server_list::ServerList,
    wire::{ApiRequest, ApiResponse},
};
use tumen_env::{Clock, Env};

/// The default time for which a request waits for a leader to be elected.
pub const LEADER_WAIT: Duration = Duration::from_secs(5);

/// The first delay between attempts to reach a leader or a server; doubled each time, up to
/// [`RETRY_PAUSE_MAX`].
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(500);

/// The response timeout, in addition to the wait of the query.
const RESPONSE_SLACK: Duration = Duration::from_secs(5);

/// The API for agents that are not servers: sends each request to a server, and fails over to
/// another one.
pub struct RemoteApi {
    env: Env,
    pool: Pool,
    servers: ServerList,
    /// The server to try first.
    current: watch::Sender<Option<SocketAddr>>,
    /// The last server that [`Api::redirect`] named.
    redirected_to: watch::Sender<Option<SocketAddr>>,
    /// The last server that responded that it knows no leader.
    leaderless: watch::Sender<Option<SocketAddr>>,
}

impl RemoteApi {
    pub fn new(env: Env, pool: Pool, servers: impl Into<ServerList>) -> Self {
        Self {
            env,
            pool,
            servers: servers.into(),
            current: watch::Sender::default(),
            redirected_to: watch::Sender::default(),
            leaderless: watch::Sender::default(),
        }
    }

    /// The server to try first: the last one that responded, unless it knew no leader.
    pub fn current(&self) -> Option<SocketAddr> {
        *self.current.borrow()
    }

    /// The server to try next: the [current](Self::current) one, or else a random one that has not
    /// failed, if possible a live one.
    fn choose(&self, failed: &BTreeSet<SocketAddr>) -> Option<SocketAddr> {
        let (live, saved) = (self.servers.live.borrow(), self.servers.saved.borrow());
        // Gossip may not know the server that this agent was redirected to.
        let redirected_to = *self.redirected_to.borrow();
        if let Some(current) = self.current()
            && (live.contains(&current)
                || saved.contains(&current)
                || redirected_to == Some(current))
            && !failed.contains(&current)
        {
            return Some(current);
        }
        [&live, &saved].into_iter().find_map(|servers| {
            let others = servers.iter().filter(|server| !failed.contains(server));
            let others: Vec<_> = others.collect();
            let index = self.env.entropy.range(0..others.len() as u64);
            others.get(index as usize).map(|server| **server)
        })
    }

    /// Makes further requests go to another server than this one, if there is any.
    fn leave(&self, server: SocketAddr) {
        if self.current().is_none_or(|current| current == server) {
            let next = self.choose(&BTreeSet::from([server]));
            self.current.send_replace(next);
        }
    }

    /// Waits until `server` is removed from the list: it failed, and its pending requests can be
    /// sent to another one.
    async fn removed(&self, server: SocketAddr) {
        let mut servers = self.servers.live.clone();
        let listed = servers.borrow().contains(&server);
        if !listed || servers.wait_for(|s| !s.contains(&server)).await.is_err() {
            std::future::pending::<()>().await; // the list will not change any more
        }
    }

    /// Waits until this agent is redirected from `server` to another one.
    async fn redirected(
        &self,
        server: SocketAddr,
        mut redirects: watch::Receiver<Option<SocketAddr>>,
    ) {
        while redirects.changed().await.is_ok() {
            let to = *redirects.borrow_and_update();
            if to.is_some_and(|to| to != server) {
                return;
            }
        }
    }

    /// Waits until `server` says that it knows no leader. It may be cut off, and a stale query would wait
    /// there for changes that never arrive.
    async fn lost_leader(&self, server: SocketAddr) {
        let mut reports = self.leaderless.subscribe();
        while reports.changed().await.is_ok() {
            if *reports.borrow_and_update() == Some(server) {
                return;
            }
        }
    }

    /// Sends a request, rebuilt for each attempt, until a server responds.
    async fn send(
        &self,
        request: impl Fn() -> ApiRequest,
        limit: Duration,
    ) -> Result<ApiResponse, ApiError> {
        let deadline = self.env.clock.now() + limit;
        let mut retries = Retries::default();
        let mut failed = BTreeSet::new();
        loop {
            let mut redirects = self.redirected_to.subscribe();
            let Some(server) = self.choose(&failed) else {
                tokio::select! {
                    biased;
                    _ = redirects.changed() => {}
                    paused = retries.pause(&*self.env.clock, deadline) => paused?,
                }
                failed.clear();
                continue;
            };
            let left = deadline.saturating_duration_since(self.env.clock.now());
            let request = request();
            let is_stale = matches!(&request, ApiRequest::Read { query, .. } if query.stale && query.min_index > 0);
            let result = tokio::select! {
                biased;
                result = self.pool.call(server, ConnKind::Api, &request, left) => result,
                () = self.removed(server) => Err(CallError::Lost {
                    addr: server,
                    reason: "gossip reports that the server failed".to_owned(),
                }),
                () = self.redirected(server, redirects) => Err(CallError::Lost {
                    addr: server,
                    reason: "redirected to the leader".to_owned(),
                }),
                () = self.lost_leader(server), if is_stale => Err(CallError::Lost {
                    addr: server,
                    reason: "it knows no leader".to_owned(),
                }),
            };
            match result.and_then(ApiResponse::check_stopped) {
                Ok(response) => {
                    if response.has_no_leader() {
                        self.leaderless.send_replace(Some(server));
                        self.leave(server); // others may know one
                    } else if response.is_out_of_contact() {
                        self.leave(server);
                    } else {
                        self.current.send_replace(Some(server));
                    }
                    return Ok(response);
                }
                Err(error) => {
                    failed.insert(server);
                    self.leave(server);
                    retries.record(error, &*self.env.clock, deadline)?;
                }
            }
        }
    }
}

impl Api for RemoteApi {
    fn read(&self, query: Query) -> BoxFuture<'_, Result<QueryResponse, ApiError>> {
        async move {
            let limit = query.wait + LEADER_WAIT + RESPONSE_SLACK;
            let until = self.env.clock.now() + query.wait;
            let request = || ApiRequest::Read {
                forwarded: false,
                query: with_wait_until(until, &*self.env.clock, &query),
            };
            self.send(request, limit).await.and_then(query_response)
        }
        .boxed()
    }

    fn call(&self, call: Call) -> BoxFuture<'_, Result<CallResponse, ApiError>> {
        async move {
            let limit = call.timeout;
            let request = || ApiRequest::Call {
                forwarded: false,
                call: call.clone(),
            };
            self.send(request, limit).await.and_then(call_response)
        }
        .boxed()
    }

    fn redirect(&self, server: SocketAddr) {
        self.current.send_replace(Some(server));
        self.redirected_to.send_replace(Some(server));
    }
}

/// Returns a future that completes on the next change of leadership.
pub type LeaderWatch = Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// The API of a server: handles requests locally, or forwards them to the leader.
pub struct ForwardingApi {
    env: Env,
    pool: Pool,
    own: Arc<dyn Api>,
    leader_watch: LeaderWatch,
}

impl ForwardingApi {
    /// `own` returns [`ApiError::NotLeader`] if it is not the leader, and has done nothing then.
    pub fn new(env: Env, pool: Pool, own: Arc<dyn Api>, leader_watch: LeaderWatch) -> Self {
        Self {
            env,
            pool,
            own,
            leader_watch,
        }
    }

    /// Sends `request` to the leader at `hint`. `None`: try again, because that server is no longer
    /// the leader or does not respond. `leader_changed` ends the wait for a deposed leader, which
    /// may not respond for long.
    async fn forward(
        &self,
        hint: Option<SocketAddr>,
        request: &ApiRequest,
        retries: &mut Retries,
        deadline: Instant,
        mut leader_changed: Fuse<BoxFuture<'static, ()>>,
    ) -> Result<Option<ApiResponse>, ApiError> {
        if let Some(leader) = hint {
            let left = deadline.saturating_duration_since(self.env.clock.now());
            let result = tokio::select! {
                biased;
                result = self.pool.call(leader, ConnKind::Api, request, left) => result,
                () = &mut leader_changed => Err(CallError::Lost {
                    addr: leader,
                    reason: "it is no longer the leader".to_owned(),
                }),
            };
            match result.and_then(ApiResponse::check_stopped) {
                Ok(response) if response.is_not_leader() => {}
                Ok(response) => return Ok(Some(response)),
                // This server was removed from the cluster: waiting would not help.
                Err(
                    error @ CallError::Refused {
                        refusal: ConnRefusal::Certificate(_),
                        ..
                    },
                ) => return Err(ApiError::Stopped(error.to_string())),
                Err(error) => retries.record(error, &*self.env.clock, deadline)?,
            }
        }
        tokio::select! {
            biased;
            () = &mut leader_changed => {}
            paused = retries.pause(&*self.env.clock, deadline) => paused?,
        }
        Ok(None)
    }

    async fn query(&self, query: Query) -> Result<QueryResponse, ApiError> {
        let until = self.env.clock.now() + query.wait;
        let deadline = until + LEADER_WAIT;
        let mut retries = Retries::default();
        let mut no_leader_since = None;
        loop {
            let mut leader_changed = (self.leader_watch)().fuse();
            let query = with_wait_until(until, &*self.env.clock, &query);
            let result = tokio::select! {
                biased;
                result = self.own.read(query.clone()) => result,
                // A blocking query must move to the new leader, which marks nodes without a poll as
                // down.
                () = &mut leader_changed => continue,
            };
            let hint = match result {
                Err(ApiError::NotLeader { hint }) => hint,
                result => return result,
            };
            // A long poll waits for an election no longer than other reads.
            let deadline = if hint.is_some() {
                no_leader_since = None;
                deadline
            } else {
                let since = *no_leader_since.get_or_insert(self.env.clock.now());
                deadline.min(since + LEADER_WAIT)
            };
            let request = ApiRequest::Read {
                forwarded: true,
                query,
            };
            // Boxed: thousands of queries may wait here without being forwarded.
            let forwarded = self.forward(hint, &request, &mut retries, deadline, leader_changed);
            if let Some(response) = Box::pin(forwarded).await? {
                return query_response(response);
            }
        }
    }
}

impl Api for ForwardingApi {
    fn read(&self, query: Query) -> BoxFuture<'_, Result<QueryResponse, ApiError>> {
        self.query(query).boxed()
    }

    fn call(&self, call: Call) -> BoxFuture<'_, Result<CallResponse, ApiError>> {
        async move {
            let deadline = self.env.clock.now() + call.timeout;
            let mut retries = Retries::default();
            loop {
                let leader_changed = (self.leader_watch)().fuse();
                let hint = match self.own.call(call.clone()).await {
                    Err(ApiError::NotLeader { hint }) => hint,
                    result => return result,
                };
                let request = ApiRequest::Call {
                    forwarded: true,
                    call: call.clone(),
                };
                let forwarded =
                    self.forward(hint, &request, &mut retries, deadline, leader_changed);
                if let Some(response) = forwarded.await? {
                    return call_response(response);
                }
            }
        }
        .boxed()
    }
}

/// The query with the remaining wait, for an attempt that starts now.
fn with_wait_until(until: Instant, clock: &dyn Clock, query: &Query) -> Query {
    Query {
        wait: until.saturating_duration_since(clock.now()),
        ..query.clone()
    }
}

/// The failed attempts of one request.
#[derive(Default)]
struct Retries {
    /// The last error after which the request may have been performed.
    uncertain: Option<CallError>,
    /// The last error after which the request was certainly not performed.
    last: Option<CallError>,
    pauses: u32,
}

impl Retries {
    /// Records a failure. Returns an error if the request must not be retried.
    fn record(
        &mut self,
        error: CallError,
        clock: &dyn Clock,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        tracing::debug!(target: "rpc", %error, "request to a server failed");
        let is_final = matches!(
            error,
            CallError::TooLarge { .. } | CallError::Rejected { .. }
        );
        if error.is_safe_to_retry() {
            self.last = Some(error);
        } else {
            self.uncertain = Some(error);
        }
        if is_final || clock.now() >= deadline {
            Err(self.final_error())
        } else {
            Ok(())
        }
    }

    /// Waits before the next attempt. Returns an error if there is no time for one.
    async fn pause(&mut self, clock: &dyn Clock, deadline: Instant) -> Result<(), ApiError> {
        let left = deadline.saturating_duration_since(clock.now());
        if left <= RETRY_PAUSE {
            return Err(self.final_error());
        }
        let pause = RETRY_PAUSE * 2_u32.saturating_pow(self.pauses);
        self.pauses += 1;
        clock
            .sleep(pause.min(RETRY_PAUSE_MAX).min(left - RETRY_PAUSE))
            .await;
        Ok(())
    }

    fn final_error(&self) -> ApiError {
        match (&self.uncertain, &self.last) {
            (Some(error), _) => ApiError::Unknown(error.to_string()),
            (None, Some(error @ CallError::Busy { .. })) => ApiError::Busy(error.to_string()),
            (None, Some(error @ (CallError::TooLarge { .. } | CallError::Rejected { .. }))) => {
                ApiError::BadRequest(error.to_string())
            }
            (None, Some(error @ CallError::Refused { .. })) => {
                ApiError::Unavailable(error.to_string())
            }
            (None, Some(_) | None) => ApiError::NoLeader,
        }
    }
}

impl ApiResponse {
    /// Converts the response of a server that has stopped working into an error, so that another
    /// server is tried.
    fn check_stopped(self) -> Result<Self, CallError> {
        match self {
            Self::Read(Err(ApiError::Stopped(reason)))
            | Self::Call(Err(ApiError::Stopped(reason))) => Err(CallError::ServerFailed { reason }),
            response => Ok(response),
        }
    }

    /// Whether the server found no leader in time.
    fn has_no_leader(&self) -> bool {
        matches!(
            self,
            Self::Read(Err(ApiError::NoLeader)) | Self::Call(Err(ApiError::NoLeader))
        )
    }

    /// Whether the server responded from its own state, and has no contact with a leader.
    fn is_out_of_contact(&self) -> bool {
        matches!(self, Self::Read(Ok(response)) if !response.known_leader)
    }

    fn is_not_leader(&self) -> bool {
        matches!(
            self,
            Self::Read(Err(ApiError::NotLeader { .. }))
                | Self::Call(Err(ApiError::NotLeader { .. }))
        )
    }
}

fn query_response(response: ApiResponse) -> Result<QueryResponse, ApiError> {
    match response {
        ApiResponse::Read(result) => result,
        ApiResponse::Call(_) | ApiResponse::RootKey(_) => Err(mismatch()),
    }
}

fn call_response(response: ApiResponse) -> Result<CallResponse, ApiError> {
    match response {
        ApiResponse::Call(result) => result,
        ApiResponse::Read(_) | ApiResponse::RootKey(_) => Err(mismatch()),
    }
}

fn mismatch() -> ApiError {
    ApiError::Unknown("the response does not match the request".to_owned())
}

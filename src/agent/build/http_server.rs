//! Starts the HTTP API and the web UI, with the tasks that end together with them.

use std::sync::Arc;

use futures_util::future::OptionFuture;
use tokio::sync::mpsc;

use super::Builder;
use crate::acl;
use crate::secure::Renewal;
use crate::subsystem::Subsystem;
use tumen_client::Client;
use tumen_env::Listener;
use tumen_federation::Federation;
use tumen_http as http;
use tumen_http::{App, OtherRegions};
use tumen_rpc::{AgentApi, Api, NodeApi, Permits, RemoteNodes, TaskSocket};
use tumen_ui::Ui;

/// Where HTTP requests arrive: at the http port, from tasks, and from other regions.
type HttpListeners = (
    Box<dyn Listener>,
    mpsc::Receiver<TaskSocket>,
    Box<dyn Listener>,
);

impl Builder {
    pub(super) fn http_app(
        &self,
        (api, own_api): (&Arc<dyn Api>, Arc<dyn Api>),
        local: &Arc<dyn AgentApi>,
        client: Option<&Client>,
        federation: &Federation,
        permits: Permits,
    ) -> App {
        let own = client.map(|c| (c.node_id(), Arc::new(c.clone()) as Arc<dyn NodeApi>));
        let nodes = RemoteNodes::new(self.pool.clone(), own, self.rpc_token.clone());
        let nodes = Arc::new(nodes.with_permits(permits));
        let ui = Ui {
            api: api.clone(),
            agent: local.clone(),
            nodes: nodes.clone(),
            env: self.env.clone(),
        };
        App {
            api: api.clone(),
            own_api,
            agent: local.clone(),
            nodes,
            env: self.env.clone(),
            pages: self.config.ui_enabled.then(|| tumen_ui::pages(ui)),
            limits: self.config.limits,
            audit: self.audit.clone(),
            regions: Some(OtherRegions::new(federation.clone())),
        }
    }

    pub(super) fn serve_http(
        &self,
        (listener, task_sockets, tunnels): HttpListeners,
        app: App,
        renewal: Option<Renewal>,
    ) -> Subsystem {
        let token = self.process.child_token();
        let push = self.config.metrics_push.clone();
        let push = http::push_metrics(app.clone(), push, token.clone());
        let tasks = http::serve_tasks(task_sockets, app.clone(), token.clone());
        let regions = http::serve_regions(tunnels, app.clone(), token.clone());
        let warning = acl::warn_if_open(self.env.clone(), app.api.clone());
        let warning = OptionFuture::from(self.config.secure.then_some(warning));
        let warning = token.clone().run_until_cancelled_owned(warning);
        let serve = http::serve(self.tls.http_listener(listener), app, token.clone());
        let expiry = self.tls.clone().warn_of_expiry(token.clone());
        let stop = token.clone();
        let renew = async move {
            if let Some(renewal) = renewal {
                renewal.run(stop).await;
            }
        };
        let run = async move {
            tokio::join!(serve, tasks, regions, push, expiry, renew, warning);
        };
        Subsystem::start("http", token, &self.process, run)
    }
}

//! Starts the ingress for requests from outside, on agents that are configured for it.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use tumen_client::Client;
use tumen_env::tls::{self, FileError, PemFile};
use tumen_env::{Env, TaskSet};
use tumen_proxy::ingress::{self, Entrance, Settings};
use tumen_proxy::routes::Definitions;
use tumen_rpc::Api;

use super::access_file;
use super::config::{Config, IngressConfig};
use super::error::BuildError;
use super::ingress_file::IngressFile;
use super::subsystem::Subsystem;
use super::tls::TlsError;

/// Serves requests on the configured ports. `api` is that of the node.
pub(super) async fn start(
    (config, env): (&Config, &Env),
    client: Option<&Client>,
    api: &Arc<dyn Api>,
    process: &CancellationToken,
) -> Result<Option<Subsystem>, BuildError> {
    let ingress = config.client.as_ref().map(|client| &client.ingress);
    let Some(ingress) = ingress.filter(|ingress| !ingress.entry_points.is_empty()) else {
        return Ok(None);
    };
    let mut settings = read_files(env, ingress).map_err(TlsError::from)?;
    for entry in &ingress.entry_points {
        listen(env, entry, &mut settings).await?;
    }
    if let Some((path, format)) = &ingress.access_log {
        settings.access_log = Some((access_file::open(path)?, *format));
    }
    let token = process.child_token();
    let tasks = TaskSet::new(token.clone());
    if let Some((path, client)) = ingress.file.clone().zip(client.cloned()) {
        let entries = ingress.entry_points.iter().map(Entrance::entry).collect();
        let file = IngressFile {
            files: env.files.clone(),
            path,
            entries,
        };
        settings.file.send_replace(file.read()?);
        let publish =
            move |new: &Definitions| client.set_attribute(Definitions::ATTRIBUTE, new.names());
        tasks.spawn_cancellable(
            "ingress file",
            file.follow(env.clone(), settings.file.clone(), publish),
        );
    }
    let run = ingress::run(env.clone(), api.clone(), settings, tasks);
    let start = || Subsystem::start("ingress", token, process, run);
    Ok(Some(env.ingress_runtime.enter(start)))
}

/// The settings without listeners.
fn read_files(env: &Env, ingress: &IngressConfig) -> Result<Settings, FileError> {
    let mut settings = Settings {
        acme: ingress.acme.clone(),
        limits: ingress.limits.clone(),
        ..Settings::default()
    };
    if let (Some(acme), Some(file)) = (&mut settings.acme, &ingress.acme_ca_file) {
        acme.trusted.push(PemFile::read_in(env, file)?.text());
    }
    if ingress.backend_tls_skip_verify {
        settings.backend_tls = Some(tls::trusting(None));
    } else if let Some(file) = &ingress.backend_ca_file {
        let authorities = PemFile::read_in(env, file)?.authorities()?;
        settings.backend_tls = Some(tls::verifying(authorities, None));
    }
    Ok(settings)
}

async fn listen(env: &Env, entry: &Entrance, settings: &mut Settings) -> Result<(), BuildError> {
    let (runtime, addr) = (&env.ingress_runtime, entry.addr);
    let failed = |source| BuildError::Listen {
        what: "failed to start the ingress",
        protocol: if entry.is_udp { "udp" } else { "tcp" },
        addr,
        source,
    };
    if entry.is_udp {
        let socket = runtime.within(env.net.bind_udp_dual(addr)).await;
        settings
            .sockets
            .push((entry.clone(), socket.map_err(failed)?));
    } else {
        let listener = runtime.within(env.net.listen_dual(addr)).await;
        settings
            .listeners
            .push((entry.clone(), listener.map_err(failed)?));
    }
    Ok(())
}

#[cfg(test)]
mod tests;

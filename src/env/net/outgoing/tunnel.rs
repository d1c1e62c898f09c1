//! Asks a proxy for a connection to a server (RFC 9110, 9.3.6).

use std::pin::pin;

use bytes::Bytes;
use http_body_util::Empty;
use hyper::client::conn::http1::Builder;
use hyper::header::{HOST, PROXY_AUTHORIZATION, USER_AGENT};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;

use super::{Proxy, ProxyFault, Target};
use crate::Conn;
use crate::net::PROGRAM;

pub(super) async fn open(
    conn: Conn,
    proxy: &Proxy,
    target: Target<'_>,
) -> Result<Conn, ProxyFault> {
    let authority = target.to_string();
    let mut request = Request::connect(&authority)
        .header(HOST, &authority)
        .header(USER_AGENT, PROGRAM);
    if let Some(login) = &proxy.login {
        request = request.header(PROXY_AUTHORIZATION, login);
    }
    let request = request.body(Empty::<Bytes>::new());
    // No proxy accepts a host that cannot be written in a request.
    let request = request.map_err(|_| ProxyFault::Refused(StatusCode::BAD_REQUEST))?;
    let handshake = Builder::new()
        .title_case_headers(true)
        .handshake(TokioIo::new(conn));
    let (mut sender, connection) = handshake.await.map_err(ProxyFault::Broken)?;
    let mut opening = pin!(async {
        let response = sender.send_request(request).await;
        let response = response.map_err(ProxyFault::Broken)?;
        if !response.status().is_success() {
            return Err(proxy.refusal(response.status()));
        }
        let tunnel = hyper::upgrade::on(response).await;
        Ok(Box::new(TokioIo::new(tunnel.map_err(ProxyFault::Broken)?)) as Conn)
    });
    tokio::select! {
        biased;
        opened = &mut opening => opened,
        ended = connection.with_upgrades() => {
            ended.map_err(ProxyFault::Broken)?;
            opening.await
        }
    }
}

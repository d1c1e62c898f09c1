//! Checks by the gRPC health protocol, `grpc.health.v1`: one request over one HTTP/2 connection.

use bytes::{BufMut, Bytes, BytesMut};
use hyper::{HeaderMap, Method, Request};

use super::http::OUTPUT_MAX;
use super::tls;
use tumen_env::{Conn, Env};
use tumen_model::service::GrpcCheck;
use tumen_model::text::address::join_host_port;

/// The status in a response of a service that works.
const SERVING: u64 = 1;
/// The status for a service that the server does not know.
const SERVICE_UNKNOWN: u64 = 3;

/// Returns the output of a check that passes.
pub(super) async fn check(
    env: &Env,
    check: &GrpcCheck,
    host: &str,
    port: u16,
    timeout: std::time::Duration,
) -> Result<String, String> {
    let mut conn = super::probe::connect(env, host, port, timeout).await?;
    if check.tls {
        let name = tls::server_name(&check.tls_server_name, host);
        conn = tls::connect_http2(conn, name, check.tls_skip_verify).await?;
    }
    let address = join_host_port(host, port);
    let (trailers, message) = exchange(conn, &address, request(&check.service))
        .await
        .map_err(|e| format!("no gRPC response from {address}: {e}"))?;
    let of = match check.service.as_str() {
        "" => format!("the server at {address}"),
        service => format!("service {service} at {address}"),
    };
    let code = trailers
        .get("grpc-status")
        .map_or("", |v| v.to_str().unwrap_or("?"));
    if !matches!(code, "" | "0") {
        let text = trailers
            .get("grpc-message")
            .map(|v| String::from_utf8_lossy(v.as_bytes()));
        let text = text.unwrap_or_default();
        return Err(format!("{of} has no health: gRPC status {code} {text}")
            .trim_end()
            .to_string());
    }
    match status(&message) {
        Some(SERVING) => Ok(format!("{of} is serving")),
        Some(SERVICE_UNKNOWN) => Err(format!("{of} is unknown")),
        Some(_) => Err(format!("{of} is not serving")),
        None => Err(format!("{of} sent a malformed response")),
    }
}

/// The message `HealthCheckRequest` with its gRPC header.
fn request(service: &str) -> Bytes {
    let mut message = BytesMut::new();
    if !service.is_empty() {
        message.put_u8(1 << 3 | 2); // field 1, a text
        let mut length = service.len();
        while length >= 0x80 {
            message.put_u8(0x80 | (length & 0x7f) as u8);
            length >>= 7;
        }
        message.put_u8(length as u8);
        message.put_slice(service.as_bytes());
    }
    let mut framed = BytesMut::new();
    framed.put_u8(0); // not compressed
    framed.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
    framed.put(message);
    framed.freeze()
}

/// The field `status` of a `HealthCheckResponse` with its gRPC header.
fn status(framed: &[u8]) -> Option<u64> {
    let (header, message) = framed.split_at_checked(5)?;
    if header[0] != 0 {
        return None;
    }
    match message {
        [] => Some(0), // a field that is 0 is not sent
        [0x08, value, ..] if *value < 0x80 => Some(u64::from(*value)),
        _ => None,
    }
}

/// Sends the request and returns the trailers and the message of the response.
async fn exchange(
    conn: Conn,
    address: &str,
    message: Bytes,
) -> Result<(HeaderMap, Vec<u8>), h2::Error> {
    let (client, connection) = h2::client::handshake(conn).await?;
    let request = Request::builder()
        .method(Method::POST)
        .uri(format!("http://{address}/grpc.health.v1.Health/Check"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())
        .expect("an address and fixed headers are valid");
    let exchange = async {
        let (response, mut body) = client.ready().await?.send_request(request, false)?;
        body.send_data(message, true)?;
        let (head, mut body) = response.await?.into_parts();
        let mut message = Vec::new();
        while let Some(data) = body.data().await {
            let data = data?;
            body.flow_control().release_capacity(data.len())?;
            message.extend_from_slice(&data);
            if message.len() > OUTPUT_MAX {
                break;
            }
        }
        let trailers = body.trailers().await?;
        // A response without a message has its status in the headers.
        Ok((trailers.unwrap_or(head.headers), message))
    };
    let mut exchange = std::pin::pin!(exchange);
    tokio::select! {
        biased;
        done = &mut exchange => done,
        ended = connection => {
            ended?;
            exchange.await
        }
    }
}

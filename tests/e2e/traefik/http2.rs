//! The same scripts over HTTP/2.

use std::future::poll_fn;

use axum::http::{HeaderMap, HeaderName, Request, Response};
use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};

use super::exchange::End;
use super::http1::Stream;
use super::script::{Fields, Step, fields, get, show, status};

/// In a script, `Transfer-Encoding` stands for a body of unknown length.
fn to_map(fields: Fields) -> HeaderMap {
    let mut map = HeaderMap::new();
    for (name, value) in fields {
        let name = HeaderName::try_from(name).unwrap();
        if name != "host" && name != "transfer-encoding" {
            map.append(name, value.try_into().unwrap());
        }
    }
    map
}

fn to_fields(map: &HeaderMap) -> Fields {
    let all = map.iter();
    all.map(|(name, value)| (name.to_string(), value.as_bytes().to_vec()))
        .collect()
}

fn is_only_head(end: &End) -> bool {
    end.script().0[1] == Step::End(Vec::new())
}

async fn send_body(mut to: SendStream<Bytes>, end: &End) -> Result<(), h2::Error> {
    let mut sent = 0;
    for step in &end.script().0[1..] {
        match step {
            Step::Body(data) => {
                sent += data.len();
                to.send_data(data.clone().into(), false)?;
            }
            Step::End(_) if is_only_head(end) => {}
            Step::End(trailers) if trailers.is_empty() => to.send_data(Bytes::new(), true)?,
            Step::End(trailers) => to.send_trailers(to_map(fields(trailers)))?,
            Step::Wait | Step::Listen => end.pause(step, sent).await,
            Step::Close => {
                to.send_reset(Reason::INTERNAL_ERROR);
                break;
            }
            Step::Linger => return poll_fn(|cx| to.poll_reset(cx)).await.map(drop),
            Step::Head(_) | Step::Raw(_) => panic!("{}: only for HTTP/1", end.case.place),
        }
    }
    Ok(())
}

async fn read_body(mut from: RecvStream, end: &End) -> Result<(), h2::Error> {
    while let Some(data) = from.data().await.transpose()? {
        from.flow_control().release_capacity(data.len())?;
        end.record(|seen| seen.body.extend_from_slice(&data));
    }
    let trailers = to_fields(&from.trailers().await?.unwrap_or_default());
    end.record(|seen| (seen.trailers, seen.is_complete) = (trailers, true));
    Ok(())
}

pub async fn ask(stream: Stream, scheme: &str, end: &End) -> Result<(), h2::Error> {
    let (client, connection) = h2::client::handshake(stream).await?;
    tokio::spawn(connection);
    let (line, headers) = end.script().head();
    let words: Vec<&str> = line.split(' ').collect();
    let host = show(get(&headers, "host").unwrap());
    let request = Request::builder().method(words[0]);
    let request = request.uri(format!("{scheme}://{host}{}", words[1]));
    let mut request = request.body(()).unwrap();
    *request.headers_mut() = to_map(headers);
    let mut client = client.ready().await?;
    let (mut response, body) = client.send_request(request, is_only_head(end))?;
    let read = async {
        while let Some(Ok(interim)) = poll_fn(|cx| response.poll_informational(cx)).await {
            end.record(|seen| seen.interim.push(interim.status().as_str().to_owned()));
        }
        let (head, body) = response.await?.into_parts();
        let line = format!("HTTP/2 {}", head.status.as_str());
        end.record(|seen| (seen.line, seen.headers) = (line, to_fields(&head.headers)));
        // A stream of gRPC may end with its headers, and no other frame will do.
        if body.is_end_stream() && head.headers.contains_key("grpc-status") {
            end.note("frames", "only headers");
        }
        read_body(body, end).await
    };
    tokio::pin!(read);
    tokio::select! {
        biased;
        _ = send_body(body, end) => read.await,
        result = &mut read => result,
    }
}

pub async fn answer(request: Request<RecvStream>, mut to: SendResponse<Bytes>, end: &End) {
    let (head, body) = request.into_parts();
    let line = format!("{} {} HTTP/2", head.method, head.uri);
    end.record(|seen| (seen.line, seen.headers) = (line, to_fields(&head.headers)));
    let mut respond = async || {
        if end.script().0[0] == Step::Close {
            to.send_reset(Reason::INTERNAL_ERROR);
            return Ok(());
        }
        let (line, headers) = end.script().head();
        let mut response = Response::builder().status(status(&line)).body(()).unwrap();
        *response.headers_mut() = to_map(headers);
        send_body(to.send_response(response, is_only_head(end))?, end).await
    };
    if end.case.has("early") {
        let (_read, _sent) = tokio::join!(read_body(body, end), respond());
    } else if read_body(body, end).await.is_ok() {
        respond().await.ok();
    }
}

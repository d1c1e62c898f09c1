//! Sends the request of a case to a proxy.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::time::timeout;

use super::cases::Case;
use super::differences::{Facts, OUTCOME};
use super::exchange::End;
use super::http1::{self, Stream};
use super::http2;
use super::instance::PROBE;
use super::proxies::Proxies;
use super::script::{Script, Step, expand, get, show, status};

/// Only a proxy that holds something back makes an exchange last so long.
const STALL: Duration = Duration::from_secs(15);
/// A masked frame of a WebSocket, which the instance sends back.
const FRAME: &[u8] = b"\x81\x82\x01\x02\x03\x04ik";

impl Proxies {
    pub async fn ask(&self, proxy: Ipv4Addr, case: &Case) -> Facts {
        if case.has("second") {
            let mut first = case.clone();
            first.response = Script::response(&["Transfer-Encoding: chunked", "linger"]);
            let first = self.begin(&first);
            let second = async {
                first.until(|all| all.len() > 1).await;
                self.once(proxy, case).await
            };
            return tokio::select! {
                facts = second => facts,
                _ = self.talk(proxy, &first) => first.facts(),
            };
        }
        let mut facts = self.once(proxy, case).await;
        let Some(times) = case.option("times") else {
            return facts;
        };
        let mut case = case.clone();
        let first = self.current.lock().clone().unwrap();
        let set = first.seen(|seen| get(&seen.headers, "set-cookie").map(show));
        if let Some(set) = set.filter(|_| case.has("sticky")) {
            let pair = set.split(';').next().unwrap();
            case.request.add_header(&format!("Cookie: {pair}"));
        }
        // Each proxy begins with another instance.
        let (mut outcomes, mut instances) = (BTreeSet::new(), BTreeSet::new());
        for round in 1..=times.parse().unwrap() {
            if round > 1 {
                facts = self.once(proxy, &case).await;
            }
            outcomes.extend(facts.remove(OUTCOME));
            instances.extend(facts.remove("request instance"));
        }
        let list = |all: BTreeSet<String>| Vec::from_iter(all).join(", ");
        let instances = match instances.len() {
            0 => "none".to_owned(),
            1 if case.has("sticky") => "one".to_owned(),
            _ => list(instances),
        };
        Facts::from([
            (OUTCOME.into(), list(outcomes)),
            ("instances".into(), instances),
        ])
    }

    fn begin(&self, case: &Case) -> End {
        let end = End::client(case.clone());
        *self.current.lock() = Some(end.clone());
        end
    }

    async fn once(&self, proxy: Ipv4Addr, case: &Case) -> Facts {
        let end = self.begin(case);
        let leaves = end.until(|all| case.has("leaves") && !all[0].body.is_empty());
        tokio::select! {
            () = leaves => {}
            _ = self.talk(proxy, &end) => {}
            () = tokio::time::sleep(STALL) => end.note("stall", "the client waits"),
        }
        end.record(|seen| seen.is_done = true);
        let ended = end.until(|all| all.iter().all(|seen| seen.is_done));
        if timeout(STALL, ended).await.is_err() {
            end.note("stall", "the instance waits");
        }
        end.facts()
    }

    async fn talk(&self, proxy: Ipv4Addr, end: &End) -> io::Result<()> {
        let case = &*end.case;
        let entry = if case.has("tls") { "websecure" } else { "web" };
        let to = SocketAddr::from((proxy, self.ports[case.option("at").unwrap_or(entry)]));
        let from = SocketAddr::new(
            case.option("from").unwrap_or("127.0.0.1").parse().unwrap(),
            0,
        );
        if case.has("udp") {
            return send_datagrams(from, to, end).await;
        }
        let socket = TcpSocket::new_v4()?;
        socket.bind(from)?;
        let mut tcp = socket.connect(to).await?;
        tcp.set_nodelay(true)?;
        if let Some(header) = case.option("proxy") {
            tcp.write_all(&expand(&header.replace('_', " "))).await?;
        }
        let (stream, scheme): (Stream, _) = if case.has("tls") {
            (Box::new(self.tls.connect(tcp, end).await?), "https")
        } else {
            (Box::new(tcp), "http")
        };
        if case.has("h2") {
            let asked = http2::ask(stream, scheme, end).await;
            return asked.map_err(io::Error::other);
        }
        ask_http1(stream, end).await
    }
}

async fn ask_http1(stream: Stream, end: &End) -> io::Result<()> {
    let (from, mut to) = tokio::io::split(stream);
    let mut from = BufReader::new(from);
    {
        let read = http1::read_response(&mut from, end);
        tokio::pin!(read);
        tokio::select! {
            biased;
            // The request is unfinished, so there can be no next one.
            result = &mut read => return result,
            last = http1::send(&mut to, end) => match last {
                Ok(Step::Close) => return Ok(()),
                Ok(Step::End(_)) => read.await?,
                _ => return read.await,
            },
        }
    }
    if end.seen(|seen| status(&seen.line) == "101") {
        let mut echo = vec![0; FRAME.len()];
        to.write_all(FRAME).await?;
        from.read_exact(&mut echo).await?;
        to.shutdown().await?;
        from.read_to_end(&mut echo).await.ok();
        end.note("echo", &show(&echo));
        return Ok(());
    }
    to.write_all(PROBE).await.ok();
    let next = http1::read_lines(&mut from).await.map(|head| show(&head));
    let state = match &next {
        Ok(next) if matches!(status(next), "404" | "421") => "kept",
        Ok(other) => other,
        Err(_) => "closed",
    };
    end.note("connection", state);
    Ok(())
}

/// Each `body` is a datagram, and is answered before the next one.
async fn send_datagrams(from: SocketAddr, to: SocketAddr, end: &End) -> io::Result<()> {
    let socket = UdpSocket::bind(from).await?;
    socket.connect(to).await?;
    for step in &end.script().0 {
        if let Step::Body(data) = step {
            socket.send(data).await?;
            let mut answer = Vec::with_capacity(1 << 16);
            socket.recv_buf(&mut answer).await?;
            end.record(|seen| seen.body.append(&mut answer));
        }
    }
    end.record(|seen| seen.line = "UDP 200".into());
    Ok(())
}

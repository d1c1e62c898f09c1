//! Measures connections through two proxies of the service mesh beside direct ones. Needs root.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use tumen::env::tls::{Authority, Lifetime, Names, signing_request};
use tumen::model::connect::{
    MeshService, PROXY_COMMAND, ProxyIdentity, ProxySettings, UpstreamSettings,
};

use crate::agent::own_host;
use crate::report::{Report, Unit, percentile};
use crate::{Options, Result};

const SERVICE: u16 = 24_100;
const PROXY: u16 = 24_101;
const UPSTREAM: u16 = 24_102;
const ROUND_TRIPS: usize = 20_000;
const MESSAGE: usize = 100;
const CONNECTIONS: usize = 500;
const CHUNK: usize = 64 << 10;

/// A proxy that ends with the measurement.
struct Proxy(Child);

impl Drop for Proxy {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

fn start(binary: &Path, dir: &Path, settings: &ProxySettings) -> Result<Proxy> {
    fs::create_dir(dir)?;
    fs::write(dir.join(ProxySettings::FILE), serde_json::to_vec(settings)?)?;
    let child = Command::new(binary)
        .args([PROXY_COMMAND, "65534", "65534"])
        .current_dir(dir)
        .stderr(Stdio::null())
        .spawn()?;
    Ok(Proxy(child))
}

fn settings(name: &str) -> Result<ProxySettings> {
    let service = MeshService {
        namespace: "default".to_string(),
        name: name.to_string(),
    };
    let lifetime = Lifetime::days(Timestamp::now(), 1);
    let (authority, authorities) = Authority::from_seed(&[1; 32], "bench", lifetime)?;
    let (request, key) = signing_request()?;
    let names = Names {
        uris: vec![service.spiffe_id("global")],
        ..Names::default()
    };
    Ok(ProxySettings {
        outbound_port: 0,
        service,
        port: PROXY,
        local_service: String::new(),
        identity: ProxyIdentity {
            certificate: authority.sign(&request, &names, lifetime)?,
            key,
            authorities,
        },
        upstreams: Vec::new(),
        sources: None,
        exposed: Vec::new(),
        metrics: String::new(),
    })
}

pub(crate) fn measure(options: &Options, report: &mut Report) -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        report.skip("the service mesh", "it needs root");
        return Ok(());
    }
    let host = own_host();
    let at = |port: u16| SocketAddr::from((host, port));
    let listener = TcpListener::bind(at(SERVICE))?;
    std::thread::spawn(move || {
        for conn in listener.incoming().flatten() {
            std::thread::spawn(move || echo(conn));
        }
    });
    let dir = tempfile::tempdir()?;
    let mut server = settings("server")?;
    server.local_service = at(SERVICE).to_string();
    let _server = start(&options.binary, &dir.path().join("server"), &server)?;
    let mut client = settings("client")?;
    client.port = 0;
    client.upstreams = vec![UpstreamSettings {
        hosts: Vec::new(),
        http2: false,
        service: server.service.clone(),
        bind: at(UPSTREAM).to_string(),
        instances: vec![at(PROXY).to_string()],
    }];
    let _client = start(&options.binary, &dir.path().join("client"), &client)?;
    let deadline = Instant::now() + Duration::from_secs(10);
    while round_trips(at(UPSTREAM), 1).is_err() {
        if Instant::now() > deadline {
            return Err("the proxies do not connect".into());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    let mut measured = Vec::new();
    for (name, addr) in [("direct", at(SERVICE)), ("through proxies", at(UPSTREAM))] {
        let times = round_trips(addr, ROUND_TRIPS)?;
        report.base(
            &format!("{name}: round trip"),
            Unit::Us,
            percentile(&times, 50),
        );
        report.base(
            &format!("{name}: 99 % within"),
            Unit::Us,
            percentile(&times, 99),
        );
        let began = Instant::now();
        for _ in 0..CONNECTIONS {
            round_trips(addr, 1)?;
        }
        let each = began.elapsed().as_secs_f64() * 1e6 / CONNECTIONS as f64;
        report.base(&format!("{name}: new connection"), Unit::Us, each);
        let rate = throughput(addr, options.seconds.min(5))?;
        report.base(&format!("{name}: MB"), Unit::PerSecond, rate);
        measured.push(percentile(&times, 50));
    }
    let added = measured[1] - measured[0];
    report.base("added to a round trip", Unit::Us, added);
    Ok(())
}

fn echo(mut conn: TcpStream) {
    conn.set_nodelay(true).ok();
    let mut buffer = vec![0; CHUNK];
    while let Ok(length @ 1..) = conn.read(&mut buffer) {
        if conn.write_all(&buffer[..length]).is_err() {
            return;
        }
    }
}

/// The times of messages that are sent and come back, in µs and sorted.
fn round_trips(addr: SocketAddr, count: usize) -> Result<Vec<f64>> {
    let mut conn = TcpStream::connect(addr)?;
    conn.set_nodelay(true)?;
    conn.set_read_timeout(Some(Duration::from_secs(5)))?;
    let mut buffer = [7; MESSAGE];
    let mut times = Vec::with_capacity(count);
    for _ in 0..count {
        let sent = Instant::now();
        conn.write_all(&buffer)?;
        conn.read_exact(&mut buffer)?;
        times.push(sent.elapsed().as_secs_f64() * 1e6);
    }
    times.sort_by(f64::total_cmp);
    Ok(times)
}

/// How many MB a second one connection sends and gets back.
fn throughput(addr: SocketAddr, seconds: u64) -> Result<f64> {
    let conn = TcpStream::connect(addr)?;
    let mut sending = conn.try_clone()?;
    let sender = std::thread::spawn(move || {
        let chunk = vec![1; CHUNK];
        while sending.write_all(&chunk).is_ok() {}
    });
    let (mut conn, mut buffer, mut bytes) = (conn, vec![0; CHUNK], 0);
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(seconds) {
        bytes += conn.read(&mut buffer)?;
    }
    let rate = bytes as f64 / 1e6 / began.elapsed().as_secs_f64();
    conn.shutdown(std::net::Shutdown::Both)?;
    sender.join().ok();
    Ok(rate)
}

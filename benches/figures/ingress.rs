//! Measures requests from outside beside nginx, Traefik and Caddy, which lead to the same server, and
//! answers of the name server. Needs `nginx`, `traefik`, `caddy` and `wrk`.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::agent::{Agent, own_host};
use crate::proxies::{self, HTTP, HTTPS};
use crate::report::{Report, Unit, median, percentile};
use crate::{Options, Result, http};

const CONNECTIONS: &str = "50";
/// How often each proxy is measured. They take turns, so that a busy moment does not hit only one.
const ROUNDS: usize = 3;
/// The numbers of routes of the ingress.
const FEW: usize = 10;
const MANY: usize = 5000;
const ROUTES_PER_SERVICE: usize = 50;
/// The share of their requests a second that the ingress should reach.
const TARGETS: [(&str, f64); 3] = [("nginx", 0.85), ("traefik", 2.0), ("caddy", 1.0)];
const DNS: u16 = 24_053;
/// How many names are looked up, one after the other.
const LOOK_UPS: usize = 50_000;

pub(crate) fn measure(options: &Options, report: &mut Report) -> Result<()> {
    let missing = ["nginx", "traefik", "caddy", "wrk"]
        .into_iter()
        .find(|program| {
            let found = Command::new("sh")
                .args(["-c", &format!("command -v {program}")])
                .output();
            !found.is_ok_and(|found| found.status.success())
        });
    if let Some(program) = missing {
        report.skip("requests from outside", &format!("there is no {program}"));
        return Ok(());
    }
    let dir = tempfile::tempdir()?;
    let server = SocketAddr::from((own_host(), HTTP));
    let _server = proxies::server(dir.path(), server)?;
    let (mut all, mut processes) = (Vec::new(), Vec::new());
    for (name, start) in proxies::ALL {
        let ip = own_host().into();
        processes.push((name, start(dir.path(), ip, server)?));
        all.push((name, ip));
    }
    let mut agent = start_agent(options)?;
    let own = agent.http.ip();
    all.push(("tumen", own));
    add_routes(&agent, FEW, server)?;

    let seconds = options.seconds.min(5);
    eprintln!("requests from outside: {ROUNDS} times {seconds} s each");
    for (kind, is_secure) in [("plain", false), ("TLS", true)] {
        let sites: Vec<_> = all
            .iter()
            .map(|(_, ip)| Site::new(*ip, is_secure, 0))
            .collect();
        let mut rates = Vec::new();
        for ((name, _), (rate, slowest)) in all.iter().zip(compare(&mut agent, &sites, seconds)?) {
            report.base(&format!("{name}, {kind}: requests"), Unit::PerSecond, rate);
            report.base(&format!("{name}, {kind}: 99 % within"), Unit::Us, slowest);
            rates.push(rate);
        }
        for ((name, share), rate) in TARGETS.into_iter().zip(&rates) {
            let what = format!("requests, {kind}, beside {share} times {name}");
            report.add(&what, Unit::PerSecond, rates[TARGETS.len()], share * rate);
        }
    }
    for (name, process) in &processes {
        report.base(
            &format!("{name}: resident"),
            Unit::Mb,
            process.resident_mb()?,
        );
    }
    report.base(
        "tumen: resident",
        Unit::Mb,
        agent.resident_kb()? as f64 / 1e3,
    );

    let mut large = start_agent(options)?;
    add_routes(&large, MANY, server)?;
    let sites = [
        Site::new(own, false, FEW - 1),
        Site::new(large.http.ip(), false, MANY - 1),
    ];
    let measured = compare(&mut large, &sites, seconds)?;
    let what = format!("requests among {MANY} routes, beside {FEW}");
    report.add(&what, Unit::PerSecond, measured[1].0, measured[0].0);
    large.stop()?;

    look_up(SocketAddr::new(own, DNS), report)?;
    agent.stop()
}

fn start_agent(options: &Options) -> Result<Agent> {
    let config = format!(
        "ports {{\n  dns = {DNS}\n}}\nserver {{\n  enabled = true\n}}\nclient {{\n  enabled = true\n  options = {{ \
         \"driver.allowlist\" = \"mock_driver\" }}\n  ingress {{\n    http = {HTTP}\n    https = {HTTPS}\n  }}\n}}\n"
    );
    let mut agent = Agent::launch(&options.binary, &[], &config)?;
    agent.wait("a ready node", |agent| {
        let nodes = http::get(agent.http, "/v1/nodes");
        nodes.is_ok_and(|nodes| nodes.body[0]["Status"] == "ready")
    })?;
    Ok(agent)
}

/// Runs a job with a route to `server` for each of so many sites. Its first service is `web`.
fn add_routes(agent: &Agent, sites: usize, server: SocketAddr) -> Result<()> {
    let service = |first: usize| {
        let own = first..sites.min(first + ROUTES_PER_SERVICE);
        let tags = own.map(|n| format!("traefik.http.routers.r{n}.rule=Host(`site-{n}.test`)"));
        json!({
            "Name": if first == 0 { "web".to_string() } else { format!("web-{first}") },
            "Provider": "nomad", "Address": server.ip().to_string(),
            "PortLabel": server.port().to_string(), "Tags": Vec::from_iter(tags),
        })
    };
    let services = Vec::from_iter((0..sites).step_by(ROUTES_PER_SERVICE).map(service));
    let job = json!({ "Job": {
        "ID": "web", "Type": "service", "Datacenters": ["*"],
        "TaskGroups": [{ "Name": "g", "Services": services, "Tasks": [{
            "Name": "t", "Driver": "mock_driver", "Resources": { "CPU": 20, "MemoryMB": 20 },
        }] }],
    }});
    http::put(agent.http, "/v1/jobs", &job).map(drop)
}

/// What wrk asks for.
struct Site {
    url: String,
    host: String,
}

impl Site {
    fn new(ip: IpAddr, is_secure: bool, number: usize) -> Self {
        let (scheme, port) = if is_secure {
            ("https", HTTPS)
        } else {
            ("http", HTTP)
        };
        Self {
            url: format!("{scheme}://{ip}:{port}/"),
            host: format!("Host: site-{number}.test"),
        }
    }
}

/// The medians of [`load`] for each site.
fn compare(agent: &mut Agent, sites: &[Site], seconds: u64) -> Result<Vec<(f64, f64)>> {
    for site in sites {
        agent.wait(&site.url, |_| {
            load(site, 1).is_ok_and(|(rate, _)| rate > 0.0)
        })?;
    }
    let mut runs = vec![(Vec::new(), Vec::new()); sites.len()];
    for _ in 0..ROUNDS {
        for (site, runs) in sites.iter().zip(&mut runs) {
            runs.extend([load(site, seconds)?]);
        }
    }
    let medians = runs
        .into_iter()
        .map(|(rates, times)| (median(rates), median(times)));
    Ok(medians.collect())
}

/// Requests a second, and the time in µs that 99 % of them do not exceed.
fn load(site: &Site, seconds: u64) -> Result<(f64, f64)> {
    let connections = format!("-c{CONNECTIONS}");
    let duration = format!("-d{seconds}s");
    let args = [
        "-t1",
        &connections,
        &duration,
        "--latency",
        "-H",
        &site.host,
        &site.url,
    ];
    let ran = Command::new("wrk").args(args).output()?;
    let out = String::from_utf8(ran.stdout)?;
    let field = |name: &str| {
        let line = out.lines().find_map(|line| line.trim().strip_prefix(name));
        line.map(|value| value.trim_start_matches(':').trim().to_string())
            .ok_or_else(|| format!("wrk does not say {name}: {out}"))
    };
    if out.contains("Non-2xx") {
        return Err(format!("some requests failed: {out}").into());
    }
    let rate = field("Requests/sec")?.parse()?;
    let slowest = field("99%")?;
    let slowest = match slowest.strip_suffix("us") {
        Some(us) => us.parse::<f64>()?,
        None => slowest.trim_end_matches("ms").parse::<f64>()? * 1e3,
    };
    Ok((rate, slowest))
}

/// Measures a client that asks for one name after the other.
fn look_up(server: SocketAddr, report: &mut Report) -> Result<()> {
    let mut request = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in ["web", "service", "consul"] {
        request.push(u8::try_from(label.len())?);
        request.extend(label.bytes());
    }
    request.extend([0, 0, 1, 0, 1]);
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.set_read_timeout(Some(Duration::from_secs(5)))?;
    socket.connect(server)?;
    let (mut times, mut buffer) = (Vec::with_capacity(LOOK_UPS), [0; 512]);
    let began = Instant::now();
    for _ in 0..LOOK_UPS {
        let asked = Instant::now();
        socket.send(&request)?;
        let length = socket.recv(&mut buffer)?;
        if length < 12 || buffer[7] != 1 {
            return Err("the name server does not know the service".into());
        }
        times.push(asked.elapsed().as_secs_f64() * 1e6);
    }
    let rate = LOOK_UPS as f64 / began.elapsed().as_secs_f64();
    times.sort_by(f64::total_cmp);
    report.base("names looked up by one client", Unit::PerSecond, rate);
    report.base("99 % within", Unit::Us, percentile(&times, 99));
    Ok(())
}

//! Measures requests from outside beside nginx and Caddy, which lead to the same server, and answers of
//! the name server. Needs `nginx`, `caddy` and `wrk`.

use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::agent::{Agent, own_host};
use crate::report::{Report, Unit, percentile};
use crate::{Options, Result, http};

const CONNECTIONS: &str = "50";
const PORT: u16 = 24_080;
const DNS: u16 = 24_053;
/// How many names are looked up, one after the other.
const LOOK_UPS: usize = 50_000;

/// A process that ends with the measurement.
struct Killed(Child);

impl Killed {
    /// With that of its workers.
    fn resident_mb(&self) -> Result<f64> {
        let pid = self.0.id().to_string();
        let listed = Command::new("ps")
            .args(["-o", "rss=", "--pid", &pid, "--ppid", &pid])
            .output()?;
        let mut total = 0.0;
        for kb in String::from_utf8(listed.stdout)?.split_whitespace() {
            total += kb.parse::<f64>()? / 1e3;
        }
        Ok(total)
    }
}

impl Drop for Killed {
    fn drop(&mut self) {
        // nginx ends its workers, and Caddy itself.
        let pid = self.0.id().to_string();
        Command::new("kill").args(["-TERM", &pid]).status().ok();
        self.0.wait().ok();
    }
}

fn start(program: &str, args: &[&str]) -> Result<Killed> {
    let mut command = Command::new(program);
    let silent = command
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    Ok(Killed(silent.stderr(Stdio::null()).spawn()?))
}

pub(crate) fn measure(options: &Options, report: &mut Report) -> Result<()> {
    let missing = ["nginx", "caddy", "wrk"].into_iter().find(|program| {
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
    let hosts: [_; 3] = std::array::from_fn(|_| own_host());
    let [server, nginx, caddy] = hosts.map(|host| SocketAddr::from((host, PORT)));
    let served = format!("location / {{ return 200 \"{}\"; }}", "x".repeat(1000));
    let proxied = "location / { proxy_pass http://up; proxy_http_version 1.1; \
                   proxy_set_header Connection \"\"; }";
    let upstream = format!("upstream up {{ server {server}; keepalive 64; }}");
    let _server = start_nginx(dir.path(), "server", "", server, &served)?;
    let nginx_process = start_nginx(dir.path(), "proxy", &upstream, nginx, proxied)?;
    let file = dir.path().join("Caddyfile");
    let text = format!(
        "{{\n admin off\n auto_https off\n}}\nhttp://:{PORT} {{\n bind {}\n reverse_proxy {server}\n}}\n",
        caddy.ip()
    );
    fs::write(&file, text)?;
    let config = file.display().to_string();
    let caddy_process = start(
        "caddy",
        &["run", "--adapter", "caddyfile", "--config", &config],
    )?;

    let config = format!(
        "ports {{\n  dns = {DNS}\n}}\nserver {{\n  enabled = true\n}}\nclient {{\n  enabled = true\n  options = {{ \
         \"driver.allowlist\" = \"mock_driver\" }}\n  ingress {{\n    http = {PORT}\n  }}\n}}\n"
    );
    let mut agent = Agent::launch(&options.binary, &[], &config)?;
    agent.wait("a ready node", |agent| {
        let nodes = http::get(agent.http, "/v1/nodes");
        nodes.is_ok_and(|nodes| nodes.body[0]["Status"] == "ready")
    })?;
    let job = json!({ "Job": {
        "ID": "web", "Type": "service", "Datacenters": ["*"],
        "TaskGroups": [{ "Name": "g", "Services": [{
            "Name": "web", "Provider": "nomad", "Address": server.ip().to_string(),
            "PortLabel": PORT.to_string(),
            "Tags": ["traefik.http.routers.web.rule=PathPrefix(`/`)"],
        }], "Tasks": [{ "Name": "t", "Driver": "mock_driver",
            "Resources": { "CPU": 20, "MemoryMB": 20 } }] }],
    }});
    http::put(agent.http, "/v1/jobs", &job)?;
    let own = SocketAddr::new(agent.http.ip(), PORT);
    let at = own;
    agent.wait("a route", |_| {
        let url = format!("http://{at}/");
        let ran = Command::new("wrk")
            .args(["-t1", "-c1", "-d1s", &url])
            .output();
        ran.is_ok_and(|ran| !String::from_utf8_lossy(&ran.stdout).contains("Non-2xx"))
    })?;

    let seconds = options.seconds.min(10);
    eprintln!("requests from outside: {seconds} s each");
    let mut measured = Vec::new();
    for (name, addr) in [("nginx", nginx), ("caddy", caddy), ("tumen", own)] {
        let (rate, slowest) = load(addr, seconds)?;
        report.base(&format!("{name}: requests"), Unit::PerSecond, rate);
        report.base(&format!("{name}: 99 % within"), Unit::Us, slowest);
        measured.push(rate);
    }
    let resident = agent.resident_kb()? as f64 / 1e3;
    for (name, process) in [("nginx", &nginx_process), ("caddy", &caddy_process)] {
        report.base(
            &format!("{name}: resident"),
            Unit::Mb,
            process.resident_mb()?,
        );
    }
    report.base("tumen: resident", Unit::Mb, resident);
    report.add(
        "requests, beside nginx",
        Unit::PerSecond,
        measured[2],
        measured[0] / 1.5,
    );
    report.add(
        "requests, beside Caddy",
        Unit::PerSecond,
        measured[2],
        measured[1],
    );
    look_up(SocketAddr::new(agent.http.ip(), DNS), report)?;
    agent.stop()
}

fn start_nginx(
    dir: &Path,
    name: &str,
    upstream: &str,
    addr: SocketAddr,
    location: &str,
) -> Result<Killed> {
    let file = dir.join(format!("{name}.conf"));
    let pid = dir.join(format!("{name}.pid"));
    let text = format!(
        "daemon off;\nworker_processes auto;\npid {};\nerror_log /dev/null;\nevents {{}}\n\
         http {{\n access_log off;\n keepalive_requests 1000000;\n {upstream}\n server {{\n \
         listen {addr};\n {location}\n }}\n}}\n",
        pid.display()
    );
    fs::write(&file, text)?;
    start("nginx", &["-c", &file.display().to_string()])
}

/// Requests a second, and the time in µs that 99 % of them do not exceed.
fn load(addr: SocketAddr, seconds: u64) -> Result<(f64, f64)> {
    let connections = format!("-c{CONNECTIONS}");
    let duration = format!("-d{seconds}s");
    let url = format!("http://{addr}/");
    let args = ["-t1", &connections, &duration, "--latency", &url];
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

//! Starts the reverse proxies that the ingress is compared with, and the server behind all of them.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::json;

use crate::Result;

pub(crate) const HTTP: u16 = 24_080;
pub(crate) const HTTPS: u16 = 24_443;

/// A process that ends with the measurement.
pub(crate) struct Killed(Child);

impl Killed {
    /// With that of its workers.
    pub(crate) fn resident_mb(&self) -> Result<f64> {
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
        // nginx ends its workers, and the others themselves.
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

/// Starts a proxy at an address, for a server. The directory takes its files.
pub(crate) type Start = fn(&Path, IpAddr, SocketAddr) -> Result<Killed>;

/// By the names of their programs.
pub(crate) const ALL: [(&str, Start); 3] =
    [("nginx", nginx), ("traefik", traefik), ("caddy", caddy)];

/// A server that responds with 1 kB.
pub(crate) fn server(dir: &Path, addr: SocketAddr) -> Result<Killed> {
    let body = "x".repeat(1000);
    let block = format!("server {{ listen {addr}; location / {{ return 200 \"{body}\"; }} }}");
    start_nginx(dir, "server", &block)
}

fn nginx(dir: &Path, ip: IpAddr, server: SocketAddr) -> Result<Killed> {
    let [certificate, key] = certificate(dir, ip)?;
    let blocks = format!(
        "upstream up {{ server {server}; keepalive 64; }}\n\
         server {{\n listen {ip}:{HTTP};\n listen {ip}:{HTTPS} ssl;\n ssl_protocols TLSv1.3;\n \
         ssl_certificate {certificate};\n ssl_certificate_key {key};\n location / {{ \
         proxy_pass http://up; proxy_http_version 1.1; proxy_set_header Connection \"\"; }}\n}}"
    );
    start_nginx(dir, "proxy", &blocks)
}

fn start_nginx(dir: &Path, name: &str, blocks: &str) -> Result<Killed> {
    let pid = dir.join(format!("{name}.pid"));
    let text = format!(
        "daemon off;\nworker_processes auto;\npid {};\nerror_log /dev/null;\nevents {{}}\n\
         http {{\n access_log off;\n keepalive_requests 1000000;\n {blocks}\n}}\n",
        pid.display()
    );
    start(
        "nginx",
        &["-c", &write(dir, &format!("{name}.conf"), &text)?],
    )
}

fn traefik(dir: &Path, ip: IpAddr, server: SocketAddr) -> Result<Killed> {
    let [certificate, key] = certificate(dir, ip)?;
    let rule = "PathPrefix(`/`)";
    let config = json!({
        "http": {
            "routers": {
                "plain": { "rule": rule, "service": "web" },
                "secure": { "rule": rule, "service": "web", "tls": {} },
            },
            "services": { "web": { "loadBalancer": { "servers": [{ "url": format!("http://{server}") }] } } },
        },
        "tls": { "stores": { "default": { "defaultCertificate": { "certFile": certificate, "keyFile": key } } } },
    });
    let file = write(dir, "traefik.yml", &config.to_string())?;
    start(
        "traefik",
        &[
            "--global.checknewversion=false",
            "--global.sendanonymoususage=false",
            &format!("--entrypoints.web.address={ip}:{HTTP}"),
            &format!("--entrypoints.websecure.address={ip}:{HTTPS}"),
            &format!("--providers.file.filename={file}"),
        ],
    )
}

fn caddy(dir: &Path, ip: IpAddr, server: SocketAddr) -> Result<Killed> {
    let [certificate, key] = certificate(dir, ip)?;
    let site = format!("bind {ip}\n reverse_proxy {server}");
    let text = format!(
        "{{\n admin off\n auto_https off\n}}\nhttp://:{HTTP} {{\n {site}\n}}\n\
         https://:{HTTPS} {{\n {site}\n tls {certificate} {key}\n}}\n"
    );
    let file = write(dir, "Caddyfile", &text)?;
    start(
        "caddy",
        &["run", "--adapter", "caddyfile", "--config", &file],
    )
}

/// The files of a self-signed certificate and its key.
fn certificate(dir: &Path, ip: IpAddr) -> Result<[String; 2]> {
    let made = rcgen::generate_simple_self_signed([ip.to_string()])?;
    Ok([
        write(dir, &format!("{ip}.pem"), &made.cert.pem())?,
        write(dir, &format!("{ip}.key"), &made.signing_key.serialize_pem())?,
    ])
}

/// Returns the path of the file.
fn write(dir: &Path, name: &str, text: &str) -> Result<String> {
    let file = dir.join(name);
    fs::write(&file, text)?;
    Ok(file.display().to_string())
}

//! Requests from outside while instances of their service come and go.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use serde_json::Value;
use tumen_test_support::require;

use crate::harness::eventually;
use crate::harness::http::get_json;
use crate::harness::process::{kill, processes_with};
use crate::harness::testnets::{Testnets, address};

/// The time between two requests.
const PACE: Duration = Duration::from_millis(5);
/// How many requests are sent even if a step ends sooner.
const FEWEST: usize = 20;

/// What became of the requests during a step of the test.
#[derive(Debug, Default)]
struct Tally {
    sent: usize,
    /// When each failed, from the start of the step, and how.
    failed: Vec<(Duration, String)>,
}

/// Sends requests until it is stopped.
struct Load {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Tally>,
}

impl Load {
    fn start(at: SocketAddr) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            let (started, mut tally) = (Instant::now(), Tally::default());
            while !stopped.load(Ordering::Relaxed) || tally.sent < FEWEST {
                tally.sent += 1;
                let response = request(at).unwrap_or_else(|error| error.to_string());
                if !response.starts_with("HTTP/1.1 200 ") {
                    tally.failed.push((started.elapsed(), response));
                }
                std::thread::sleep(PACE);
            }
            tally
        });
        Self { stop, thread }
    }

    fn stop(self) -> Tally {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

fn request(at: SocketAddr) -> std::io::Result<String> {
    request_for("web", at)
}

fn request_for(host: &str, at: SocketAddr) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(at)?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(
        format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").as_bytes(),
    )?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// Two instances on the clients without an ingress.
fn job(version: u32, canaries: u32) -> String {
    format!(
        r#"
job "web" {{
  constraint {{
    attribute = "${{node.unique.name}}"
    operator  = "!="
    value     = "c1"
  }}
  group "web" {{
    count = 2
    update {{
      canary           = {canaries}
      min_healthy_time = "0s"
    }}
    migrate {{
      min_healthy_time = "0s"
    }}
    network {{
      port "http" {{}}
    }}
    service {{
      name = "web"
      port = "http"
      tags = ["traefik.http.routers.web.rule=Host(`web`)"]
      canary_tags = ["traefik.http.routers.web.rule=Host(`canary`)"]
      check {{
        type     = "http"
        path     = "/"
        interval = "1s"
        timeout  = "1s"
      }}
    }}
    task "web" {{
      driver = "raw_exec"
      config {{
        command = "busybox"
        args    = ["httpd", "-f", "-p", "${{NOMAD_ADDR_http}}", "-h", "local"]
      }}
      template {{
        destination = "local/index.html"
        data        = "version {version}"
      }}
      resources {{
        cpu    = 20
        memory = 20
      }}
    }}
  }}
}}
"#
    )
}

#[test]
fn no_request_fails_while_instances_are_replaced() {
    require!(Busybox);
    let nets = Testnets::new();
    let up = nets.run("testnet up t -clients=3 -driver=raw_exec -ingress");
    let up = up.ok();
    let http = address(&nets.run("testnet env").ok());
    let entry = up.split("Requests from outside: http://").nth(1).unwrap();
    let entry: SocketAddr = entry.split(' ').next().unwrap().parse().unwrap();

    let path = nets.dir.path().join("web.nomad.hcl");
    let run = |version, canaries| {
        fs::write(&path, job(version, canaries)).unwrap();
        let detach = format!("-detach={}", canaries > 0);
        nets.run(&format!(
            "job run -address={http} {detach} {}",
            path.display()
        ))
        .ok();
    };
    run(1, 0);
    eventually("the service has a route", || {
        let response = request(entry).ok()?;
        response.contains("version 1").then_some(())
    });

    let settled = || {
        eventually("the replaced instances have ended", || {
            let allocs = get_json(&format!("{http}/v1/job/web/allocations"))?;
            let is_settled = |alloc: &Value| match alloc["DesiredStatus"].as_str() {
                Some("run") => alloc["ClientStatus"] == "running",
                _ => alloc["ClientStatus"] == "complete",
            };
            allocs.as_array()?.iter().all(is_settled).then_some(())
        });
    };
    let load = Load::start(entry);
    run(2, 0);
    settled();
    let update = load.stop();
    assert!(request(entry).unwrap().contains("version 2"));
    assert!(update.failed.is_empty(), "{update:?}");

    // With as many canaries as instances, the promotion stops all old ones at once.
    let load = Load::start(entry);
    run(3, 2);
    eventually("the canaries are healthy", || {
        let deployment = get_json(&format!("{http}/v1/job/web/deployment"))?;
        let is_ready =
            deployment["JobVersion"] == 2 && deployment["TaskGroups"]["web"]["HealthyAllocs"] == 2;
        let response = request_for("canary", entry).ok()?;
        (is_ready && response.contains("version 3")).then_some(())
    });
    assert!(request(entry).unwrap().contains("version 2"));
    nets.run(&format!("job promote -address={http} web")).ok();
    settled();
    let promotion = load.stop();
    assert!(request(entry).unwrap().contains("version 3"));
    assert!(promotion.failed.is_empty(), "{promotion:?}");

    let load = Load::start(entry);
    nets.run(&format!("job restart -address={http} -yes web"))
        .ok();
    let restart = load.stop();
    assert!(restart.failed.is_empty(), "{restart:?}");

    let nodes = get_json(&format!("{http}/v1/nodes")).unwrap();
    let mut nodes = nodes.as_array().unwrap().iter();
    let c2 = nodes.find(|node| node["Name"] == "c2").unwrap();
    let c2 = c2["ID"].as_str().unwrap().to_owned();
    let drain = |flag: &str| {
        let command = format!("node drain -address={http} {flag} -yes {c2}");
        nets.run(&command).ok();
    };
    let load = Load::start(entry);
    drain("-enable");
    settled();
    let drained = load.stop();
    assert!(drained.failed.is_empty(), "{drained:?}");
    drain("-disable");
    run(4, 0);

    // A machine dies: its agent and the instances.
    let load = Load::start(entry);
    nets.run("testnet kill c3").ok();
    for pid in processes_with(&nets.root().join("t/c3").display().to_string()) {
        kill(pid);
    }
    eventually("the other machine has both instances", || {
        let services = get_json(&format!("{http}/v1/service/web"))?;
        let mut on_c2 = services.as_array()?.iter().filter(|s| s["NodeID"] == *c2);
        on_c2.nth(1).map(drop)
    });
    let death = load.stop();
    let late = death
        .failed
        .iter()
        .filter(|(at, _)| *at > Duration::from_secs(3));
    assert_eq!(late.count(), 0, "{death:?}");

    // Without servers, the last known routes count.
    nets.run("testnet kill s1").ok();
    assert!(request(entry).unwrap().contains("version 4"));
    nets.run("testnet down").ok();
}

//! The service mesh: `connect` blocks.

use std::io::{Read, Write};
use std::net::TcpStream;

use tumen_test_support::require;

use super::networks::{WITHOUT_DOCKER, get, own_machine, sh};
use super::with_client;
use crate::harness::docker::docker;
use crate::harness::{Agent, Role, eventually, example};

const JOB: &str = r#"
job "mesh" {
  group "db" {
    network {
      mode = "bridge"
    }
    service {
      name = "db"
      port = "6379"
      connect {
        sidecar_service {}
      }
      check {
        type         = "tcp"
        address_mode = "alloc"
        interval     = "2s"
        timeout      = "1s"
      }
    }
    task "redis" {
      driver = "docker"
      config {
        image = "redis:7"
      }
    }
  }

  group "app" {
    network {
      mode = "bridge"
    }
    service {
      name = "app"
      connect {
        sidecar_service {
          proxy {
            upstreams {
              destination_name = "db"
              local_bind_port  = 5000
            }
          }
        }
      }
    }
    task "app" {
      driver = "docker"
      config {
        image   = "local/busybox:1"
        command = "sleep"
        args    = ["3600"]
      }
    }
  }

  group "entry" {
    network {
      mode = "bridge"
      port "in" {
        to = 7000
      }
    }
    service {
      name = "entry"
      port = "in"
      connect {
        gateway {
          ingress {
            listener {
              port     = 7000
              protocol = "tcp"
              service {
                name = "db"
              }
            }
          }
        }
      }
    }
  }
}
"#;

/// What the database answers to a task.
fn ping(container: &str) -> String {
    let command = "echo PING | nc ${NOMAD_UPSTREAM_ADDR_db%:*} $NOMAD_UPSTREAM_PORT_db";
    docker(&["exec", container, "sh", "-c", command])
}

#[test]
fn tasks_reach_a_service_through_proxies() {
    require!(Docker, Root, Nftables);
    let mut agent = Agent::ready(Role::Both, "");
    agent.submit(JOB);
    let find = |group: &str| {
        let found = agent.api("/v1/job/mesh/allocations");
        let mut all = found.as_array().unwrap().iter();
        let alloc = all.find(|a| a["TaskGroup"] == group && a["ClientStatus"] == "running");
        alloc.map(|alloc| alloc["ID"].as_str().unwrap().to_string())
    };
    let app = eventually("the app runs", || find("app"));
    let container = format!("app-{app}");
    eventually("the database answers", || {
        (ping(&container) == "+PONG").then_some(())
    });

    // Others need a certificate, or a gateway.
    let ask = |service: &str| {
        let found = agent.api(&format!("/v1/service/{service}"));
        let address = format!("{}:{}", found[0]["Address"].as_str()?, found[0]["Port"]);
        let mut conn = TcpStream::connect(address).ok()?;
        conn.write_all(b"PING\r\nQUIT\r\n").ok()?;
        let mut answer = Vec::new();
        drop(conn.read_to_end(&mut answer));
        Some(String::from_utf8_lossy(&answer).contains("PONG"))
    };
    assert_eq!(ask("db-sidecar-proxy"), Some(false));
    eventually("the gateway leads to the database", || {
        (ask("entry") == Some(true)).then_some(())
    });
    let shell = agent.run(&["alloc", "exec", "-task", "connect-proxy-app", &app, "id"]);
    assert!(!shell.status.success());

    // The proxies need no agent.
    agent.kill();
    assert_eq!(ping(&container), "+PONG");
    agent.boot();
    assert_eq!(ping(&container), "+PONG");
    let job = agent.api("/v1/job/mesh");
    let proxy = &job["TaskGroups"][1]["Tasks"][1];
    assert_eq!(proxy["Kind"], "connect-proxy:app");
    agent.end("mesh");
}

/// The text of a page, with one space between all words.
fn text_of(html: &str) -> String {
    let texts = html.split('<').filter_map(|part| part.split_once('>'));
    let words = texts.flat_map(|(_, text)| text.split_whitespace());
    words.collect::<Vec<_>>().join(" ")
}

#[test]
fn a_transparent_proxy_needs_no_upstreams_and_is_the_only_way_in() {
    require!(Docker, Root, Nftables);
    let agent = Agent::ready(Role::Both, "");
    agent.submit(&example("transparent-proxy.nomad.hcl"));
    let [cache, visitor] = ["cache", "visitor"].map(|group| {
        let runs =
            |a: &serde_json::Value| a["TaskGroup"] == group && a["ClientStatus"] == "running";
        agent.alloc_where("transparent", group, runs)["ID"]
            .as_str()
            .unwrap()
            .to_string()
    });
    eventually("the cache counts visits", || {
        agent
            .stdout_files(&visitor, "visit")
            .contains("1\n2\n")
            .then_some(())
    });
    let address = agent.api(&format!("/v1/allocation/{cache}"))["NetworkStatus"]["Address"].take();
    let direct = format!("redis-cli -h {address} ping 2>&1 || true");
    let answer = docker(&["exec", &format!("visit-{visitor}"), "sh", "-c", &direct]);
    assert!(answer.contains("Connection refused"), "{answer}");
    for service in ["cache", "visitor"] {
        eventually("the page shows the pair", || {
            text_of(&agent.get(&format!("/ui/services/{service}")))
                .contains("Time to connect visitor cache ")
                .then_some(())
        });
    }
    agent.end("transparent");
}

const GATEWAY: &str = r#"
job "hosts" {
  group "web" {
    network {
      mode = "bridge"
    }
    service {
      name = "web"
      port = "8080"
      connect {
        sidecar_service {}
      }
    }
    task "web" {
      driver = "raw_exec"
      config {
        command = "busybox"
        args    = ["httpd", "-f", "-p", "8080", "-h", "/etc"]
      }
    }
  }

  group "entry" {
    network {
      mode = "bridge"
      port "in" {
        static = 9000
      }
    }
    service {
      name = "entry"
      connect {
        gateway {
          ingress {
            listener {
              port     = 9000
              protocol = "http"
              service {
                name  = "web"
                hosts = ["www.shop.example"]
              }
              service {
                name  = "absent"
                hosts = ["*.shop.example"]
              }
              service {
                name = "unnamed"
              }
            }
          }
        }
      }
    }
  }
}
"#;

#[test]
fn a_gateway_routes_by_host_on_a_node_without_docker() {
    require!(Namespaces, Nftables, Busybox, Curl);
    own_machine();
    let agent = with_client(WITHOUT_DOCKER);
    agent.submit(GATEWAY);
    for (host, status) in [
        ("www.shop.example:9000", "200"),
        ("api.shop.example", "503"),
        ("unnamed.ingress.consul", "503"),
        ("other.example", "404"),
    ] {
        let options = format!("-H 'Host: {host}' -o /dev/null -w '%{{http_code}}' || true");
        let request = format!("{} {options}", get("127.0.0.1:9000"));
        eventually(host, || sh(&request).filter(|found| found == status));
    }
    agent.end("hosts");
}

/// Its service publishes no port. The TCP router is in the tags of its proxy.
const BEHIND_INGRESS: &str = r#"
job "inner" {
  group "web" {
    network {
      mode = "bridge"
    }
    service {
      name = "web"
      port = "8080"
      tags = ["traefik.http.routers.web.rule=PathPrefix(`/`)"]
      connect {
        sidecar_service {
          tags = [
            "traefik.tcp.routers.raw.rule=HostSNI(`*`)",
            "traefik.tcp.routers.raw.entrypoints=raw",
          ]
        }
      }
    }
    task "web" {
      driver = "raw_exec"
      config {
        command = "busybox"
        args    = ["httpd", "-f", "-p", "127.0.0.1:8080", "-h", "/etc"]
      }
    }
  }
}
"#;

#[test]
fn the_ingress_reaches_a_service_through_its_proxy_while_intentions_admit_it() {
    require!(Namespaces, Nftables, Busybox, Curl);
    own_machine();
    let ingress = "ingress {\n http = 9001\n tcp {\n raw = 9002\n }\n}";
    let agent = Agent::with_acl(&format!("client {{\n{WITHOUT_DOCKER}\n{ingress}\n}}"));
    agent.submit(BEHIND_INGRESS);
    let expect = |statuses: [&str; 2]| {
        for (address, status) in ["127.0.0.1:9001", "127.0.0.1:9002"]
            .into_iter()
            .zip(statuses)
        {
            let request = format!("{} -o /dev/null -w '%{{http_code}}' || true", get(address));
            eventually(address, || sh(&request).filter(|found| found == status));
        }
    };
    let admit = |source: &str| {
        let rule = format!("intentions \"web\" {{ sources = [\"{source}\"] }}");
        let file = agent.path("intentions.hcl");
        std::fs::write(&file, format!("namespace \"default\" {{\n{rule}\n}}")).unwrap();
        agent.ok(&["acl", "policy", "apply", "web", file.to_str().unwrap()]);
    };
    expect(["200", "200"]);
    admit("*");
    expect(["502", "000"]);
    admit("_tumen/ingress");
    expect(["200", "200"]);
    agent.end("inner");
}

/// Its first and its last task fail unless the proxy listens for them.
const PHASES: &str = r#"
job "phases" {
  type = "batch"
  group "g" {
    restart {
      attempts = 0
    }
    network {
      mode = "bridge"
    }
    service {
      name = "app"
      connect {
        sidecar_service {
          proxy {
            upstreams {
              destination_name = "db"
              local_bind_port  = 5432
            }
          }
        }
      }
    }
    dynamic "task" {
      for_each = ["prestart", "poststop"]
      labels   = [task.value]
      content {
        driver = "raw_exec"
        lifecycle {
          hook = task.value
        }
        config {
          command = "bash"
          args    = ["-c", "exec 3<>/dev/tcp/127.0.0.1/5432"]
        }
      }
    }
    task "main" {
      driver = "raw_exec"
      config {
        command = "true"
      }
    }
  }
}
"#;

#[test]
fn a_proxy_listens_before_the_first_task_and_until_after_the_last() {
    require!(Namespaces, Nftables);
    own_machine();
    let agent = with_client(WITHOUT_DOCKER);
    agent.submit(PHASES);
    let alloc = agent.alloc_where("phases", "it has ended", |alloc| {
        alloc["ClientStatus"] == "complete" || alloc["ClientStatus"] == "failed"
    });
    assert_eq!(alloc["ClientStatus"], "complete", "{alloc}");
    let started = |task: &str| {
        let mut events = alloc["TaskStates"][task]["Events"].as_array()?.iter();
        events.find(|event| event["Type"] == "Started")?["Time"].as_i64()
    };
    assert!(started("connect-proxy-app").unwrap() < started("prestart").unwrap());
}

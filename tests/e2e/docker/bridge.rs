//! Networks that the tasks of a group share.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use tumen_test_support::{free_ports, require};

use super::with_client;
use crate::harness::docker::{docker, inspect};
use crate::harness::{Agent, Role, eventually, example};

#[test]
fn tasks_of_a_group_share_a_network() {
    require!(Docker);
    let mut agent = Agent::ready(Role::Both, "");
    let job = example("bridge.nomad.hcl");
    agent.submit(&job.replace("  provider = ", "  address_mode = \"alloc\"\n  provider = "));
    let alloc = agent.running("counter");
    let counted = |at_least: usize| {
        eventually("one task reaches the other", || {
            let out = agent.stdout_files(&alloc, "count");
            (out.lines().count() > at_least).then_some(out)
        })
    };
    assert_eq!(counted(1).lines().next(), Some("counter"), "the hostname");
    // Both create the network, at the same time.
    let tasks = agent.api(&format!("/v1/allocation/{alloc}"))["TaskStates"].take();
    assert_eq!(
        (&tasks["redis"]["Restarts"], &tasks["count"]["Restarts"]),
        (&0.into(), &0.into())
    );

    let network = inspect(&format!("nomad_init_{alloc}"));
    let networks = network["NetworkSettings"]["Networks"].as_object().unwrap();
    let address = &networks.values().next().unwrap()["IPAddress"];
    let service = eventually("the service is registered", || {
        let found = agent.api("/v1/service/counter");
        found[0].is_object().then_some(found)
    });
    assert_eq!(service[0]["Address"], *address);
    assert_eq!(service[0]["Port"], 6379);
    let env = inspect(&format!("count-{alloc}"))["Config"]["Env"].to_string();
    let own = format!("NOMAD_ALLOC_ADDR_redis={}:6379", address.as_str().unwrap());
    assert!(env.contains(&own), "{own} of {env}");

    let bound = &network["HostConfig"]["PortBindings"]["6379/tcp"][0];
    let text = |key: &str| bound[key].as_str().unwrap();
    let published = format!("{}:{}", text("HostIp"), text("HostPort"));
    let answer = eventually("the published port answers", || {
        let mut redis = TcpStream::connect(&published).ok()?;
        redis.write_all(b"PING\r\n").ok()?;
        let mut answer = [0; 7];
        redis.read_exact(&mut answer).ok().map(|()| answer)
    });
    assert_eq!(&answer, b"+PONG\r\n");

    // Neither the agent's end nor that of a task ends the network.
    agent.kill();
    agent.boot();
    let before = agent.stdout_files(&alloc, "count").lines().count();
    agent.ok(&["alloc", "restart", &alloc, "redis"]);
    eventually("the other task reaches the new one", || {
        let out = agent.stdout_files(&alloc, "count");
        (out.lines().count() > before + 1).then_some(())
    });
    let after = inspect(&format!("nomad_init_{alloc}"));
    assert_eq!(after["State"]["StartedAt"], network["State"]["StartedAt"]);
    let status = agent.ok(&["alloc", "status", &alloc]);
    assert!(status.contains("(mode = \"bridge\")"), "{status}");

    agent.end("counter");
    assert_eq!(agent.containers(), Vec::<String>::new());
}

#[test]
fn a_service_can_have_an_ipv6_address() {
    require!(Docker);
    let prefix = format!("fd74:{:x}:", free_ports::<1>()[0]);
    let agent = with_client(&format!("bridge_network_subnet_ipv6 = \"{prefix}:/80\""));
    let job = example("bridge.nomad.hcl")
        .replace("image = ", "args = [\"--bind\", \"*\", \"::*\"]\nimage = ");
    agent.submit(&job.replace(
        "  provider = ",
        "  address_mode = \"alloc_ipv6\"\n  provider = ",
    ));
    eventually("the service answers", || {
        let found = agent.api("/v1/service/counter");
        let address = found[0]["Address"].as_str()?;
        assert!(address.starts_with(&prefix), "{address}");
        TcpStream::connect((address, 6379)).ok()
    });
}

/// An engine that restarts stops all containers.
#[test]
fn a_network_that_has_ended_starts_again_with_a_task() {
    require!(Docker);
    let agent = Agent::ready(Role::Both, "");
    agent.submit(&example("bridge.nomad.hcl"));
    let found = agent.alloc_where("counter", "both tasks run", |a| {
        let runs = |task: &str| a["TaskStates"][task]["State"] == "running";
        runs("redis") && runs("count")
    });
    let alloc = found["ID"].as_str().unwrap();
    let (network, redis) = (format!("nomad_init_{alloc}"), format!("redis-{alloc}"));
    docker(&["stop", &network]);
    let first = inspect(&redis)["Id"].clone();
    agent.ok(&["alloc", "restart", alloc]);
    eventually("it has a new container", || {
        let filter = format!("name=^{redis}$");
        let id = docker(&["ps", "-q", "--no-trunc", "--filter", &filter]);
        (!id.is_empty() && first != *id).then_some(())
    });
    assert_eq!(inspect(&network)["State"]["Running"], true);
}

#[test]
fn processes_join_the_network_of_a_container() {
    require!(Docker, Root);
    let agent = Agent::ready(Role::Both, "");
    let process = |driver: &str| {
        format!(
            r#"
    task "{driver}" {{
      driver       = "{driver}"
      kill_timeout = "1s"
      config {{
        command = "/bin/bash"
        args = ["-c", <<EOF
          until exec 3<>/dev/tcp/127.0.0.1/6379; do sleep 0.1; done
          echo PING >&3; head -n 1 <&3; exec sleep 1h
        EOF
        ]
      }}
    }}
"#
        )
    };
    let job = example("bridge.nomad.hcl");
    let (group, task) = job.split_once("    task \"count\"").unwrap();
    let processes = process("raw_exec") + &process("exec");
    agent.submit(&format!("{group}{processes}    task \"count\"{task}"));
    let alloc = agent.running("counter");
    for task in ["raw_exec", "exec"] {
        eventually("the process reaches the container", || {
            let out = agent.stdout_files(&alloc, task);
            out.contains("+PONG").then_some(())
        });
    }
    agent.end("counter");
}

/// Consul's names, as most public job files have them.
#[test]
fn tasks_find_services_by_name() {
    require!(Docker, Root);
    let mut agent = Agent::ready(Role::Both, "");
    agent.submit(&example("bridge.nomad.hcl"));
    agent.running("counter");
    let service = eventually("the service is registered", || {
        let found = agent.api("/v1/service/counter");
        found[0].is_object().then_some(found)
    });
    let address = service[0]["Address"].as_str().unwrap();
    let port = &service[0]["Port"];
    let look_up = format!(
        "until nslookup counter.service.consul; do sleep 0.1; done; \
         echo PING | nc counter.service.consul {port}; sleep 3600"
    );
    agent.submit(&format!(
        r#"
job "asker" {{
  group "asker" {{
    network {{
      mode = "bridge"
    }}
    task "container" {{
      driver = "docker"
      config {{
        image   = "local/busybox:1"
        command = "sh"
        args    = ["-c", "{look_up}"]
      }}
    }}
    task "process" {{
      driver       = "exec"
      kill_timeout = "1s"
      config {{
        command = "/bin/sh"
        args    = ["-c", "until getent hosts counter.service.nomad; do sleep 0.1; done; exec sleep 1h"]
      }}
    }}
  }}
}}
"#
    ));
    let asker = agent.running("asker");
    for task in ["container", "process"] {
        eventually("the task has found the service", || {
            let out = agent.stdout_files(&asker, task);
            out.contains(address).then_some(())
        });
    }
    eventually("the container has reached the service", || {
        let out = agent.stdout_files(&asker, "container");
        out.contains("+PONG").then_some(())
    });

    // A container without a bridge network asks the agent if its job has such a name.
    agent.submit(&format!(
        r#"
job "plain" {{
  task "plain" {{
    driver = "docker"
    config {{
      image = "local/busybox:1"
      args  = ["sh", "-c", "{look_up}"]
    }}
  }}
}}
"#
    ));
    let plain = agent.running("plain");
    eventually("the other container has reached the service", || {
        agent
            .stdout_files(&plain, "plain")
            .contains("+PONG")
            .then_some(())
    });

    // The next agent answers, too.
    agent.kill();
    agent.boot();
    eventually("the name is found again", || {
        let look_up = [
            "alloc",
            "exec",
            "-task",
            "container",
            &asker,
            "nslookup",
            "counter.service.consul",
        ];
        let ran = agent.run(&look_up);
        String::from_utf8_lossy(&ran.stdout)
            .contains(address)
            .then_some(())
    });
    agent.end("asker");
}

/// Four services, with two instances of one of them, and HTTPS.
#[test]
fn the_shop_is_reached_from_outside() {
    require!(Docker, Curl);
    let [https] = free_ports();
    let ingress = format!("ingress {{\n    https = {https}\n  }}");
    let agent = with_client(&ingress);
    agent.submit(&example("shop.nomad.hcl"));
    let request = |path: &str| {
        let host = format!("shop.localhost:{https}:127.0.0.1");
        let url = format!("https://shop.localhost:{https}{path}");
        let ran = Command::new("curl")
            .args(["-sfk", "--noproxy", "*", "--resolve", &host, &url])
            .output();
        String::from_utf8(ran.unwrap().stdout).unwrap()
    };
    eventually("the api counts in the database", || {
        (request("/api/cgi-bin/visits") == "visits: 1\n").then_some(())
    });
    assert_eq!(request("/api/cgi-bin/visits"), "visits: 2\n");
    eventually("the website has a working instance", || {
        request("/").contains("<h1>Shop</h1>").then_some(())
    });
    agent.end("shop");
}

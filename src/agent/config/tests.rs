use std::path::Path;

use super::*;
use tumen_drivers::exec::{IdRanges, NamespaceMode};
use tumen_model::ConfigValue;

fn machine() -> HostInfo {
    let interface = |name: &str, ip: &str| (name.to_string(), ip.parse().unwrap());
    HostInfo {
        hostname: "host1".to_string(),
        interfaces: vec![
            interface("lo", "127.0.0.1"),
            interface("eth0", "192.0.2.10"),
            interface("eth1", "10.0.0.10"),
        ],
        default_ip: Some("192.0.2.10".parse().unwrap()),
        names: [("node1".to_string(), "192.0.2.7".parse().unwrap())].into(),
    }
}

fn read(text: &str) -> Result<Config, ConfigErrors> {
    let mut settings = Settings::default();
    settings::parse(Path::new("a.hcl"), text, &mut settings).unwrap();
    Config::new(&settings, &machine())
}

fn errors(text: &str) -> Vec<String> {
    read(text).map(|_| Vec::new()).unwrap_or_else(|m| m.0)
}

#[test]
fn dev_mode_needs_no_other_setting() {
    let config = Config::new(
        &flags::parse(&["-dev".to_string()]).unwrap().settings(),
        &machine(),
    );
    let config = config.unwrap();
    assert_eq!(config.bind.http, "127.0.0.1:4646".parse().unwrap());
    assert_eq!(config.name, "host1");
    assert!(config.server.is_some() && config.client.is_some() && config.raw_exec.is_some());
}

#[test]
fn addresses_come_from_the_most_specific_key() {
    let config = read(
        r#"
        data_dir = "/d"
        bind_addr = "0.0.0.0"
        addresses { http = "127.0.0.1" }
        ports { rpc = 5647 }
        advertise {
          serf = "{{ GetInterfaceIP \"eth0\" }}"
          rpc  = "203.0.113.7:7000"
        }
        server { enabled = true }
        "#,
    )
    .unwrap();
    assert_eq!(config.bind.http, "127.0.0.1:4646".parse().unwrap());
    assert_eq!(config.bind.rpc, "0.0.0.0:5647".parse().unwrap());
    assert_eq!(config.advertise.rpc, "203.0.113.7:7000".parse().unwrap());
    assert_eq!(config.advertise.serf, "192.0.2.10:4648".parse().unwrap());
    assert_eq!(config.advertise.http, "127.0.0.1:4646".parse().unwrap());
}

#[test]
fn templates_resolve_to_addresses_of_any_interface() {
    let bind = |template: &str| {
        let bind = format!("bind_addr = \"{template}\"\n");
        let text = bind + "data_dir = \"/d\"\nserver { enabled = true }";
        read(&text).map(|config| config.bind.rpc.ip().to_string())
    };
    let of_eth1 = bind(r#"{{ GetInterfaceIP \"eth1\" }}"#);
    assert_eq!(of_eth1, Ok("10.0.0.10".to_string()));
    let public = bind("{{ GetPublicIP }}");
    assert_eq!(public, Ok("192.0.2.10".to_string()));
    let private = bind("{{ GetPrivateIP }}");
    assert_eq!(private, Ok("10.0.0.10".to_string()));
    let missing = bind(r#"{{ GetInterfaceIP \"eth9\" }}"#)
        .unwrap_err()
        .to_string();
    assert!(missing.starts_with("a.hcl:1: bind_addr: "), "{missing}");
}

/// The address of the http port is not used.
#[test]
fn ports_of_tasks_are_published_on_the_agents_or_the_configured_address() {
    let check = |client: &str, rest: &str, expected: &str| {
        let text = format!("data_dir = \"/d\"\nclient {{\n enabled = true\n {client}\n}}\n{rest}");
        let ip = read(&text).unwrap().client.unwrap().host_ip;
        assert_eq!(ip, Some(expected.parse().unwrap()), "{text}");
    };
    let (eth1, lo) = ("network_interface = \"eth1\"", "network_interface = \"lo\"");
    check("", "addresses { http = \"127.0.0.1\" }", "10.0.0.10");
    check("", "advertise { http = \"203.0.113.7\" }", "10.0.0.10");
    let eth1_bound = "bind_addr = \"10.0.0.10\"";
    check("", eth1_bound, "10.0.0.10");
    check(eth1, "", "10.0.0.10");
    check(eth1, "bind_addr = \"127.0.10.11\"", "10.0.0.10");
    check(lo, "bind_addr = \"127.0.10.11\"", "127.0.10.11");
    check("host_ip = \"192.0.2.11\"", eth1_bound, "192.0.2.11");
}

#[test]
fn all_errors_are_returned_at_once() {
    let found = errors(
        "data_dir = \"rel\"\nfoo = 1\nserver {\n enabled = true\n bananas = 2\n \
         encrypt = \"k\"\n}\nclient {\n \
         enabled = true\n max_kill_timeout = \"5 days\"\n}\nports {\n http = \"abc\"\n rpc = 70000\n}\n\
         tls {\n http = true\n}\n",
    );
    let has = |part: &str| {
        assert!(
            found.iter().any(|m| m.contains(part)),
            "{part} in {found:?}"
        )
    };
    has("a.hcl:2: unexpected keys foo");
    has("a.hcl:5: server unexpected keys bananas");
    has("server.encrypt: the key is not base64");
    has("client.max_kill_timeout can't parse time duration 5 days");
    has("data-dir must be given as an absolute path: got rel");
    has("a.hcl:13: ports.http must be an integer in the valid range");
    has("a.hcl:14: ports.rpc must be an integer in the valid range");
    has("a.hcl:17: tls.http needs tls.cert_file");
    has("a.hcl:17: tls.http needs tls.key_file");
    assert_eq!(found.len(), 9, "{found:?}");
}

/// `tumen config validate` finds what would keep the agent from starting.
#[test]
fn settings_of_drivers_are_checked_with_their_place() {
    let plugin = |config: &str| {
        let text = format!("{{\"plugin\": [{{\"docker\": {{\"config\": [\n{config}\n]}}}}]}}");
        let mut settings = Settings::default();
        let dev = settings::Place::Flag("dev");
        settings.set("dev", ConfigValue::Bool(true), dev);
        settings::parse(Path::new("a.json"), &text, &mut settings).unwrap();
        Config::new(&settings, &machine()).map_err(|m| m.to_string())
    };
    let config = plugin(
        r#"{"allow_privileged": "1", "pids_limit": "40", "gc": {"image_delay": "1h"},
            "allowed_modes": {"pid": ["", "host"]}, "logging": {"config": {"max-file": 3}}}"#,
    );
    let docker = config.unwrap().docker;
    assert!(docker.allow_privileged && docker.volumes_enabled);
    assert_eq!(
        (docker.pids_limit, docker.gc_image_delay.as_secs()),
        (40, 3600)
    );
    assert_eq!(docker.allowed_modes["pid"], ["", "host"]);
    assert_eq!(docker.logging.config["max-file"], "3");
    for (config, error) in [
        (
            r#"{"bananas": 1}"#,
            "a.json:2: plugin.docker.config unexpected keys bananas",
        ),
        (
            r#"{"volumes": {"enabled": 3}}"#,
            "a.json:2: plugin.docker.config.volumes.enabled must",
        ),
        (
            r#"{"endpoint": "ssh://h"}"#,
            "a.json:2: plugin.docker.config.endpoint: Docker endpoint",
        ),
    ] {
        let found = plugin(config).unwrap_err();
        assert!(found.starts_with(error), "{found}");
    }
}

/// A misspelt interface would otherwise publish the ports of tasks on another network.
#[test]
fn the_network_interface_must_exist() {
    let client = |name: &str| {
        let text = format!(
            "data_dir = \"/d\"\nclient {{\n enabled = true\n network_interface = {name}\n}}"
        );
        read(&text).map(|c| c.client.unwrap().network_interface.unwrap())
    };
    assert_eq!(
        client("null"),
        Ok("eth1".to_string()),
        "that of the private address"
    );
    let default = r#""{{ GetDefaultInterfaces | attr \"name\" }}""#;
    assert_eq!(client(default), Ok("eth0".to_string()));
    let error = client("\"eht1\"").unwrap_err().to_string();
    let expected = "a.hcl:4: client.network_interface: there is no interface `eht1` with an \
                    address; there are eth0, eth1, lo";
    assert_eq!(error, expected);
}

/// Threat: ignored-guard
#[test]
fn an_option_that_forbids_something_works_or_is_refused() {
    let with = |options: &str| {
        read(&format!(
            "data_dir = \"/d\"\nclient {{\nenabled = true\noptions {{\n{options}\n}}\n}}"
        ))
    };
    let users = |options| with(options).unwrap().client.unwrap().users;
    assert!(users("").denied.contains(&"root".to_string()));
    assert_eq!(users(r#""user.denylist" = """#).denied, [""; 0]);
    assert_eq!(users(r#""user.blacklist" = "a, b""#).denied, ["a", "b"]);
    assert_eq!(
        users(r#""user.checked_drivers" = "docker""#).drivers,
        ["docker"]
    );
    let config = with(r#""env.denylist" = "A,B""#).unwrap();
    assert_eq!(config.java.env_denylist, ["A", "B"]);
    for option in [
        r#""user.denylst" = "a""#,
        r#""user.checked_drivers" = "exek""#,
        r#""docker.devices.denylist" = "a""#,
    ] {
        assert!(with(option).is_err(), "{option}");
    }
}

/// The options of clients before plugin blocks, some of which nobody reads any more.
#[test]
fn old_client_options_are_accepted() {
    let config = read(
        r#"
        data_dir = "/d"
        vault { enabled = false }
        client {
          enabled = true
          options {
            "docker.privileged.enabled" = "true"
            "docker.caps.whitelist"     = "CHOWN, NET_RAW"
            "docker.cleanup.image"      = "0"
            "driver.denylist"           = "raw_exec,java"
            "consul.unknown"            = "1"
          }
        }
        "#,
    )
    .unwrap();
    assert!(config.docker.allow_privileged && !config.docker.gc_image);
    assert_eq!(config.docker.allow_caps, ["CHOWN", "NET_RAW"]);
    let drivers = config.client.unwrap().drivers.unwrap();
    assert_eq!(drivers, ["docker", "exec", "podman"]);
    let unknown = config.warnings.last().unwrap();
    assert!(
        unknown.contains("a.hcl:11: client.options.consul.unknown"),
        "{unknown}"
    );
}

#[test]
fn settings_of_processes_and_podman_are_read() {
    let config = read(
        r#"
        data_dir = "/d"
        client {
          enabled = true
          chroot_env {
            "/usr" = "/usr"
            "/etc/ld.so.conf.d" = "/etc/ld.so.conf.d"
          }
        }
        plugin "exec" {
          config {
            default_ipc_mode = "host"
            allow_caps       = ["CHOWN"]
            denied_host_uids = "0,10-15"
          }
        }
        plugin "nomad-driver-podman" {
          config {
            socket_path = "unix://run/user/1000/podman.sock"
          }
        }
        "#,
    )
    .unwrap();
    assert_eq!(config.exec.allow_caps, ["CHOWN"]);
    assert_eq!(config.exec.default_ipc_mode, NamespaceMode::Host);
    assert_eq!(
        Some(config.exec.denied_host_uids),
        IdRanges::parse("0,10-15")
    );
    assert_eq!(config.java.chroot_env.len(), 2);
    assert_eq!(config.podman.endpoint, "unix:///run/user/1000/podman.sock");
    let wrong = "data_dir = \"/d\"\nclient { enabled = true }\nplugin \"exec\" {\n config {\n \
                 default_pid_mode = \"no\"\n }\n}";
    let errors = errors(wrong).join("\n");
    assert!(
        errors.contains("default_pid_mode must be private or host"),
        "{errors}"
    );
}

#[test]
fn servers_keep_objects_and_wait_for_nodes_as_configured() {
    let server = |keys: &str| {
        let text = format!("data_dir = \"/d\"\nserver {{\n enabled = true\n {keys}\n}}");
        read(&text).unwrap().server.unwrap()
    };
    let plain = server("");
    assert_eq!(plain.gc, Default::default());
    let changed = server("job_gc_threshold = \"72h\"\n job_gc_interval = \"1m\"");
    assert_eq!(changed.gc.interval.as_secs(), 60);
    assert_eq!(changed.gc.thresholds.job.as_secs(), 72 * 3600);
    assert_eq!(changed.gc.thresholds.node, plain.gc.thresholds.node);
    // Both names have the same effect; the more specific one wins.
    let (nomad, own) = ("heartbeat_grace = \"30s\"", "agent_restart_grace = \"9s\"");
    assert_ne!(server(nomad), plain);
    assert_eq!(server(nomad), server("agent_restart_grace = \"30s\""));
    assert_eq!(server(&format!("{nomad}\n {own}")), server(own));
}

/// What would only fail when the agent has started, or never be noticed.
#[test]
fn values_that_other_parts_refuse_are_errors() {
    let found = errors(
        "data_dir = \"/d\"\nregion = \"REGION\"\nhttp_api_response_headers {\n \
         X-Ok = \"1\"\n X-Bad = \"a\\nb\"\n}\nclient {\n enabled = true\n \
         node_pool = \"a b\"\n}\n"
            .replace("REGION", &"r".repeat(400))
            .as_str(),
    );
    let has = |part: &str| assert!(found.iter().any(|m| m.contains(part)), "{part}: {found:?}");
    has("name, region and datacenter must not be longer than 300 bytes");
    has("a.hcl:5: http_api_response_headers.X-Bad must be a valid HTTP header");
    has("a.hcl:9: client.node_pool: `a b` is not a node pool");
    assert_eq!(found.len(), 3, "{found:?}");
}

#[test]
fn a_role_and_a_data_directory_are_required() {
    assert_eq!(
        errors(""),
        [
            "Must specify either server, client or dev mode for the agent.",
            "Must specify \"data_dir\" config option or \"data-dir\" CLI flag",
        ]
    );
}

#[test]
fn the_raft_multiplier_has_a_limit() {
    let multiplied = |setting: &str| {
        let text = format!("data_dir = \"/d\"\nserver {{\n enabled = true\n {setting}\n}}");
        let config = read(&text).unwrap();
        let limited = config.warnings.iter().any(|w| w.contains("counts as 10"));
        (config.server.unwrap().raft_multiplier, limited)
    };
    assert_eq!(multiplied(""), (1, false));
    assert_eq!(multiplied("raft_multiplier = 5"), (5, false));
    assert_eq!(multiplied("raft_multiplier = 11"), (11, true));
}

/// No key is silently ignored: an invalid value of a supported key is an error, and a refused key
/// is an error with a reason.
#[test]
fn every_key_is_supported_without_effect_or_refused() {
    let list = include_str!("../../../tests/fixtures/agent/keys.txt");
    let keys = list.lines().filter(|line| !line.starts_with('#'));
    let invalid = || ConfigValue::List(vec![ConfigValue::Map(Vec::new())]);
    let mut wrong = Vec::new();
    for key in keys.flat_map(str::split_whitespace) {
        let mut settings = Settings::default();
        let mut set = |key: &str, value| settings.set(key, value, settings::Place::Flag("test"));
        set("dev", ConfigValue::Bool(true));
        set(key, invalid());
        let errors = Config::new(&settings, &machine()).map_err(|m| m.0);
        let errors = errors.err().unwrap_or_default().join("\n");
        let as_expected = match schema::support(key) {
            Some(schema::KeySupport::Supported(_)) => errors.contains(key),
            Some(schema::KeySupport::Refused(reason)) => errors.contains(reason),
            Some(schema::KeySupport::NoEffect(reason) | schema::KeySupport::Warned(reason)) => {
                errors.is_empty() && !reason.is_empty()
            }
            Some(schema::KeySupport::Only(_, reason)) => errors.contains(reason),
            None => false,
        };
        if !as_expected {
            wrong.push(format!(
                "{key}: {:?}, errors: {errors}",
                schema::support(key)
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn host_volumes_have_a_name_and_a_path() {
    let client =
        |volumes: &str| format!("data_dir = \"/d\"\nclient {{\n  enabled = true\n{volumes}\n}}\n");
    let config = read(&client(
        "host_volume \"data\" {\n  path = \"/srv/data\"\n}\n\
         host_volume \"ca\" {\n  path = \"/etc/ssl\"\n  read_only = true\n}",
    ));
    let volumes = config.unwrap().client.unwrap().host_volumes;
    assert_eq!(volumes["data"].path, "/srv/data");
    assert!(volumes["ca"].read_only && !volumes["data"].read_only);
    for (block, error) in [
        (
            "read_only = true",
            "a.hcl:4: host_volume \"data\" needs a path",
        ),
        (
            "path = \"srv\"",
            "a.hcl:5: client.host_volume.data.path must be given as an absolute path: got srv",
        ),
    ] {
        let text = client(&format!("host_volume \"data\" {{\n  {block}\n}}"));
        assert_eq!(errors(&text), [error]);
    }
}

#[test]
fn the_limits_of_artifacts_are_read() {
    let client = |artifact: &str| {
        format!(
            "data_dir = \"/d\"\nclient {{\n  enabled = true\n  artifact {{\n    {artifact}\n  }}\n}}\n"
        )
    };
    let text = "http_max_size = \"2MiB\"\n    git_timeout = \"5m\"\n    \
                filesystem_isolation_extra_paths = [\"d:r:/srv\", \"f:rw:/run/x\"]\n    \
                set_environment_variables = \"HTTPS_PROXY, NO_PROXY\"";
    let artifacts = read(&client(text)).unwrap().client.unwrap().artifacts;
    assert_eq!(artifacts.limits.http_bytes, 2 << 20);
    assert_eq!(artifacts.limits.git_time, Duration::from_secs(300));
    assert_eq!(artifacts.variables, ["HTTPS_PROXY", "NO_PROXY"]);
    let writable: Vec<bool> = artifacts.extra_paths.iter().map(|p| p.writable).collect();
    assert_eq!(writable, [false, true]);
    for (line, error) in [
        ("http_max_size = \"big\"", "a size, such as `100GB`"),
        (
            "filesystem_isolation_extra_paths = [\"/srv\"]",
            "must have the form",
        ),
    ] {
        assert!(errors(&client(line))[0].contains(error), "{line}");
    }
}

#[test]
fn templates_of_jobs_have_waits_and_limits() {
    let config = read(
        "data_dir = \"/d\"\nclient {\n enabled = true\n template {\n  disable_file_sandbox = true\n  \
         function_denylist = [\"file\"]\n  max_stale = \"87600h\"\n  wait {\n   min = \"5s\"\n  }\n  \
         consul_retry {\n   attempts = 0\n  }\n }\n}",
    );
    let templates = config.unwrap().client.unwrap().templates;
    assert!(templates.disable_file_sandbox && templates.wait_bounds.is_none());
    assert_eq!(templates.function_denylist, ["file"]);
    let wait = templates.wait.unwrap();
    assert_eq!((wait.min.as_secs(), wait.max.as_secs()), (5, 20));
    let wrong = "data_dir = \"/d\"\nclient {\n enabled = true\n template {\n  wait {\n   min = \"5s\"\n   max = \"1s\"\n  }\n }\n}";
    assert_eq!(
        errors(wrong),
        ["a.hcl:6: client.template.wait.min is greater than `max`"]
    );
}

/// Files in the style of homelabs, companies and tutorials: each is accepted, with these warnings.
#[test]
fn agent_files_written_for_consul_and_vault_are_accepted() {
    for (file, warned) in [
        ("homelab.hcl", &["consul"][..]),
        (
            "company-server.hcl",
            &[
                "consul",
                "server.license_path",
                "ui.consul.ui_url",
                "ui.label.text",
            ],
        ),
        (
            "company-client.hcl",
            &["consul", "plugin.containerd-driver"],
        ),
        ("tutorial.hcl", &["consul"]),
        ("old.json", &["consul"]),
    ] {
        let folder = tumen_test_support::root().join("tests/fixtures/agent");
        let path = folder.join(file);
        let text = std::fs::read_to_string(&path).unwrap();
        let mut settings = Settings::default();
        settings::parse(&path, &text, &mut settings).unwrap();
        let config = Config::new(&settings, &machine()).unwrap_or_else(|e| panic!("{file}: {e}"));
        let found = config.warnings.iter().filter_map(|warning| {
            let (_, rest) = warning
                .split_once(".hcl:")
                .or(warning.split_once(".json:"))?;
            Some(rest.split_once(": ")?.1.split_once(" has no effect")?.0)
        });
        assert_eq!(found.collect::<Vec<_>>(), warned, "{file}");
    }
}

#[test]
fn recursors_are_addresses_and_only_servers_name_the_clients() {
    let client = "data_dir = \"/d\"\nclient { enabled = true }\n";
    let config = read(&format!(
        "{client}recursors = [\"192.0.2.1\", \"[2001:db8::1]:5353\"]\n\
         consul {{ client_service_name = \"workers\" }}"
    ))
    .unwrap();
    let recursors: Vec<_> = config.recursors.iter().map(ToString::to_string).collect();
    assert_eq!(recursors, ["192.0.2.1:53", "[2001:db8::1]:5353"]);
    assert!(config.warnings.concat().contains("only counts on servers"));
    let error = read(&format!("{client}recursors = [\"dns.example\"]")).unwrap_err();
    assert!(error.to_string().contains("recursors must be"), "{error}");
}

#[test]
fn hosts_have_names_and_the_http_api_several_addresses() {
    let config = read(
        "data_dir = \"/d\"\nbind_addr = \"node1\"\nserver { enabled = true }\n\
         addresses { http = \"127.0.0.1 {{ GetInterfaceIP `eth1` }}\" }\n\
         advertise { rpc = \"node1:7000\" }\nserver_join { retry_join = [\"node2\"] }",
    )
    .unwrap();
    assert_eq!(config.bind.serf, "192.0.2.7:4648".parse().unwrap());
    assert_eq!(config.advertise.rpc, "192.0.2.7:7000".parse().unwrap());
    assert_eq!(config.bind.http, "10.0.0.10:4646".parse().unwrap());
    assert_eq!(config.bind_http_also, ["127.0.0.1:4646".parse().unwrap()]);
    assert_eq!(config.join.retry, ["node2"]);
    let found = errors("data_dir = \"/d\"\nbind_addr = \"node9\"\nserver { enabled = true }");
    assert!(
        found[0].contains("there is no host of that name"),
        "{found:?}"
    );
}

#[test]
fn a_cloud_auto_join_is_refused_with_what_to_write() {
    let found = errors(
        "data_dir = \"/d\"\nserver { enabled = true }\n\
         server_join { retry_join = [\"provider=aws tag_key=a\"] }",
    );
    assert_eq!(found.len(), 1);
    assert!(found[0].contains("such as [\"10.0.0.10\""), "{found:?}");
}

#[test]
fn the_log_and_the_scheduler_are_configured() {
    let config = read(
        r#"
        data_dir             = "/d"
        log_file             = "/var/log/none/"
        log_rotate_bytes     = 1000
        log_rotate_max_files = -1
        enable_syslog        = true
        syslog_facility      = "daemon"
        server {
          enabled = true
          default_scheduler_config {
            scheduler_algorithm             = "spread"
            memory_oversubscription_enabled = true
            preemption_config { batch_scheduler_enabled = true }
          }
        }
        "#,
    )
    .unwrap();
    let file = config.log_file.unwrap();
    assert_eq!(file.path, Path::new("/var/log/none/nomad.log"));
    assert_eq!((file.bytes_max, file.files_max), (1000, Some(0)));
    assert_eq!(config.syslog, Some(3));
    let scheduler = config.server.unwrap().scheduler;
    assert!(scheduler.memory_oversubscription);
    assert!(scheduler.preemption.batch && scheduler.preemption.system);
    assert_eq!(
        scheduler.algorithm,
        tumen_model::scheduling::view::Algorithm::Spread
    );
}

#[test]
fn a_secure_agent_is_reached_through_certificates_alone() {
    let server = "data_dir = \"/d\"\nserver {\n enabled = true\n}\n";
    let config = read(&format!("{server}secure = true")).unwrap();
    assert_eq!(config.bind.http, "127.0.0.1:4646".parse().unwrap());
    assert_eq!(config.bind.rpc, "0.0.0.0:4647".parse().unwrap());
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
    let open = read(server).unwrap();
    assert_eq!(open.bind.http, "0.0.0.0:4646".parse().unwrap());
    assert!(open.warnings[0].contains("controls the cluster"));

    let http = format!("{server}secure = true\ntls {{\n http = true\n}}");
    let bound = read(&http).unwrap().bind.http;
    assert_eq!(bound, "0.0.0.0:4646".parse().unwrap());
    let own = format!("{server}secure = true\ntls {{\n ca_file = \"/ca.pem\"\n}}");
    let found = errors(&own);
    assert!(found[0].contains("makes its own certificates"), "{found:?}");
    let three = server.replace("enabled = true", "enabled = true\n bootstrap_expect = 3");
    let found = errors(&format!("{three}secure = true"));
    assert!(found[0].contains("begins with one server"), "{found:?}");
}

#[test]
fn tls_needs_its_files() {
    let read_tls = |tls: &str| {
        read(&format!(
            "data_dir = \"/d\"\nserver {{\n enabled = true\n}}\ntls {{\n{tls}\n}}"
        ))
    };
    let files = "ca_file = \"/a.pem\"\ncert_file = \"/c.pem\"\nkey_file = \"/k.pem\"";
    let config = read_tls(&format!("rpc = true\n{files}\ntls_min_version = \"tls13\""));
    let config = config.unwrap();
    assert!(config.tls.rpc && !config.tls.http && config.tls.protocol.tls13_only);
    let off = "http = false\nrpc = false\ncert_file = \"/c.pem\"";
    assert!(!read_tls(off).unwrap().tls.is_on());
    let check = |tls: &str, expected: &str| {
        let error = read_tls(tls).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    };
    check("rpc = true", "tls.rpc needs tls.ca_file");
    let https = "http = true\nverify_https_client = true";
    check(https, "tls.verify_https_client needs tls.ca_file");
    let old = format!("http = true\n{files}\ntls_cipher_suites = \"TLS_RSA_WITH_AES_128_CBC_SHA\"");
    check(&old, "`TLS_RSA_WITH_AES_128_CBC_SHA` is not supported");
    check(
        "tls_min_version = \"ssl3\"",
        "tls.tls_min_version must be tls12 or tls13",
    );
}

#[test]
fn the_audit_log_has_one_sink_and_known_keys() {
    let base = "data_dir = \"/d\"\nclient {\n enabled = true\n}\n";
    let block = |inner: &str| format!("{base}audit {{\n enabled = true\n{inner}}}\n");
    let audit = read(&block("")).unwrap().audit.unwrap();
    assert_eq!(audit.file.path, Path::new("/d/audit/audit.log"));
    assert!(audit.enforced && audit.file.mode == 0o600);
    let off = read(&format!("{base}audit {{\n}}\n"));
    assert_eq!(off.unwrap().audit, None);

    let sink = " sink \"a\" {\n  type = \"tcp\"\n  mode = \"rw\"\n  bananas = 1\n }\n";
    assert_eq!(
        errors(&block(sink)),
        [
            "a.hcl:10: audit.sink.a.bananas is unknown: there are type, format, \
             delivery_guarantee, path, mode, rotate_bytes, rotate_duration, rotate_max_files",
            "a.hcl:8: audit.sink.a.type must be file",
            "a.hcl:9: audit.sink.a.mode must be the permissions of a file, such as \"0600\"",
        ]
    );
    let two = block(" sink \"a\" {\n }\n sink \"b\" {\n }\n");
    assert_eq!(errors(&two), ["a.hcl:9: audit can have only one sink"]);
}

#[test]
fn identities_for_vault_can_have_more_claims() {
    let with = |text: &str| {
        format!(
            "data_dir = \"/d\"\nserver {{ enabled = true }}\nvault {{\n default_identity {{\n  \
             extra_claims {{\n   id = \"{text}\"\n  }}\n }}\n}}"
        )
    };
    let config = read(&with("${job.namespace}/${vault.role}")).unwrap();
    let claims = config.identities.vault_claims;
    assert_eq!(claims["id"], "${job.namespace}/${vault.role}");
    let found = errors(&with("${job.name}"));
    assert!(found[0].contains("refers to \"job.name\""), "{found:?}");
}

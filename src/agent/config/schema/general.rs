//! The keys of the agent itself, its access control, TLS and telemetry.

use super::KeySupport::{self, NoEffect, Supported, Warned};
use super::{CURRENT_TOKENS, ENTERPRISE, NO_SINK, NO_SUCH_OPTION};

pub(super) const KEYS: &[(&str, KeySupport)] = &[
    (
        "dev",
        Supported(
            "Runs a server and a client in one process, on loopback; all tasks and data are removed on exit. Default `false`.",
        ),
    ),
    (
        "secure",
        Supported(
            "The agent belongs to a secure cluster, which makes its own certificates. Default `false`; `true` with `join_token`.",
        ),
    ),
    (
        "join_token",
        Supported(
            "The token with which the agent joins a secure cluster at its first start, from `tumen operator join-token create`.",
        ),
    ),
    (
        "recursors",
        Supported(
            "The DNS servers, as `IP` or `IP:PORT`, that a client's name server asks for names outside of the cluster. Default: those of `/etc/resolv.conf` at port 53, and none at other ports. Nomad does not have it.",
        ),
    ),
    (
        "certificate_ttl",
        Supported(
            "How long the certificates are valid that a server of a secure cluster issues. They are renewed after two thirds of this time. Default `2160h`.",
        ),
    ),
    (
        "region",
        Supported("The region of the agent. Default `global`."),
    ),
    (
        "datacenter",
        Supported("The datacenter of the agent. Default `dc1`."),
    ),
    (
        "name",
        Supported("The name of the agent, unique in its region. Default: the host name."),
    ),
    (
        "data_dir",
        Supported("The directory for persistent data. Required without `dev`."),
    ),
    (
        "log_level",
        Supported(
            "`TRACE`, `DEBUG`, `INFO`, `WARN`, `ERROR` or `OFF`. Default `INFO`; `DEBUG` with `dev`.",
        ),
    ),
    (
        "log_json",
        Supported("Writes log lines as JSON. Default `false`."),
    ),
    (
        "bind_addr",
        Supported(
            "The address of all listeners: an IP address, a host name, or a template such as `{{ GetPrivateIP }}`. Default `0.0.0.0`; `127.0.0.1` with `dev`.",
        ),
    ),
    (
        "leave_on_interrupt",
        Supported("Leaves the cluster permanently on SIGINT. Default `false`."),
    ),
    (
        "leave_on_terminate",
        Supported("Leaves the cluster permanently on SIGTERM. Default `false`."),
    ),
    (
        "enable_debug",
        Supported(
            "Lets everybody read [profiles and data of the host](../guides/debugging.md) where access is not controlled. Default `false`; `true` with `dev`.",
        ),
    ),
    (
        "disable_update_check",
        NoEffect("Tumen never checks for updates"),
    ),
    (
        "disable_anonymous_signature",
        NoEffect("Tumen never checks for updates"),
    ),
    ("plugin_dir", NoEffect("drivers are built in")),
    (
        "log_file",
        Supported(
            "Writes log lines to this file, too. The path of a directory, with a slash at its end, stands for `nomad.log` in it.",
        ),
    ),
    (
        "log_rotate_bytes",
        Supported("Begins a new log file after so many bytes; 0: unlimited. Default 0."),
    ),
    (
        "log_rotate_duration",
        Supported("Begins a new log file after this time. Default `24h`."),
    ),
    (
        "log_rotate_max_files",
        Supported("How many older log files are kept; 0: all, -1: none. Default 0."),
    ),
    (
        "log_include_location",
        NoEffect("log lines have no source locations"),
    ),
    (
        "enable_syslog",
        Supported("Sends log lines to the system's syslog, too. Default `false`."),
    ),
    (
        "syslog_facility",
        Supported("The facility of these lines, such as `DAEMON`. Default `LOCAL0`."),
    ),
    (
        "http_allowed_origins",
        Supported(
            "The origins whose web pages may use the HTTP API, such as `https://tumen.example.com`, and by whose host names an agent on a loopback address may be addressed; `*`: all. Default: only the agent's own.",
        ),
    ),
    (
        "http_trusted_proxies",
        Supported(
            "The addresses of reverse proxies, such as `10.0.0.2` or `10.0.0.0/8`. The header `X-Forwarded-For` of their requests names the client, for the limit of attempts to sign in and the audit log. Default: none.",
        ),
    ),
    (
        "http_api_response_headers.*",
        Supported("HTTP headers to add to every response."),
    ),
    (
        "server_join.*",
        Supported("The same inside of `server` or `client`; the old keys next to them."),
    ),
    (
        "ports.http",
        Supported("The port of the HTTP API. Default 4646."),
    ),
    (
        "ports.rpc",
        Supported("The port for requests between agents. Default 4647."),
    ),
    (
        "ports.serf",
        Supported("The port for gossip, UDP and TCP. Default 4648."),
    ),
    (
        "ports.dns",
        Supported(
            "The port of a client's name server, UDP and TCP; `-1`: none, also not for tasks in bridge networks. Default 8600. Nomad does not have it.",
        ),
    ),
    (
        "ports.consul",
        Supported(
            "The port on which the catalog and health of [Consul's API](../guides/consul-api.md) are served, usually 8500. Default `-1`: none. Nomad does not have it.",
        ),
    ),
    (
        "addresses.http",
        Supported(
            "The address on which the HTTP API listens, or several with spaces between them. Default `bind_addr`.",
        ),
    ),
    (
        "addresses.rpc",
        Supported("The address on which the rpc port listens. Default `bind_addr`."),
    ),
    (
        "addresses.serf",
        Supported("The address on which the serf port listens. Default `bind_addr`."),
    ),
    (
        "addresses.dns",
        Supported(
            "The address on which the name server listens. Default `127.0.0.1`. Nomad does not have it.",
        ),
    ),
    (
        "addresses.consul",
        Supported(
            "The address on which Consul's API is served, or several with spaces between them. Default: those of the HTTP API, and `127.0.0.1`. Nomad does not have it.",
        ),
    ),
    (
        "advertise.http",
        Supported(
            "The address of the HTTP API for others, as `ip` or `ip:port`. Default: the listener's, or a private address of the host, that of the default route first.",
        ),
    ),
    (
        "advertise.rpc",
        Supported("The address of the rpc port for other agents. Default as above."),
    ),
    (
        "advertise.serf",
        Supported("The address of the serf port for other agents. Default as above."),
    ),
    (
        "acl.enabled",
        Supported(
            "On a server, enables [ACLs](../guides/access-control.md) for the whole cluster. Agents without it follow the cluster. Default `false`.",
        ),
    ),
    (
        "acl.token_min_expiration_ttl",
        Supported("The shortest time for which a token can be valid. Default `1m`."),
    ),
    (
        "acl.token_max_expiration_ttl",
        Supported("The longest time, for tokens with a limit. Default `24h`."),
    ),
    ("acl.token_ttl", CURRENT_TOKENS),
    ("acl.policy_ttl", CURRENT_TOKENS),
    ("acl.role_ttl", CURRENT_TOKENS),
    (
        "acl.replication_token",
        Supported(
            "A management token of `server.authoritative_region`, with which servers copy from there.",
        ),
    ),
    ("acl.*", NO_SUCH_OPTION),
    (
        "tls.http",
        Supported("The HTTP API and the web UI speak TLS. Default `false`."),
    ),
    (
        "tls.rpc",
        Supported(
            "Agents speak mutual TLS with each other: the certificate of each must be of a CA in `ca_file`. Default `false`.",
        ),
    ),
    (
        "tls.ca_file",
        Supported("The path of the certificates of the CAs that are trusted."),
    ),
    (
        "tls.cert_file",
        Supported("The path of the agent's certificate, with those between it and its CA."),
    ),
    (
        "tls.key_file",
        Supported("The path of the private key of this certificate."),
    ),
    (
        "tls.verify_https_client",
        Supported("Clients of the HTTP API need a certificate, too. Default `false`."),
    ),
    (
        "tls.verify_server_hostname",
        Supported(
            "Only agents whose certificate is for `server.<region>.nomad` may act as servers, and all others need one for `client.<region>.nomad`. Default `false`: every certificate of the CA is that of a server.",
        ),
    ),
    (
        "tls.rpc_upgrade_mode",
        Supported(
            "Connections between agents may also be plain, while TLS is being turned on. Default `false`.",
        ),
    ),
    (
        "tls.tls_min_version",
        Supported(
            "The oldest version of TLS for the HTTP API: `tls12` or `tls13`; older ones count as `tls12`. Default `tls12`.",
        ),
    ),
    (
        "tls.tls_cipher_suites",
        Supported(
            "The cipher suites for TLS 1.2, with commas between them. Default: all that are secure.",
        ),
    ),
    (
        "tls.tls_prefer_server_cipher_suites",
        Supported("Selects the cipher suite by the server's preference. Default `false`."),
    ),
    (
        "limits.http_max_conns_per_client",
        Supported(
            "The maximum number of HTTP connections per client address; 0: unlimited. Default 100.",
        ),
    ),
    (
        "limits.http_max_conns",
        Supported(
            "The maximum number of HTTP connections. Default 16384, at most half of the file descriptors.",
        ),
    ),
    (
        "limits.http_header_timeout",
        Supported("The timeout for receiving a request's headers. Default `10s`."),
    ),
    (
        "limits.http_body_timeout",
        Supported("The timeout for receiving a request's body. Default `30s`."),
    ),
    (
        "limits.http_send_timeout",
        Supported("The timeout for a client that does not read its response. Default `30s`."),
    ),
    (
        "limits.http_max_body_mb",
        Supported("The maximum size of a request body in MiB. Default 8."),
    ),
    (
        "limits.http_max_bodies_mb",
        Supported("The maximum memory for all request bodies in progress, in MiB. Default 64."),
    ),
    (
        "limits.http_queue_timeout",
        Supported("How long a request waits for this memory. Default `10s`."),
    ),
    (
        "limits.http_max_sign_in_failures",
        Supported(
            "How often an address may fail to sign in within a minute, or send other unknown tokens; 0: unlimited. Default 60.",
        ),
    ),
    (
        "limits.rpc_max_conns_per_client",
        Supported(
            "The maximum number of connections to the rpc port per address; 0: unlimited. Default 2048.",
        ),
    ),
    (
        "limits.https_handshake_timeout",
        Supported("The timeout for a client's TLS handshake. Default `5s`."),
    ),
    ("limits.rpc_handshake_timeout", NoEffect("it is 5 s")),
    (
        "telemetry.prometheus_metrics",
        NoEffect("they are always on"),
    ),
    (
        "telemetry.statsd_address",
        Supported("Sends the metrics to statsd at this `host:port`."),
    ),
    (
        "telemetry.statsite_address",
        Supported("Sends the metrics to statsite at this `host:port`."),
    ),
    (
        "telemetry.datadog_address",
        Supported("Sends the metrics to Datadog's statsd at this `host:port`, with labels."),
    ),
    (
        "telemetry.datadog_tags",
        Supported("More tags for Datadog, such as `env:prod`."),
    ),
    (
        "telemetry.collection_interval",
        Supported("How often these metrics are sent; at least `1s`. Default `10s`."),
    ),
    (
        "telemetry.in_memory_collection_interval",
        NoEffect("the interval is 10 s"),
    ),
    (
        "telemetry.in_memory_retention_period",
        NoEffect("the last interval is kept"),
    ),
    (
        "telemetry.publish_allocation_metrics",
        Supported(
            "Adds the CPU and memory usage of this node's allocations to `/v1/metrics`. Default `false`; `true` with `dev`.",
        ),
    ),
    (
        "telemetry.publish_node_metrics",
        Supported(
            "Adds the CPU, memory and disk usage of the machine to `/v1/metrics`. Default `false`; `true` with `dev`.",
        ),
    ),
    (
        "telemetry.disable_hostname",
        NoEffect("metric names contain no host name"),
    ),
    (
        "telemetry.use_node_name",
        NoEffect("metric names contain no host name"),
    ),
    ("telemetry.*", NO_SINK),
    (
        "autopilot.cleanup_dead_servers",
        Supported("Removes failed servers while the others keep a quorum. Default `true`."),
    ),
    (
        "autopilot.last_contact_threshold",
        Supported(
            "The maximum time since the last contact with the leader for a healthy server. Default `200ms`.",
        ),
    ),
    (
        "autopilot.max_trailing_logs",
        Supported(
            "The maximum number of log entries that a healthy server may lag behind the leader. Default 250.",
        ),
    ),
    (
        "autopilot.min_quorum",
        Supported("The number of servers below which none is removed. Default 0."),
    ),
    (
        "autopilot.server_stabilization_time",
        Supported(
            "How long a new server must be healthy before it becomes a voter. Default `10s`.",
        ),
    ),
    ("autopilot.enable_redundancy_zones", ENTERPRISE),
    ("autopilot.disable_upgrade_migration", ENTERPRISE),
    ("autopilot.enable_custom_upgrades", ENTERPRISE),
    ("eventlog.*", NoEffect("it exists on Windows only")),
    ("rpc.*", NoEffect("connections have fixed limits")),
    (
        "ui.enabled",
        Supported("Serves the web UI. Default `true`."),
    ),
    (
        "ui.show_cli_hints",
        Supported("Shows the matching `tumen` command on the pages. Default `true`."),
    ),
    ("ui.*", Warned("the pages have no such setting")),
];

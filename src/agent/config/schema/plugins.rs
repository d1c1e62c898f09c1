//! The keys of plugins, Consul, Vault and the audit log.

use super::KeySupport::{self, NoEffect, Only, Refused, Supported, Warned};
use super::{ENTERPRISE, NO_CONSUL, NO_VAULT_TOKEN, OUTSIDE_CONFIG};

pub(super) const KEYS: &[(&str, KeySupport)] = &[
    (
        "plugin.docker",
        Supported("The docker driver; its settings follow."),
    ),
    (
        "plugin.docker.config.endpoint",
        Supported(
            "The address of the Docker engine. Default: `DOCKER_HOST`, or the local socket, also a rootless one.",
        ),
    ),
    (
        "plugin.docker.config.auth.config",
        Supported(
            "The path of the `config.json` with credentials for registries. Default: that of the agent's user.",
        ),
    ),
    (
        "plugin.docker.config.auth.helper",
        Supported(
            "The `NAME` of the program `docker-credential-NAME`, which is the last source of credentials.",
        ),
    ),
    (
        "plugin.docker.config.gc.image",
        Supported("Removes images that no task uses. Default `true`."),
    ),
    (
        "plugin.docker.config.gc.image_delay",
        Supported("How long an unused image is kept. Default `3m`."),
    ),
    (
        "plugin.docker.config.gc.container",
        Supported("Removes the containers of finished tasks. Default `true`."),
    ),
    (
        "plugin.docker.config.volumes.enabled",
        Supported(
            "Allows tasks to mount directories of the host. Default `false`; `true` with `dev`.",
        ),
    ),
    (
        "plugin.docker.config.volumes.selinuxlabel",
        Supported("The SELinux label of volumes."),
    ),
    (
        "plugin.docker.config.allow_privileged",
        Supported("Allows privileged containers. Default `false`."),
    ),
    (
        "plugin.docker.config.allow_caps",
        Supported("The capabilities that tasks may have. Default: Docker's without `net_raw`."),
    ),
    (
        "plugin.docker.config.allow_runtimes",
        Supported("The container runtimes that tasks may use. Default `runc` and `nvidia`."),
    ),
    (
        "plugin.docker.config.pids_limit",
        Supported("The number of processes per container; 0: unlimited. Default 0."),
    ),
    (
        "plugin.docker.config.oom_score_adj",
        Supported("The OOM score adjustment of containers. Default 0."),
    ),
    (
        "plugin.docker.config.pull_activity_timeout",
        Supported("The timeout for an image pull without progress; at least `1m`. Default `2m`."),
    ),
    (
        "plugin.docker.config.disable_log_collection",
        Supported("Leaves log collection to the Docker engine. Default `false`."),
    ),
    (
        "plugin.docker.config.allowed_modes.pid",
        Supported(
            "The values of `pid_mode` that tasks may use, such as `host`; `*` matches any text. Default: none without `allow_privileged`.",
        ),
    ),
    (
        "plugin.docker.config.allowed_modes.ipc",
        Supported("The same for `ipc_mode`."),
    ),
    (
        "plugin.docker.config.allowed_modes.userns",
        Supported("The same for `userns_mode`."),
    ),
    (
        "plugin.docker.config.allowed_modes.uts",
        Supported("The same for `uts_mode`."),
    ),
    (
        "plugin.docker.config.image_pull_timeout",
        Supported("The default of a task's `image_pull_timeout`. Default `5m`."),
    ),
    (
        "plugin.docker.config.logging.type",
        Supported("The engine's log driver for tasks without `logging`. Default `json-file`."),
    ),
    (
        "plugin.docker.config.logging.config.*",
        Supported("The options of this log driver."),
    ),
    (
        "plugin.docker.config.gc.dangling_containers.*",
        NoEffect("containers of lost tasks are always removed; those of others never are"),
    ),
    (
        "plugin.docker.config.infra_image",
        NoEffect("tasks need no parent container"),
    ),
    (
        "plugin.docker.config.infra_image_pull_timeout",
        NoEffect("tasks need no parent container"),
    ),
    (
        "plugin.docker.config.container_exists_attempts",
        NoEffect("tasks can set it"),
    ),
    (
        "plugin.docker.config.nvidia_runtime",
        NoEffect("devices are not scheduled yet"),
    ),
    (
        "plugin.docker.config.windows_allow_insecure_container_admin",
        NoEffect("it exists on Windows only"),
    ),
    (
        "plugin.docker.config.tls.*",
        Refused("TLS to the Docker engine is not supported yet"),
    ),
    ("plugin.docker.args", NoEffect("drivers are built in")),
    ("plugin.raw_exec.args", NoEffect("drivers are built in")),
    (
        "plugin.docker.config.extra_labels",
        Supported("Has no effect: all labels are always set."),
    ),
    (
        "plugin.raw_exec.config.enabled",
        Supported("Enables the raw_exec driver. Default `false`; `true` with `dev`."),
    ),
    (
        "plugin.raw_exec.config.denied_host_uids",
        Supported("The ids of users that tasks must not run as, such as `0,10-15`."),
    ),
    (
        "plugin.raw_exec.config.denied_host_gids",
        Supported("The ids of groups whose members tasks must not run as."),
    ),
    (
        "plugin.raw_exec.config.denied_envvars",
        Supported("Environment variables of the agent that tasks do not inherit."),
    ),
    (
        "plugin.raw_exec.config.no_cgroups",
        Warned("each task has a cgroup wherever the agent may create one"),
    ),
    (
        "plugin.raw_exec",
        Supported("The raw_exec driver; its settings are above."),
    ),
    ("plugin.exec.args", NoEffect("drivers are built in")),
    (
        "plugin.exec.config.default_pid_mode",
        Supported("`private`, or `host` to share the process ids of the host. Default `private`."),
    ),
    (
        "plugin.exec.config.default_ipc_mode",
        Supported("`private`, or `host` to share the host's memory segments. Default `private`."),
    ),
    (
        "plugin.exec.config.allow_caps",
        Supported(
            "The Linux capabilities that tasks may have. Default: Docker's without `net_raw`.",
        ),
    ),
    (
        "plugin.exec.config.no_pivot_root",
        Supported(
            "Whether to isolate files by `chroot` alone, for a host that runs from a RAM disk.",
        ),
    ),
    (
        "plugin.exec.config.denied_host_uids",
        Supported("The ids of users that tasks must not run as, such as `0,10-15`."),
    ),
    (
        "plugin.exec.config.denied_host_gids",
        Supported("The ids of groups whose members tasks must not run as."),
    ),
    (
        "plugin.exec",
        Supported("The exec driver; its settings are above."),
    ),
    ("plugin.java.args", NoEffect("drivers are built in")),
    (
        "plugin.java.config.default_pid_mode",
        Supported("`private`, or `host` to share the process ids of the host. Default `private`."),
    ),
    (
        "plugin.java.config.default_ipc_mode",
        Supported("`private`, or `host` to share the host's memory segments. Default `private`."),
    ),
    (
        "plugin.java.config.allow_caps",
        Supported(
            "The Linux capabilities that tasks may have. Default: Docker's without `net_raw`.",
        ),
    ),
    (
        "plugin.java.config.no_pivot_root",
        Supported(
            "Whether to isolate files by `chroot` alone, for a host that runs from a RAM disk.",
        ),
    ),
    (
        "plugin.java.config.denied_host_uids",
        Supported("The ids of users that tasks must not run as, such as `0,10-15`."),
    ),
    (
        "plugin.java.config.denied_host_gids",
        Supported("The ids of groups whose members tasks must not run as."),
    ),
    (
        "plugin.java",
        Supported("The java driver; its settings are above."),
    ),
    (
        "plugin.nomad-driver-podman.args",
        NoEffect("drivers are built in"),
    ),
    (
        "plugin.nomad-driver-podman.config.socket_path",
        Supported(
            "The socket of podman. Default `unix:///run/podman/podman.sock`, or without root the user's.",
        ),
    ),
    (
        "plugin.nomad-driver-podman.config.socket.socket_path",
        Supported(
            "The same in a block. Of several, the one named `default` is used, or else the first.",
        ),
    ),
    (
        "plugin.nomad-driver-podman.config.socket.name",
        Supported("The name of that block. Default `default`."),
    ),
    (
        "plugin.nomad-driver-podman.config.volumes.enabled",
        Supported("Whether tasks may mount paths of the host. Default `true`."),
    ),
    (
        "plugin.nomad-driver-podman.config.volumes.selinuxlabel",
        Supported("The SELinux label of mounted directories."),
    ),
    (
        "plugin.nomad-driver-podman.config.gc.container",
        Supported("Whether containers are removed when their task has ended. Default `true`."),
    ),
    (
        "plugin.nomad-driver-podman.config.disable_log_collection",
        Supported("Whether the output of tasks is not collected. Default `false`."),
    ),
    (
        "plugin.nomad-driver-podman.config.logging.driver",
        Supported("Podman's log driver for tasks without their own."),
    ),
    (
        "plugin.nomad-driver-podman.config.logging.options.*",
        Supported("The options of that log driver."),
    ),
    (
        "plugin.nomad-driver-podman.config.auth.config",
        Supported("The path of a `config.json` with credentials for registries."),
    ),
    (
        "plugin.nomad-driver-podman.config.auth.helper",
        Supported("The name of a credential helper."),
    ),
    (
        "plugin.nomad-driver-podman.config.recover_stopped",
        NoEffect("a stopped container is replaced by a new one"),
    ),
    (
        "plugin.nomad-driver-podman.config.extra_labels",
        NoEffect("all labels are always set"),
    ),
    (
        "plugin.nomad-driver-podman.config.client_http_timeout",
        NoEffect("timeouts are built in"),
    ),
    (
        "plugin.nomad-driver-podman",
        Supported("The podman driver; its settings are above."),
    ),
    ("plugin.docker.*", OUTSIDE_CONFIG),
    (
        "plugin.*",
        Warned("there is no such driver: jobs that need it are refused"),
    ),
    (
        "consul.server_service_name",
        Supported("On servers: the name of their service in the catalog. Default `nomad`."),
    ),
    (
        "consul.client_service_name",
        Supported(
            "On servers: the name of the clients' service in the catalog. Default `nomad-client`.",
        ),
    ),
    (
        "consul.auto_advertise",
        Supported(
            "Whether the agent is in the catalog. Give all servers the same value. Default `true`.",
        ),
    ),
    (
        "consul.tags",
        Supported("Further tags of the agent in the catalog. Give all servers the same ones."),
    ),
    ("consul.*", NO_CONSUL),
    (
        "vault.enabled",
        Supported(
            "Tasks with a `vault` block use Vault or OpenBao; otherwise their secrets are variables. Default `false`.",
        ),
    ),
    (
        "vault.address",
        Supported(
            "The address of Vault, such as `https://vault.example:8200`; without a scheme, `https`. Only clients use it. Default `https://vault.service.consul:8200`.",
        ),
    ),
    (
        "vault.namespace",
        Supported("The namespace of tasks that name none."),
    ),
    (
        "vault.jwt_auth_backend_path",
        Supported(
            "The path of the auth method that accepts the identities of tasks. Default `jwt-nomad`.",
        ),
    ),
    (
        "vault.create_from_role",
        Supported("The role of tasks that name none. Default: that of the auth method."),
    ),
    (
        "vault.name",
        Supported("The name by which tasks choose this Vault with `cluster`. Default `default`."),
    ),
    (
        "vault.ca_file",
        Supported("The CA of Vault's certificate. Default: those that the machine trusts."),
    ),
    ("vault.ca_path", Supported("A directory with such CAs.")),
    (
        "vault.cert_file",
        Supported("The certificate of the agent, if Vault wants one."),
    ),
    ("vault.key_file", Supported("Its key.")),
    (
        "vault.tls_server_name",
        Supported("The name in Vault's certificate. Default: the host in the address."),
    ),
    (
        "vault.tls_skip_verify",
        Supported("Accepts any certificate of Vault. Default `false`."),
    ),
    (
        "vault.default_identity.aud",
        Supported(
            "On servers: the audience of the identities with which tasks log in. Default `[\"vault.io\"]`.",
        ),
    ),
    (
        "vault.default_identity.ttl",
        Supported("On servers: how long they are valid. Default `1h`."),
    ),
    (
        "vault.default_identity.env",
        NoEffect("a task with an `identity` block for Vault can have its token"),
    ),
    (
        "vault.default_identity.file",
        NoEffect("a task with an `identity` block for Vault can have its token"),
    ),
    (
        "vault.default_identity.extra_claims.*",
        Supported(
            "On servers: additional claims in them, such as `id = \"${job.namespace}/${job.id}\"`.",
        ),
    ),
    ("vault.token", NO_VAULT_TOKEN),
    ("vault.task_token_ttl", NO_VAULT_TOKEN),
    (
        "vault.allow_unauthenticated",
        Only(
            &["true"],
            "no Vault token is asked of those who submit jobs; limit the roles in Vault",
        ),
    ),
    ("keyring.aead.*", NoEffect("it is the only keyring")),
    ("keyring.*", Refused("external keyrings are not supported")),
    (
        "audit.enabled",
        Supported(
            "Writes a line for each request to this agent's HTTP API that changes something. Default `false`.",
        ),
    ),
    (
        "audit.sink.*",
        Supported(
            "The file, in a labelled block. `path`: default `audit/audit.log` in `data_dir`; `mode`: default `\"0600\"`; `delivery_guarantee`: `enforced` (default: requests fail that cannot be logged) or `best-effort`; `rotate_bytes`, `rotate_duration` (default `24h`), `rotate_max_files`.",
        ),
    ),
    (
        "audit.filter.*",
        Supported(
            "Requests that are not logged, in a labelled block: those that match `endpoints` (with `*`), `operations` and `stages`. The only stage is `OperationComplete`.",
        ),
    ),
    ("sentinel.*", ENTERPRISE),
    ("reporting.*", ENTERPRISE),
];

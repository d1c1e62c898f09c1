//! The flags of `tumen agent` that only set one key of the configuration, and are rarely needed.

use clap::{Arg, ArgMatches, Command};

use super::settings::{Place, Settings};
use tumen_model::ConfigValue;

/// The value of a boolean flag.
const BOOL: &str = "BOOL";

/// The flags, with their keys and the names of their values.
#[rustfmt::skip]
const FLAGS: &[(&str, &str, &str)] = &[
    ("acl-replication-token", "acl.replication_token", "SECRET"),
    ("alloc-mounts-dir", "client.alloc_mounts_dir", "PATH"),
    ("host-volume-plugin-dir", "client.host_volume_plugin_dir", "PATH"),
    ("host-volumes-dir", "client.host_volumes_dir", "PATH"),
    ("log-include-location", "log_include_location", BOOL),
    ("network-speed", "client.network_speed", "MBITS"),
    ("plugin-dir", "plugin_dir", "PATH"),
    ("preferred-address-family", "client.preferred_address_family", "FAMILY"),
    ("raft-protocol", "server.raft_protocol", "N"),
    ("vault-address", "vault.address", "URL"),
    ("vault-ca-file", "vault.ca_file", "PATH"),
    ("vault-ca-path", "vault.ca_path", "PATH"),
    ("vault-cert-file", "vault.cert_file", "PATH"),
    ("vault-create-from-role", "vault.create_from_role", "ROLE"),
    ("vault-enabled", "vault.enabled", BOOL),
    ("vault-jwt-auth-backend-path", "vault.jwt_auth_backend_path", "PATH"),
    ("vault-key-file", "vault.key_file", "PATH"),
    ("vault-namespace", "vault.namespace", "NAME"),
    ("vault-tls-server-name", "vault.tls_server_name", "NAME"),
    ("vault-tls-skip-verify", "vault.tls_skip_verify", BOOL),
    // Not in the help: most only cause the warning that Consul is not used.
    ("consul-address", "consul.address", "ADDRESS"),
    ("consul-auth", "consul.auth", "SECRET"),
    ("consul-auto-advertise", "consul.auto_advertise", BOOL),
    ("consul-ca-file", "consul.ca_file", "PATH"),
    ("consul-cert-file", "consul.cert_file", "PATH"),
    ("consul-checks-use-advertise", "consul.checks_use_advertise", BOOL),
    ("consul-client-auto-join", "consul.client_auto_join", BOOL),
    ("consul-client-service-name", "consul.client_service_name", "NAME"),
    ("consul-key-file", "consul.key_file", "PATH"),
    ("consul-server-auto-join", "consul.server_auto_join", BOOL),
    ("consul-server-service-name", "consul.server_service_name", "NAME"),
    ("consul-ssl", "consul.ssl", BOOL),
    ("consul-token", "consul.token", "SECRET"),
    ("consul-verify-ssl", "consul.verify_ssl", BOOL),
];

/// Those that were given: flag, key and value.
#[derive(Clone, Debug, Default)]
pub struct KeyFlags(Vec<(&'static str, &'static str, String)>);

impl KeyFlags {
    pub(super) fn set(&self, settings: &mut Settings) {
        for (flag, key, value) in &self.0 {
            settings.set(*key, ConfigValue::String(value.clone()), Place::Flag(flag));
        }
    }
}

impl clap::Args for KeyFlags {
    fn augment_args(command: Command) -> Command {
        command.args(FLAGS.iter().map(|(flag, key, value)| {
            Arg::new(flag)
                .long(flag)
                .value_name(value)
                .require_equals(*value == BOOL)
                .hide(key.starts_with("consul."))
                .help(format!("Sets `{key}`"))
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for KeyFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = FLAGS.iter().filter_map(|(flag, key, _)| {
            Some((*flag, *key, matches.get_one::<String>(flag)?.clone()))
        });
        Ok(Self(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::FLAGS;
    use crate::config::{Config, HostInfo, flags, schema};

    #[test]
    fn every_flag_has_a_key_that_exists() {
        for (flag, key, _) in FLAGS {
            assert!(schema::support(key).is_some(), "{flag}");
        }
    }

    #[test]
    fn flags_enable_vault_and_warn_of_consul() {
        let words = ["-dev-vault", "-vault-namespace=a", "-consul-ssl"].map(str::to_owned);
        let settings = flags::parse(&words).unwrap().settings();
        let config = Config::new(&settings, &HostInfo::default()).unwrap();
        assert!(config.dev && config.vault.is_some());
        let warns = |warning: &String| warning.contains("Consul is not used");
        assert!(config.warnings.iter().any(warns), "{:?}", config.warnings);
    }
}

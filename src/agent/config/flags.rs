//! The flags of `tumen agent`. They set the same keys as configuration files, and override them.

use std::path::PathBuf;

use clap::{Args as _, FromArgMatches as _};

use tumen_model::ConfigValue;

use super::key_flags::KeyFlags;
use super::settings::{Place, Settings};

/// The address of `vault server -dev`.
const DEV_VAULT: &str = "http://127.0.0.1:8200";

/// Run an agent
///
/// Runs until it is interrupted. Flags override the values of configuration files.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct AgentArgs {
    /// Run a server and a client in one process; all tasks and data are removed on exit
    #[arg(long, require_equals = true)]
    pub dev: Option<bool>,
    /// Same as -dev: the service mesh needs nothing more
    #[arg(long, require_equals = true)]
    pub dev_connect: Option<bool>,
    /// Same as -dev: Consul is not used
    #[arg(long, require_equals = true)]
    pub dev_consul: Option<bool>,
    /// Like -dev, and tasks use the Vault at http://127.0.0.1:8200 or -vault-address
    #[arg(long, require_equals = true)]
    pub dev_vault: Option<bool>,
    /// File, or directory of *.hcl and *.json files; later ones override earlier ones
    #[arg(long, value_name = "PATH")]
    pub config: Vec<PathBuf>,
    /// IP address of all listeners
    #[arg(long, value_name = "IP")]
    pub bind: Option<String>,
    /// Name of the agent [default: the host's]
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Datacenter of the agent
    #[arg(long, value_name = "NAME")]
    pub dc: Option<String>,
    /// Region of the agent
    #[arg(long, value_name = "NAME")]
    pub region: Option<String>,
    /// Directory for persistent data
    #[arg(long, value_name = "PATH")]
    pub data_dir: Option<String>,
    /// Directory for a client's state [default: in the data directory]
    #[arg(long, value_name = "PATH")]
    pub state_dir: Option<String>,
    /// Directory for the files of allocations [default: in the data directory]
    #[arg(long, value_name = "PATH")]
    pub alloc_dir: Option<String>,
    /// TRACE, DEBUG, INFO, WARN or ERROR
    #[arg(long, value_name = "LEVEL")]
    pub log_level: Option<String>,
    /// Write the log as JSON
    #[arg(long, require_equals = true)]
    pub log_json: Option<bool>,
    /// Run a server
    #[arg(long, require_equals = true)]
    pub server: Option<bool>,
    /// Run a client
    #[arg(long, require_equals = true)]
    pub client: Option<bool>,
    /// Number of servers that bootstrap the cluster
    #[arg(long, value_name = "N")]
    pub bootstrap_expect: Option<String>,
    /// Agent to join at startup; startup fails if none responds
    #[arg(long, value_name = "ADDRESS")]
    pub join: Vec<String>,
    /// Agent to join; retried until one responds
    #[arg(long, value_name = "ADDRESS")]
    pub retry_join: Vec<String>,
    /// Maximum delay between attempts to join [default: 30s]
    #[arg(long, value_name = "DURATION")]
    pub retry_interval: Option<String>,
    /// Maximum number of attempts to join [default: unlimited]
    #[arg(long, value_name = "N")]
    pub retry_max: Option<String>,
    /// Join the known members again even if this agent has left them
    #[arg(long, require_equals = true)]
    pub rejoin: Option<bool>,
    /// Create or join a secure cluster, which makes its own certificates
    #[arg(long, require_equals = true)]
    pub secure: Option<bool>,
    /// Token to join a secure cluster, from `tumen operator join-token create` [default:
    /// $TUMEN_JOIN_TOKEN]
    #[arg(long, value_name = "TOKEN")]
    pub join_token: Option<String>,
    /// Token with which a new node may register, from `tumen node intro create` [default:
    /// $NOMAD_CLIENT_INTRO_TOKEN]
    #[arg(long, value_name = "TOKEN")]
    pub client_intro_token: Option<String>,
    /// Require a token for every request
    #[arg(long, require_equals = true)]
    pub acl_enabled: Option<bool>,
    /// Key that encrypts gossip, from `tumen operator gossip keyring generate`
    #[arg(long, value_name = "KEY")]
    pub encrypt: Option<String>,
    /// Same as -retry-join, for a client
    #[arg(long, value_name = "ADDRESS")]
    pub servers: Vec<String>,
    /// Class of the node, for constraints
    #[arg(long, value_name = "NAME")]
    pub node_class: Option<String>,
    /// Node pool of the node
    #[arg(long, value_name = "NAME")]
    pub node_pool: Option<String>,
    /// Metadata of the node; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    pub meta: Vec<(String, String)>,
    /// Network interface on which the ports of tasks are published
    #[arg(long, value_name = "NAME")]
    pub network_interface: Option<String>,
    #[command(flatten)]
    pub keys: KeyFlags,
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text
        .split_once('=')
        .ok_or("it must be of the form key=value")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Reads flags of the forms `-name` and `-name=value`, for tests and the simulator.
pub fn parse(words: &[String]) -> Result<AgentArgs, clap::Error> {
    let words = words.iter().map(|word| {
        let value = if word.contains('=') { "" } else { "=true" };
        format!("-{word}{value}")
    });
    let command = AgentArgs::augment_args(clap::Command::new("agent").no_binary_name(true));
    AgentArgs::from_arg_matches(&command.try_get_matches_from(words)?)
}

impl AgentArgs {
    /// The flags as settings of a configuration file.
    pub fn settings(&self) -> Settings {
        let text = |value: &Option<String>| value.clone().map(ConfigValue::String);
        let boolean = |value: Option<bool>| value.map(|on| ConfigValue::String(on.to_string()));
        let list = |values: &[String]| {
            let items = values.iter().cloned().map(ConfigValue::String);
            (!values.is_empty()).then(|| ConfigValue::List(items.collect()))
        };
        let dev_modes = [self.dev_connect, self.dev_consul, self.dev_vault];
        let dev = dev_modes.contains(&Some(true)).then_some(true).or(self.dev);
        let dev_vault = self.dev_vault.filter(|on| *on);
        let vault_address = dev_vault.map(|_| DEV_VAULT.to_owned());
        let flags = [
            ("dev", "dev", boolean(dev)),
            ("dev-vault", "vault.enabled", boolean(dev_vault)),
            ("dev-vault", "vault.address", text(&vault_address)),
            ("server", "server.enabled", boolean(self.server)),
            ("client", "client.enabled", boolean(self.client)),
            ("bind", "bind_addr", text(&self.bind)),
            ("node", "name", text(&self.node)),
            ("dc", "datacenter", text(&self.dc)),
            ("region", "region", text(&self.region)),
            ("data-dir", "data_dir", text(&self.data_dir)),
            ("state-dir", "client.state_dir", text(&self.state_dir)),
            ("alloc-dir", "client.alloc_dir", text(&self.alloc_dir)),
            ("log-level", "log_level", text(&self.log_level)),
            ("log-json", "log_json", boolean(self.log_json)),
            (
                "bootstrap-expect",
                "server.bootstrap_expect",
                text(&self.bootstrap_expect),
            ),
            ("node-class", "client.node_class", text(&self.node_class)),
            ("node-pool", "client.node_pool", text(&self.node_pool)),
            (
                "network-interface",
                "client.network_interface",
                text(&self.network_interface),
            ),
            ("join", "server.start_join", list(&self.join)),
            ("retry-join", "server.retry_join", list(&self.retry_join)),
            (
                "retry-interval",
                "server.retry_interval",
                text(&self.retry_interval),
            ),
            ("retry-max", "server.retry_max", text(&self.retry_max)),
            ("rejoin", "server.rejoin_after_leave", boolean(self.rejoin)),
            ("servers", "client.servers", list(&self.servers)),
            ("encrypt", "server.encrypt", text(&self.encrypt)),
            ("secure", "secure", boolean(self.secure)),
            ("join-token", "join_token", text(&self.join_token)),
            ("acl-enabled", "acl.enabled", boolean(self.acl_enabled)),
            (
                "client-intro-token",
                "client.intro_token",
                text(&self.client_intro_token),
            ),
        ];
        let mut settings = Settings::default();
        for (flag, key, value) in flags {
            if let Some(value) = value {
                settings.set(key, value, Place::Flag(flag));
            }
        }
        self.keys.set(&mut settings);
        for (key, value) in &self.meta {
            let value = ConfigValue::String(value.clone());
            settings.set(format!("client.meta.{key}"), value, Place::Flag("meta"));
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_set_the_keys_of_configuration_files() {
        let args = AgentArgs {
            dev: Some(false),
            node: Some("n1".to_owned()),
            retry_join: vec!["a".to_owned(), "b".to_owned()],
            meta: vec![("rack".to_owned(), "r1".to_owned())],
            ..AgentArgs::default()
        };
        let settings = args.settings();
        let text = |text: &str| ConfigValue::String(text.to_owned());
        let expected = [
            ("client.meta.rack", text("r1")),
            ("dev", text("false")),
            ("name", text("n1")),
            (
                "server.retry_join",
                ConfigValue::List(vec![text("a"), text("b")]),
            ),
        ];
        let set = settings
            .iter()
            .map(|(key, s)| (key.as_str(), s.value.clone()));
        assert_eq!(set.collect::<Vec<_>>(), expected);
    }
}

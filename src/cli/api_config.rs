//! Reads the API's address and credentials from flags, the environment or the defaults.

use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use base64::Engine as _;

use super::error::CommandError;
use super::tls::{TlsClient, TlsFlags};
use tumen_env::net::outgoing::Proxies;
use tumen_model::text::address::join_host_port;

/// The default address of the agent.
const DEFAULT_ADDRESS: &str = "http://127.0.0.1:4646";
/// The ports of addresses without one.
const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// The flags of every command that sends requests to an agent.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "General options")]
pub struct GeneralFlags {
    /// Address of the agent, with its scheme [default: $NOMAD_ADDR or http://127.0.0.1:4646]
    #[arg(long, value_name = "URL")]
    pub address: Option<String>,
    /// Region to forward the request to [default: $NOMAD_REGION]
    #[arg(long)]
    pub region: Option<String>,
    /// Namespace; `*` selects all namespaces in lists [default: $NOMAD_NAMESPACE]
    #[arg(long)]
    pub namespace: Option<String>,
    /// Secret of the ACL token to send [default: $NOMAD_TOKEN]
    #[arg(long, value_name = "SECRET")]
    pub token: Option<String>,
    #[command(flatten)]
    _color: ColorFlags,
    #[command(flatten)]
    pub tls: TlsFlags,
}

/// Handled by [`run`](super::run) before anything is parsed or printed.
#[derive(Clone, Debug, Default, clap::Args)]
struct ColorFlags {
    /// Print without colours; $NOMAD_CLI_NO_COLOR does the same
    #[arg(long = "no-color")]
    _no_color: bool,
    /// Print colours even if the output is not a terminal; $NOMAD_CLI_FORCE_COLOR does the same
    #[arg(long = "force-color")]
    _force_color: bool,
}

/// The endpoint of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Endpoint {
    Tcp {
        host: String,
        port: u16,
        https: bool,
    },
    Unix(String),
    /// An unsupported scheme; the first request returns the error.
    Other(String),
}

/// Address, namespace, region and credentials of every request.
#[derive(Clone, Debug)]
pub struct ApiConfig {
    /// The address as given by the user.
    pub address: String,
    pub endpoint: Endpoint,
    pub namespace: Option<String>,
    pub region: Option<String>,
    pub token: Option<String>,
    basic: Option<String>,
    pub(crate) proxies: Arc<Proxies>,
    /// Set if the address begins with `https`.
    pub tls: Option<TlsClient>,
    /// Set once the agent on this machine has responded that it speaks TLS.
    own_agent: Arc<OnceLock<TlsClient>>,
}

impl ApiConfig {
    /// Reads flags and environment.
    pub fn read(
        flags: &GeneralFlags,
        env: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, CommandError> {
        let pick = |flag: &Option<String>, variable: &str| {
            let given = flag.clone().or_else(|| env(variable));
            given.filter(|v| !v.is_empty())
        };
        let address =
            pick(&flags.address, "NOMAD_ADDR").unwrap_or_else(|| DEFAULT_ADDRESS.to_owned());
        let failed = |why: String| CommandError::new(format!("Error initializing client: {why}"));
        let endpoint = endpoint(&address).map_err(failed)?;
        let tls = match &endpoint {
            Endpoint::Tcp {
                host, https: true, ..
            } => Some(TlsClient::new(&flags.tls, env, host).map_err(failed)?),
            Endpoint::Tcp { .. } | Endpoint::Unix(_) | Endpoint::Other(_) => None,
        };
        Ok(Self {
            endpoint,
            address: address.trim_end_matches('/').to_owned(),
            namespace: pick(&flags.namespace, "NOMAD_NAMESPACE"),
            region: pick(&flags.region, "NOMAD_REGION"),
            token: pick(&flags.token, "NOMAD_TOKEN"),
            basic: env("NOMAD_HTTP_AUTH").filter(|v| !v.is_empty()),
            proxies: Arc::new(Proxies::read(env)),
            tls,
            own_agent: Arc::default(),
        })
    }

    /// How connections to the agent are secured; `None`: not at all.
    pub fn tls(&self) -> Option<&TlsClient> {
        self.tls.as_ref().or_else(|| self.own_agent.get())
    }

    /// Uses TLS from now on, with the CA in this file, which the agent has named. `false`: the
    /// agent is not on this machine, or TLS is on already.
    pub fn trust_own_agent(&self, authority: &Path) -> Result<bool, String> {
        match &self.endpoint {
            Endpoint::Tcp { host, .. } if is_loopback(host) && self.tls().is_none() => {
                let tls = TlsClient::to_own_agent(authority, host)?;
                Ok(self.own_agent.set(tls).is_ok())
            }
            _ => Ok(false),
        }
    }

    /// Whether the agent is on this machine.
    pub fn is_local(&self) -> bool {
        matches!(&self.endpoint, Endpoint::Tcp { host, .. } if is_loopback(host))
    }

    /// The base URL.
    pub fn url(&self) -> String {
        match &self.endpoint {
            Endpoint::Unix(_) => "http://127.0.0.1".to_owned(),
            Endpoint::Tcp { .. } if self.own_agent.get().is_some() => {
                self.address.replacen("http://", "https://", 1)
            }
            Endpoint::Tcp { .. } | Endpoint::Other(_) => self.address.clone(),
        }
    }

    /// The `Host` header.
    pub fn host(&self) -> String {
        match &self.endpoint {
            Endpoint::Tcp { host, port, .. } => join_host_port(host, *port),
            Endpoint::Unix(_) | Endpoint::Other(_) => "127.0.0.1".to_owned(),
        }
    }

    /// The selected namespace, or `default`.
    pub fn namespace_or_default(&self) -> &str {
        self.namespace.as_deref().unwrap_or("default")
    }

    /// Whether all namespaces are selected.
    pub fn all_namespaces(&self) -> bool {
        self.namespace.as_deref() == Some("*")
    }

    /// The headers of every request.
    pub fn headers(&self) -> Vec<(String, String)> {
        let mut headers = Vec::new();
        if let Some(token) = &self.token {
            headers.push(("X-Nomad-Token".to_owned(), token.clone()));
        }
        if let Some(basic) = &self.basic {
            let pair = if basic.contains(':') {
                basic.clone()
            } else {
                format!("{basic}:")
            };
            let code = base64::engine::general_purpose::STANDARD.encode(pair);
            headers.push(("Authorization".to_owned(), format!("Basic {code}")));
        }
        headers
    }
}

fn is_loopback(host: &str) -> bool {
    let ip = host.parse::<IpAddr>();
    host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
}

fn endpoint(address: &str) -> Result<Endpoint, String> {
    let Some((scheme, rest)) = address.split_once("://") else {
        return Err(format!(
            "invalid address '{address}': it lacks a scheme, such as http://{address}"
        ));
    };
    match scheme {
        "unix" => Ok(Endpoint::Unix(rest.to_owned())),
        "http" | "https" => {
            let https = scheme == "https";
            let default_port = if https { HTTPS_PORT } else { HTTP_PORT };
            let authority = rest.split('/').next().unwrap_or_default();
            let (host, port) = host_and_port(authority, default_port).ok_or_else(|| {
                format!("invalid address '{address}': `{authority}` is not a valid host and port")
            })?;
            Ok(Endpoint::Tcp { host, port, https })
        }
        other => Ok(Endpoint::Other(other.to_owned())),
    }
}

fn host_and_port(authority: &str, default_port: u16) -> Option<(String, u16)> {
    if let Some(rest) = authority.strip_prefix('[') {
        let (host, port) = rest.split_once(']')?;
        let port = match port.strip_prefix(':') {
            Some(port) => port.parse().ok()?,
            None if port.is_empty() => default_port,
            None => return None,
        };
        return Some((host.to_owned(), port));
    }
    let (host, port) = match authority.split_once(':') {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (authority, default_port),
    };
    (!host.is_empty()).then(|| (host.to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed() {
        let tcp = |host: &str, port| Endpoint::Tcp {
            host: host.into(),
            port,
            https: false,
        };
        assert_eq!(
            endpoint("http://127.0.0.1:4646"),
            Ok(tcp("127.0.0.1", 4646))
        );
        assert_eq!(endpoint("http://[::1]:4646/"), Ok(tcp("::1", 4646)));
        assert_eq!(endpoint("http://cluster"), Ok(tcp("cluster", 80)));
        assert_eq!(
            endpoint("unix:///run/a.sock"),
            Ok(Endpoint::Unix("/run/a.sock".into()))
        );
        assert_eq!(endpoint("ftp://x"), Ok(Endpoint::Other("ftp".into())));
        assert!(
            endpoint("127.0.0.1:4646")
                .unwrap_err()
                .contains("lacks a scheme")
        );
        let https = Endpoint::Tcp {
            host: "x".into(),
            port: 443,
            https: true,
        };
        assert_eq!(endpoint("https://x"), Ok(https));
        assert!(
            endpoint("http://x:port")
                .unwrap_err()
                .contains("not a valid host and port")
        );
    }

    #[test]
    fn flags_override_the_environment() {
        let env = |name: &str| match name {
            "NOMAD_NAMESPACE" => Some("env".to_owned()),
            "NOMAD_REGION" => Some("mars".to_owned()),
            _ => None,
        };
        let flags = GeneralFlags {
            namespace: Some("flag".to_owned()),
            ..GeneralFlags::default()
        };
        let config = ApiConfig::read(&flags, &env).unwrap();
        assert_eq!(config.namespace.as_deref(), Some("flag"));
        assert_eq!(config.region.as_deref(), Some("mars"));
        assert_eq!(config.address, DEFAULT_ADDRESS);
    }
}

//! TLS to an agent: its flags, and the environment variables that replace them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio_rustls::rustls::pki_types::ServerName;

use tumen_env::Conn;
use tumen_env::tls::{self, ClientConfig, Identity, RootCertStore};

/// The flags for agents that speak TLS.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct TlsFlags {
    /// CA certificate that verifies the agent [default: $NOMAD_CACERT, or the system's]
    #[arg(long, value_name = "PATH")]
    pub ca_cert: Option<String>,
    /// Directory of such certificates [default: $NOMAD_CAPATH]
    #[arg(long, value_name = "PATH")]
    pub ca_path: Option<String>,
    /// Certificate of this client [default: $NOMAD_CLIENT_CERT]
    #[arg(long, value_name = "PATH")]
    pub client_cert: Option<String>,
    /// Private key of this certificate [default: $NOMAD_CLIENT_KEY]
    #[arg(long, value_name = "PATH")]
    pub client_key: Option<String>,
    /// Name in the agent's certificate, if it is not the host of the address [default: $NOMAD_TLS_SERVER_NAME]
    #[arg(long, value_name = "NAME")]
    pub tls_server_name: Option<String>,
    /// Accept any certificate; $NOMAD_SKIP_VERIFY does the same
    #[arg(long)]
    pub tls_skip_verify: bool,
    /// Same as -tls-skip-verify
    #[arg(long)]
    pub insecure: bool,
}

/// How connections to an agent are secured.
#[derive(Clone, Debug)]
pub struct TlsClient {
    name: ServerName<'static>,
    config: Arc<ClientConfig>,
    /// The arguments with which curl does the same.
    pub curl_args: Vec<String>,
}

impl TlsClient {
    /// Reads flags, environment and certificates. `host`: that of the agent's address.
    pub fn new(
        flags: &TlsFlags,
        env: &dyn Fn(&str) -> Option<String>,
        host: &str,
    ) -> Result<Self, String> {
        let pick = |flag: &Option<String>, variable: &str| {
            let given = flag.clone().or_else(|| env(variable));
            given.filter(|v| !v.is_empty())
        };
        let ca_cert = pick(&flags.ca_cert, "NOMAD_CACERT");
        let ca_path = pick(&flags.ca_path, "NOMAD_CAPATH");
        let certificate = pick(&flags.client_cert, "NOMAD_CLIENT_CERT");
        let key = pick(&flags.client_key, "NOMAD_CLIENT_KEY");
        let name = pick(&flags.tls_server_name, "NOMAD_TLS_SERVER_NAME");
        let skip = match env("NOMAD_SKIP_VERIFY").as_deref() {
            None | Some("") => false,
            Some("1" | "t" | "T" | "true" | "TRUE" | "True") => true,
            Some("0" | "f" | "F" | "false" | "FALSE" | "False") => false,
            Some(other) => {
                return Err(format!(
                    "NOMAD_SKIP_VERIFY is neither true nor false: {other}"
                ));
            }
        };
        let skip = skip || flags.tls_skip_verify || flags.insecure;
        let identity = match (&certificate, &key) {
            (Some(certificate), Some(key)) => {
                let identity = Identity::read(certificate.as_ref(), key.as_ref());
                Some(identity.map_err(|error| tumen_model::error_chain(&error))?)
            }
            (None, None) => None,
            (Some(_), None) => return Err("-client-cert needs -client-key, too".to_owned()),
            (None, Some(_)) => return Err("-client-key needs -client-cert, too".to_owned()),
        };
        let config = if skip {
            tls::trusting(identity.as_ref())
        } else {
            let given = ca_cert.iter().chain(&ca_path).map(PathBuf::from).collect();
            tls::verifying(authorities(given)?, identity.as_ref())
        };
        let args = [
            ("--cacert", ca_cert),
            ("--capath", ca_path),
            ("--cert", certificate),
            ("--key", key),
        ];
        let args = args
            .into_iter()
            .filter_map(|(flag, value)| Some(format!("{flag} '{}'", value?)));
        let host = name.as_deref().unwrap_or(host);
        Ok(Self {
            name: server_name(host)?,
            config: Arc::new(config),
            curl_args: args.chain(skip.then(|| "--insecure".to_owned())).collect(),
        })
    }

    /// For the agent on this machine. In a secure cluster, the agent's own certificate is beside that
    /// of the authority, and serves whoever may read it.
    pub fn to_own_agent(authority: &Path, host: &str) -> Result<Self, String> {
        let roots = authorities(vec![authority.to_owned()])?;
        let own = authority.with_file_name("agent.pem");
        let identity = Identity::read(&own, &own).ok();
        Ok(Self {
            name: server_name(host)?,
            config: Arc::new(tls::verifying(roots, identity.as_ref())),
            curl_args: vec![format!("--cacert '{}'", authority.display())],
        })
    }

    /// Starts TLS on an open connection.
    pub async fn connect(&self, conn: Conn) -> std::io::Result<Conn> {
        let secured = tls::connect(conn, self.name.clone(), self.config.clone()).await?;
        Ok(secured.conn)
    }
}

fn server_name(host: &str) -> Result<ServerName<'static>, String> {
    let name = ServerName::try_from(host.to_owned());
    name.map_err(|_| format!("`{host}` cannot be the name in a certificate"))
}

/// The given authorities, or else those that the system trusts.
fn authorities(given: Vec<PathBuf>) -> Result<RootCertStore, String> {
    if !given.is_empty() {
        return tls::authorities(&given).map_err(|error| tumen_model::error_chain(&error));
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Ok(roots)
}

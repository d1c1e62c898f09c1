//! Why no connection was made. No error contains the password of a proxy.

use std::io;
use std::net::SocketAddr;

use hyper::StatusCode;

#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error(transparent)]
    Direct(#[from] DialError),
    #[error(transparent)]
    Proxy(#[from] ProxyError),
    #[error("{proxy}; without a proxy: {direct}")]
    Both {
        direct: DialError,
        proxy: ProxyError,
    },
}

impl ConnectError {
    /// Whether another attempt may succeed soon.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Proxy(error) => error.is_transient(),
            Self::Direct(_) | Self::Both { .. } => true,
        }
    }
}

/// Why no address of a host was reached.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    #[error("could not resolve `{host}`: {error}")]
    Resolve { host: String, error: io::Error },
    #[error("`{0}` does not resolve to an address")]
    NoAddress(String),
    /// In the order in which they failed.
    #[error("could not connect to {}", each(.0))]
    Connect(Vec<(SocketAddr, io::Error)>),
}

fn each(failures: &[(SocketAddr, io::Error)]) -> String {
    let texts = failures.iter().map(|(to, error)| format!("{to}: {error}"));
    texts.collect::<Vec<_>>().join(", nor to ")
}

#[derive(Debug, thiserror::Error)]
pub enum ProxyError {
    #[error(transparent)]
    Invalid(#[from] InvalidProxy),
    #[error("the proxy {address} of {variable} {fault}")]
    Failed {
        address: String,
        variable: &'static str,
        fault: ProxyFault,
    },
}

impl ProxyError {
    /// Whether another attempt may succeed soon.
    pub fn is_transient(&self) -> bool {
        let Self::Failed { fault, .. } = self else {
            return false;
        };
        match fault {
            ProxyFault::Unreachable(_) | ProxyFault::Silent | ProxyFault::Broken(_) => true,
            ProxyFault::Refused(status) => status.is_server_error(),
            ProxyFault::Tls(_) | ProxyFault::NoLogin | ProxyFault::WrongLogin => false,
        }
    }
}

/// What a proxy did.
#[derive(Debug, thiserror::Error)]
pub enum ProxyFault {
    #[error("is not reachable: {0}")]
    Unreachable(DialError),
    #[error("did not respond in time")]
    Silent,
    #[error("failed at TLS: {0}")]
    Tls(String),
    #[error("gave no valid response: {0}")]
    Broken(hyper::Error),
    #[error("needs a user and a password in its URL")]
    NoLogin,
    #[error("refused the user and the password in its URL")]
    WrongLogin,
    #[error("responded with {0}")]
    Refused(StatusCode),
}

/// A variable that names no usable proxy. Its value is not shown: which part of a malformed URL is
/// the password cannot be told.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidProxy {
    #[error(
        "{0} is not the URL of a proxy, such as http://user:password@host:3128; special characters \
         in a password need escapes such as %2F"
    )]
    Malformed(&'static str),
    #[error("{0} names a SOCKS proxy, which is not supported: only http:// and https:// are")]
    Socks(&'static str),
    #[error("{0} has a scheme that is not supported: only http:// and https:// are")]
    Scheme(&'static str),
    #[error("HTTP_PROXY is not used in a CGI program, where a request can set it")]
    Cgi,
}

//! Why a router has no route.

use super::backend::BackendError;
use super::middleware::MiddlewareError;
use super::options::OptionError;

/// The texts continue "router NAME: ".
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum RouterError {
    #[error(transparent)]
    Option(#[from] OptionError),
    #[error(transparent)]
    Backend(#[from] BackendError),
    #[error("{0}")]
    Rule(String),
    #[error("it may need a tag that is not supported")]
    Incomplete,
    #[error("there is no middleware {0}")]
    NoMiddleware(String),
    #[error("no tags have the middleware {0}: the operator's is {0}@file")]
    OnlyInFile(String),
    #[error("the tags of several services define the middleware {0} differently")]
    Disputed(String),
    #[error("middleware {name}: {reason}")]
    Middleware {
        name: String,
        reason: MiddlewareError,
    },
    #[error("it has too many middlewares")]
    TooManyMiddlewares,
    #[error("the only middlewares for TCP are inflightconn, and ipallowlist without ipstrategy")]
    NotForTcp,
    #[error("inflightconn is a middleware for TCP")]
    OnlyForTcp,
    #[error("{kind} {name}@file is not in the file that ingress.file names")]
    NotInFile { kind: &'static str, name: String },
    #[error("{0} is neither in the tags of a service nor in the file that ingress.file names")]
    Provider(String),
    #[error("no tags of its namespace have the service {0}")]
    NoService(String),
    #[error("it must name one of the services in the tags")]
    SeveralServices,
    #[error("without tls, clients name no host: use HostSNI(`*`)")]
    HostWithoutTls,
    #[error("a rule for all hosts needs entrypoints")]
    NoEntryPoints,
    #[error("{0}")]
    Fabio(&'static str),
}

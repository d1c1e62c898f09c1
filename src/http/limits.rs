//! Resource limits for clients: the settings `limits.http_*`.

use std::time::Duration;

/// A client that exceeds a limit gets an error response, if possible, and is disconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of connections from one address; 0: unlimited.
    pub conns_per_client: u32,
    /// The maximum number of connections.
    pub conns: u32,
    /// The timeout for receiving a request's header, from its first byte.
    pub header_timeout: Duration,
    /// The timeout for receiving a request's body.
    pub body_timeout: Duration,
    /// How long a client may stop reading its response; does not apply to streams.
    pub send_timeout: Duration,
    /// The maximum size of a request body, in bytes.
    pub body_max: u32,
    /// The maximum total size of the bodies of all requests in progress, in bytes. Further bodies
    /// wait. Also limits the responses that are not sent yet.
    pub bodies_max: u32,
    /// How long requests wait for memory.
    pub queue_timeout: Duration,
    /// How often an address may fail to sign in within a minute; 0: unlimited.
    pub sign_in_failures: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            conns_per_client: 100,
            conns: 16_384,
            header_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(30),
            send_timeout: Duration::from_secs(30),
            body_max: 8 << 20,
            bodies_max: 64 << 20,
            queue_timeout: Duration::from_secs(10),
            sign_in_failures: 60,
        }
    }
}

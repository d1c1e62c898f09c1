//! Reads and replies whose types are paired at compile time, on top of the enums that are sent.

use std::time::Duration;

use futures_util::FutureExt as _;

use tumen_model::Index;

use super::{Api, ApiError, Body, Query, QueryResponse, Read};

/// A [`Read`] whose result is a `T`. The constructors are in [`read`](super::read).
#[derive(Clone, Debug)]
#[must_use]
pub struct TypedRead<T> {
    read: Read,
    /// `None`: the body is another variant.
    decode: fn(Body) -> Option<T>,
}

impl<T> TypedRead<T> {
    pub(super) fn new(read: Read, decode: fn(Body) -> Option<T>) -> Self {
        Self { read, decode }
    }

    /// Performs the read with the options that `query` adds, such as [`Query::now`] or
    /// [`Query::stale`].
    pub fn send(
        self,
        api: &dyn Api,
        query: impl FnOnce(Read) -> Query,
    ) -> impl Future<Output = Result<Reply<T>, ApiError>> {
        self.send_with(move |read| api.read(query(read)))
    }

    /// Performs the read through `send`, which is untyped so that it is compiled once for all
    /// types of results.
    pub fn send_with<F, E>(
        self,
        send: impl FnOnce(Read) -> F,
    ) -> impl Future<Output = Result<Reply<T>, E>>
    where
        F: Future<Output = Result<QueryResponse, E>>,
        E: From<ApiError>,
    {
        let Self { read, decode } = self;
        send(read).map(move |response| Ok(Reply::decode(response?, decode)?))
    }
}

/// The response to a [`TypedRead`]: a [`QueryResponse`] with its body unwrapped.
#[derive(Clone, Debug, PartialEq)]
pub struct Reply<T> {
    /// The index of the last change of the result; never 0.
    pub index: Index,
    /// Whether the server that responded knows a leader.
    pub known_leader: bool,
    /// The time since its last contact with the leader; zero on the leader.
    pub last_contact: Duration,
    pub value: T,
}

impl<T> Reply<T> {
    fn decode(response: QueryResponse, decode: fn(Body) -> Option<T>) -> Result<Self, ApiError> {
        Ok(Self {
            index: response.index,
            known_leader: response.known_leader,
            last_contact: response.last_contact,
            value: decode(response.body).ok_or_else(|| mismatch(std::any::type_name::<T>()))?,
        })
    }

    /// Converts the value.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Reply<U> {
        Reply {
            index: self.index,
            known_leader: self.known_leader,
            last_contact: self.last_contact,
            value: convert(self.value),
        }
    }
}

/// The body of a response does not belong to the read, which is a bug of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the server sent a query result of the wrong type")]
pub struct MismatchedReply;

impl From<MismatchedReply> for ApiError {
    fn from(error: MismatchedReply) -> Self {
        Self::Unavailable(error.to_string())
    }
}

/// Logs a mismatch, without the body, which may contain secrets.
fn mismatch(expected: &str) -> MismatchedReply {
    tracing::error!(target: "rpc", expected, "query result has the wrong type");
    MismatchedReply
}

//! Tests the HTTP server over a real socket, with a fake cluster.

mod api;
mod connections;
mod consul;
mod fake;
mod limits;
mod pages;
mod reference;
mod unread;
mod variables;
mod wire;

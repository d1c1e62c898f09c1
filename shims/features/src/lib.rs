//! An empty crate that depends on every third-party crate of the workspace.
//!
//! Cargo enables the features that the selected packages need, so `cargo test -p A` and `-p B`
//! would build different variants of tokio or syn, and of all that depends on them. The tests of
//! every crate depend on this one, through `tumen-test-support`, and so all select the same.

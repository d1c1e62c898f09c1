//! The real environment, provided by the operating system.

#![allow(
    clippy::disallowed_methods,
    reason = "these are the wrappers that the rest of the program uses"
)]

mod alloc_fs;
mod clock;
mod cpu;
mod disk;
mod dual;
mod entropy;
mod files;
mod gpu;
mod host;
pub mod host_files;
mod keepalive;
mod memory_dir;
mod mounts;
mod net;
mod opened;
mod priority;
pub mod processes;
mod replace_file;
mod socket;
mod store;
mod threads;
mod tree;
mod user;

pub use alloc_fs::RealAllocFs;
pub use clock::RealClock;
pub use disk::RealDisk;
pub use entropy::RealEntropy;
pub use files::{original_file_limit, raise_file_limit, set_file_limit};
pub use host::{RealHost, interfaces, quick_facts};
pub use memory_dir::remove_tree;
pub use mounts::{MountEntry, own_mounts};
pub use net::{RealNet, listen_redirected};
pub use opened::Opened;
pub use priority::{
    raise_network_thread_priority, raise_priority, reset_priority, reset_thread_priority,
};
pub use store::{RealStore, RealStores};
pub use threads::{ThreadInfo, threads};
pub use user::become_user;

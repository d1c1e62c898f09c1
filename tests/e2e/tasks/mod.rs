//! Jobs of processes, and what their tasks are given: files, secrets, volumes and CPUs.

mod artifacts;
mod catalog;
mod cores;
mod files;
mod launches;
mod outgoing;
mod peers;
mod secrets;
mod sticky_disk;
mod volumes;

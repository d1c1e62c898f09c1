//! TLS between agents and for the API, with certificates that the program makes.

mod certificates;
mod cluster;
mod config_files;
mod interruptions;
mod regions;
mod rotation;
mod secrets;
mod secure;
mod upgrade;

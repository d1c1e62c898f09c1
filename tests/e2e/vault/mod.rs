//! Tasks that use Vault.

mod mocked;
mod program;
mod real;
mod restart;

/// The block with which an agent's tasks use the Vault at `address`.
fn config(address: &str, more: &str) -> String {
    format!("vault {{\n  enabled = true\n  address = \"{address}\"\n{more}}}\n")
}

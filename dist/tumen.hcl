# One agent that is server and client. For several machines: docs/guides/installation.md
data_dir  = "/var/lib/tumen"

# Only this machine reaches the agent. Before you bind other addresses, turn on TLS (docs/guides/security.md),
# or everybody who reaches them may run programs as root.
bind_addr = "127.0.0.1"

server {
  enabled          = true
  bootstrap_expect = 1
}

client {
  enabled = true
}

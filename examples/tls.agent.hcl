# Part of an agent's configuration: every port speaks TLS, and only those with a certificate of the
# CA in `ca_file` may connect. docs/guides/security.md says how to make these files.
tls {
  http = true
  rpc  = true

  # Certificates name the role of their agent: only servers may act as servers.
  verify_server_hostname = true
  # The commands and browsers need a certificate, too.
  verify_https_client = true

  ca_file   = "/etc/tumen.d/nomad-agent-ca.pem"
  cert_file = "/etc/tumen.d/global-server-nomad.pem" # on clients: global-client-nomad.pem
  key_file  = "/etc/tumen.d/global-server-nomad-key.pem"
}

client {
  options = { "driver.allowlist" = "mock_driver" }

  ingress {
    address = "127.0.0.1"
    file    = "{dir}dynamic.yml"

    tcp {
      db = {port db}
    }

    entry_point "web" {
      address    = "127.0.0.1:{port web}"
      as_default = true
    }

    entry_point "websecure" {
      address    = "127.0.0.1:{port websecure}"
      as_default = true
      tls        = true
    }

    entry_point "lan" {
      address         = "127.0.0.1:{port lan}"
      trusted_proxies = ["127.0.0.9"]
    }

    entry_point "lansecure" {
      address = "127.0.0.1:{port lansecure}"
      tls     = true
    }

    entry_point "balanced" {
      address        = "127.0.0.1:{port balanced}"
      proxy_protocol = ["127.0.0.9"]
    }

    entry_point "mq" {
      address = "127.0.0.1:{port mq}"
    }

    entry_point "dns" {
      address = "127.0.0.1:{port dns}/udp"
    }
  }
}

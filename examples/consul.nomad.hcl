# A job written for Consul and Vault. It runs without them: docs/guides/from-consul-and-vault.md
job "sessions" {
  group "redis" {
    network {
      port "db" {
        to = 6379
      }
    }

    service {
      name                = "sessions"
      provider            = "consul" # registered in the cluster's own catalog
      port                = "db"
      tags                = ["cache"]
      enable_tag_override = true

      check {
        type                     = "tcp"
        interval                 = "10s"
        timeout                  = "2s"
        failures_before_critical = 2
      }
    }

    task "redis" {
      driver = "docker"

      vault {
        policies = ["sessions"]
      }

      config {
        image = "redis:7"
        ports = ["db"]
      }

      resources {
        cpu    = 200
        memory = 64
      }
    }
  }
}

# A task reaches a service through the mesh by its name alone: there is no upstreams block.
# The agent needs root and nftables.
job "transparent" {
  group "cache" {
    network {
      mode = "bridge"
    }

    service {
      name = "cache"
      port = "6379"

      connect {
        sidecar_service {
          proxy {
            transparent_proxy {}
          }
        }
      }

      check {
        type         = "tcp"
        address_mode = "alloc"
        interval     = "2s"
        timeout      = "1s"
      }
    }

    task "redis" {
      driver = "docker"

      config {
        image = "redis:7"
      }
    }
  }

  group "visitor" {
    network {
      mode = "bridge"
    }

    service {
      name = "visitor"

      connect {
        sidecar_service {
          proxy {
            transparent_proxy {}
          }
        }
      }
    }

    task "visit" {
      driver      = "docker"
      kill_signal = "SIGKILL"

      config {
        image      = "redis:7"
        entrypoint = ["sh", "-c"]
        args       = ["while sleep 1; do redis-cli -h cache.virtual.consul incr visits; done"]
      }
    }
  }
}

# A web server for Traefik and Prometheus to find.
job "site" {
  group "site" {
    count = 1

    update {
      min_healthy_time = "10ms"
    }

    # Traefik keeps a route without instances only for a group with this block.
    scaling {
      min = 0
      max = 1
    }

    network {
      port "http" {}
    }

    service {
      name     = "site"
      port     = "http"
      provider = "nomad"
      tags     = ["traefik.enable=true", "traefik.http.routers.site.rule=Host(`site.test`)"]
    }

    service {
      name     = "untagged"
      port     = "http"
      provider = "nomad"
    }

    task "serve" {
      driver = "raw_exec"

      template {
        destination = "local/metrics"
        data        = "site_visitors 7\n"
      }

      config {
        command = "python3"
        args    = ["-m", "http.server", "-d", "${NOMAD_TASK_DIR}", "-b", "${NOMAD_IP_http}", "${NOMAD_PORT_http}"]
      }
    }
  }
}

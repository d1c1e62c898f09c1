job "web" {
  meta {
    team = "shop"
  }

  group "web" {
    update {
      health_check = "manual"
      canary       = 1
    }

    scaling {
      max = 5
    }

    network {
      port "http" {}
    }

    service {
      name     = "web"
      port     = "http"
      provider = "nomad"

      check {
        type     = "tcp"
        interval = "10s"
        timeout  = "1s"
      }
    }

    task "web" {
      driver = "raw_exec"

      config {
        command = "/bin/sh"
        args    = ["-c", "echo hello | tee local/out; exec sleep 600"]
      }

      action "greet" {
        command = "echo"
        args    = ["good day"]
      }
    }
  }
}

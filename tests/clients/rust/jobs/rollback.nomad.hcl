variable "min_healthy_time" {}

job "rollback" {
  update {
    auto_revert      = true
    min_healthy_time = var.min_healthy_time
  }

  group "sleep" {
    task "sleep" {
      driver = "raw_exec"

      # Another value replaces the allocation.
      env {
        VERSION = var.min_healthy_time
      }

      config {
        command = "sleep"
        args    = ["600"]
      }
    }
  }
}

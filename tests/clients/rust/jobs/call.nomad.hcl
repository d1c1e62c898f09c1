job "call" {
  type = "batch"

  parameterized {
    meta_required = ["status"]
  }

  group "exit" {
    restart {
      attempts = 0
    }

    reschedule {
      attempts = 0
    }

    task "exit" {
      driver = "raw_exec"

      config {
        command = "/bin/sh"
        args    = ["-c", "exit $NOMAD_META_status"]
      }
    }
  }
}

variable "program" {}

job "inside" {
  type = "batch"

  group "read" {
    task "read" {
      driver = "raw_exec"

      identity {
        file = true
      }

      config {
        command = var.program
        args    = ["task"]
      }
    }
  }
}

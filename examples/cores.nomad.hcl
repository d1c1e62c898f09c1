# A task that has one CPU core for itself. No other task with cores gets the same one meanwhile.
job "cores" {
  type = "batch"

  group "measure" {
    task "measure" {
      driver = "raw_exec"

      config {
        command = "/bin/sh"
        args    = ["-c", "echo core $NOMAD_CPU_CORES, $(nproc) in all"]
      }

      resources {
        cores  = 1 # instead of cpu
        memory = 32
      }
    }
  }
}

# A job whose allocation always returns to the same volume, and so to the same node. It needs a host
# volume with the name `example`, to which the user `nobody` can write:
#
#   tumen volume init
#   sed -i 's/"0755"/"0777"/' volume.nomad.hcl
#   tumen volume create volume.nomad.hcl

job "ledger" {
  group "ledger" {
    volume "data" {
      type   = "host"
      source = "example"
      sticky = true
    }

    task "write" {
      driver = "exec"

      config {
        command = "/bin/sh"
        args    = ["-c", "date >> /data/starts; exec sleep 1000000"]
      }

      volume_mount {
        volume      = "data"
        destination = "/data"
      }
    }
  }
}

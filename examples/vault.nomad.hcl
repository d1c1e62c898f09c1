# Reads a password from Vault. The agents need the block of vault.agent.hcl, and Vault the settings
# that docs/guides/vault.md describes.
job "vault" {
  type = "batch"

  group "report" {
    task "report" {
      driver = "raw_exec"

      # Logs in with the identity of the task. Its token is in VAULT_TOKEN and secrets/vault_token.
      vault {
        role = "app"
      }

      # A new file, and a restart of the task, follow a change of the password.
      template {
        destination = "secrets/db.env"
        env         = true
        data        = <<-END
          {{ with secret "secret/db" }}PGPASSWORD={{ .Data.data.password }}{{ end }}
        END
      }

      config {
        command = "/bin/sh"
        args    = ["-c", "echo the password has $${#PGPASSWORD} characters"]
      }

      resources {
        cpu    = 50
        memory = 32
      }
    }
  }
}

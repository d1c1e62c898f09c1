//! What Consul's functions find besides the services of a job's own namespace.

use crate::harness::Agent;

const JOB: &str = r#"
job "finder" {
  type = "batch"
  group "app" {
    task "app" {
      driver = "raw_exec"
      template {
        destination = "local/found"
        data        = <<-EOF
          {{ range service "http.control" }}{{ .Address }}:{{ .Port }} {{ end -}}
          {{ range service "blue.nomad-client" }}{{ .Address }}:{{ .Port }} {{ end -}}
          {{ range services }}{{ .Name }} {{ end }}{{ len nomadServices }}
        EOF
      }
      config {
        command = "/bin/cat"
        args    = ["local/found"]
      }
    }
  }
}"#;

#[test]
fn templates_find_the_agents_as_they_are_configured() {
    let agent = Agent::dev("consul {\n server_service_name = \"control\"\n tags = [\"blue\"]\n}");
    agent.submit(JOB);
    let expected = format!("{0} {0} control nomad-client 0", agent.http);
    assert_eq!(agent.output("finder").trim(), expected);
}

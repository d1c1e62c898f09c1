//! The jobs of the soak. All names differ from round to round, so that whatever is kept by name grows.

use serde_json::{Value, json};

use super::testnet::CLIENTS;
use crate::docker::Docker;

const SECOND: u64 = 1_000_000_000;

/// The task that serves the file of its template, and writes a line each second.
pub(super) const TASK: &str = "web";
pub(super) const LOG_LINE: &str = "tick";

/// A service job with an instance on each client.
pub(super) struct Service {
    pub(super) id: String,
    driver: &'static str,
    /// Whether it is a group in a bridge network, with a second task. The others have a route.
    pub(super) is_bridged: bool,
    change_mode: &'static str,
    image: String,
}

/// The drivers of the soak.
pub(super) fn drivers(docker: Option<&Docker>) -> Vec<&'static str> {
    let all = ["raw_exec", "exec"].into_iter();
    all.chain(docker.map(|_| "docker")).collect()
}

impl Service {
    pub(super) fn all(round: usize, docker: Option<&Docker>) -> Vec<Self> {
        let service = |name: &str, driver, is_bridged, change_mode| Self {
            id: format!("{name}-{round}"),
            driver,
            is_bridged,
            change_mode,
            image: docker.map(Docker::image).unwrap_or_default().to_owned(),
        };
        let mut all = vec![
            service("raw", "raw_exec", false, "restart"),
            service("exec", "exec", false, "signal"),
            service("bridge", docker.map_or("exec", |_| "docker"), true, "noop"),
        ];
        all.extend(docker.map(|_| service("docker", "docker", false, "signal")));
        all
    }

    pub(super) fn host(&self) -> String {
        format!("{}.test", self.id)
    }

    pub(super) fn variable(&self) -> String {
        format!("nomad/jobs/{}", self.id)
    }

    /// Whether a task with this state has done what a changed template asks of it.
    pub(super) fn has_reacted(&self, state: &Value) -> bool {
        let events = state["Events"].as_array().into_iter().flatten();
        let names_template = |event: &&Value| event.to_string().contains("Template");
        let mut since = events.skip_while(|event| !names_template(event));
        match self.change_mode {
            "restart" => since.any(|event| event["Type"] == "Started"),
            "signal" => since.next().is_some(),
            _ => true,
        }
    }

    /// Each version replaces the allocations of the one before.
    pub(super) fn job(&self, version: u64) -> Value {
        let has_own_network = self.is_bridged || self.driver == "docker";
        let listen = if has_own_network {
            "$NOMAD_PORT_http"
        } else {
            "$NOMAD_ADDR_http"
        };
        // It ends by itself if the benchmark is killed.
        let script = format!(
            "busybox httpd -f -p {listen} -h $NOMAD_TASK_DIR & server=$!; trap : USR1; \
             trap 'kill $server; exit 0' INT TERM; \
             for n in $(busybox seq 600); do echo {LOG_LINE}; busybox sleep 1; done; kill $server"
        );
        let mut web = task(TASK, self.driver, &self.image, &script);
        web["Env"] = json!({ "VERSION": version.to_string() });
        let variable = self.variable();
        web["Templates"] = json!([{
            "EmbeddedTmpl": format!("{{{{ with nomadVar {variable:?} }}}}{{{{ .value }}}}{{{{ end }}}}"),
            "DestPath": "local/index.html",
            "ChangeMode": self.change_mode,
            "ChangeSignal": if self.change_mode == "signal" { "SIGUSR1" } else { "" },
            "Splay": 0,
        }]);
        let mut group = json!({
            "Name": "group",
            "Count": CLIENTS,
            "Constraints": [{ "Operand": "distinct_hosts", "RTarget": "true" }],
            "Update": { "MaxParallel": CLIENTS, "MinHealthyTime": SECOND },
            "Networks": [{ "DynamicPorts": [{ "Label": "http" }] }],
        });
        if self.is_bridged {
            group["Networks"][0]["Mode"] = json!("bridge");
            group["Tasks"] = json!([web, task("side", "exec", "", "exec busybox sleep 600")]);
        } else {
            if self.driver == "docker" {
                web["Config"]["ports"] = json!(["http"]);
            }
            let rule = format!(
                "traefik.http.routers.{}.rule=Host(`{}`)",
                self.id,
                self.host()
            );
            group["Services"] = json!([{
                "Name": self.id, "Provider": "nomad", "PortLabel": "http", "Tags": [rule],
                "Checks": [{ "Type": "http", "Path": "/", "Interval": 2 * SECOND, "Timeout": 2 * SECOND }],
            }]);
            group["Tasks"] = json!([web]);
        }
        json!({ "Job": { "ID": self.id, "Type": "service", "TaskGroups": [group] } })
    }
}

/// A parameterized job whose payload is its exit code.
pub(super) fn batch(id: &str, driver: &str, docker: Option<&Docker>) -> Value {
    let image = docker.map(Docker::image).unwrap_or_default();
    let mut task = task(
        TASK,
        driver,
        image,
        "exit $(busybox cat $NOMAD_TASK_DIR/code)",
    );
    task["DispatchPayload"] = json!({ "File": "code" });
    json!({ "Job": {
        "ID": id, "Type": "batch", "ParameterizedJob": { "Payload": "required" },
        "TaskGroups": [{
            "Name": "group", "Tasks": [task],
            "RestartPolicy": { "Attempts": 0, "Mode": "fail" },
            "ReschedulePolicy": { "Attempts": 0, "Unlimited": false },
        }],
    }})
}

/// A job of about `bytes` on each client. Its versions are updated in place.
pub(super) fn large(id: &str, bytes: usize, version: usize) -> Value {
    let mut task = task(TASK, "raw_exec", "", "exec busybox sleep 1200");
    task["Templates"] = json!([{ "EmbeddedTmpl": "x".repeat(bytes), "DestPath": "local/large" }]);
    json!({ "Job": {
        "ID": id, "Type": "service", "Priority": 50 + version % 2,
        "TaskGroups": [{
            "Name": "group", "Count": CLIENTS, "Tasks": [task],
            "Constraints": [{ "Operand": "distinct_hosts", "RTarget": "true" }],
            "Update": { "MaxParallel": 0 },
        }],
    }})
}

fn task(name: &str, driver: &str, image: &str, script: &str) -> Value {
    let mut config = json!({ "command": "/bin/sh", "args": ["-c", script] });
    if driver == "docker" {
        config["image"] = json!(image);
    }
    json!({
        "Name": name, "Driver": driver, "Config": config,
        "Resources": { "CPU": 50, "MemoryMB": 64 },
    })
}

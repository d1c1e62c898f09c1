//! A user who is signed in works with the pages alone.

use serde_json::json;

use crate::ENTER;
use crate::driver::Browser;
use crate::secured_agent::Agent;

const JOB: &str = r#"job "notes" {
  task "notes" {
    driver = "raw_exec"
    config {
      command = "/bin/sh"
      args    = ["-c", "exec sleep 600"]
    }
    restart {
      attempts = 0
    }
    action "greet" {
      command = "echo"
      args    = ["good day"]
    }
  }
}
"#;

impl Browser {
    /// Waits for a link or button with this text, and clicks it.
    fn click(&self, text: &str) {
        let all = "[...document.querySelectorAll('main :is(a, button, summary)')]";
        let found = format!("{all}.find((e) => e.innerText === {})", json!(text));
        self.until(&format!("document.readyState === 'complete' && !!{found}"));
        self.eval(&format!("{found}.click()"));
    }

    fn fill(&self, name: &str, text: &str) {
        let field = format!("document.getElementsByName({})[0]", json!(name));
        self.until(&format!("document.readyState === 'complete' && !!{field}"));
        let event = "new Event('input', { bubbles: true })";
        self.eval(&format!(
            "({field}.value = {}, {field}.dispatchEvent({event}))",
            json!(text)
        ));
    }

    fn shows(&self, pattern: &str) {
        self.until(&format!(
            "/{pattern}/.test(document.querySelector('main')?.innerText)"
        ));
    }

    fn sign_in(&self, agent: &Agent, secret: &str) {
        self.go(&format!("{}/ui/sign-in", agent.address));
        self.eval("document.querySelector('input[type=password]').focus()");
        self.keys(&format!("{}{ENTER}", secret.trim()));
        self.until("location.pathname === '/ui/'");
    }

    /// The status and the body of a download.
    fn download(&self, address: &str) -> serde_json::Value {
        self.eval(&format!(
            "fetch({address}).then(async (r) => [r.status, await r.text()])"
        ))
    }
}

fn start() -> Option<(Agent, Browser)> {
    let (browser, agent) = (Browser::start()?, Agent::with_access_control());
    browser.sign_in(
        &agent,
        &agent.ok(&["acl", "token", "self", "-t={{.SecretID}}"]),
    );
    Some((agent, browser))
}

#[test]
fn a_job_is_run_broken_understood_and_repaired() {
    let Some((agent, browser)) = start() else {
        return;
    };
    let run = |text: &str| {
        browser.fill("text", text);
        browser.click("Plan");
        browser.click("Run");
    };
    browser.go(&format!("{}/ui/run", agent.address));
    browser.fill("text", &JOB.replace("driver", "drivr"));
    browser.click("Line 3");
    assert_eq!(
        browser.eval("getSelection().toString().trim()"),
        "drivr = \"raw_exec\""
    );
    run(JOB);
    agent.alloc("notes", "running");

    browser.click("Edit");
    browser.until(&format!(
        "document.getElementById('job')?.value === {}",
        json!(JOB)
    ));
    run(&JOB.replace("exec sleep", "exec slep"));
    browser.shows("slep: not found");

    browser.click("Versions");
    browser.shows(r"exec sleep 600\s+exec slep 600");
    browser.click("Revert…");
    browser.click("Revert");
    assert_eq!(agent.alloc("notes", "running")["JobVersion"], 2);
    browser.shows(r"Memory [1-9].*, peak");
}

#[test]
fn terminal_and_files_need_their_rights() {
    let Some((agent, browser)) = start() else {
        return;
    };
    agent.submit(JOB, &[]);
    let alloc = agent.alloc("notes", "running");
    let open = |noun: &str| {
        browser.go(&format!(
            "{}/ui/{noun}/{}",
            agent.address,
            alloc["ID"].as_str().unwrap()
        ))
    };
    open("terminal");
    browser.click("Run greet in notes");
    browser.shows("good day");
    browser.shows("exit code 0");
    browser.click("Shell in notes");
    browser.shows("Connected");
    browser.keys(&format!(
        "echo \"<b>$((6 * 7))ü\" | tee 'local/a&b'; exit 3{ENTER}"
    ));
    browser.shows("<b>42ü");
    browser.shows("exit code 3");
    for link in ["Files", "notes/", "local/"] {
        browser.click(link);
    }
    browser.shows("a&b");
    let file = browser
        .eval("document.querySelector('a[download]').href")
        .to_string();
    assert_eq!(browser.download(&file), json!([200, "<b>42ü\n"]));
    open("allocations");
    assert_eq!(
        browser.download("document.querySelector('a[href*=\"fs/logs\"]').href")[0],
        200
    );
    assert_eq!(browser.download("'/ui/v1/jobs'")[0], 404);

    let own = agent.ok(&["acl", "token", "self", "-t={{.SecretID}}"]);
    std::fs::write(agent.path("token"), own).unwrap();
    let reader = agent.shell(
        "export NOMAD_TOKEN=$(cat token)
         printf 'namespace \"default\" { policy = \"read\" }\\nnode { policy = \"read\" }' |
           tumen acl policy apply reader - >/dev/null
         tumen acl token create -policy=reader -t '{{.SecretID}}'",
    );
    browser.sign_in(&agent, &reader);
    assert_eq!(browser.download(&file)[0], 403);
    open("files");
    assert_eq!(browser.download("location.href")[0], 403);
    open("terminal");
    browser.click("Shell in notes");
    browser.shows("Permission denied");
}

#[test]
fn values_and_secrets_are_hidden_until_asked_for() {
    let Some((agent, browser)) = start() else {
        return;
    };
    let contains = |text: &str| {
        browser.eval(&format!(
            "document.body.innerHTML.includes({})",
            json!(text)
        ))
    };
    browser.go(&format!("{}/ui/variables", agent.address));
    browser.click("Create…");
    for (name, text) in [
        ("name", "shop/db"),
        ("key", "pin"),
        ("/Items/{key}", "987654321"),
    ] {
        browser.fill(name, text);
    }
    browser.click("Create");
    browser.click("shop/db");
    browser.shows(r"pin\s+hidden");
    assert_eq!(contains("987654321"), false);
    browser.click("Show and edit values");
    browser.click("Set an item…");
    browser.fill("key", "a/b");
    browser.fill("/Items/{key}", "<i>");
    browser.click("Set an item");
    browser.shows("<i>");
    assert_eq!(
        agent.api("/v1/var/shop/db")["Items"],
        json!({"a/b": "<i>", "pin": "987654321"})
    );

    browser.go(&format!("{}/ui/tokens", agent.address));
    browser.shows("management");
    assert_eq!(
        contains(
            agent.api("/v1/acl/token/self")["SecretID"]
                .as_str()
                .unwrap()
        ),
        false
    );
}

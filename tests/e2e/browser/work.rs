//! A user who is signed in works with the pages alone.

use serde_json::json;
use tumen_test_support::require;

use super::ENTER;
use super::user::signed_in;

const JOB: &str = r#"job "notes" {
  task "notes" {
    driver = "raw_exec"
    config {
      command = "/bin/sh"
      args    = ["-c", "echo ready for notes; exec sleep 600"]
    }
    resources {
      memory = 32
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

/// After signing in, the user only clicks and types, and learns everything from the pages.
#[test]
fn a_job_is_run_broken_understood_and_repaired() {
    require!(Chromium);
    let (_agent, browser) = signed_in();
    let edit = |from: &str, to: &str| {
        browser.click("Edit");
        browser.shows("Edit notes");
        let text = browser.eval("document.getElementById('job').value");
        assert!(text.as_str().unwrap().contains(from), "{text}");
        browser.fill("text", &text.as_str().unwrap().replace(from, to));
        browser.click("Plan");
    };
    browser.click("Jobs");
    browser.click("Run a job");
    browser.fill("text", &JOB.replace("driver", "drivr"));
    browser.until("document.querySelector('#numbers .bad')?.textContent === '3'");
    browser.click("Line 3");
    assert_eq!(
        browser.eval("getSelection().toString().trim()"),
        "drivr = \"raw_exec\""
    );
    browser.check_state("editor", Some("light"));
    browser.fill("text", JOB);
    browser.click("Plan");
    browser.shows("notes: 1 to create");
    browser.click("Run");
    browser.shows("1 of 1");
    browser.click("Logs");
    browser.shows("ready for notes");

    // The plan warns of one mistake.
    edit("memory = 32", "memory = 9000000");
    browser.shows(r"would get no node[^]*memory");
    browser.shows("The only node cannot take another instance");
    browser.check_state("plan", Some("dark"));
    browser.click("notes");

    // It cannot know of another.
    edit("exec sleep", "exec slep");
    browser.shows("1 to replace");
    browser.click("Run");
    browser.shows("slep: not found");
    browser.check_state("broken", None);
    browser.click("Logs");
    browser.fill("q", "NOT FOUND");
    browser.click("Search");
    browser.until("document.querySelector('.lines mark')?.textContent === 'not found'");
    browser.click("Versions");
    browser.shows(r"exec sleep 600\s+.*exec slep 600");
    browser.click("Compare");
    browser.until("/slep/.test(document.querySelector('mark.added')?.textContent)");
    browser.check_state("versions", Some("dark"));

    browser.click("Revert…");
    browser.shows("replaces version 1 of notes by version 0");
    browser.confirm("Revert");
    browser.until("/running.*\\s2\\s/.test(document.querySelector('tr[id^=alloc-]')?.innerText.replaceAll('\\n', ' '))");
    browser.shows(r"Memory [1-9].*, peak");
    // A version that was made by reverting has a file, too.
    edit("exec sleep", "exec sleep");
    browser.shows("same as the one in the cluster");

    browser.click("notes");
    browser.click("Stop…");
    browser.shows("ends the running instance of notes");
    browser.confirm("Stop");
    browser.click("Purge…");
    browser.confirm("Purge");
    browser.shows("No jobs yet");
}

#[test]
fn terminal_and_files_need_their_rights() {
    require!(Chromium);
    let (agent, browser) = signed_in();
    agent.submit(JOB);
    let alloc = agent.alloc("notes", "running");
    let open = |noun: &str| {
        browser.go(&format!(
            "{}/ui/{noun}/{}",
            agent.address,
            alloc["ID"].as_str().unwrap()
        ))
    };
    browser.go(&format!("{}/ui/jobs/notes", agent.address));
    browser.click("Run greet");
    browser.shows(r"good day\s+Ended with exit code 0");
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

    let reader = agent.shell(
        "printf 'namespace \"default\" { policy = \"read\" }\\nnode { policy = \"read\" }' |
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
    require!(Chromium);
    let (agent, browser) = signed_in();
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
    let command = browser.command();
    browser.confirm("Set an item");
    browser.shows("<i>");
    assert_eq!(
        agent.api("/v1/var/shop/db")["Items"],
        json!({"a/b": "<i>", "pin": "987654321"})
    );

    let command = command.replace("<i>", "<b>");
    agent.shell(&command);
    assert_eq!(
        agent.api("/v1/var/shop/db")["Items"],
        json!({"a/b": "<b>", "pin": "987654321"})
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

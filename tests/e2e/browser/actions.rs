//! The buttons of the pages, and the commands that they show.

use serde_json::{Value, json};
use tumen_test_support::require;

use super::ESCAPE;
use super::driver::Browser;
use super::user::signed_in;
use crate::harness::http::encoded;
use crate::harness::{Agent, eventually};

const SERVICE: &str = r#"job "shop" {
  group "web" {
    count = 2
    update {
      canary           = 1
      min_healthy_time = "10ms"
    }
    task "server" {
      driver = "raw_exec"
      config {
        command = "sleep"
        args    = ["600"]
      }
      resources {
        memory = 16
      }
    }
  }
}
"#;

/// Its name means something to shells and to browsers.
const PARAMETERIZED: &str = r#"job "-it's;<i>" {
  type = "batch"
  parameterized {
    payload       = "required"
    meta_required = ["in/put"]
    meta_optional = ["size"]
  }
  meta {
    size = "small"
  }
  task "convert" {
    driver = "raw_exec"
    config {
      command = "true"
    }
  }
}
"#;

fn open(agent: &Agent, browser: &Browser, page: &str) {
    browser.go(&format!("{}/ui/{page}", agent.address));
}

fn list(agent: &Agent, path: &str) -> Vec<Value> {
    agent.api(path).as_array().unwrap().clone()
}

#[test]
fn a_job_is_restarted_promoted_and_drained() {
    require!(Chromium);
    let (agent, browser) = signed_in();
    agent.submit(SERVICE);
    open(&agent, &browser, "jobs/shop");
    browser.shows("successful");
    browser.click("Restart…");
    browser.shows("ends the tasks of 2 running instances of shop");
    assert_eq!(browser.command(), "tumen job restart shop");
    browser.click("Copy");
    browser.shows("Copied");
    browser.keys(ESCAPE);
    assert_eq!(
        browser.eval("[document.activeElement.innerText, !document.querySelector('[open]')]"),
        json!(["Restart…", true])
    );
    browser.click("Restart…");
    browser.confirm("Restart");
    assert_eq!(
        browser.eval("document.getElementById('done').checkVisibility()"),
        true
    );
    eventually("both instances have restarted", || {
        let allocs = list(&agent, "/v1/job/shop/allocations");
        allocs
            .iter()
            .all(|a| a["TaskStates"]["server"]["Restarts"] == 1)
            .then_some(())
    });

    // An open form stays what it is when other buttons appear before it.
    browser.click("Stop…");
    agent.submit(&SERVICE.replace("600", "601"));
    browser.shows("Revert…");
    assert_eq!(browser.command(), "tumen job stop shop");
    browser.keys(ESCAPE);
    browser.until("/^1 of 2/.test(document.querySelector('#progress-web td').innerText)");
    browser.confirm("Promote");
    browser.shows("1 of 1, promoted");

    // Without another client, the allocations wait for the deadline.
    let node = &agent.api("/v1/nodes")[0];
    open(
        &agent,
        &browser,
        &format!("clients/{}", node["ID"].as_str().unwrap()),
    );
    browser.click("Drain…");
    browser.shows(r"This ends \d allocations? on .* \(shop\)");
    browser.fill("/DrainSpec/Deadline", "10m");
    assert!(
        browser
            .command()
            .starts_with("tumen node drain -enable -deadline=10m ")
    );
    browser.confirm("Drain");
    browser.shows(r"\d of \d allocations ended\s+Still here\s+shop");
    browser.check_state("drain", None);
    let node = agent.api(&format!("/v1/node/{}", node["ID"].as_str().unwrap()));
    assert_eq!(node["DrainStrategy"]["Deadline"], 600_000_000_000_u64);
}

#[test]
fn a_dispatch_form_and_its_command_do_the_same() {
    require!(Chromium);
    let (agent, browser) = signed_in();
    agent.submit(PARAMETERIZED);
    open(&agent, &browser, "jobs");
    browser.click("-it's;<i>");
    browser.click("Dispatch…");
    browser.fill("/Meta/in~1put", "$(a) 'b'");
    browser.fill("/Payload", "one\ntwo");
    browser.check_state("dispatch", None);
    let command = browser.command();
    browser.confirm("Dispatch");
    agent.shell(&command);
    let mut children = list(&agent, "/v1/jobs");
    children.retain(|job| job["ParentID"] == "-it's;<i>");
    assert_eq!(children.len(), 2);
    for child in children {
        let id = encoded(child["ID"].as_str().unwrap());
        let child = agent.api(&format!("/v1/job/{id}"));
        assert_eq!(
            child["Meta"],
            json!({"in/put": "$(a) 'b'", "size": "small"})
        );
        assert_eq!(child["Payload"], "b25lCnR3bw==");
    }
}

#[test]
fn namespaces_volumes_and_tokens_are_created() {
    require!(Chromium);
    let (agent, browser) = signed_in();
    let create_namespace = |description: &str| {
        open(&agent, &browser, "namespaces");
        browser.click("Create…");
        browser.fill("/Name", "team");
        browser.fill("/Description", description);
        browser.confirm("Create");
    };
    create_namespace("first");
    create_namespace("second");
    browser.shows("team exists already");
    assert_eq!(agent.api("/v1/namespace/team")["Description"], "first");

    open(&agent, &browser, "volumes");
    browser.click("Create…");
    browser.fill("/Volume/Namespace", "team");
    browser.fill("/Volume/Name", "by-command");
    agent.shell(&browser.command());
    browser.shows("host_volumes");
    browser.fill("/Volume/Name", "by-page");
    browser.confirm("Create");
    assert_eq!(
        list(&agent, "/v1/volumes?type=host&namespace=team").len(),
        2
    );

    agent.shell("echo 'node { policy = \"read\" }' | tumen acl policy apply nodes -");
    open(&agent, &browser, "tokens");
    browser.click("Create…");
    browser.fill("/Name", "<ci>");
    browser.fill("/ExpirationTTL", "8h");
    browser.click("nodes");
    assert_eq!(
        browser.command(),
        "tumen acl token create -name='<ci>' -type=client -policy=nodes -ttl=8h"
    );
    browser.check_state("token-form", Some("light"));
    browser.confirm("Create");
    browser.check_state("token", None);
    let secret = browser.eval("document.querySelector('#secret code').textContent");
    let token = agent.shell(&format!(
        "NOMAD_TOKEN={secret} tumen operator api /v1/acl/token/self"
    ));
    let token: Value = serde_json::from_str(&token).unwrap();
    assert_eq!(
        (&token["Name"], &token["Policies"]),
        (&json!("<ci>"), &json!(["nodes"]))
    );
    browser.eval("location.reload()");
    browser.shows(r"<ci>.*nodes.*7h59m");
    assert_eq!(
        browser.eval(&format!("document.body.innerHTML.includes({secret})")),
        false
    );
    assert_eq!(list(&agent, "/v1/acl/tokens").len(), 2);
}

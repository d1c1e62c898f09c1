//! The logs of all instances of a job on one page.

use serde_json::{Value, json};
use tumen_test_support::require;

use super::driver::Browser;
use super::user::signed_in;
use crate::harness::eventually;

/// The instances write past times in turns, a line without a time, and then what is sent to them.
const JOB: &str = r#"job "shop" {
  group "web" {
    count = 2
    task "server" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args = ["-c", <<-SCRIPT
          trap 'echo reloaded the settings' HUP
          for order in 1 3 5; do
            order=$((order + NOMAD_ALLOC_INDEX))
            echo "$(date -u +%FT%TZ -d @$((START + order))) accepted order $order"
          done
          echo 'the cache is <b>cold</b>' >&2
          while true; do sleep 600 & wait; done
          SCRIPT
        ]
      }
      env {
        START = "@START@"
      }
      resources {
        memory = 16
      }
    }
  }
}
"#;

/// The numbers of the orders on the page, in their order.
fn orders(browser: &Browser) -> Value {
    browser.eval(r"[...document.querySelector('.lines').innerText.matchAll(/order (\d)/g)].map((m) => m[1]).join('')")
}

#[test]
fn logs_of_instances_are_interleaved_searched_and_followed() {
    require!(Chromium);
    let (agent, browser) = signed_in();
    let start = jiff::Timestamp::now().as_second() - 7;
    agent.submit(&JOB.replace("@START@", &start.to_string()));
    let page = format!("{}/ui/logs/shop@default", agent.address);
    let count = |pattern: &str, count: usize| {
        let lines = "document.querySelector('.lines').innerText";
        browser.until(&format!("{lines}.match(/{pattern}/g)?.length === {count}"));
    };
    browser.go(&page);
    count("<b>cold", 2);
    count("accepted", 6);

    // Lines that exist, read as without the script.
    let open = |query: &str| browser.go(&format!("{page}?{query}"));
    let scripts = |on: bool| {
        browser.devtools(
            "Emulation.setScriptExecutionDisabled",
            json!({"value": !on}),
        );
    };
    let time = |after: i64| {
        jiff::Timestamp::from_second(start + after)
            .unwrap()
            .strftime("%T")
    };
    scripts(false);
    open("");
    assert_eq!(orders(&browser), "123456");
    count(r"≤\d\d:\d\d:\d\d", 2);
    open(&format!("since={}&until={}", time(2), time(4)));
    assert_eq!(orders(&browser), "234");
    open("q=ORDER+5");
    assert_eq!(orders(&browser), "5");
    open("log=stderr");
    assert_eq!(orders(&browser), "");
    open("since=soon");
    browser.shows("“soon” is not a time");
    scripts(true);

    // New lines, and new instances.
    open("");
    browser.until("document.getElementById('live').className === 'live'");
    let alloc = agent.alloc("shop", "running");
    agent.ok(&["alloc", "signal", "-s=HUP", alloc["ID"].as_str().unwrap()]);
    browser.shows(r"≈\d\d:\d\d:\d\d\s+\w+ web\[\d\]\s+reloaded");
    browser.check_state("logs", Some("dark"));
    eventually("the job is deployed", || {
        (agent.api("/v1/job/shop/deployment")["Status"] == "successful").then_some(())
    });
    agent.ok(&["job", "scale", "-detach", "shop", "3"]);
    count("accepted", 9);
    count(r"≈[\d:]+\s+\S+ \S+\s+reloaded", 1);

    let reader = agent.shell(
        r#"echo 'namespace "default" { policy = "read" }' | tumen acl policy apply reader - >/dev/null
           tumen acl token create -policy=reader -t '{{.SecretID}}'"#,
    );
    browser.sign_in(&agent, &reader);
    assert_eq!(browser.download("'/ui/jobs/shop'")[0], 200);
    assert_eq!(browser.download("'/ui/logs/shop'")[0], 403);
}

//! Tests the pages in a real browser: colour schemes, narrow screens, live updates and keyboard
//! shortcuts.
//!
//! With `TUMEN_PICTURES=<folder>` the tests save screenshots there.

mod actions;
mod driver;
mod logs;
mod origins;
mod sample;
mod single_sign_on;
mod user;
mod work;

use serde_json::json;
use tumen_test_support::require;

use crate::harness::Agent;
use driver::Browser;
use sample::{LONG, alloc_of};

const ENTER: &str = "\u{e007}";
const ESCAPE: &str = "\u{e00c}";

fn start() -> (Agent, Browser) {
    (sample::agent(), Browser::start())
}

fn url(agent: &Agent, path: &str) -> String {
    format!("{}{path}", agent.address)
}

/// Every kind of page: name of its screenshot, and path.
fn pages(agent: &Agent) -> Vec<(&'static str, String)> {
    let node = agent.api("/v1/nodes")[0]["ID"]
        .as_str()
        .unwrap()
        .to_string();
    let eval = agent.api("/v1/evaluations?filter=Status%20==%20%22blocked%22")[0]["ID"]
        .as_str()
        .unwrap()
        .to_string();
    vec![
        ("overview", "/ui/".to_string()),
        ("", "/ui/jobs".to_string()),
        ("job", "/ui/jobs/big-model@default".to_string()),
        ("", format!("/ui/jobs/{LONG}@default")),
        ("", "/ui/allocations".to_string()),
        (
            "allocation",
            format!("/ui/allocations/{}", alloc_of(agent, "web")),
        ),
        (
            "",
            format!("/ui/allocations/{}", alloc_of(agent, "crasher")),
        ),
        ("", "/ui/evaluations".to_string()),
        ("", format!("/ui/evaluations/{eval}")),
        ("", "/ui/clients".to_string()),
        ("", format!("/ui/clients/{node}")),
        ("", "/ui/servers".to_string()),
        ("", "/ui/services".to_string()),
        ("", "/ui/run".to_string()),
        ("", "/ui/topology".to_string()),
        ("", "/ui/namespaces".to_string()),
        ("", "/ui/volumes".to_string()),
        ("", "/ui/tokens".to_string()),
        ("", "/ui/variables".to_string()),
        ("", "/ui/versions/web@default".to_string()),
        ("", "/ui/logs/web@default?q=1".to_string()),
        ("", format!("/ui/files/{}", alloc_of(agent, "web"))),
        ("", format!("/ui/terminal/{}", alloc_of(agent, "web"))),
        ("", "/ui/search?q=e".to_string()),
        ("", "/ui/nothing-here".to_string()),
    ]
}

/// Waits until the page receives live updates.
fn wait_until_live(browser: &Browser) {
    browser.until("document.getElementById('live').className === 'live'");
}

#[test]
fn pages_fit_both_themes_and_every_width() {
    require!(Chromium);
    let (agent, browser) = start();
    let mut backgrounds = Vec::new();
    for theme in ["light", "dark"] {
        browser.system_theme(theme);
        for (name, path) in pages(&agent) {
            for (width, height) in [(360, 740), (1200, 760)] {
                browser.size(width, height);
                browser.go(&url(&agent, &path));
                wait_until_live(&browser);
                browser.check_looks(&format!("{path} in {theme}"));
                if width == 1200 && theme == "light" {
                    assert_eq!(browser.unnamed_controls(), [""; 0], "{path}");
                }
                if width == 1200 && !name.is_empty() {
                    browser.picture(&format!("{name}-{theme}"));
                }
            }
        }
        backgrounds.push(browser.eval("getComputedStyle(document.body).backgroundColor"));
        let errors = browser.console_errors();
        let unexpected: Vec<_> = errors.iter().filter(|c| !c.contains("404")).collect();
        assert!(unexpected.is_empty(), "{unexpected:?}");
    }
    assert_ne!(backgrounds[0], backgrounds[1]);
}

#[test]
fn pages_update_without_a_reload() {
    require!(Chromium);
    let (mut agent, browser) = start();
    browser.go(&url(&agent, "/ui/jobs"));
    wait_until_live(&browser);
    browser.eval("window.sameDocument = true");
    browser.until("!document.getElementById('job-newcomer')");
    sample::run(&agent, "newcomer", 1, 16, "sleep 600");
    browser.until("/1 of 1/.test(document.getElementById('job-newcomer')?.innerText)");
    browser.until("window.sameDocument === true");

    // The focused element and expanded sections do not change.
    browser.go(&url(&agent, "/ui/jobs/newcomer@default"));
    wait_until_live(&browser);
    browser.eval("document.querySelector('tbody th a').focus()");
    browser.eval("window.focused = document.activeElement");
    sample::run(&agent, "newcomer", 3, 16, "sleep 600");
    browser.until("document.querySelectorAll('tr[id^=alloc-]').length === 3");
    browser.until("document.activeElement === window.focused && window.focused.isConnected");

    browser.go(&url(
        &agent,
        &format!("/ui/allocations/{}", alloc_of(&agent, "web")),
    ));
    let lines = "document.querySelector('[data-log]').textContent.split('\\n').length";
    let before = browser.eval(lines).as_u64().unwrap();
    browser.until(&format!("{lines} > {before} + 3"));

    // The agent is stopped and restarted.
    agent.stop();
    browser.until("/^stale since/.test(document.getElementById('live').textContent)");
    agent.boot();
    wait_until_live(&browser);
    browser.until("document.querySelector('h1').textContent === 'Not found'");
}

#[test]
fn keyboard_shortcuts_reach_all_pages() {
    require!(Chromium);
    let (agent, browser) = start();
    let at = |path: &str| browser.until(&format!("location.pathname === '{path}'"));
    let alloc = alloc_of(&agent, "web");
    browser.go(&url(&agent, "/ui/"));
    wait_until_live(&browser);
    browser.keys("/");
    browser.until("document.activeElement.id === 'search'");
    browser.keys(&format!("{}{ENTER}", &alloc[..13]));
    at(&format!("/ui/allocations/{alloc}"));
    for (key, path) in [
        ("j", "/ui/jobs"),
        ("c", "/ui/clients"),
        ("s", "/ui/servers"),
        ("o", "/ui/"),
    ] {
        wait_until_live(&browser);
        browser.keys(&format!("g{key}"));
        at(path);
    }
    browser.go(&url(&agent, "/ui/jobs"));
    wait_until_live(&browser);
    browser.keys("jj");
    browser
        .until("document.activeElement.closest('tr') === document.querySelectorAll('tbody tr')[1]");
    browser.until("getComputedStyle(document.activeElement).outlineStyle !== 'none'");
    browser.keys("k");
    browser.keys(ENTER);
    browser.until("location.pathname.startsWith('/ui/jobs/')");

    wait_until_live(&browser);
    browser.keys("?");
    browser.until("document.getElementById('help').open");
    browser.keys(ESCAPE);
    browser.until("!document.getElementById('help').open");

    // The chosen colour scheme overrides the system's.
    browser.system_theme("light");
    let background = "getComputedStyle(document.body).backgroundColor";
    let light = browser.eval(background);
    browser.keys("t");
    browser.until("document.documentElement.dataset.theme === 'dark'");
    let dark = browser.eval(background);
    assert_ne!(light, dark);
    browser.go(&url(&agent, "/ui/clients"));
    assert_eq!(browser.eval(background), dark);
    wait_until_live(&browser);
    browser.keys("tt");
    browser.until("!document.documentElement.dataset.theme");
    assert_eq!(browser.eval(background), light);
}

/// Simulates a page in the background until `seen` is set, and counts its event streams.
const BACKGROUND_PAGE: &str = "
  window.streams = 0;
  Object.defineProperty(document, 'hidden', { get: () => !window.seen });
  window.EventSource = class extends EventSource {
    constructor(address) { super(address); window.streams += 1; }
  };";

/// Browsers limit the connections per host; background pages would use them up.
#[test]
fn background_pages_open_no_event_stream() {
    require!(Chromium);
    let (agent, browser) = start();
    let script = json!({ "source": BACKGROUND_PAGE });
    browser.devtools("Page.addScriptToEvaluateOnNewDocument", script);
    browser.go(&url(&agent, "/ui/jobs"));
    assert_eq!(browser.eval("window.streams"), json!(0));
    browser.eval("window.seen = true");
    browser.eval("document.dispatchEvent(new Event('visibilitychange'))");
    wait_until_live(&browser);
}

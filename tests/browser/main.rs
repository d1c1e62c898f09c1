//! Tests the pages in a real browser: colour schemes, narrow screens, live updates and keyboard
//! shortcuts.
//!
//! Without Chromium and its driver the tests are skipped, but fail with `CI=true`. With
//! `TUMEN_PICTURES=<folder>` they save screenshots there.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::print_stderr,
    reason = "a test that panics fails"
)]

mod agent;
mod driver;
mod origins;
#[path = "../common/ports.rs"]
mod ports;
#[path = "../common/provider.rs"]
mod provider;
#[path = "../files/agent.rs"]
#[allow(dead_code, reason = "it is shared with other tests")]
mod secured_agent;
mod sign_in;
mod work;

use agent::{Agent, LONG};
use driver::Browser;
use serde_json::json;

const ENTER: &str = "\u{e007}";
const ESCAPE: &str = "\u{e00c}";

/// Starts a browser and an agent. `None` if there is no browser.
fn start() -> Option<(Agent, Browser)> {
    let browser = Browser::start()?;
    Some((Agent::start(), browser))
}

/// Every kind of page: name of its screenshot, and path.
fn pages(agent: &Agent) -> Vec<(&'static str, String)> {
    let node = agent.get("/v1/nodes")[0]["ID"]
        .as_str()
        .unwrap()
        .to_string();
    let eval = agent.get("/v1/evaluations?filter=Status%20==%20%22blocked%22")[0]["ID"]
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
            format!("/ui/allocations/{}", agent.alloc_of("web")),
        ),
        ("", format!("/ui/allocations/{}", agent.alloc_of("crasher"))),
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
        ("", format!("/ui/files/{}", agent.alloc_of("web"))),
        ("", format!("/ui/terminal/{}", agent.alloc_of("web"))),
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
    let Some((agent, browser)) = start() else {
        return;
    };
    let pictures = std::env::var_os("TUMEN_PICTURES").map(std::path::PathBuf::from);
    let mut backgrounds = Vec::new();
    for theme in ["light", "dark"] {
        browser.system_theme(theme);
        for (name, path) in pages(&agent) {
            for (width, height) in [(360, 740), (1200, 760)] {
                browser.size(width, height);
                browser.go(&agent.url(&path));
                wait_until_live(&browser);
                let wide = browser.eval("document.documentElement.scrollWidth");
                assert!(
                    wide.as_u64() <= Some(u64::from(width)),
                    "{path} is {wide} pixels wide, on a screen of {width}"
                );
                let columns = browser.eval(COLUMNS);
                assert!(
                    columns.as_u64() <= Some(1),
                    "{path}: cells overlap their labels"
                );
                let heading = browser.eval("document.querySelectorAll('h1').length");
                assert_eq!(heading, json!(1), "{path}");
                let low_contrast = browser.eval(LOW_CONTRAST);
                assert_eq!(low_contrast, json!([]), "{path} in {theme} is hard to read");
                if let Some(folder) = pictures.as_ref().filter(|_| !name.is_empty()) {
                    let kind = if width == 360 { "-phone" } else { "" };
                    let file = folder.join(format!("{name}{kind}-{theme}.png"));
                    std::fs::write(file, browser.screenshot()).unwrap();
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

/// Number of different horizontal positions of table cells relative to their labels.
const COLUMNS: &str = r"new Set([...document.querySelectorAll('tbody td')]
  .map((cell) => getComputedStyle(cell))
  .map((style) => `${style.paddingLeft} ${style.display === 'block' && style.textAlign}`)).size";

/// Texts with a contrast of less than 4.5 to 1.
const LOW_CONTRAST: &str = r#"(() => {
  const parse = (c) => (c.match(/[\d.]+/g) || []).map(Number);
  const light = ([r, g, b]) => {
    const [x, y, z] = [r, g, b].map((v) => v / 255)
      .map((v) => (v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4));
    return 0.2126 * x + 0.7152 * y + 0.0722 * z;
  };
  const behind = (e) => {
    for (; e; e = e.parentElement) {
      const c = parse(getComputedStyle(e).backgroundColor);
      if (c.length === 3 || c[3] === 1) return c;
    }
    return [255, 255, 255];
  };
  const faint = [];
  for (const e of document.querySelectorAll("main *, header *, footer *")) {
    const own = [...e.childNodes].some((n) => n.nodeType === 3 && n.data.trim());
    if (!own || !e.getClientRects().length || e.closest("svg, .past")) continue;
    const [a, b] = [parse(getComputedStyle(e).color), behind(e)].map(light);
    const ratio = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
    if (ratio < 4.5) faint.push(`${e.nodeName}.${e.className} ${ratio.toFixed(1)}: ${e.textContent}`);
  }
  return faint;
})()"#;

/// Writes a job with a mistake, repairs it, plans it, runs it and stops it, all on the pages.
#[test]
fn a_job_is_run_and_stopped_on_the_pages() {
    let Some((agent, browser)) = start() else {
        return;
    };
    let write = |text: &str| {
        browser.eval(&format!(
            "document.getElementById('job').value = {}",
            json!(text)
        ));
    };
    let click = |name: &str| {
        browser.eval(&format!(
            "[...document.querySelectorAll('main button')].find((b) => b.innerText === '{name}').click()"
        ));
    };
    let job = |option: &str| {
        format!(
            "job \"paged\" {{\n  group \"g\" {{\n    task \"t\" {{\n      driver = \"raw_exec\"\n      \
             config {{\n        {option} = \"sleep\"\n        args = [\"600\"]\n      }}\n    }}\n  }}\n}}\n"
        )
    };
    browser.go(&agent.url("/ui/jobs"));
    browser.eval("document.querySelector('a.button').click()");
    browser.until("!!document.getElementById('job')");
    write(&job("comand"));
    click("Plan");
    browser.until("/comand/.test(document.querySelector('[role=alert]')?.innerText)");
    write(&job("command"));
    click("Plan");
    browser
        .until("[...document.querySelectorAll('main button')].some((b) => b.innerText === 'Run')");
    click("Run");
    browser.until("location.pathname === '/ui/jobs/paged@default'");
    browser.until("/running/.test(document.querySelector('h1').innerText)");
    browser.until("/1 of 1/.test(document.querySelector('main').innerText)");
    browser.eval(
        "[...document.querySelectorAll('summary')].find((s) => s.innerText === 'Stop…').click()",
    );
    browser.until(
        "/ends the running instance of paged/.test(document.querySelector('main').innerText)",
    );
    click("Stop");
    browser.until("/stopped/.test(document.querySelector('h1')?.innerText)");
}

#[test]
fn pages_update_without_a_reload() {
    let Some((mut agent, browser)) = start() else {
        return;
    };
    browser.go(&agent.url("/ui/jobs"));
    wait_until_live(&browser);
    browser.eval("window.sameDocument = true");
    browser.until("!document.getElementById('job-newcomer')");
    agent.run("newcomer", 1, 16, "sleep 600");
    browser.until("/1 of 1/.test(document.getElementById('job-newcomer')?.innerText)");
    browser.until("window.sameDocument === true");

    // The focused element and expanded sections do not change.
    browser.go(&agent.url("/ui/jobs/newcomer@default"));
    wait_until_live(&browser);
    browser.eval("document.querySelector('tbody th a').focus()");
    browser.eval("window.focused = document.activeElement");
    agent.run("newcomer", 3, 16, "sleep 600");
    browser.until("document.querySelectorAll('tr[id^=alloc-]').length === 3");
    browser.until("document.activeElement === window.focused && window.focused.isConnected");

    browser.go(&agent.url(&format!("/ui/allocations/{}", agent.alloc_of("web"))));
    let lines = "document.querySelector('[data-log]').textContent.split('\\n').length";
    let before = browser.eval(lines).as_u64().unwrap();
    browser.until(&format!("{lines} > {before} + 3"));

    // The agent is stopped and restarted.
    agent.stop();
    browser.until("/^stale since/.test(document.getElementById('live').textContent)");
    agent.restart();
    wait_until_live(&browser);
    browser.until("document.querySelector('h1').textContent === 'Not found'");
}

#[test]
fn keyboard_shortcuts_reach_all_pages() {
    let Some((agent, browser)) = start() else {
        return;
    };
    let at = |path: &str| browser.until(&format!("location.pathname === '{path}'"));
    let alloc = agent.alloc_of("web");
    browser.go(&agent.url("/ui/"));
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
    browser.go(&agent.url("/ui/jobs"));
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
    browser.go(&agent.url("/ui/clients"));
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
    let Some((agent, browser)) = start() else {
        return;
    };
    let script = json!({ "source": BACKGROUND_PAGE });
    browser.devtools("Page.addScriptToEvaluateOnNewDocument", script);
    browser.go(&agent.url("/ui/jobs"));
    assert_eq!(browser.eval("window.streams"), json!(0));
    browser.eval("window.seen = true");
    browser.eval("document.dispatchEvent(new Event('visibilitychange'))");
    wait_until_live(&browser);
}

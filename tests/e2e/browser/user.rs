//! What a user does and sees on a page.

use serde_json::{Value, json};

use super::ENTER;
use super::driver::Browser;
use crate::harness::Agent;

/// An agent with access control, and a browser that is signed in with its first token.
pub fn signed_in() -> (Agent, Browser) {
    let (browser, agent) = (Browser::start(), Agent::with_acl(""));
    browser.size(1200, 760);
    browser.sign_in(&agent, agent.token());
    (agent, browser)
}

/// The first visible element that matches `selector` and the JavaScript `condition` on `e`.
fn visible(selector: &str, condition: &str) -> String {
    format!(
        "[...document.querySelectorAll('{selector}')].find((e) => e.checkVisibility() && {condition})"
    )
}

impl Browser {
    /// Waits for a link or button with this text, and clicks it.
    pub fn click(&self, text: &str) {
        let found = visible(
            "a, button, summary, label",
            &format!("e.innerText.trim() === {}", json!(text)),
        );
        self.until(&format!("document.readyState === 'complete' && !!{found}"));
        self.click_on(&found);
    }

    /// Clicks the button of an action, and waits for the page that follows.
    pub fn confirm(&self, text: &str) {
        self.eval("window.isEarlierPage = true");
        self.click(text);
        self.until("!window.isEarlierPage && document.readyState === 'complete'");
    }

    pub fn fill(&self, name: &str, text: &str) {
        let field = visible("main [name]", &format!("e.name === {}", json!(name)));
        self.until(&format!("document.readyState === 'complete' && !!{field}"));
        let event = "new Event('input', { bubbles: true })";
        self.eval(&format!(
            "({field}.value = {}, {field}.dispatchEvent({event}))",
            json!(text)
        ));
    }

    pub fn shows(&self, pattern: &str) {
        self.until(&format!(
            "/{pattern}/.test(document.querySelector('main')?.innerText)"
        ));
    }

    /// The command of the open action.
    pub fn command(&self) -> String {
        let text = self.eval("document.querySelector('.actions [open] .command code').textContent");
        text.as_str().unwrap().to_string()
    }

    pub fn sign_in(&self, agent: &Agent, secret: &str) {
        self.go(&format!("{}/ui/sign-in", agent.address));
        self.eval("document.querySelector('input[type=password]').focus()");
        self.keys(&format!("{}{ENTER}", secret.trim()));
        self.until("location.pathname === '/ui/'");
    }

    /// The status and the body of a download.
    pub fn download(&self, address: &str) -> Value {
        self.eval(&format!(
            "fetch({address}).then(async (r) => [r.status, await r.text()])"
        ))
    }

    /// Checks that the page fits its screen and can be read.
    pub fn check_looks(&self, page: &str) {
        let excess = "document.documentElement.scrollWidth - document.documentElement.clientWidth";
        let headings = "document.querySelectorAll('h1').length";
        let found = self.eval(&format!(
            "[{excess}, {COLUMNS}, {headings}, {LOW_CONTRAST}]"
        ));
        assert_eq!(found[0], 0, "{page} is too wide");
        assert!(
            found[1].as_u64() <= Some(1),
            "{page}: cells overlap their labels"
        );
        assert_eq!(found[2], 1, "{page}: first-level headings");
        assert_eq!(found[3], json!([]), "{page} is hard to read");
    }

    /// Checks the page as it is now, narrow and wide and in both themes. `picture`: the theme
    /// of its screenshot, if the documentation has one.
    pub fn check_state(&self, name: &str, picture: Option<&str>) {
        assert_eq!(self.unnamed_controls(), [""; 0], "{name}");
        for (width, height) in [(360, 740), (1200, 760)] {
            self.size(width, height);
            for theme in ["dark", "light"] {
                self.system_theme(theme);
                self.check_looks(&format!("{name} in {theme} at {width}"));
                if width == 1200 && picture == Some(theme) {
                    self.picture(name);
                }
            }
        }
    }

    /// The roles of the controls and images for which a screen reader has no name.
    pub fn unnamed_controls(&self) -> Vec<String> {
        let tree = self.devtools("Accessibility.getFullAXTree", json!({}));
        let is_control = |node: &Value| {
            let mut properties = node["properties"].as_array().into_iter().flatten();
            node["role"]["value"] == "image" || properties.any(|p| p["name"] == "focusable")
        };
        let nodes = tree["nodes"].as_array().unwrap().iter();
        let unnamed = nodes.filter(|node| is_control(node) && node["name"]["value"] == "");
        unnamed
            .map(|node| node["role"]["value"].to_string())
            .collect()
    }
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

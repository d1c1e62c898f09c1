//! Controls Chromium with the WebDriver protocol.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use base64::Engine;
use serde_json::{Value, json};
use tumen_test_support::free_ports;

use crate::harness::http::{Request, get};
use crate::harness::process::release;
use crate::harness::{Process, eventually, observe};

/// Path of the browser on Debian.
const CHROMIUM: &str = "/usr/bin/chromium";

/// A browser with one page.
pub struct Browser {
    _driver: Process,
    addr: SocketAddr,
    session: String,
    dir: tempfile::TempDir,
}

impl Drop for Browser {
    fn drop(&mut self) {
        let session = format!("/session/{}", self.session);
        Request::new(self.addr, "DELETE", &session).send("").ok();
        release(&self.dir);
    }
}

impl Browser {
    pub fn start() -> Self {
        let (dir, [port]) = (tempfile::tempdir().unwrap(), free_ports());
        let mut driver = Command::new("chromedriver");
        driver
            .arg(format!("--port={port}"))
            .env("TMPDIR", dir.path());
        let mut browser = Self {
            _driver: Process::with_log(&mut driver, dir.path().join("chromedriver.log")),
            addr: SocketAddr::from(([127, 0, 0, 1], port)),
            session: String::new(),
            dir,
        };
        let status = format!("http://{}/status", browser.addr);
        eventually("the driver responds", || get(&status));
        browser.open();
        browser
    }

    /// The value in the response to a request that must succeed.
    fn request(&self, method: &str, path: &str, body: &str) -> Value {
        let request = Request::new(self.addr, method, path);
        let response = request
            .header("Content-Type", "application/json")
            .send(body)
            .unwrap();
        assert_eq!(response.status, 200, "{path}: {}", response.body);
        serde_json::from_str::<Value>(&response.body).unwrap()["value"].take()
    }

    fn open(&mut self) {
        let options = json!({
            "binary": CHROMIUM,
            "args": ["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage",
                     "--hide-scrollbars"],
        });
        let wanted = json!({ "capabilities": { "alwaysMatch": {
            "browserName": "chrome",
            "goog:chromeOptions": options,
            "goog:loggingPrefs": { "browser": "ALL" },
        }}});
        let session = self.request("POST", "/session", &wanted.to_string());
        self.session = session["sessionId"].as_str().unwrap().to_string();
    }

    /// Sends a WebDriver command, and returns the value in the response.
    fn send(&self, method: &str, command: &str, body: Value) -> Value {
        let path = format!("/session/{}{command}", self.session);
        let body = match method {
            "GET" => String::new(),
            _ => body.to_string(),
        };
        self.request(method, &path, &body)
    }

    /// Executes a command of the Chrome DevTools protocol.
    pub fn devtools(&self, command: &str, params: Value) -> Value {
        let body = json!({ "cmd": command, "params": params });
        self.send("POST", "/goog/cdp/execute", body)
    }

    pub fn go(&self, url: &str) {
        self.send("POST", "/url", json!({ "url": url }));
    }

    /// Evaluates a JavaScript expression.
    pub fn eval(&self, expression: &str) -> Value {
        let script = format!("return ({expression});");
        self.send(
            "POST",
            "/execute/sync",
            json!({ "script": script, "args": [] }),
        )
    }

    /// Waits until a JavaScript expression is true.
    pub fn until(&self, expression: &str) {
        eventually(expression, || {
            if self.eval(expression) == true {
                return Some(());
            }
            observe(self.eval("document.body?.innerText").to_string());
            None
        });
    }

    /// Types into the focused element.
    pub fn keys(&self, text: &str) {
        let element = self.send("GET", "/element/active", json!({}));
        let id = element.as_object().unwrap().values().next().unwrap();
        let command = format!("/element/{}/value", id.as_str().unwrap());
        self.send("POST", &command, json!({ "text": text }));
    }

    /// Clicks with the mouse on the element that a JavaScript expression returns, which must be visible.
    pub fn click_on(&self, expression: &str) {
        let element = self.eval(expression);
        let id = element.as_object().unwrap().values().next().unwrap();
        self.send(
            "POST",
            &format!("/element/{}/click", id.as_str().unwrap()),
            json!({}),
        );
    }

    /// Saves a screenshot if `TUMEN_PICTURES` names a folder.
    pub fn picture(&self, name: &str) {
        if let Some(folder) = std::env::var_os("TUMEN_PICTURES") {
            let file = Path::new(&folder).join(format!("{name}.png"));
            std::fs::write(file, self.screenshot()).unwrap();
        }
    }

    pub fn size(&self, width: u32, height: u32) {
        let size = json!({
            "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600,
        });
        self.devtools("Emulation.setDeviceMetricsOverride", size);
    }

    /// Sets the system's preferred colour scheme.
    pub fn system_theme(&self, theme: &str) {
        let features = json!([{ "name": "prefers-color-scheme", "value": theme }]);
        self.devtools(
            "Emulation.setEmulatedMedia",
            json!({ "features": features }),
        );
    }

    /// Warnings and errors in the console since the last call.
    pub fn console_errors(&self) -> Vec<String> {
        let entries = self.send("POST", "/se/log", json!({ "type": "browser" }));
        let entries = entries.as_array().unwrap().iter();
        let bad = entries.filter(|e| e["level"] == "SEVERE" || e["level"] == "WARNING");
        bad.map(|e| e["message"].as_str().unwrap().to_string())
            .collect()
    }

    /// A screenshot as PNG.
    fn screenshot(&self) -> Vec<u8> {
        let screenshot = self.devtools("Page.captureScreenshot", json!({ "format": "png" }));
        let text = screenshot["data"].as_str().unwrap();
        base64::engine::general_purpose::STANDARD
            .decode(text)
            .unwrap()
    }
}

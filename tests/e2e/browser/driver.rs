//! Controls Chromium with the WebDriver protocol.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use base64::Engine;
use serde_json::{Value, json};

/// Timeout of all waits.
pub const LIMIT: Duration = Duration::from_secs(90);

/// Path of the browser on Debian.
const CHROMIUM: &str = "/usr/bin/chromium";

/// Sends a request on a new connection. Returns status and body.
pub fn http(addr: SocketAddr, method: &str, path: &str, body: &str) -> (u16, String) {
    let mut conn = TcpStream::connect_timeout(&addr, LIMIT).unwrap();
    conn.set_read_timeout(Some(LIMIT)).unwrap();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {addr}\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    conn.write_all(request.as_bytes()).unwrap();
    let mut reader = BufReader::new(conn);
    let mut line = String::new();
    reader.read_line(&mut line).unwrap();
    let status = line.split(' ').nth(1).unwrap().parse().unwrap();
    let mut length = None;
    loop {
        line.clear();
        reader.read_line(&mut line).unwrap();
        match line.trim_end().split_once(':') {
            None => break,
            Some((name, value)) if name.eq_ignore_ascii_case("content-length") => {
                length = value.trim().parse().ok();
            }
            Some(_) => {}
        }
    }
    let mut body = Vec::new();
    match length {
        Some(length) => reader.take(length).read_to_end(&mut body).unwrap(),
        None => reader.read_to_end(&mut body).unwrap(),
    };
    (status, String::from_utf8(body).unwrap())
}

/// A browser with one page.
pub struct Browser {
    process: Child,
    addr: SocketAddr,
    session: String,
}

impl Drop for Browser {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.send("DELETE", "", json!({}));
        }
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

impl Browser {
    /// Starts a browser. Returns `None` if it is not installed; this fails in CI.
    pub fn start() -> Option<Self> {
        let started = Command::new("chromedriver")
            .arg("--port=0")
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn();
        let mut process = match started {
            Ok(process) if Path::new(CHROMIUM).exists() => process,
            _ => {
                let ci = std::env::var("CI").is_ok_and(|ci| ci == "true");
                assert!(!ci, "chromium and chromium-driver are not installed");
                eprintln!("SKIPPED: chromium and chromium-driver are not installed");
                return None;
            }
        };
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let port = lines
            .find_map(|line| {
                let line = line.unwrap();
                let port = line.split("successfully on port ").nth(1)?;
                port.trim_end_matches('.').parse::<u16>().ok()
            })
            .expect("the driver prints its port");
        // Keeps reading, because the driver would block when the pipe is full.
        std::thread::spawn(move || lines.for_each(drop));
        let mut browser = Self {
            process,
            addr: SocketAddr::from(([127, 0, 0, 1], port)),
            session: String::new(),
        };
        browser.open();
        Some(browser)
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
        let (status, body) = http(self.addr, "POST", "/session", &wanted.to_string());
        assert_eq!(status, 200, "{body}");
        let response: Value = serde_json::from_str(&body).unwrap();
        self.session = response["value"]["sessionId"].as_str().unwrap().to_string();
    }

    /// Sends a WebDriver command, and returns the value in the response.
    fn send(&self, method: &str, command: &str, body: Value) -> Value {
        let path = format!("/session/{}{command}", self.session);
        let body = match method {
            "GET" => String::new(),
            _ => body.to_string(),
        };
        let (status, body) = http(self.addr, method, &path, &body);
        assert_eq!(status, 200, "{command}: {body}");
        let mut response: Value = serde_json::from_str(&body).unwrap();
        response["value"].take()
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
        let deadline = Instant::now() + LIMIT;
        while self.eval(expression) != json!(true) {
            if Instant::now() > deadline {
                let page = self.eval("document.body.innerText");
                panic!("timeout waiting for {expression}\n{page}");
            }
            std::thread::sleep(Duration::from_millis(20));
        }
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

//! A headless Chromium from `PATH`, driven through its DevTools protocol.
//!
//! The protocol runs over a pipe, so the browser listens on no port, and ends by itself if the test
//! process dies. It resolves no name, so it reaches only pages on 127.0.0.1.

use std::fs::File;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use super::{DEADLINE, eventually};

/// Chromium reads commands from descriptor 3, and writes to descriptor 4.
const LAUNCHER: &str = r#"exec chromium "$@" 3<&0 4>&1 </dev/null >&2"#;
/// Shared with tests/pictures.py.
const FLAGS: &str = include_str!("chromium.flags");

/// A browser with one tab.
#[derive(Debug)]
pub struct Browser {
    child: Child,
    commands: ChildStdin,
    responses: BufReader<ChildStdout>,
    last_id: u64,
    /// The protocol's session of the tab.
    tab: Option<String>,
    home: TempDir,
}

impl Browser {
    pub async fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        let mut child = Command::new("sh")
            .args(["-c", LAUNCHER, "chromium"])
            .args(FLAGS.lines().filter(|line| line.starts_with("--")))
            .arg(format!("--user-data-dir={}", home.path().display()))
            .envs(
                ["HOME", "TMPDIR", "XDG_CONFIG_HOME", "XDG_CACHE_HOME"]
                    .map(|name| (name, home.path())),
            )
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(home.path().join("log")).unwrap())
            .process_group(0)
            .spawn()
            .unwrap();
        let mut browser = Self {
            commands: child.stdin.take().unwrap(),
            responses: BufReader::new(child.stdout.take().unwrap()),
            child,
            last_id: 0,
            tab: None,
            home,
        };
        let blank = json!({ "url": "about:blank" });
        let target = browser.call("Target.createTarget", blank).await.unwrap();
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        let attached = browser.call("Target.attachToTarget", attach).await.unwrap();
        browser.tab = attached["sessionId"].as_str().map(str::to_owned);
        browser
    }

    async fn call(&mut self, method: &str, params: Value) -> Result<Value, String> {
        self.last_id += 1;
        let mut command = json!({ "id": self.last_id, "method": method, "params": params });
        if let Some(tab) = &self.tab {
            command["sessionId"] = json!(tab);
        }
        let exchange = async {
            let command = format!("{command}\0");
            self.commands.write_all(command.as_bytes()).await.ok()?;
            loop {
                let mut message = Vec::new();
                self.responses.read_until(0, &mut message).await.ok()?;
                let message: Value = serde_json::from_slice(message.strip_suffix(&[0])?).unwrap();
                if message["id"] == self.last_id {
                    return Some(message);
                }
            }
        };
        let Ok(Some(response)) = timeout(DEADLINE, exchange).await else {
            let log = std::fs::read_to_string(self.home.path().join("log")).unwrap_or_default();
            panic!("no response to {method}; tests/tools.sh chromium installs the browser\n{log}");
        };
        match response.get("error") {
            Some(error) => Err(error.to_string()),
            None => Ok(response["result"].clone()),
        }
    }

    /// Evaluates JavaScript in the page, and awaits a promise. Fails while the page is changing.
    async fn try_evaluate(&mut self, expression: &str) -> Result<Value, String> {
        let params =
            json!({ "expression": expression, "returnByValue": true, "awaitPromise": true });
        let result = self.call("Runtime.evaluate", params).await?;
        match result.get("exceptionDetails") {
            Some(exception) => Err(exception.to_string()),
            None => Ok(result["result"]["value"].clone()),
        }
    }

    pub async fn evaluate(&mut self, expression: &str) -> Value {
        self.try_evaluate(expression).await.unwrap()
    }

    /// Goes to an address, as if it was typed.
    pub async fn open(&mut self, url: &str) {
        let opened = self.call("Page.navigate", json!({ "url": url })).await;
        opened.unwrap();
    }

    /// Waits until the page is loaded, and the first element of a CSS selector contains a text.
    /// Returns all its text, with white space collapsed.
    pub async fn shows(&mut self, selector: &str, text: &str) -> String {
        let expression = format!(
            "({{ text: document.readyState === 'complete' && document.querySelector({})?.innerText,
                page: document.body.innerText }})",
            json!(selector)
        );
        eventually(&format!("{selector} shows {text}"), async || {
            let seen = self.try_evaluate(&expression).await?;
            let words = seen["text"].as_str().map(str::split_whitespace);
            let shown = words.map(|words| words.collect::<Vec<_>>().join(" "));
            let shown = shown.filter(|shown| shown.contains(text));
            shown.ok_or_else(|| seen["page"].to_string())
        })
        .await
    }

    /// Clicks the first element of a selector.
    pub async fn click(&mut self, selector: &str) {
        let click = format!("document.querySelector({}).click()", json!(selector));
        self.evaluate(&click).await;
    }

    /// Types into a field, and presses Enter.
    pub async fn enter(&mut self, selector: &str, text: &str) {
        let focus = format!("document.querySelector({}).focus()", json!(selector));
        self.evaluate(&focus).await;
        let typed = self.call("Input.insertText", json!({ "text": text })).await;
        typed.unwrap();
        let key =
            json!({ "type": "keyDown", "key": "Enter", "text": "\r", "windowsVirtualKeyCode": 13 });
        self.call("Input.dispatchKeyEvent", key).await.unwrap();
    }

    /// Sets the width of the window in CSS pixels.
    pub async fn resize(&mut self, width: u32) {
        let size =
            json!({ "width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false });
        let resized = self.call("Emulation.setDeviceMetricsOverride", size).await;
        resized.unwrap();
    }
}

/// Ends the browser's helper processes too: they are in its process group.
impl Drop for Browser {
    fn drop(&mut self) {
        let group = self
            .child
            .id()
            .and_then(|id| Pid::from_raw(id.try_into().ok()?));
        if let Some(group) = group {
            let _already_gone = kill_process_group(group, Signal::KILL);
        }
    }
}

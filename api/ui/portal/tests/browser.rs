//! Drives a headless Chromium through its DevTools protocol, over a pipe.

use std::path::PathBuf;
use std::process::Stdio;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::poll::{DEADLINE, Poll};

/// Flags that keep the browser off the network. Without the last two it drops input until a new page is painted.
const FLAGS: &[&str] = &[
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--remote-debugging-pipe",
    "--window-size=1280,800",
    "--allow-pre-commit-input",
    "--disable-features=PaintHolding",
];

/// Runs in each new document. It notes when the document begins to be replaced, and keeps a click that
/// [`Browser::click`] aimed at one element from reaching another after a change of the layout.
const OBSERVER: &str = "
    window.navigation?.addEventListener('navigate', (event) => {
        if (!event.destination.sameDocument && event.downloadRequest === null) window.isLeaving = true;
    });
    addEventListener('submit', (event) => {
        if (!event.defaultPrevented && event.target.getAttribute('method') !== 'dialog') window.isLeaving = true;
    });
    for (const kind of ['mousedown', 'mouseup', 'click']) addEventListener(kind, (event) => {
        if (!window.aim || !event.isTrusted) return;
        if (!document.querySelector(window.aim)?.contains(event.target)) {
            event.preventDefault();
            event.stopImmediatePropagation();
        } else if (kind === 'click') window.aim = null;
    }, true);
";

/// A text of users that would be an element if it were not escaped.
pub const MARKUP: &str = "<img src=x>";

/// Whether the document has its styles, has run its scripts, and is not being replaced.
const IS_SETTLED: &str = "document.readyState === 'complete' && !window.isLeaving";

/// The browser of `KELSON_TEST_CHROMIUM`, or Chromium on the path.
fn program() -> Option<PathBuf> {
    if let Some(set) = std::env::var_os("KELSON_TEST_CHROMIUM").filter(|set| !set.is_empty()) {
        return Some(set.into());
    }
    let path = std::env::var_os("PATH")?;
    let names = ["chromium", "chromium-browser", "google-chrome"];
    std::env::split_paths(&path).flat_map(|folder| names.map(|name| folder.join(name))).find(|file| file.is_file())
}

/// One page. The browser ends with it.
pub struct Browser {
    _process: Child,
    _profile: tempfile::TempDir,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    session: String,
    calls: u64,
    /// Messages of the console with level `error`, the security policy's among them.
    pub errors: Vec<String>,
}

impl Browser {
    /// `None`, with a printed reason, if there is no browser on this machine.
    pub async fn start() -> Option<Browser> {
        let Some(program) = program() else {
            kelson_skip::skip("a test in a browser", "chromium on the PATH or KELSON_TEST_CHROMIUM");
            return None;
        };
        let profile = tempfile::tempdir().unwrap();
        // The pipe of the protocol are the descriptors 3 and 4.
        let mut command = Command::new("sh");
        command.args(["-c", r#"exec "$0" "$@" 3<&0 4>&1 0</dev/null 1>&2"#]).arg(program).args(FLAGS);
        command.arg(format!("--user-data-dir={}", profile.path().display()));
        // Chromium does not start its sandbox as root.
        if std::os::unix::fs::MetadataExt::uid(&std::fs::metadata("/proc/self").unwrap()) == 0 {
            command.arg("--no-sandbox");
        }
        command
            .arg("about:blank")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true);
        let mut process = command.spawn().unwrap();
        let input = process.stdin.take().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let session = String::new();
        let errors = Vec::new();
        let mut browser = Browser { _process: process, _profile: profile, input, output, session, calls: 0, errors };
        let target = browser.call("Target.createTarget", json!({"url": "about:blank"})).await;
        let attach = json!({"targetId": target["targetId"], "flatten": true});
        let session = browser.call("Target.attachToTarget", attach).await;
        browser.session = session["sessionId"].as_str().unwrap().into();
        browser.call("Log.enable", json!({})).await;
        browser.call("Page.enable", json!({})).await;
        browser.call("Page.addScriptToEvaluateOnNewDocument", json!({"source": OBSERVER})).await;
        Some(browser)
    }

    /// Calls a method of the protocol.
    pub async fn call(&mut self, method: &str, params: Value) -> Value {
        self.try_call(method, params).await.unwrap_or_else(|error| panic!("{method}: {error}"))
    }

    async fn try_call(&mut self, method: &str, params: Value) -> Result<Value, Value> {
        self.calls += 1;
        let mut request = json!({"id": self.calls, "method": method, "params": params});
        if !self.session.is_empty() {
            request["sessionId"] = json!(self.session);
        }
        self.input.write_all(format!("{request}\0").as_bytes()).await.unwrap();
        loop {
            let mut answer = Vec::new();
            let read = tokio::time::timeout(DEADLINE, self.output.read_until(0, &mut answer)).await;
            assert!(read.expect(method).unwrap() > 0, "the browser ended during {method}");
            let answer: Value = serde_json::from_slice(&answer[..answer.len() - 1]).unwrap();
            let entry = &answer["params"]["entry"];
            if answer["method"] == "Log.entryAdded" && entry["level"] == "error" {
                self.errors.push(format!("{} {}", entry["text"], entry["url"]));
            }
            if answer["id"] == self.calls {
                return if answer["error"].is_null() {
                    Ok(answer["result"].clone())
                } else {
                    Err(answer["error"].clone())
                };
            }
        }
    }

    /// Loads a page, and waits for its scripts.
    pub async fn open(&mut self, url: &str) {
        self.eval("window.isLeaving = true").await;
        self.call("Page.navigate", json!({"url": url})).await;
        self.wait("true").await;
    }

    /// The value of an expression. It fails if the expression throws, or if the document is replaced meanwhile.
    async fn try_eval(&mut self, expression: &str) -> Result<Value, Value> {
        let params = json!({"expression": expression, "returnByValue": true, "awaitPromise": true});
        let answer = self.try_call("Runtime.evaluate", params).await?;
        match answer.get("exceptionDetails") {
            Some(thrown) => Err(thrown["exception"]["description"].clone()),
            None => Ok(answer["result"]["value"].clone()),
        }
    }

    /// The value of a JavaScript expression, once the page has settled.
    pub async fn eval(&mut self, expression: &str) -> Value {
        self.wait("true").await;
        self.try_eval(expression).await.unwrap_or_else(|error| panic!("{expression:.200}: {error}"))
    }

    /// Waits until a JavaScript expression is true in a settled page: never in the one that a click is leaving.
    pub async fn wait(&mut self, expression: &str) {
        let poll = Poll::new();
        let condition = format!("{IS_SETTLED} && ({expression})");
        loop {
            let found = self.try_eval(&condition).await;
            if found == Ok(Value::Bool(true)) {
                return;
            }
            let page = self.try_eval("location.href + '\\n' + document.body?.innerText").await.unwrap_or_default();
            poll.pause(|| format!("{expression}: {found:?}\n{}", page.as_str().unwrap_or_default())).await;
        }
    }

    /// Waits until the page shows a text.
    pub async fn wait_text(&mut self, text: &str) {
        self.wait(&format!("document.body?.innerText.includes({})", json!(text))).await;
    }

    /// Waits until the page follows changes.
    pub async fn wait_live(&mut self) {
        self.wait("document.getElementById('live')?.textContent === 'Live'").await;
    }

    /// Presses one key, such as `j`, `Enter` or `ctrl+k`, once the page has run its scripts.
    pub async fn press(&mut self, key: &str) {
        self.wait("true").await;
        let (modifiers, key) = key.strip_prefix("ctrl+").map_or((0, key), |key| (2, key));
        let text = match key {
            "Enter" => "\r",
            key if key.len() == 1 && modifiers == 0 => key,
            _ => "",
        };
        let code = if key == "Enter" { 13 } else { 0 };
        for kind in ["keyDown", "keyUp"] {
            let mut event = json!({"type": kind, "key": key, "modifiers": modifiers, "windowsVirtualKeyCode": code});
            if kind == "keyDown" && !text.is_empty() {
                event["text"] = json!(text);
            }
            self.call("Input.dispatchKeyEvent", event).await;
        }
    }

    /// Types into the element that has the focus.
    pub async fn write(&mut self, text: &str) {
        self.wait("true").await;
        self.call("Input.insertText", json!({"text": text})).await;
    }

    /// Replaces the text of a field, or of the code editor `.code`.
    pub async fn fill(&mut self, selector: &str, text: &str) {
        self.click(selector).await;
        if selector != ".code" {
            self.eval("document.activeElement.select()").await;
            return self.write(text).await;
        }
        self.press("ctrl+a").await;
        let paste = format!(
            "{{ const clipboardData = new DataTransfer(); clipboardData.setData('text/plain', {}); \
             document.activeElement.shadowRoot.activeElement.dispatchEvent(new ClipboardEvent('paste', {{clipboardData}})) }}",
            json!(text)
        );
        self.eval(&paste).await;
        self.wait(&format!("document.getElementById('text').value === {}", json!(text))).await;
    }

    /// Checks the page with axe-core, whose script is `axe`. It may find nothing.
    pub async fn assert_accessible(&mut self, axe: &str) {
        self.wait("!document.querySelector('.code[hidden]')").await;
        self.eval(&format!("{axe}; true")).await;
        let found = self
            .eval("axe.run().then((r) => r.violations.map((v) => `${location.href} ${v.id} ${v.nodes[0].html}`))")
            .await;
        assert_eq!(found, json!([]));
    }

    /// Checks that the text [`MARKUP`] has become no element, and that the security policy has blocked nothing.
    pub async fn assert_text_is_text(&mut self) {
        let roots = "[document, document.querySelector('.code')?.shadowRoot]";
        assert_eq!(self.eval(&format!("{roots}.some((root) => root?.querySelector('img[src=x]'))")).await, false);
        let blocked: Vec<_> = self.errors.iter().filter(|error| error.contains("Content Security")).collect();
        assert!(blocked.is_empty(), "{blocked:?}");
    }

    /// Clicks with the mouse into the middle of the first element that a selector finds, once it is visible. A click
    /// that misses, because a live update moved the element, has no effect and is repeated.
    pub async fn click(&mut self, selector: &str) {
        let poll = Poll::new();
        let selector = json!(selector);
        let aim = format!(
            "(() => {{ window.aim = {selector}; const e = document.querySelector(aim); if (!e) return [0, 0]; \
             e.scrollIntoView({{block: 'center'}}); const r = e.getClientRects()[0]; \
             return r ? [r.x + r.width / 2, r.y + r.height / 2] : [0, 0] }})()"
        );
        loop {
            self.wait(&format!("document.querySelector({selector})?.checkVisibility()")).await;
            let at = self.eval(&aim).await;
            for kind in ["mousePressed", "mouseReleased"] {
                let event = json!({"type": kind, "x": at[0], "y": at[1], "button": "left", "clickCount": 1});
                self.call("Input.dispatchMouseEvent", event).await;
            }
            // A new document has no aim either.
            if self.eval("!window.aim").await == true {
                return;
            }
            poll.pause(|| format!("no click reaches {selector}")).await;
        }
    }
}

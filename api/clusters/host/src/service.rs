//! A process of this program that is restarted whenever it ends.
//!
//! It gets its settings as a line on its standard input, says `ready` once it works with them, and ends when the input
//! does: so it never outlives the region, however that ends. A request is such a line, too; its response is the line
//! before `ready`.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use kelson_process::log_filter::VARIABLE as LOG_VARIABLE;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::files::{LOG_FILTER, open_log};

/// Longest time until the process has taken its settings.
const START: Duration = Duration::from_secs(60);
/// Time for a clean end before it is killed.
const STOP: Duration = Duration::from_secs(15);
/// First and longest pause before a restart.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(5));
/// A process that ran for so long starts at once when it ends.
const STABLE: Duration = Duration::from_secs(30);

/// This program, also after its file was replaced by a newer one.
const PROGRAM: &str = "/proc/self/exe";

/// Settings that wait to be taken, or a request.
struct Settings {
    line: String,
    is_request: bool,
    taken: oneshot::Sender<Result<String>>,
}

/// A handle to the process. It ends when [`Service::stop`] is called or the handle dropped.
pub struct Service {
    settings: mpsc::Sender<Settings>,
    killed: CancellationToken,
    task: tokio::task::JoinHandle<()>,
}

impl Service {
    /// Prepares a process with these arguments. It starts with its first settings. What it logs goes to `log`.
    pub fn new(arguments: Vec<String>, log: PathBuf) -> Service {
        let (settings, waiting) = mpsc::channel(1);
        let supervisor = Supervisor { arguments, log, process: None, last: None, backoff: BACKOFF.0 };
        let killed = CancellationToken::new();
        Service { settings, task: tokio::spawn(supervisor.run(waiting, killed.clone())), killed }
    }

    /// Gives the process new settings, and returns when it works with them. They are also those of every restart.
    ///
    /// # Errors
    /// If the process ends instead: the text is the last that it logged.
    pub async fn configure(&self, line: String) -> Result<()> {
        self.send(line, false).await.map(drop)
    }

    /// Returns the response of the process to a request, which a restart does not repeat.
    ///
    /// # Errors
    /// If the process does not run, or ends instead.
    pub async fn request(&self, line: String) -> Result<String> {
        self.send(line, true).await
    }

    /// Like [`Service::configure`], but returns at once.
    pub async fn begin(&self, line: String) -> Result<()> {
        self.enqueue(line, false).await.map(drop)
    }

    async fn send(&self, line: String, is_request: bool) -> Result<String> {
        self.enqueue(line, is_request).await?.await.context("the process is being stopped")?
    }

    async fn enqueue(&self, line: String, is_request: bool) -> Result<oneshot::Receiver<Result<String>>> {
        let (taken, result) = oneshot::channel();
        let sent = self.settings.send(Settings { line, is_request, taken }).await;
        sent.map(|()| result).map_err(|_| anyhow!("the process is being stopped"))
    }

    /// Kills the process, and returns when it has ended: its files can be deleted then.
    pub async fn kill(self) {
        self.killed.cancel();
        self.stop().await;
    }

    /// Ends the process cleanly.
    pub async fn stop(self) {
        drop(self.settings);
        if let Err(error) = self.task.await {
            tracing::warn!(%error, "a supervisor ended early");
        }
    }
}

struct Process {
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    started: Instant,
}

struct Supervisor {
    arguments: Vec<String>,
    log: PathBuf,
    process: Option<Process>,
    /// Settings for a restart.
    last: Option<String>,
    backoff: Duration,
}

impl Supervisor {
    async fn run(mut self, waiting: mpsc::Receiver<Settings>, killed: CancellationToken) {
        let is_killed = tokio::select! {
            biased;
            () = killed.cancelled() => true,
            () = self.supervise(waiting) => false,
        };
        let Some(Process { mut child, input, .. }) = self.process.take() else { return };
        if !is_killed {
            drop(input);
            if tokio::time::timeout(STOP, child.wait()).await.is_ok() {
                return;
            }
            tracing::warn!("{} is slow to end: it is killed", self.arguments[0]);
        }
        let _ = child.kill().await;
    }

    /// Keeps the process running, until no more settings can come.
    async fn supervise(&mut self, mut waiting: mpsc::Receiver<Settings>) {
        let mut restart_at = Instant::now();
        loop {
            let must_restart = self.process.is_none() && self.last.is_some();
            tokio::select! {
                settings = waiting.recv() => {
                    let Some(Settings { line, is_request, taken }) = settings else { break };
                    if is_request && self.process.is_none() {
                        let cause = last_line(&self.log);
                        let _ = taken.send(Err(anyhow!("{} is being restarted: {cause}", self.arguments[0])));
                        continue;
                    }
                    if !is_request {
                        self.last = Some(line.clone());
                    }
                    let result = self.deliver(line).await;
                    restart_at = Instant::now() + self.backoff;
                    // The caller may have given up.
                    let _ = taken.send(result);
                }
                status = ended(&mut self.process), if self.process.is_some() => {
                    tracing::warn!("{} ended with {status}: {}; it is restarted", self.arguments[0], last_line(&self.log));
                    let ran = self.process.take().map(|process| process.started.elapsed()).unwrap_or_default();
                    self.backoff = if ran > STABLE { BACKOFF.0 } else { (self.backoff * 2).min(BACKOFF.1) };
                    restart_at = Instant::now() + self.backoff;
                }
                () = tokio::time::sleep_until(restart_at), if must_restart => {
                    if let Err(error) = self.deliver(self.last.clone().unwrap_or_default()).await {
                        tracing::warn!("{} does not start: {error:#}", self.arguments[0]);
                        self.backoff = (self.backoff * 2).min(BACKOFF.1);
                    }
                    restart_at = Instant::now() + self.backoff;
                }
            }
        }
    }

    /// Gives the process a line, and starts it if it does not run. Returns the line before `ready`.
    async fn deliver(&mut self, line: String) -> Result<String> {
        let process = match &mut self.process {
            Some(process) => process,
            none => none.insert(start(&self.arguments, &self.log)?),
        };
        let taken = async {
            // A process that has ended says why below.
            let _ = process.input.write_all(format!("{line}\n").as_bytes()).await;
            let mut response = String::new();
            while let Some(line) = process.output.next_line().await? {
                if line == "ready" {
                    return Ok(response);
                }
                response = line;
            }
            let _ = process.child.wait().await;
            Err(anyhow!("{}", last_line(&self.log)))
        };
        let taken = tokio::time::timeout(START, taken).await;
        if let Ok(Ok(response)) = taken {
            return Ok(response);
        }
        let _ = process.child.kill().await;
        self.process = None;
        taken.unwrap_or_else(|_| bail!("it was not ready within {} s", START.as_secs()))
    }
}

/// Waits for the end of the process and says how it ended.
async fn ended(process: &mut Option<Process>) -> String {
    let Some(process) = process else { return std::future::pending().await };
    process.child.wait().await.map_or_else(|error| error.to_string(), |status| status.to_string())
}

fn start(arguments: &[String], log: &Path) -> Result<Process> {
    let errors = open_log(log)?;
    let mut child = Command::new(PROGRAM)
        .arg0("kelson")
        .args(arguments)
        .env(LOG_VARIABLE, std::env::var_os(LOG_VARIABLE).unwrap_or_else(|| LOG_FILTER.into()))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(errors)
        // An interrupt at the terminal is for the region, which ends its processes in order.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot start kelson {}", arguments[0]))?;
    let (Some(input), Some(output)) = (child.stdin.take(), child.stdout.take()) else { bail!("no pipes") };
    Ok(Process { child, input, output: BufReader::new(output).lines(), started: Instant::now() })
}

/// The last that a process logged.
pub fn last_line(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let line = text.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("it logged nothing");
    line.strip_prefix("kelson: ").unwrap_or(line).to_owned()
}

//! A program that is started again whenever it ends. It ends with this process.

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::{LazyLock, mpsc};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kelson_common::umask;
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::process::{Child, Command};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::environment;
use crate::files::NodeLayout;
use crate::programs::NodePrograms;

/// Time for a clean end before the program is killed.
const STOP: Duration = Duration::from_secs(15);
/// First and longest pause before a restart.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));
/// A program that ran for so long starts again after the first pause.
const STABLE: Duration = Duration::from_secs(60);
/// Pause from which a program counts as failed: it has ended three times in a row.
const FAILED: Duration = Duration::from_secs(4);
/// Size from which a log file is moved aside, in bytes, and the time between two looks at it.
const MAX_LOG: u64 = 64 << 20;
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Time between two looks at the file that keeps a program stopped.
const HOLD_INTERVAL: Duration = Duration::from_millis(100);

type Start = Box<dyn FnOnce() + Send>;

/// The thread that starts programs. The kernel ends a program with the thread that started it, and tokio ends idle
/// threads.
static STARTER: LazyLock<mpsc::Sender<Start>> = LazyLock::new(|| {
    let (sender, starts) = mpsc::channel::<Start>();
    std::thread::spawn(move || starts.into_iter().for_each(|start| start()));
    sender
});

/// A program with its arguments.
#[derive(Clone, Debug)]
pub struct Daemon {
    pub program: PathBuf,
    pub arguments: Vec<String>,
    /// Value of `PATH`.
    pub search_path: std::ffi::OsString,
    pub log: PathBuf,
    /// Whether it is an error that the program fails before it has ever been stable.
    pub must_start: bool,
}

impl Daemon {
    /// A program of a node, with its log in the node's folder.
    pub fn new(programs: &NodePrograms, layout: &NodeLayout, program: &str, arguments: Vec<String>) -> Daemon {
        let search_path = programs.search_path();
        Daemon { program: programs.path(program), arguments, search_path, log: layout.log(program), must_start: false }
    }

    /// The containerd of a node.
    pub fn containerd(programs: &NodePrograms, layout: &NodeLayout) -> Daemon {
        let config = layout.config("containerd.toml").display().to_string();
        Daemon::new(programs, layout, "containerd", vec!["--config".into(), config])
    }

    /// Runs the program until `stop`, and then ends it.
    ///
    /// Beside the log, `NAME.pid` has the id of the running process, and the program is not started while
    /// `NAME.stopped` exists. `systemctl` in the node of a test cluster uses these files.
    ///
    /// # Errors
    /// The program cannot be started at all, or its log cannot be written. See also [`Daemon::must_start`].
    pub async fn run(self, stop: CancellationToken) -> Result<()> {
        let name = self.program.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut pause = BACKOFF.0;
        let mut was_stable = false;
        let hold = self.log.with_extension("stopped");
        let id_file = self.log.with_extension("pid");
        loop {
            while hold.exists() {
                if stop.run_until_cancelled(tokio::time::sleep(HOLD_INTERVAL)).await.is_none() {
                    return Ok(());
                }
            }
            let started = Instant::now();
            let mut child = self.start().await?;
            // A full disk must not end the node.
            let _ = child.id().map(|id| std::fs::write(&id_file, id.to_string()));
            let status = tokio::select! {
                status = child.wait() => Some(status?),
                never = bound_log(&self.log) => match never {},
                () = stop.cancelled() => None,
            };
            // The file's writer may remove it as soon as the id is gone.
            let is_held = hold.exists();
            let _ = std::fs::remove_file(&id_file);
            let Some(status) = status else { return end(&name, child).await };
            if is_held {
                continue;
            }

            let reason = describe(status) + &last_error(&self.log);
            tracing::warn!("{name} ended with {reason}; it is started again");
            was_stable |= started.elapsed() > STABLE;
            pause = if started.elapsed() > STABLE { BACKOFF.0 } else { (pause * 2).min(BACKOFF.1) };
            if pause >= FAILED {
                // The warning above has the same text.
                let _ = std::fs::write(failure_file(&self.log), format!("{name} ends with {reason}"));
                ensure!(
                    was_stable || !self.must_start,
                    "{name} keeps ending with {reason}: check --{name}-arg, and see {}",
                    self.log.display()
                );
            }
            if stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
                return Ok(());
            }
        }
    }

    async fn start(&self) -> Result<Child> {
        let log = &self.log;
        let output = OpenOptions::new().create(true).append(true).open(log);
        let output = output.with_context(|| format!("cannot write {}", log.display()))?;
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).env_clear().envs(environment::inherited()).env("PATH", &self.search_path);
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        // An interrupt at the terminal is for this process, which ends its programs in order.
        command.process_group(0).kill_on_drop(true);
        end_with_parent(&mut command);
        restore_umask(&mut command);
        let (sender, child) = oneshot::channel();
        let runtime = Handle::current();
        let start = move || {
            let _guard = runtime.enter();
            // Without a receiver, the program ends at once.
            drop(sender.send(command.spawn()));
        };
        // The thread never ends.
        let _ = STARTER.send(Box::new(start));
        child.await?.with_context(|| format!("cannot start {}", self.program.display()))
    }
}

/// The file with the reason for which the program of a log keeps ending.
pub fn failure_file(log: &Path) -> PathBuf {
    log.with_extension("failure")
}

/// Moves the text of a long log to a second file. The program appends, so it goes on at the beginning.
async fn bound_log(log: &Path) -> std::convert::Infallible {
    loop {
        if std::fs::metadata(log).is_ok_and(|file| file.len() > MAX_LOG) {
            // On a full disk the text is lost.
            let _ = tokio::fs::copy(log, log.with_extension("log.old")).await;
            let _ = tokio::fs::write(log, "").await;
        }
        tokio::time::sleep(LOG_INTERVAL).await;
    }
}

/// Gives the program the user's umask: containers of any user must be able to read the files that it mounts into them.
fn restore_umask(command: &mut Command) {
    let Some(mask) = umask::original() else { return };
    let restore = move || {
        rustix::process::umask(mask);
        Ok(())
    };
    // SAFETY: the closure makes one system call. It neither allocates nor takes locks.
    unsafe { command.pre_exec(restore) };
}

/// Makes the kernel end the program when this process ends, however that happens.
fn end_with_parent(command: &mut Command) {
    // SAFETY: the closure makes one system call. It neither allocates nor takes locks.
    unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::TERM))?)) };
}

async fn end(name: &str, mut child: Child) -> Result<()> {
    if let Some(id) = child.id().and_then(|id| i32::try_from(id).ok()).and_then(rustix::process::Pid::from_raw) {
        // It may have ended just now.
        let _ = rustix::process::kill_process(id, Signal::TERM);
    }
    if tokio::time::timeout(STOP, child.wait()).await.is_err() {
        tracing::warn!("{name} did not end within {} s and is killed", STOP.as_secs());
        child.kill().await?;
    }
    Ok(())
}

fn describe(status: ExitStatus) -> String {
    status.code().map_or_else(|| status.to_string(), |code| format!("exit code {code}"))
}

/// The last error of a log, as Kubernetes' programs and containerd write them; empty if there is none.
pub fn last_error(log: &Path) -> String {
    let text = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text[text.len().saturating_sub(64 << 10)..]).into_owned();
    let is_error = |line: &&str| line.starts_with('E') || line.starts_with("Error") || line.contains("level=fatal");
    text.lines().rfind(is_error).map_or(String::new(), |line| format!(" ({})", line.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, folder: &Path) -> Daemon {
        Daemon {
            program: "/bin/sh".into(),
            arguments: vec!["-c".into(), script.into()],
            search_path: std::env::var_os("PATH").unwrap(),
            log: folder.join("sh.log"),
            must_start: false,
        }
    }

    #[tokio::test]
    async fn a_program_is_started_again_and_ends_on_request() {
        let folder = tempfile::tempdir().unwrap();
        let stop = CancellationToken::new();
        let daemon = shell("echo E1 broken; exit 3", folder.path());
        let log = daemon.log.clone();
        let running = tokio::spawn(daemon.run(stop.clone()));
        let starts = || std::fs::read_to_string(&log).unwrap_or_default().lines().count();
        let restarted = async {
            while starts() < 2 {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), restarted).await.unwrap();
        assert_eq!(last_error(&log), " (E1 broken)");
        stop.cancel();
        running.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_program_that_must_start_fails_with_its_own_error() {
        let folder = tempfile::tempdir().unwrap();
        let daemon = Daemon { must_start: true, ..shell("echo E1 invalid maxPods; exit 1", folder.path()) };
        let ended = tokio::time::timeout(Duration::from_secs(60), daemon.run(CancellationToken::new())).await;
        let error = ended.unwrap().unwrap_err().to_string();
        assert!(error.contains("exit code 1 (E1 invalid maxPods): check --sh-arg"), "{error}");
    }

    /// The test runs itself again, because a process with threads must not change its own environment.
    #[tokio::test]
    async fn a_program_inherits_neither_the_token_nor_the_keys_of_s3() {
        const SECRET: &str = "of-server-env";
        if !std::env::var("KELSON_TOKEN").is_ok_and(|token| token == SECRET) {
            let mut again = Command::new(std::env::current_exe().unwrap());
            again.arg("a_program_inherits_neither").env("NO_PROXY", "kept.test");
            again.envs(["KELSON_TOKEN", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"].map(|name| (name, SECRET)));
            let output = again.output().await.unwrap();
            let printed = String::from_utf8_lossy(&output.stdout);
            assert!(printed.contains("ok. 1 passed"), "{printed}");
            return;
        }

        let folder = tempfile::tempdir().unwrap();
        let daemon = shell("env", folder.path());
        daemon.start().await.unwrap().wait().await.unwrap();
        let variables = std::fs::read_to_string(&daemon.log).unwrap();
        assert!(variables.contains("NO_PROXY=kept.test") && !variables.contains(SECRET));
    }

    #[tokio::test]
    async fn a_running_program_gets_a_signal() {
        let folder = tempfile::tempdir().unwrap();
        let stop = CancellationToken::new();
        let daemon = shell("trap 'echo bye; exit' TERM; echo up; while true; do sleep 0.05; done", folder.path());
        let log = daemon.log.clone();
        let running = tokio::spawn(daemon.run(stop.clone()));
        let text = || std::fs::read_to_string(&log).unwrap_or_default();
        let started = async {
            while text().is_empty() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), started).await.unwrap();
        stop.cancel();
        running.await.unwrap().unwrap();
        assert_eq!(text(), "up\nbye\n");
    }
}

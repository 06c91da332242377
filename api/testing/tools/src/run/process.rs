//! Starts and stops the program, and passes signals on.

use std::os::fd::AsRawFd;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use kelson_process::shutdown::ignores_hangup;
use rustix::process::Signal;
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::Instant;

use super::family::{self, Family, MARKER};

/// The signals that end the command.
pub(super) struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    /// Absent under `nohup`.
    hangup: Option<unix::Signal>,
}

impl Signals {
    pub fn new() -> Result<Signals> {
        Ok(Signals {
            interrupt: unix::signal(SignalKind::interrupt())?,
            terminate: unix::signal(SignalKind::terminate())?,
            hangup: if ignores_hangup() { None } else { Some(unix::signal(SignalKind::hangup())?) },
        })
    }

    pub async fn next(&mut self) -> Signal {
        let hangup = async { self.hangup.as_mut()?.recv().await };
        tokio::select! {
            _ = self.interrupt.recv() => Signal::INT,
            _ = self.terminate.recv() => Signal::TERM,
            Some(()) = hangup => Signal::HUP,
        }
    }
}

/// The running program. As in a container, what it has started ends with it.
pub(super) struct Process {
    child: Child,
    pub family: Family,
    grace: Duration,
    kill_at: Option<Instant>,
}

impl Process {
    /// `grace` is the time between SIGTERM and SIGKILL, and `folder` that of the pod's files.
    pub fn start(mut command: Command, grace: Duration, folder: &Path) -> Result<Process> {
        let child = family::spawn(command.env(MARKER, folder))?;
        Ok(Process { child, family: Family::new(folder), grace, kill_at: None })
    }

    /// Waits for the end. The code after a signal is 128 plus its number, as in a shell.
    pub async fn wait(&mut self) -> Result<ExitCode> {
        if let Some(at) = self.kill_at
            && tokio::time::timeout_at(at, self.child.wait()).await.is_err()
        {
            self.family.kill();
        }
        let status = self.child.wait().await?;
        let code = status.code().or(status.signal().map(|signal| 128 + signal));
        Ok(code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from))
    }

    /// A terminal sends its Control-C to the program, too. That may be a debugger, which goes on.
    pub fn forward(&mut self, signal: Signal) {
        if signal != Signal::INT || !is_in_foreground() {
            self.terminate();
        }
    }

    pub fn terminate(&mut self) {
        self.kill_at = self.kill_at.or(Instant::now().checked_add(self.grace));
        if let Some(pid) = self.child.id() {
            family::send(pid, Signal::TERM);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.family.kill();
    }
}

fn is_in_foreground() -> bool {
    let Ok(terminal) = std::fs::File::open("/dev/tty") else { return false };
    // SAFETY: neither call accesses memory, and the descriptor is open.
    unsafe { libc::tcgetpgrp(terminal.as_raw_fd()) == libc::getpgrp() }
}

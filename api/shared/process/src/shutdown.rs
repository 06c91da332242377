//! Signals: the first SIGINT or SIGTERM asks for a clean end, the second one forces it. SIGHUP asks for a clean end
//! and never forces it, because a terminal that closes can send several.

use anyhow::Result;
use kelson_common::tasks::Tasks;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Conventional exit code of a process ended by SIGINT.
const INTERRUPTED: i32 = 130;

/// A token that is cancelled by the first signal.
///
/// # Errors
/// If a signal handler cannot be installed.
pub fn token() -> std::io::Result<CancellationToken> {
    let token = CancellationToken::new();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let asked = token.clone();
    tokio::spawn(async move {
        for is_second in [false, true] {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            if is_second {
                std::process::exit(INTERRUPTED);
            }
            tokio::spawn(begin(asked.clone()));
        }
    });
    if !ignores_hangup() {
        let mut hangup = signal(SignalKind::hangup())?;
        let asked = token.clone();
        tokio::spawn(async move {
            hangup.recv().await;
            begin(asked).await;
        });
    }
    Ok(token)
}

/// Writes the collected Events while all components still run.
async fn begin(token: CancellationToken) {
    kelson_wire::kube::flush_events().await;
    token.cancel();
}

/// Whether the process was started as by `nohup`.
pub fn ignores_hangup() -> bool {
    // SAFETY: all fields of the struct are numbers or optional pointers. Without a new action, sigaction(2) only fills
    // the struct.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) == 0 && action.sa_sigaction == libc::SIG_IGN
    }
}

/// Prints `ready`, waits for a signal or a failure, and stops the tasks.
pub async fn until_stopped(stop: CancellationToken, mut tasks: Tasks) -> Result<()> {
    if crate::log::is_json() {
        tracing::info!("ready");
    } else {
        println!("ready");
    }
    let ended = tokio::select! {
        () = stop.cancelled() => Ok(()),
        failure = tasks.failed() => Err(failure ),
    };
    Ok(ended.and(tasks.stop().await)?)
}

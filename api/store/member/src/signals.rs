//! Shutdown by a signal as in etcd: close everything, then let the signal take its default effect, so that the parent
//! process sees which one ended this process.

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that ask for an end.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

/// One of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopSignal {
    Interrupt,
    Terminate,
}

impl StopSignal {
    /// Go's word for it.
    pub fn name(self) -> &'static str {
        match self {
            StopSignal::Interrupt => "interrupt",
            StopSignal::Terminate => "terminated",
        }
    }

    fn number(self) -> i32 {
        match self {
            StopSignal::Interrupt => libc::SIGINT,
            StopSignal::Terminate => libc::SIGTERM,
        }
    }
}

impl Signals {
    /// Begins to listen; until then the signals end the process at once.
    ///
    /// # Errors
    /// If the process may not listen for signals.
    pub fn listen() -> std::io::Result<Signals> {
        Ok(Signals { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    /// Waits for one.
    pub async fn next(&mut self) -> StopSignal {
        tokio::select! {
            _ = self.interrupt.recv() => StopSignal::Interrupt,
            _ = self.terminate.recv() => StopSignal::Terminate,
        }
    }
}

/// Ends the process by a signal that was received before. The first process of a container ends with status 0: the
/// kernel ignores the signal's default effect there.
pub fn end(by: StopSignal) -> ! {
    if std::process::id() == 1 {
        std::process::exit(0);
    }
    let number = by.number();
    // SAFETY: signal(2) with SIG_DFL and raise(3) touch no memory of this process; the default action of both signals
    // is to end it.
    unsafe {
        libc::signal(number, libc::SIG_DFL);
        libc::raise(number);
    }
    // A signal that is blocked does not arrive.
    std::process::exit(128 + number)
}

//! The log of the process on the standard error, with a filter that can change while the process runs.
//!
//! A change recomputes the cached interest of each log statement. So a disabled statement costs one comparison, as it
//! does with a fixed filter.

mod json;
mod rate_limit;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

use anyhow::{Context, Result, ensure};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Layered, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

use crate::log_filter;
use crate::redact::without_values;
pub use rate_limit::RateLimit;

/// Longest filter that is set at run time, in bytes.
const MAX_FILTER_BYTES: usize = 4096;
/// klog's verbosities from which debug and trace events are shown.
const DEBUG_VERBOSITY: i64 = 4;
const TRACE_VERBOSITY: i64 = 8;

/// Formats and writes the events that pass the filter.
pub type Output = Box<dyn Layer<Registry> + Send + Sync>;

struct Filter {
    handle: reload::Handle<EnvFilter, Layered<Output, Registry>>,
    initial: String,
    current: Mutex<String>,
}

static FILTER: OnceLock<Filter> = OnceLock::new();
static IS_JSON: AtomicBool = AtomicBool::new(false);

/// The standard error for text logs, without the values that API errors quote. Each write must be one whole event.
pub fn redacted_stderr() -> impl Write {
    RedactedStderr
}

struct RedactedStderr;

impl Write for RedactedStderr {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let line = without_values(String::from_utf8_lossy(event).trim_end_matches('\n')) + "\n";
        io::stderr().write_all(line.as_bytes()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Starts the log. `filter` has the syntax of `--log`.
///
/// # Errors
/// If the filter is invalid, or the log has started already.
pub fn install(filter: &str, output: Output) -> Result<()> {
    let (layer, handle) = reload::Layer::new(log_filter::parse(filter)?);
    tracing_subscriber::registry().with(output).with(layer).with(RateLimit::default()).try_init()?;
    FILTER.get_or_init(|| Filter { handle, initial: filter.into(), current: Mutex::new(filter.into()) });
    Ok(())
}

/// [`install`] with Kelson's lines of text.
pub fn install_text(filter: &str) -> Result<()> {
    let output = tracing_subscriber::fmt::layer().with_writer(redacted_stderr);
    install(filter, output.with_ansi(io::stderr().is_terminal()).boxed())
}

/// [`install`] with lines of text that have no colors and are not redacted, for commands that test a user's program.
pub fn install_plain(filter: &str) -> Result<()> {
    install(filter, tracing_subscriber::fmt::layer().with_writer(io::stderr).with_ansi(false).boxed())
}

/// [`install`] with the JSON format of Kubernetes. Panics are written in it, too.
pub fn install_json(filter: &str) -> Result<()> {
    IS_JSON.store(true, Ordering::Relaxed);
    std::panic::set_hook(Box::new(|panic| {
        let mut cause = panic.payload_as_str().unwrap_or("no message").to_owned();
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            cause = format!("{cause}\n{backtrace}");
        }
        json::write_error(panic.location(), "Observed a panic", &cause);
    }));
    install(filter, json::JsonLines.boxed())
}

/// Whether all output of this process has to be JSON.
pub fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// Prints the error that ends the process, whatever the filter is.
#[track_caller]
pub fn print_failure(error: &anyhow::Error) {
    if is_json() {
        json::write_error(Some(std::panic::Location::caller()), "command failed", &format!("{error:#}"));
    } else {
        // A reader that has gone must not change the exit code.
        let _ = writeln!(io::stderr(), "kelson: {error:#}");
    }
}

/// The filter for klog's `--v`.
pub fn filter_of_verbosity(verbosity: i64) -> &'static str {
    match verbosity {
        // Connections and frames of libraries are of interest at the highest verbosity only.
        TRACE_VERBOSITY.. => "debug,kelson=trace",
        DEBUG_VERBOSITY.. => "warn,kelson=debug",
        _ => "warn,kelson=info",
    }
}

/// The filter that applies now.
pub fn filter() -> Result<String> {
    Ok(installed()?.current.lock().unwrap_or_else(PoisonError::into_inner).clone())
}

/// Returns to the filter of the start.
pub fn reset_filter() -> Result<()> {
    replace(&installed()?.initial)
}

/// Replaces the filter until the process ends.
///
/// # Errors
/// If the text is no filter. The earlier one stays then.
pub fn set_filter(text: &str) -> Result<()> {
    check(text)?;
    replace(text)
}

/// `--log` reads a misspelt level as the name of a target, which would silence a running server.
fn check(text: &str) -> Result<()> {
    ensure!(text.len() <= MAX_FILTER_BYTES, "a filter has at most {MAX_FILTER_BYTES} bytes");
    for directive in text.split(',') {
        let level = directive.rsplit('=').next().unwrap_or_default();
        ensure!(
            !level.is_empty() && level.parse::<LevelFilter>().is_ok(),
            "{directive:?} is neither LEVEL nor TARGET=LEVEL; the levels are off, error, warn, info, debug and trace"
        );
    }
    Ok(())
}

fn replace(text: &str) -> Result<()> {
    let filter = installed()?;
    let parsed = log_filter::parse(text)?;

    let mut current = filter.current.lock().unwrap_or_else(PoisonError::into_inner);
    filter.handle.reload(parsed)?;
    text.clone_into(&mut current);
    Ok(())
}

fn installed() -> Result<&'static Filter> {
    FILTER.get().context("the log of this process has a fixed filter")
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    /// The highest enabled level is shared by all subscribers of a process.
    pub(super) static SUBSCRIBERS: Mutex<()> = Mutex::new(());

    #[test]
    fn the_filter_changes_and_disabled_levels_end_at_the_first_comparison() {
        let _serial = SUBSCRIBERS.lock().unwrap();
        let is_debug_logged = || tracing::enabled!(Level::DEBUG);
        install_text("error").unwrap();
        assert_eq!((LevelFilter::current(), is_debug_logged()), (LevelFilter::ERROR, false));

        set_filter(filter_of_verbosity(4)).unwrap();
        assert_eq!((LevelFilter::current(), is_debug_logged()), (LevelFilter::DEBUG, true));

        for wrong in ["", "debgu", "kelson=", "kelson=loud", "warn,,", "a[=info", &"info,".repeat(1000)] {
            assert!(set_filter(wrong).is_err(), "{wrong}");
        }
        assert_eq!(filter().unwrap(), "warn,kelson=debug");

        reset_filter().unwrap();
        assert_eq!((LevelFilter::current(), is_debug_logged()), (LevelFilter::ERROR, false));
    }
}

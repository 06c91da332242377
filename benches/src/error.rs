//! Errors of the load generator.

use std::time::Duration;

/// Why a run has no result.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The URL is not of the form `http://HOST:PORT`.
    #[error("{0}: not of the form http://HOST:PORT")]
    Url(String),
    /// The connection could not be opened.
    #[error("connecting to {address}: {source}")]
    Connect {
        /// Host and port.
        address: String,
        /// Error of the operating system.
        source: std::io::Error,
    },
    /// The load threads could not be started.
    #[error("starting the load threads: {0}")]
    Threads(#[source] std::io::Error),
    /// The bounds of a histogram are invalid.
    #[error("histogram: {0}")]
    Histogram(#[from] hdrhistogram::CreationError),
    /// The connection broke.
    #[error("HTTP/2: {0}")]
    Http(String),
    /// The server reset a stream without a gRPC status.
    #[error("{method}: the server has reset the stream (reason {reason})")]
    Reset {
        /// The gRPC method.
        method: &'static str,
        /// HTTP/2 error code.
        reason: u32,
    },
    /// The server ended a call with an error status.
    #[error("{method}: gRPC status {code}: {message}")]
    Status {
        /// The gRPC method.
        method: &'static str,
        /// The gRPC status code.
        code: u32,
        /// The server's message.
        message: String,
    },
    /// The response does not match the request.
    #[error("{0}")]
    Answer(String),
    /// A phase took longer than its limit.
    #[error("not done after {:.0} s: {what}", .limit.as_secs_f64())]
    Deadline {
        /// What was running.
        what: String,
        /// The limit.
        limit: Duration,
    },
    /// The caller stopped the run.
    #[error("interrupted")]
    Interrupted,
}

/// Fails with [`Error::Answer`] unless a response is as expected.
pub(crate) fn check_answer(is_expected: bool, why: impl FnOnce() -> String) -> Result<(), Error> {
    if is_expected { Ok(()) } else { Err(Error::Answer(why())) }
}

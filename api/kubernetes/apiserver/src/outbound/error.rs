//! Errors of outgoing calls, in the words of Go's HTTP client.

use std::error::Error;
use std::io;

use chrono::{DateTime, SecondsFormat};
use http::{Method, StatusCode};
use kelson_generic::webhook::FailureKind;
use rustls::{AlertDescription, CertificateError, InvalidMessage};

/// A call without a useful response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    /// No complete response came. `request` is `Post "https://…"`.
    #[error("{request}: {cause}")]
    Transport { request: String, cause: String, kind: FailureKind },
    /// The server is a simulated pod, and the caller may go on without an answer.
    #[error("{0}")]
    Skipped(String),
    /// The server answered with an error.
    #[error("{message}")]
    Status { code: StatusCode, message: String },
}

impl CallError {
    fn of_kind(kind: FailureKind, method: &Method, url: &str, cause: String) -> CallError {
        CallError::Transport { request: format!("{} \"{url}\"", title(method)), cause, kind }
    }

    pub(super) fn transport(method: &Method, url: &str, cause: String) -> CallError {
        CallError::of_kind(FailureKind::Other, method, url, cause)
    }

    pub(super) fn caused_by(method: &Method, url: &str, error: &(dyn Error + 'static)) -> CallError {
        let ConnectError { kind, message } = root_cause(error);
        CallError::of_kind(kind, method, url, message)
    }

    pub(super) fn timeout(method: &Method, url: &str) -> CallError {
        CallError::of_kind(FailureKind::Timeout, method, url, "context deadline exceeded".into())
    }

    pub(super) fn kind(&self) -> FailureKind {
        match self {
            CallError::Transport { kind, .. } => *kind,
            CallError::Status { code, .. } => FailureKind::Status(*code),
            CallError::Skipped(_) => FailureKind::Other,
        }
    }

    /// The reason without the request.
    pub fn cause(&self) -> &str {
        match self {
            CallError::Transport { cause, .. }
            | CallError::Status { message: cause, .. }
            | CallError::Skipped(cause) => cause,
        }
    }

    /// An error response: its `Status` object if it has one, otherwise client-go's text for the code.
    pub fn status(method: &Method, code: StatusCode, body: &[u8]) -> CallError {
        let status = serde_json::from_slice::<kelson_tree::Value>(body).ok().filter(|body| body["kind"] == "Status");
        let given = status.as_ref().and_then(|status| status["message"].as_str()).filter(|text| !text.is_empty());
        let message = match given {
            Some(message) => message.to_string(),
            None => generic_message(method, code, String::from_utf8_lossy(body).trim()),
        };
        CallError::Status { code, message }
    }
}

/// `Post` for `POST`, as in Go's errors.
fn title(method: &Method) -> String {
    let name = method.as_str();
    format!("{}{}", &name[..1], name[1..].to_ascii_lowercase())
}

/// client-go's text for a response that is no `Status`.
fn generic_message(method: &Method, code: StatusCode, body: &str) -> String {
    match code.as_u16() {
        409 => "the server reported a conflict".into(),
        404 => "the server could not find the requested resource".into(),
        400 => "the server rejected our request for an unknown reason".into(),
        401 => "the server has asked for the client to provide credentials".into(),
        403 => body.into(),
        405 => "the server does not allow this method on the requested resource".into(),
        406 | 415 if !body.is_empty() => body.into(),
        406 | 415 => "the server was unable to respond with a content type that the client supports".into(),
        422 => "the server rejected our request due to an error in our request".into(),
        429 => "the server has received too many requests and has asked us to try again later".into(),
        503 => "the server is currently unable to handle the request".into(),
        504 => {
            "the server was unable to return a response in the time allotted, but may still be processing the request"
                .into()
        }
        500.. => format!("an error on the server ({body:?}) has prevented the request from succeeding"),
        other => format!(
            "the server responded with the status code {other} but did not return more information ({})",
            method.as_str().to_ascii_lowercase()
        ),
    }
}

/// A connection that could not be opened, or was lost.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ConnectError {
    kind: FailureKind,
    message: String,
}

impl ConnectError {
    pub(super) fn new(message: String) -> ConnectError {
        ConnectError { kind: FailureKind::Other, message }
    }

    pub(super) fn io(error: &io::Error) -> ConnectError {
        let is_lost = matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof);
        ConnectError {
            kind: if is_lost { FailureKind::ConnectionLost } else { FailureKind::Other },
            message: go_text(error),
        }
    }

    /// Names the step that failed.
    pub(super) fn during(self, step: &str) -> ConnectError {
        ConnectError { kind: self.kind, message: format!("{step}: {}", self.message) }
    }
}

/// The innermost cause of a failed request.
fn root_cause(error: &(dyn Error + 'static)) -> ConnectError {
    let mut current = Some(error);
    let mut last = String::new();
    while let Some(error) = current {
        if let Some(connect) = error.downcast_ref::<ConnectError>() {
            return connect.clone();
        }
        if let Some(io) = error.downcast_ref::<io::Error>() {
            return ConnectError::io(io);
        }
        if error.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_incomplete_message) {
            return ConnectError::io(&io::ErrorKind::UnexpectedEof.into());
        }
        last = error.to_string();
        current = error.source();
    }
    ConnectError::new(last)
}

/// Go's text for an error of a socket or of TLS.
fn go_text(error: &io::Error) -> String {
    if let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        return tls_text(tls);
    }
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".into(),
        io::ErrorKind::ConnectionReset => "read: connection reset by peer".into(),
        io::ErrorKind::BrokenPipe => "write: broken pipe".into(),
        io::ErrorKind::UnexpectedEof => "EOF".into(),
        io::ErrorKind::HostUnreachable => "no route to host".into(),
        io::ErrorKind::NetworkUnreachable => "network is unreachable".into(),
        io::ErrorKind::TimedOut => "connection timed out".into(),
        _ => error.to_string(),
    }
}

fn tls_text(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(why) => format!("tls: failed to verify certificate: x509: {}", x509(why)),
        rustls::Error::AlertReceived(alert) => format!("remote error: tls: {}", alert_text(*alert)),
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "http: server gave HTTP response to HTTPS client".into()
        }
        other => format!("tls: {other}"),
    }
}

fn alert_text(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::BadCertificate => "bad certificate".into(),
        AlertDescription::CertificateRequired => "certificate required".into(),
        AlertDescription::CertificateExpired => "expired certificate".into(),
        AlertDescription::UnknownCA => "unknown certificate authority".into(),
        AlertDescription::HandshakeFailure => "handshake failure".into(),
        AlertDescription::ProtocolVersion => "protocol version not supported".into(),
        AlertDescription::UnrecognisedName => "unrecognized name".into(),
        other => format!("{other:?}"),
    }
}

fn x509(why: &CertificateError) -> String {
    let date = |time: rustls_pki_types::UnixTime| {
        let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
        DateTime::from_timestamp(seconds, 0)
            .map(|time| time.to_rfc3339_opts(SecondsFormat::Secs, true))
            .unwrap_or_else(|| seconds.to_string())
    };
    match why {
        CertificateError::UnknownIssuer => "certificate signed by unknown authority".into(),
        CertificateError::ExpiredContext { time, not_after } => format!(
            "certificate has expired or is not yet valid: current time {} is after {}",
            date(*time),
            date(*not_after)
        ),
        CertificateError::NotValidYetContext { time, not_before } => format!(
            "certificate has expired or is not yet valid: current time {} is before {}",
            date(*time),
            date(*not_before)
        ),
        CertificateError::NotValidForNameContext { expected, presented } => names(&expected.to_str(), presented),
        CertificateError::Other(other) => other.0.to_string(),
        other => other.to_string(),
    }
}

/// Text for a certificate of other names. `presented` has entries such as `DNS example.com` and `IP 10.0.0.1`.
fn names(expected: &str, presented: &[String]) -> String {
    let is_address = expected.parse::<std::net::IpAddr>().is_ok();
    let kind = if is_address { "IP " } else { "DNS " };
    let valid: Vec<_> = presented.iter().filter_map(|name| name.strip_prefix(kind)).collect();
    match valid.as_slice() {
        [] if is_address => {
            format!("cannot validate certificate for {expected} because it doesn't contain any IP SANs")
        }
        [] => format!("certificate is not valid for any names, but wanted to match {expected}"),
        valid => format!("certificate is valid for {}, not {expected}", valid.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_connection_is_recognized_by_its_cause_and_not_its_text() {
        let kind = |error: &(dyn Error + 'static)| CallError::caused_by(&Method::POST, "https://hook", error).kind();
        let reset = io::Error::from(io::ErrorKind::ConnectionReset);
        assert_eq!(kind(&reset), FailureKind::ConnectionLost);
        assert_eq!(kind(&ConnectError::io(&reset).during("proxyconnect")), FailureKind::ConnectionLost);
        assert_eq!(kind(&io::Error::other("the certificate is not valid for EOF")), FailureKind::Other);
    }
}

//! `/debug/pprof` as Go's `net/http/pprof` answers it, and `/debug/flags` as Kubernetes does.

use std::num::IntErrorKind;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use kelson_common::strconv::quote;
use kelson_process::log;

use crate::profile;

/// Length of a profile without `seconds`, as in Go.
const DEFAULT_SECONDS: u64 = 30;
const MAX_SECONDS: u64 = 300;

const HTML: &str = "text/html; charset=utf-8";
const PROFILES: &str = "<html>\n<head><title>/debug/pprof/</title></head>\n<body>\n\
    <a href=\"profile\">profile</a>: CPU profile; the parameter seconds sets its length.\n</body>\n</html>\n";
const FLAGS: &str = "<html>\n<head><title>/debug/flags/</title></head>\n<body>\n\
    v: verbosity of the log; PUT sets it.\n</body>\n</html>\n";

/// Answers an authorized request.
pub fn answer(request: Request<Bytes>) -> BoxFuture<'static, Response<Bytes>> {
    Box::pin(async move {
        match request.uri().path() {
            "/debug/pprof" => redirect("/debug/pprof/"),
            "/debug/pprof/" => page(StatusCode::OK, HTML, PROFILES),
            "/debug/pprof/profile" => cpu_profile(request.uri().query().unwrap_or_default()).await,
            "/debug/flags/v" => set_verbosity(&request),
            path if path.starts_with("/debug/flags") => page(StatusCode::OK, HTML, FLAGS),
            _ => profile_error(StatusCode::NOT_FOUND, "Unknown profile: Kelson has only /debug/pprof/profile"),
        }
    })
}

async fn cpu_profile(query: &str) -> Response<Bytes> {
    let seconds = seconds(query);
    if seconds > MAX_SECONDS {
        return profile_error(StatusCode::BAD_REQUEST, &format!("a profile takes at most {MAX_SECONDS} seconds"));
    }

    match profile::record(Duration::from_secs(seconds)).await {
        Ok(profile) => {
            let mut response = page(StatusCode::OK, "application/octet-stream", profile);
            let attachment = HeaderValue::from_static("attachment; filename=\"profile\"");
            response.headers_mut().insert(header::CONTENT_DISPOSITION, attachment);
            response
        }
        Err(error) => {
            profile_error(StatusCode::INTERNAL_SERVER_ERROR, &format!("Could not enable CPU profiling: {error}"))
        }
    }
}

/// As in Go, a value that is no positive number stands for the default.
fn seconds(query: &str) -> u64 {
    let given = query.split('&').find_map(|pair| pair.strip_prefix("seconds="));
    given.and_then(|text| text.parse().ok()).filter(|seconds| *seconds > 0).unwrap_or(DEFAULT_SECONDS)
}

fn set_verbosity(request: &Request<Bytes>) -> Response<Bytes> {
    let plain = |status, text: &str| page(status, "text/plain", format!("{text}\n"));
    if request.method() != Method::PUT {
        return plain(StatusCode::NOT_ACCEPTABLE, "unsupported http method");
    }

    let text = String::from_utf8_lossy(request.body());
    let verbosity = match parse_verbosity(&text) {
        Ok(verbosity) => verbosity,
        Err(reason) => {
            return plain(StatusCode::BAD_REQUEST, &format!("strconv.ParseUint: parsing {}: {reason}", quote(&text)));
        }
    };
    if let Err(error) = log::set_filter(log::filter_of_verbosity(verbosity.into())) {
        return plain(StatusCode::BAD_REQUEST, &error.to_string());
    }

    tracing::info!(verbosity, "the verbosity of the log has changed");
    plain(StatusCode::OK, &format!("successfully set klog.logging.verbosity to {text}"))
}

/// The error is the reason in Go's words.
fn parse_verbosity(text: &str) -> Result<i32, &'static str> {
    match text.parse::<i32>() {
        _ if text.starts_with(['+', '-']) => Err("invalid syntax"),
        Ok(verbosity) => Ok(verbosity),
        Err(error) if *error.kind() == IntErrorKind::PosOverflow => Err("value out of range"),
        Err(_) => Err("invalid syntax"),
    }
}

/// `go tool pprof` shows the text of a response that has the header `X-Go-Pprof`.
fn profile_error(status: StatusCode, text: &str) -> Response<Bytes> {
    let mut response = page(status, "text/plain; charset=utf-8", format!("{text}\n"));
    response.headers_mut().insert("x-go-pprof", HeaderValue::from_static("1"));
    response
}

fn redirect(path: &'static str) -> Response<Bytes> {
    let mut response = page(StatusCode::FOUND, HTML, "");
    response.headers_mut().insert(header::LOCATION, HeaderValue::from_static(path));
    response
}

fn page(status: StatusCode, media_type: &'static str, content: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = Response::new(content.into());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_read_as_in_go() {
        assert_eq!(["a=1&seconds=7", "seconds=0", "seconds=-1", "seconds=1s", ""].map(seconds), [7, 30, 30, 30, 30]);
        assert_eq!(parse_verbosity("4"), Ok(4));
        assert_eq!(parse_verbosity("99999999999"), Err("value out of range"));
        for wrong in ["", "4\n", "+4", "-1", "0x4", "debug"] {
            assert_eq!(parse_verbosity(wrong), Err("invalid syntax"), "{wrong}");
        }
    }
}

//! Plain HTTP endpoints beside gRPC: health, version and metrics, in etcd's formats.

pub(crate) mod access_control;
pub(crate) mod health;
pub(crate) mod peers;
pub(crate) mod response;

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, HeaderMap, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use kelson_engine::Alarm;
use kelson_wire::debug_pages;
use tonic::body::Body;

use crate::context::Context;
use crate::grpc::compression;
use crate::maintenance::alarm_type;
use crate::metrics::prometheus;
use crate::rpc_errors;
use health::Check;
use response::{TEXT, answer, not_found, only, version};

/// Handles one request.
pub(crate) async fn serve(context: &Context, request: &Request<()>) -> Response<Body> {
    let path = request.uri().path();
    let query = request.uri().query().unwrap_or_default();
    if context.options.pprof && debug_pages::is_profile(path) {
        let page = debug_pages::call(request.method(), request.uri(), Bytes::new()).await;
        return page.map(|content| Body::new(Full::new(content)));
    }
    let checks = checks(path);
    if checks.is_none() && !matches!(path, "/health" | "/version" | "/metrics" | "/debug/vars") {
        return not_found();
    }
    if request.method() != Method::GET {
        return only("GET");
    }
    match (path, checks) {
        (_, Some(checks)) => probe(context, path, query, &checks).await,
        ("/debug/vars", _) => answer(StatusCode::OK, "application/json; charset=utf-8", variables(context)),
        ("/version", _) => answer(StatusCode::OK, "application/json", version()),
        ("/metrics", _) => page(request.headers(), prometheus::render(context)),
        _ => health(context, query).await,
    }
}

/// The metrics page, compressed if the client accepts gzip, as Prometheus does.
fn page(headers: &HeaderMap, page: String) -> Response<Body> {
    let accepted = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    if !accepted.flat_map(|value| value.split(',')).any(|encoding| encoding.trim() == "gzip") {
        return answer(StatusCode::OK, prometheus::CONTENT_TYPE, page);
    }
    let mut answer = answer(StatusCode::OK, prometheus::CONTENT_TYPE, compression::gzip(page.as_bytes()));
    answer.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    answer
}

/// Handles one request on a listener for metrics, which serves health and metrics alone.
pub(crate) async fn metrics(context: &Context, request: &Request<()>) -> Response<Body> {
    let path = request.uri().path();
    if matches!(path, "/health" | "/metrics") || checks(path).is_some() {
        serve(context, request).await
    } else {
        not_found()
    }
}

/// Checks behind a path: all of `/livez` or `/readyz`, or one by name.
fn checks(path: &str) -> Option<Vec<Check>> {
    let mut parts = path.strip_prefix('/')?.splitn(2, '/');
    let all = match parts.next()? {
        "livez" => Check::LIVE,
        "readyz" => Check::READY,
        _ => return None,
    };
    match parts.next() {
        None => Some(all.to_vec()),
        Some(name) => all.iter().find(|check| check.name() == name).map(|check| vec![*check]),
    }
}

/// Variables that Go programs publish, as far as they apply.
fn variables(context: &Context) -> String {
    let status = context.node.status();
    let state = if status.is_leader { "StateLeader" } else { "StateFollower" };
    let variables = serde_json::json!({
        "cmdline": command_line(),
        "file_descriptor_limit": prometheus::file_limit(),
        "raft.status": {
            "id": format!("{:x}", status.member_id),
            "term": status.term,
            "commit": status.committed,
            "lead": format!("{:x}", status.leader),
            "raftState": state,
            "applied": status.applied,
            "leadtransferee": "0",
        },
    });
    format!("{variables:#}\n")
}

/// The arguments of this process. Any client can read them, and those of a migration can have etcd's password.
fn command_line() -> Vec<String> {
    const HIDDEN: &str = "***";
    let is_secret = |flag: &str| flag == "--user" || (flag.starts_with('-') && flag.ends_with("-password"));
    let mut shown: Vec<String> = Vec::new();
    for word in std::env::args_os() {
        let word = word.to_string_lossy();
        shown.push(match word.split_once('=') {
            _ if shown.last().is_some_and(|flag| is_secret(flag)) => HIDDEN.into(),
            Some((flag, _)) if is_secret(flag) => format!("{flag}={HIDDEN}"),
            _ => word.to_string(),
        });
    }
    shown
}

async fn health(context: &Context, query: &str) -> Response<Body> {
    let serializable = values(query, "serializable").next() == Some("true");
    let excluded = |alarm: &&Alarm| values(query, "exclude").any(|name| name == alarm_type(alarm.kind).as_str_name());
    let alarms = context.node.reader().alarms();
    let reason = if let Some(alarm) = alarms.iter().find(|alarm| !excluded(alarm)) {
        Err(format!("ALARM {}", alarm_type(alarm.kind).as_str_name()))
    } else if !serializable && context.node.status().leader == 0 {
        Err("RAFT NO LEADER".to_owned())
    } else if !serializable && let Some(failure) = context.extension.as_ref().and_then(|extension| extension.failure())
    {
        Err(failure)
    } else {
        health::read(context, serializable).await.map_err(|error| format!("RANGE ERROR:{error}"))
    };
    let counters = context.metrics.counters();
    match reason {
        Ok(()) => {
            counters.health_successes.fetch_add(1, Relaxed);
            answer(StatusCode::OK, TEXT, r#"{"health":"true","reason":""}"#)
        }
        Err(reason) => {
            counters.health_failures.fetch_add(1, Relaxed);
            let body = serde_json::json!({ "health": "false", "reason": reason });
            answer(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{body}\n"))
        }
    }
}

async fn probe(context: &Context, path: &str, query: &str, checks: &[Check]) -> Response<Body> {
    // A check that is requested by name runs even if it is excluded.
    let live = path.starts_with("/livez");
    let all = matches!(path, "/livez" | "/readyz");
    let mut report = String::new();
    let mut failed = context.shutdown.is_cancelled();
    if failed {
        report.push_str(&format!("[-]shutdown failed: {}\n", rpc_errors::STOPPED));
    }
    for check in checks {
        let name = check.name();
        if all && values(query, "exclude").any(|excluded| excluded == name) {
            continue;
        }
        let found = check.run(context).await;
        let (successes, errors, fine) = &context.metrics.counters().checks[check.place(live)];
        fine.store(found.is_ok(), Relaxed);
        if found.is_ok() { successes } else { errors }.fetch_add(1, Relaxed);
        failed |= found.is_err();
        report.push_str(&report_line(name, found));
    }
    if path == "/readyz"
        && let Some(extension) = &context.extension
        && !values(query, "exclude").any(|excluded| excluded == extension.name())
    {
        let found = extension.failure().map_or(Ok(()), Err);
        failed |= found.is_err();
        report.push_str(&report_line(extension.name(), found));
    }
    if failed {
        return answer(StatusCode::SERVICE_UNAVAILABLE, TEXT, report + "\n");
    }
    let verbose = values(query, "verbose").next().is_some();
    answer(StatusCode::OK, TEXT, if verbose { report + "ok\n" } else { "ok\n".to_owned() })
}

fn report_line(check: &str, result: Result<(), String>) -> String {
    match result {
        Ok(()) => format!("[+]{check} ok\n"),
        Err(reason) => format!("[-]{check} failed: {reason}\n"),
    }
}

/// Values of a query parameter. The parameters used here need no unescaping.
fn values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.filter_map(move |(key, value)| (key == name).then_some(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_found_with_and_without_values() {
        assert_eq!(values("verbose&exclude=a&exclude=b", "exclude").collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(values("verbose", "verbose").collect::<Vec<_>>(), [""]);
        assert_eq!(values("", "verbose").next(), None);
    }

    #[test]
    fn checks_are_found_by_path() {
        assert_eq!(checks("/livez"), Some(vec![Check::SerializableRead]));
        assert_eq!(checks("/readyz").map(|checks| checks.len()), Some(4));
        assert_eq!(checks("/readyz/linearizable_read"), Some(vec![Check::LinearizableRead]));
        assert_eq!(checks("/livez/linearizable_read"), None);
        assert_eq!(checks("/other"), None);
    }
}

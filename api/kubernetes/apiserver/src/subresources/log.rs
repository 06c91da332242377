//! `pods/log`: what a container has written, fetched from its node's kubelet and passed through.

use std::time::Duration;

use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use kelson_tree::Value;
use kelson_wire::kube::{Body, full};
use kelson_wire::url::format_url;

use crate::object::{list_at, text_at};
use crate::outbound::Trust;
use crate::request::ApiRequest;
use crate::status::{Answer, ApiResult, Cause, StatusError, response_with};
use crate::subresources::connect::messages;
use crate::subresources::kubelet::kubelet_of;

/// Longest error message that is taken over from a kubelet, in bytes.
const MAX_MESSAGE: usize = 64 << 10;

/// Maximum duration until a kubelet begins its response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// `GET` of `pods/<name>/log`.
pub(crate) async fn get(request: &ApiRequest<'_>) -> Answer {
    let target = &request.target;
    let pod = request.cluster.load(target.resource(), &target.namespace, &target.name).await?.value;
    let container = container(&request.target.name, request.query.get("container"), &pod)?;
    let options = options(request)?;
    let node = text_at(&pod, "/spec/nodeName");
    if node.is_empty() {
        return Ok(text(full("")));
    }
    let mut kubelet = kubelet_of(request.cluster, node).await?;
    if request.query.flag("insecureSkipTLSVerifyBackend") {
        kubelet.trust = Trust::Any;
    }
    let path = format_url!("/containerLogs/{}/{}/{}", target.namespace, target.name, container) + options.as_str();
    let fetch = Request::get(path).body(full("")).map_err(StatusError::internal)?;
    let answer = request.cluster.outbound.send(&kubelet, fetch, RESPONSE_TIMEOUT).await;
    let answer = answer.map_err(StatusError::internal)?;
    if answer.status().is_success() {
        let body = answer.into_body().map_err(Into::into).boxed_unsync();
        return messages::serve(request, body).map(|served| served.unwrap_or_else(text));
    }
    let status = answer.status();
    let body = Limited::new(answer.into_body(), MAX_MESSAGE).collect().await;
    let message = body.map(|body| String::from_utf8_lossy(&body.to_bytes()).trim().to_string()).unwrap_or_default();
    let subject = format!("( pods/log {})", target.name);
    let (reason, message) = match status {
        StatusCode::BAD_REQUEST => return Err(StatusError::bad_request(message)),
        StatusCode::NOT_FOUND => {
            ("NotFound", format!("the server could not find the requested resource {subject}: {message}"))
        }
        StatusCode::UNAUTHORIZED => {
            ("Unauthorized", format!("the server has asked for the client to provide credentials {subject}"))
        }
        StatusCode::FORBIDDEN => ("Forbidden", format!("{message} {subject}")),
        _ => return Err(StatusError::internal(format!("kubelet on {node} answered {status}: {message}"))),
    };
    Err(StatusError::new(status, reason, message))
}

fn text(body: Body) -> Response<Body> {
    response_with(StatusCode::OK, "text/plain", body)
}

fn names(pod: &Value, list: &str) -> Vec<String> {
    list_at(pod, list).iter().filter_map(|one| one["name"].as_str()).map(String::from).collect()
}

/// The container asked for, or the one there is.
pub(crate) fn container(name: &str, asked: &str, pod: &Value) -> ApiResult<String> {
    let usual = names(pod, "/spec/containers");
    let init = names(pod, "/spec/initContainers");
    let ephemeral = names(pod, "/spec/ephemeralContainers");
    if !asked.is_empty() {
        return if usual.iter().chain(&init).chain(&ephemeral).any(|one| one == asked) {
            Ok(asked.to_string())
        } else {
            Err(StatusError::bad_request(format!("container {asked} is not valid for pod {name}")))
        };
    }
    let annotated =
        pod.pointer("/metadata/annotations/kubectl.kubernetes.io~1default-container").and_then(Value::as_str);
    if let Some(annotated) = annotated.filter(|annotated| usual.iter().any(|one| one == annotated)) {
        return Ok(annotated.to_string());
    }
    match usual.as_slice() {
        [] => Err(StatusError::bad_request(format!("no containers in pod {name}"))),
        [one] => Ok(one.clone()),
        several => {
            let mut message =
                format!("a container name must be specified for pod {name}, choose one of: [{}]", several.join(" "));
            if !init.is_empty() {
                message.push_str(&format!(" or one of the init containers: [{}]", init.join(" ")));
            }
            Err(StatusError::bad_request(message))
        }
    }
}

/// The kubelet's query, checked as `PodLogOptions` are.
fn options(request: &ApiRequest<'_>) -> ApiResult<String> {
    let query = &request.query;
    let refuse = |cause| Err(StatusError::invalid_kind("", "PodLogOptions", &request.target.name, vec![cause]));
    let mut pairs = Vec::new();
    for flag in ["follow", "previous", "timestamps"] {
        if query.flag(flag) {
            pairs.push(format!("{flag}=true"));
        }
    }
    for (field, least) in [("tailLines", 0), ("limitBytes", 1), ("sinceSeconds", 1)] {
        if let Some(number) = query.number(field)? {
            if number < least {
                let bound = if least == 0 { "greater than or equal to 0" } else { "greater than 0" };
                return refuse(Cause::invalid(field, &format!("{number}: must be {bound}")));
            }
            pairs.push(format!("{field}={number}"));
        }
    }
    let since = query.get("sinceTime");
    if !since.is_empty() {
        if query.has("sinceSeconds") {
            return refuse(Cause::forbidden("", "at most one of `sinceTime` or `sinceSeconds` may be specified"));
        }
        if kelson_wire::kube::timestamp::parse(since).is_none() {
            return Err(StatusError::bad_request(format!("parsing time {since:?}: not an RFC 3339 time (sinceTime)")));
        }
        pairs.push(format_url!("sinceTime={}", since));
    }
    Ok(if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) })
}

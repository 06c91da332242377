//! `pods/exec`, `pods/attach` and `pods/portforward`: streams between a client and a kubelet.
//!
//! Kubelets are always called with SPDY/3.1. Clients use SPDY, which is passed through, or WebSockets: either with a
//! channel for each stream, which is translated, or with SPDY in binary messages (`port-forward` of kubectl).

mod channels;
pub(crate) mod messages;
mod port_channels;
mod relay;
mod websocket;

use http::Method;
use kelson_tree::Value;
use kelson_wire::url::format_url;

use super::kubelet::kubelet_of;
use super::log::container;
use crate::admission;
use crate::object::text_at;
use crate::registry::Subresource;
use crate::request::ApiRequest;
use crate::status::{Answer, StatusError};

pub(crate) use relay::{outgoing, relay};
pub(crate) use websocket::is_upgrade;

/// Streams that a client asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct StreamOptions {
    stdin: bool,
    stdout: bool,
    stderr: bool,
    tty: bool,
}

impl StreamOptions {
    fn of(options: &Value) -> StreamOptions {
        let flag = |name: &str| options[name] == true;
        StreamOptions { stdin: flag("stdin"), stdout: flag("stdout"), stderr: flag("stderr"), tty: flag("tty") }
    }

    /// Query parameters of the kubelet.
    fn query(self) -> Vec<String> {
        let flags = [(self.stdin, "input"), (self.stdout, "output"), (self.stderr, "error"), (self.tty, "tty")];
        flags.iter().filter(|(is_set, _)| *is_set).map(|(_, name)| format!("{name}=1")).collect()
    }
}

/// `GET` or `POST` of a subresource that opens streams to a container.
pub(crate) async fn connect(request: &ApiRequest<'_>, subresource: Subresource) -> Answer {
    // A WebSocket starts with `GET`, for which the permission to read would suffice otherwise.
    if request.parts.method != Method::POST {
        request.require("create", request.target.attributes())?;
    }
    let admitted = admission::connect(request).await?;
    let list = |name: &str| admitted[name].as_array().map(Vec::as_slice).unwrap_or_default();
    let ports = list("ports").iter().map(Value::to_string).collect::<Vec<_>>().join(",");
    let target = &request.target;
    let pod = request.cluster.load(target.resource(), &target.namespace, &target.name).await?.value;
    let options = StreamOptions::of(&admitted);
    let mut query = options.query();
    let mut path = match subresource {
        Subresource::PortForward => {
            query.clear();
            if !ports.is_empty() {
                query.push(format_url!("port={}", ports));
            }
            format_url!("/portForward/{}/{}", target.namespace, target.name)
        }
        _ => {
            let container = container(&target.name, admitted["container"].as_str().unwrap_or_default(), &pod)?;
            let verb = if subresource == Subresource::Exec { "exec" } else { "attach" };
            let words = list("command").iter().filter_map(Value::as_str);
            query.extend(words.map(|word| format_url!("command={}", word)));
            format_url!("/{}/{}/{}/{}", verb, target.namespace, target.name, container)
        }
    };
    if !query.is_empty() {
        path = format!("{path}?{}", query.join("&"));
    }
    let node = text_at(&pod, "/spec/nodeName");
    if node.is_empty() {
        return Err(StatusError::bad_request(format!("pod {} does not have a host assigned", target.name)));
    }
    if !is_upgrade(&request.parts.headers) {
        return Err(StatusError::bad_request("Upgrade request required"));
    }
    let kubelet = kubelet_of(request.cluster, node).await?;
    let Some(offer) = websocket::Offer::of(&request.parts.headers) else {
        let headers = request.parts.headers.clone();
        return relay(&request.cluster.outbound, request.parts, headers, &kubelet, &path).await;
    };
    let offer = offer?;
    let call = relay::KubeletCall { request, offer: &offer, kubelet, path };
    if subresource == Subresource::PortForward {
        return match offer.tunnel() {
            Some(protocols) => relay::tunnel(call, protocols).await,
            None => port_channels::serve(call, &ports).await,
        };
    }
    channels::serve(call, options)
}

//! The record of one request, and its events.

use std::net::{IpAddr, SocketAddr};
use std::time::SystemTime;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use kelson_tree::{Map, Value, json};
use kelson_wire::kube::timestamp;
use serde::Serialize;

use super::level::{AuditLevel, AuditStage};
use super::policy::Rule;
use crate::auth::{Attributes, User};
use crate::object::new_uid;

/// Names a request in the log and in its response.
pub const AUDIT_ID: HeaderName = HeaderName::from_static("audit-id");

/// Bytes of a `User-Agent` that are recorded.
const MAX_USER_AGENT: usize = 1024;

/// Bytes of an event without objects.
const USUAL_LINE: usize = 1024;

/// Returns the id of a request, and gives it one if its client has not. The server of an aggregated API then records
/// the request under the same id.
pub fn identify(headers: &mut HeaderMap) -> HeaderValue {
    if let Some(given) = headers.get(AUDIT_ID).filter(|id| !id.is_empty()) {
        return given.clone();
    }
    let id = HeaderValue::try_from(new_uid()).unwrap_or_else(|_| HeaderValue::from_static(""));
    // If the map is full, the log gives the request an id of its own.
    let _ = headers.try_insert(AUDIT_ID, id.clone());
    id
}

/// The record at one stage.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Event<'a> {
    #[serde(flatten)]
    shared: &'a Map,
    stage: &'a str,
    stage_timestamp: String,
}

/// What is known about a request so far.
pub struct AuditRecord {
    pub level: AuditLevel,
    rule: Rule,
    received: SystemTime,
    /// The members that all events share.
    event: Map,
}

impl AuditRecord {
    pub fn new(rule: &Rule, attributes: &Attributes<'_>, parts: &http::request::Parts) -> AuditRecord {
        let received = SystemTime::now();
        let text = |name: &str| parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("");
        let id = match text(AUDIT_ID.as_str()) {
            "" => uuid::Uuid::new_v4().to_string(),
            given => given.chars().take(64).collect(),
        };
        let uri = parts.uri.path_and_query().map_or("", |uri| uri.as_str());
        let mut event = Map::new();
        let mut set = |name: &str, value: Value| drop(event.insert(name.into(), value));
        set("kind", "Event".into());
        set("apiVersion", "audit.k8s.io/v1".into());
        set("level", format!("{:?}", rule.level).into());
        set("auditID", id.into());
        set("requestURI", uri.into());
        set("verb", attributes.verb.into());
        set("user", attributes.user.info());
        set("sourceIPs", json!(sources(parts)));
        set("requestReceivedTimestamp", timestamp::format_micro(received).into());
        match text(header::USER_AGENT.as_str()) {
            "" => {}
            // The text is ASCII.
            long if long.len() > MAX_USER_AGENT => {
                set("userAgent", format!("{}...TRUNCATED", &long[..MAX_USER_AGENT]).into());
            }
            agent => set("userAgent", agent.into()),
        }
        if let Some(reference) = reference(attributes) {
            set("objectRef", reference);
        }
        AuditRecord { level: rule.level, rule: rule.clone(), received, event }
    }

    /// Adds to `objectRef` what the path leaves out and the metadata of the sent object have.
    pub fn complete_reference(&mut self, metadata: &Value) {
        let Some(reference) = self.event.get_mut("objectRef").and_then(Value::as_object_mut) else { return };
        for field in ["namespace", "name", "uid", "resourceVersion"] {
            if let Some(text) = metadata[field].as_str().filter(|text| !text.is_empty()) {
                reference.entry(field).or_insert_with(|| text.into());
            }
        }
    }

    /// The id of the request.
    pub fn id(&self) -> &str {
        self.text_of("auditID")
    }

    /// A member of the event, empty if it is absent or no text.
    pub fn text_of(&self, member: &str) -> &str {
        self.event.get(member).and_then(Value::as_str).unwrap_or("")
    }

    /// The subresource that the request is for.
    pub fn subresource(&self) -> &str {
        self.event.get("objectRef").and_then(|reference| reference["subresource"].as_str()).unwrap_or("")
    }

    /// Whether a successful response may be a `Status`: that to a deletion, a binding or an eviction.
    pub fn may_succeed_with_status(&self) -> bool {
        let is_binding = self.event.get("objectRef").is_some_and(|reference| reference["resource"] == "bindings");
        match self.text_of("verb") {
            "delete" => true,
            "create" => is_binding || matches!(self.subresource(), "binding" | "eviction"),
            _ => false,
        }
    }

    pub fn omits(&self, stage: AuditStage) -> bool {
        self.rule.omitted.contains(&stage)
    }

    /// Names the user that the request is served as, and the verb that allowed it if that restricts the sender.
    pub fn set_impersonated(&mut self, user: &User, constraint: Option<&str>) {
        self.event.insert("impersonatedUser".into(), user.info());
        if let Some(constraint) = constraint {
            self.event.insert("authenticationMetadata".into(), json!({"impersonationConstraint": constraint}));
        }
    }

    /// Adds the decision of the authorizer.
    pub fn set_decision(&mut self, allowed: bool, reason: &str) {
        let decision = if allowed { "allow" } else { "forbid" };
        let annotations = json!({"authorization.k8s.io/decision": decision, "authorization.k8s.io/reason": reason});
        self.event.insert("annotations".into(), annotations);
    }

    /// Notes that the authorizers failed.
    pub fn set_failed_decision(&mut self) {
        self.event.insert("annotations".into(), json!({"authorization.k8s.io/reason": "internal error"}));
    }

    /// Adds annotations.
    pub fn annotate(&mut self, annotations: Vec<(String, String)>) {
        for (key, value) in annotations {
            self.event.entry("annotations").or_insert_with(|| json!({}))[key] = value.into();
        }
    }

    /// Adds the outcome. `status`: the `Status` object, if the response is one.
    pub fn set_status(&mut self, code: u16, status: Option<Value>) {
        let mut status = status.unwrap_or_else(|| json!({"metadata": {}}));
        if let Some(status) = status.as_object_mut() {
            status.remove("kind");
            status.remove("apiVersion");
            status.insert("code".into(), code.into());
        }
        self.event.insert("responseStatus".into(), status);
    }

    pub fn has_status(&self) -> bool {
        self.event.contains_key("responseStatus")
    }

    /// Adds `requestObject` or `responseObject`.
    pub fn set_object(&mut self, name: &str, mut object: Value) {
        if self.rule.omits_managed_fields {
            remove_managed_fields(&mut object);
        }
        self.event.insert(name.into(), object);
    }

    /// An event as a line of JSON.
    pub fn json(&self, stage: AuditStage) -> String {
        let stage_timestamp = timestamp::format_micro(SystemTime::now());
        let event = Event { shared: &self.event, stage: stage.name(), stage_timestamp };
        let mut line = Vec::with_capacity(USUAL_LINE);
        // Maps with strings as their keys always have a text.
        let _ = serde_json::to_writer(&mut line, &event);
        String::from_utf8(line).unwrap_or_default()
    }

    /// An event as a line of text.
    pub fn text(&self, stage: AuditStage) -> String {
        let event = &self.event;
        let member = |parent: &str, member: &str, absent: &str| {
            let found = event.get(parent).and_then(|parent| parent[member].as_str());
            found.unwrap_or(absent).to_string()
        };
        let groups = |user: &str, absent: &str| {
            let groups = event.get(user).and_then(|user| user["groups"].as_array());
            let quoted: Vec<String> = groups.into_iter().flatten().map(Value::to_string).collect();
            if quoted.is_empty() { absent.to_string() } else { quoted.join(",") }
        };
        let ip = event["sourceIPs"][0].as_str().unwrap_or("<unknown>");
        let code = event.get("responseStatus").map_or("<deferred>".into(), |status| status["code"].to_string());
        format!(
            "{} AUDIT: id={:?} stage={:?} ip={ip:?} method={:?} user={:?} groups={:?} as={:?} asgroups={:?} \
             user-agent={:?} namespace={:?} uri={:?} response=\"{code}\"",
            timestamp::format_micro(self.received),
            self.id(),
            stage.name(),
            self.text_of("verb"),
            member("user", "username", "<none>"),
            groups("user", "<none>"),
            member("impersonatedUser", "username", "<self>"),
            groups("impersonatedUser", "<lookup>"),
            self.text_of("userAgent"),
            member("objectRef", "namespace", "<none>"),
            self.text_of("requestURI"),
        )
    }
}

/// The addresses of the client: those that proxies report, then that of the connection. Only the last one is certain.
fn sources(parts: &http::request::Parts) -> Vec<IpAddr> {
    let header = |name: &str| parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("");
    let forwarded = header("x-forwarded-for").split(',');
    let mut sources: Vec<IpAddr> = forwarded.filter_map(|address| address.trim().parse().ok()).collect();
    let real = header("x-real-ip").parse::<IpAddr>().ok();
    sources.extend(real.filter(|real| !sources.contains(real)));
    let peer = parts.extensions.get::<SocketAddr>().map(|peer| peer.ip().to_canonical());
    sources.extend(peer.filter(|peer| sources.last() != Some(peer)));
    sources
}

fn reference(attributes: &Attributes<'_>) -> Option<Value> {
    let resource = attributes.resource?;
    let members = [
        ("resource", resource.resource),
        ("namespace", resource.namespace),
        ("name", resource.name),
        ("apiGroup", resource.group),
        ("apiVersion", resource.version),
        ("subresource", resource.subresource),
    ];
    let members = members.into_iter().filter(|(_, value)| !value.is_empty());
    Some(Value::Object(members.map(|(name, value)| (name.to_string(), value.into())).collect()))
}

/// Removes `metadata.managedFields` of an object and of the items of a list.
fn remove_managed_fields(object: &mut Value) {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
    for item in object.get_mut("items").and_then(Value::as_array_mut).into_iter().flatten() {
        remove_managed_fields(item);
    }
}

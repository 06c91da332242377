//! Scripted answers to commands and HTTP requests in simulated pods, and the Event for a call that has none.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Method, StatusCode};
use kelson_wire::kube::{Client, Gvr, timestamp};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::matches;
use crate::plan::image;

/// The reason of the Event for a call without an answer. `kelson check` watches for it.
const UNANSWERED: &str = "NoScriptedAnswer";
/// Most of these Events for one pod.
const MAX_EVENTS: u64 = 64;
/// Longest delay of a call by its Event.
const EVENT_TIMEOUT: Duration = Duration::from_secs(2);

/// The pod that a call reaches.
#[derive(Clone, Debug, Default)]
pub(crate) struct CalledPod {
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    pub uid: Arc<str>,
    /// That of the container for a command, and those of all containers for a request.
    pub images: Arc<[Box<str>]>,
}

impl CalledPod {
    fn is_selected(&self, name: Option<&str>, image: Option<&str>) -> bool {
        let mut spellings = self.images.iter().flat_map(|image| image::spellings(image));
        name.is_none_or(|pattern| matches(pattern, &self.name))
            && image.is_none_or(|pattern| spellings.any(|spelling| matches(pattern, &spelling)))
    }

    /// Reports a program that the simulated shell lacks. Its arguments may have secrets, and are left out.
    pub async fn report_program(&self, client: &Client, program: &str) {
        let pattern = json!(format!("*{program:.64}*"));
        let message = format!(
            "The command `{program:.64}` in a simulated pod has no answer. Add a rule under simulation.exec, such as \
             {{command: {pattern}, stdout: TEXT}}"
        );
        self.report(client, &message).await;
    }

    /// Reports a request that the default server does not know.
    pub async fn report_request(&self, client: &Client, method: &Method, path: &str) {
        let pattern = json!(format!("{path:.200}"));
        let message = format!(
            "The request `{:.16} {path:.200}` to a simulated pod has no answer. Add a rule under simulation.http, such \
             as {{path: {pattern}, body: TEXT}}",
            method.as_str()
        );
        self.report(client, &message).await;
    }

    /// A repetition has the name of the first Event, and so is refused.
    async fn report(&self, client: &Client, message: &str) {
        let number = BuildHasherDefault::<DefaultHasher>::default().hash_one(message) % MAX_EVENTS;
        let now = timestamp::now();
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "namespace": &*self.namespace, "name": &*self.name, "uid": &*self.uid,
        });
        let event = json!({
            "apiVersion": "v1", "kind": "Event", "metadata": {"name": format!("{}.{number}", self.uid)},
            "involvedObject": pod, "type": "Warning", "reason": UNANSWERED, "message": message,
            "source": {"component": "kubelet"}, "count": 1, "firstTimestamp": now, "lastTimestamp": now,
        });
        let created = client.create::<IgnoredAny>(&Gvr::EVENTS, &self.namespace, &event);
        let _ = tokio::time::timeout(EVENT_TIMEOUT, created).await;
    }
}

/// The answer to some commands.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ExecRule {
    /// Pattern of the program and its arguments, joined by spaces.
    command: String,
    pod: Option<String>,
    container: Option<String>,
    image: Option<String>,
    #[serde(default)]
    pub stdout: String,
    #[serde(default)]
    pub stderr: String,
    #[serde(default)]
    pub exit_code: u8,
}

impl ExecRule {
    pub(super) fn parse(value: &Value) -> Result<ExecRule, String> {
        let rule = ExecRule::deserialize(value).map_err(|error| error.to_string())?;
        if rule.command.is_empty() { Err("command must not be empty; \"*\" matches all".into()) } else { Ok(rule) }
    }

    pub(super) fn applies(&self, pod: &CalledPod, container: &str, command: &str) -> bool {
        matches(&self.command, command)
            && self.container.as_ref().is_none_or(|pattern| matches(pattern, container))
            && pod.is_selected(self.pod.as_deref(), self.image.as_deref())
    }
}

/// The answer to some HTTP requests.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HttpRule {
    /// Pattern of the path. With `?` it also covers the query.
    path: String,
    method: Option<String>,
    port: Option<u16>,
    pod: Option<String>,
    image: Option<String>,
    status: Option<u16>,
    content_type: Option<String>,
    /// A text, or a value that is sent as JSON.
    #[serde(default)]
    body: Value,
}

impl HttpRule {
    pub(super) fn parse(value: &Value) -> Result<HttpRule, String> {
        let rule = HttpRule::deserialize(value).map_err(|error| error.to_string())?;
        let is_header = |text: &String| HeaderValue::from_str(text).is_ok();
        let mistakes = [
            (!rule.path.starts_with(['/', '*']), "path must begin with / or *"),
            (rule.status.is_some_and(|status| !(200..600).contains(&status)), "status must be from 200 to 599"),
            (!rule.content_type.iter().all(is_header), "contentType must be one line"),
        ];
        match mistakes.into_iter().find(|(applies, _)| *applies) {
            Some((_, mistake)) => Err(mistake.into()),
            None => Ok(rule),
        }
    }

    /// Whether the rule names this port of a pod, which is then open without a declaration.
    pub(super) fn opens(&self, pod: &CalledPod, port: u16) -> bool {
        self.port == Some(port) && pod.is_selected(self.pod.as_deref(), self.image.as_deref())
    }

    pub(super) fn applies(&self, pod: &CalledPod, port: u16, method: &Method, uri: &http::Uri) -> bool {
        let with_query = uri.path_and_query().filter(|_| self.path.contains('?'));
        matches(&self.path, with_query.map_or(uri.path(), |both| both.as_str()))
            && self.port.is_none_or(|wanted| wanted == port)
            && self.method.as_ref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(method.as_str()))
            && pod.is_selected(self.pod.as_deref(), self.image.as_deref())
    }

    /// Status, media type and body.
    pub fn response(&self) -> (StatusCode, HeaderValue, String) {
        let (usual_type, body) = match &self.body {
            Value::Null => ("text/plain", String::new()),
            Value::String(text) => ("text/plain", text.clone()),
            other => ("application/json", other.to_string()),
        };
        let status = self.status.and_then(|status| StatusCode::from_u16(status).ok());
        let stated_type = self.content_type.as_ref().and_then(|text| HeaderValue::from_str(text).ok());
        (status.unwrap_or(StatusCode::OK), stated_type.unwrap_or(HeaderValue::from_static(usual_type)), body)
    }
}

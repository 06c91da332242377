//! What `kubectl describe` shows of an object.
//!
//! Containers, data and what other objects contribute have sections of their own. Every other field is listed by
//! `fields`, so a page lacks none, whatever the kind or the version of the API server.

pub mod allocation;
mod containers;
mod data;
mod fields;
mod neighbours;
pub mod used_by;

use maud::{Markup, html};
use serde_json::Value;

use crate::json::{entries, take};
use crate::manifest::without_secrets;
use crate::subject::Subject;
use fields::Fields;

/// Where the kinds have the template of their pods.
const TEMPLATES: &[&str] = &["/spec/template", "/spec/jobTemplate/spec/template", "/template"];

/// The sections of an object's page.
pub struct Description {
    /// Containers, data and related objects.
    pub contents: Markup,
    /// All other fields.
    pub fields: Markup,
}

impl Description {
    pub async fn of(subject: &Subject<'_>) -> Description {
        let fields =
            Fields { request: subject.request, namespace: subject.namespace, is_custom: subject.resource.is_custom() };
        let neighbours = neighbours::html(subject, &fields).await;
        // Each section takes out what it shows.
        let mut rest = without_secrets(&subject.object, None);
        let data = data::html(subject, &mut rest);
        let template =
            TEMPLATES.iter().find(|at| rest.pointer(at).is_some_and(|one| one["spec"]["containers"].is_array()));
        let template = template.and_then(|at| rest.pointer_mut(at.trim_end_matches("/template")));
        let mut template = template.map(|parent| take(parent, "template")).unwrap_or_default();
        let (mut spec, mut status, mut pod) =
            (take(&mut rest, "spec"), take(&mut rest, "status"), take(&mut template, "spec"));
        let containers = match subject.is("", "pods") {
            true => containers::html(&fields, &subject.object, &mut spec, &mut status),
            false => containers::html(&fields, &Value::Null, &mut pod, &mut Value::Null),
        };
        if status["conditions"].is_array() {
            take(&mut status, "conditions");
        }
        let mut metadata = take(&mut rest, "metadata");
        for name in ["name", "labels", "managedFields", "ownerReferences", "resourceVersion"] {
            take(&mut metadata, name);
        }
        if let Some(annotations) = metadata.get_mut("annotations") {
            take(annotations, "kubectl.kubernetes.io/last-applied-configuration");
        }
        let kind = serde_json::json!({"apiVersion": take(&mut rest, "apiVersion"), "kind": take(&mut rest, "kind")});
        let panel = |title: &str, parts: &[&Value]| {
            let has_fields =
                parts.iter().any(|part| !part.is_null() && part.as_object().is_none_or(|map| !map.is_empty()));
            html! { @if has_fields { section.panel { h2 { (title) } @for part in parts { (fields.all(part)) } } } }
        };
        let has_spec = !spec.is_null() || !pod.is_null() || entries(&rest).next().is_some();
        Description {
            contents: html! { (containers) (data) (neighbours) },
            fields: html! {
                div.columns {
                    @if has_spec { div { (panel("Specification", &[&rest, &spec])) (panel("Pod template", &[&template["metadata"], &pod])) } }
                    div { (panel("Status", &[&status])) (panel("Metadata", &[&kind, &metadata])) }
                }
            },
        }
    }
}

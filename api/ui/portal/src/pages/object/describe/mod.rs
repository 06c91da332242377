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

use kelson_objects::Object;
use kelson_objects::core::{Pod, PodTemplateSpec};
use maud::{Html, html};
use serde_json::Value;

use crate::any_object::AnyObject;
use crate::manifest::{remove_fields, without_secrets};
use crate::subject::Subject;
use fields::Fields;

/// The sections of an object's page.
pub struct Description {
    /// Containers, data and related objects.
    pub contents: Html,
    /// All other fields.
    pub fields: Html,
}

impl Description {
    pub async fn of(subject: &Subject<'_>) -> Description {
        let fields =
            Fields { request: subject.request, namespace: subject.namespace, is_custom: subject.resource.is_custom() };
        let neighbours = neighbours::html(subject, &fields).await;
        let data = data::html(subject);
        let mut object = without_secrets(&subject.object, None);
        let template = take_template(&mut object);

        // What a section shows is left out of the other fields.
        let mut spec = object.spec().json().clone();
        let mut status = object.status().json().clone();
        let mut pod = template.spec().json().clone();
        let containers = if subject.is("", "pods") {
            remove_fields(&mut spec, containers::SPEC_FIELDS);
            remove_fields(&mut status, containers::STATUS_FIELDS);
            containers::html(&fields, subject.pod(), subject.pod().spec())
        } else {
            remove_fields(&mut pod, containers::SPEC_FIELDS);
            containers::html(&fields, &Pod::default(), template.spec())
        };
        if object.status().conditions().json().is_array() {
            remove_fields(&mut status, &["conditions"]);
        }

        let mut metadata = object.metadata().clone();
        metadata.annotations_mut().remove("kubectl.kubernetes.io/last-applied-configuration");
        remove_fields(metadata.json_mut(), &["name", "labels", "managedFields", "ownerReferences", "resourceVersion"]);
        let kind = serde_json::json!({"apiVersion": object.api_version(), "kind": object.kind()});

        let mut rest = Value::from(object);
        remove_fields(&mut rest, &["apiVersion", "kind", "metadata", "spec", "status"]);
        if data.is_some() {
            remove_fields(&mut rest, &["data", "binaryData"]);
        }

        let panel = |title: &str, parts: &[&Value]| {
            let has_fields =
                parts.iter().any(|part| !part.is_null() && part.as_object().is_none_or(|map| !map.is_empty()));
            html! { @if has_fields { section.panel { h2 { (title) } @for part in parts { (fields.all(part)) } } } }
        };
        let has_spec = !spec.is_null() || !pod.is_null() || rest.as_object().is_some_and(|map| !map.is_empty());
        Description {
            contents: html! { (containers) (data.unwrap_or_default()) (neighbours) },
            fields: html! {
                div.columns {
                    @if has_spec { div { (panel("Specification", &[&rest, &spec])) (panel("Pod template", &[template.metadata().json(), &pod])) } }
                    div { (panel("Status", &[&status])) (panel("Metadata", &[&kind, metadata.json()])) }
                }
            },
        }
    }
}

/// Removes the template of pods from where the kind has it. Empty if there is none.
fn take_template(object: &mut AnyObject) -> PodTemplateSpec {
    let has_containers = |template: &PodTemplateSpec| template.spec().containers().json().is_array();
    let parent = if has_containers(object.spec().template()) {
        object.spec_mut().json_mut()
    } else if has_containers(object.spec().job_template().spec().template()) {
        object.spec_mut().job_template_mut().spec_mut().json_mut()
    } else if has_containers(object.template()) {
        object.json_mut()
    } else {
        return PodTemplateSpec::default();
    };
    parent.as_object_mut().and_then(|fields| fields.remove("template")).unwrap_or_default().into()
}

//! AdmissionRequests: a request as webhooks and expressions see it.

use serde::Serialize;
use serde_json::{Value, json};

use super::super::Attributes;
use crate::registry::Served;

/// An `AdmissionReview` for a webhook.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Review<'a> {
    pub kind: &'static str,
    pub api_version: String,
    pub request: ReviewRequest<'a>,
}

/// An `AdmissionRequest` with its objects.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ReviewRequest<'a> {
    pub uid: &'a str,
    /// The result of [`request`].
    #[serde(flatten)]
    pub members: &'a Value,
    pub object: &'a Value,
    pub old_object: &'a Value,
}

/// Group, version and kind of what a request has as its object.
fn kind(attributes: &Attributes<'_>, served: &Served) -> Value {
    if let Some((group, version, kind)) = attributes.exchanged {
        return json!({"group": group, "version": version, "kind": kind});
    }
    let resource = &served.resource;
    json!({"group": resource.group, "version": resource.version, "kind": resource.kind})
}

/// An `AdmissionRequest` without its objects. `served` is the resource in the version of the hook.
pub fn request(attributes: &Attributes<'_>, served: &Served) -> Value {
    let (plural, subresource) = attributes.resource_names();
    let resource = |served: &Served| {
        let resource = &served.resource;
        json!({"group": resource.group, "version": resource.version, "resource": plural})
    };
    let requested = &attributes.request.target.served;
    let mut request = json!({
        "kind": kind(attributes, served),
        "resource": resource(served),
        "requestKind": kind(attributes, requested),
        "requestResource": resource(requested),
        "operation": attributes.operation.name(),
        "userInfo": attributes.request.user.info(),
        "dryRun": attributes.dry_run,
        "options": attributes.options(),
    });
    let is_collection = attributes.request.verb == "deletecollection";
    for (name, value) in [
        ("name", if is_collection { "" } else { &*attributes.name }),
        ("namespace", &*attributes.namespace),
        ("subResource", subresource),
        ("requestSubResource", subresource),
    ] {
        if !value.is_empty() {
            request[name] = value.into();
        }
    }
    request
}

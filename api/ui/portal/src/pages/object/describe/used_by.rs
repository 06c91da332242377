//! The pods that use a ConfigMap, Secret, claim or ServiceAccount.

use std::collections::BTreeSet;

use kelson_objects::Object;
use kelson_objects::core::{LocalObjectReference, Pod};
use kelson_objects::meta::ObjectMeta;
use maud::{Html, html};
use serde_json::Value;

use crate::any_object::AnyObject;
use crate::format::{count, number};
use crate::pages::parts::{gap, link};
use crate::request::Request;
use crate::resource::Resource;

/// Pods that are named.
const MAX_NAMED: usize = 20;

/// The fields of a pod's spec that name an object of a resource, by themselves or with a `name` in them.
fn fields(resource: &Resource) -> Option<&'static [&'static str]> {
    Some(match resource.plural.as_str() {
        _ if !resource.group.is_empty() => return None,
        "configmaps" => &["configMap", "configMapRef", "configMapKeyRef"],
        "secrets" => &["secret", "secretName", "secretRef", "secretKeyRef", "imagePullSecrets", "nodePublishSecretRef"],
        "persistentvolumeclaims" => &["claimName"],
        "serviceaccounts" => &["serviceAccountName"],
        _ => return None,
    })
}

fn mentions(value: &Value, fields: &[&str], name: &str) -> bool {
    let is_it = |value: &Value| value == name || LocalObjectReference::of(value).name() == name;
    match value {
        Value::Array(items) => items.iter().any(|item| mentions(item, fields, name)),
        Value::Object(map) => map.iter().any(|(field, value)| {
            fields.contains(&field.as_str())
                && (is_it(value) || value.as_array().is_some_and(|items| items.iter().any(is_it)))
                || mentions(value, fields, name)
        }),
        _ => false,
    }
}

/// A sentence with the pods that use one of the objects. `None` for a resource that pods do not name.
pub async fn html(request: &Request, resource: &Resource, objects: &[AnyObject]) -> Option<Html> {
    let fields = fields(resource)?;
    let namespaces: BTreeSet<&str> = objects.iter().map(|object| object.metadata().namespace()).collect();
    let mut users = Vec::new();
    let mut missing = None;
    for namespace in namespaces {
        let pods = request.list::<Pod>("", "pods", namespace, "").await;
        missing = missing.or(pods.gap);
        let used = || objects.iter().map(AnyObject::metadata).filter(|meta| meta.namespace() == namespace);
        for pod in &pods.objects {
            // The claim of an ephemeral volume is owned by its pod.
            let owns =
                |meta: &ObjectMeta| meta.owner_references().iter().any(|owner| owner.uid() == pod.metadata().uid());
            if used().any(|meta| mentions(pod.spec().json(), fields, meta.name()) || owns(meta)) {
                let name = pod.metadata().name();
                users.push(link(request.link("", "pods", namespace, name), name));
            }
        }
    }
    Some(html! {
        @if !users.is_empty() {
            p { "Used by " (count(users.len(), "pod")) ": "
                @for (at, user) in users.iter().take(MAX_NAMED).enumerate() { @if at > 0 { ", " } (user) }
                @if users.len() > MAX_NAMED { " and " (number(users.len() - MAX_NAMED)) " more" } }
        } @else if missing.is_none() { p.muted { "No pod uses it now." } }
        (gap(missing.as_deref()))
    })
}

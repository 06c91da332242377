//! Separates the data of a fork from its source, before the fork's API server starts: nothing in it names a server that
//! the API server would call, and no credential of the source is valid in it.
//!
//! Pods and most other objects are not read, so the time depends on the number of nodes, definitions and Secrets.

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use kelson_wire::store::{ListOptions, Object, Store, Written};
use serde_json::{Value, json};

/// Objects that are read at a time.
const PAGE: usize = 256;
/// Annotation of a webhook configuration with the names of the webhooks that it had in the source.
const REMOVED_WEBHOOKS: &str = "kelson.dev/removed-webhooks";

/// What happens to an object.
enum Edit {
    Keep,
    Replace(Value),
    Delete,
}

/// Decides on a stored value.
type Rule = fn(&[u8]) -> Edit;

/// Beginnings of keys below `/registry/`.
const RULES: [(&str, Rule); 13] = [
    ("mutatingwebhookconfigurations/", without_webhooks),
    ("validatingwebhookconfigurations/", without_webhooks),
    ("apiextensions.k8s.io/customresourcedefinitions/", without_conversion),
    ("apiregistration.k8s.io/apiservices/", unless_aggregated),
    ("minions/", without_kubelet),
    ("secrets/", without_tokens),
    // The fork's authority would sign the approved ones, for keys of the source's users.
    ("certificatesigningrequests/", delete),
    ("podcertificaterequests/", delete),
    // The API server would add its authorities to those of the source.
    ("configmaps/kube-system/extension-apiserver-authentication", delete),
    // The source's API servers and leaders.
    ("masterleases/", delete),
    ("leases/kube-system/apiserver-", delete),
    ("leases/kube-system/kube-controller-manager", delete),
    ("leases/kube-system/kube-scheduler", delete),
];

/// Applies all rules, and drops the history, which has the earlier values. Nothing else may write meanwhile.
pub async fn isolate(store: &dyn Store) -> Result<()> {
    try_join_all(RULES.map(|(prefix, rule)| apply(store, format!("/registry/{prefix}").into(), rule))).await?;
    // The store refuses a second compaction at one revision, so the revision is a new one.
    let key = Bytes::from_static(b"fork");
    let expected = store.get(key.clone()).await?.object.map_or(0, |object| object.mod_revision);
    if let Written::Done { revision } = store.put(key, Bytes::new(), expected, 0).await? {
        store.compact(revision).await?;
    }
    Ok(())
}

async fn apply(store: &dyn Store, prefix: Bytes, rule: Rule) -> Result<()> {
    let mut options = ListOptions { limit: PAGE, ..ListOptions::default() };
    loop {
        let page = store.list(prefix.clone(), options.clone()).await?;
        options.start_key = page.objects.last().map(|last| [&last.key[..], b"\0"].concat().into());
        try_join_all(page.objects.into_iter().map(|object| edit(store, object, rule))).await?;
        if !page.more {
            return Ok(());
        }
    }
}

async fn edit(store: &dyn Store, object: Object, rule: Rule) -> Result<()> {
    let key = object.key.clone();
    let revision = object.mod_revision;
    let written = match rule(&object.value) {
        Edit::Keep => return Ok(()),
        Edit::Replace(value) => store.put(key, value.to_string().into(), revision, 0).await?,
        Edit::Delete => store.delete(key, revision).await?,
    };
    let is_done = matches!(written, Written::Done { .. } | Written::Conflict { current: None, .. });
    ensure!(is_done, "{} has changed meanwhile", object.key.escape_ascii());
    Ok(())
}

fn delete(_: &[u8]) -> Edit {
    Edit::Delete
}

fn contains(text: &[u8], word: &str) -> bool {
    String::from_utf8_lossy(text).contains(word)
}

/// An object that cannot be read cannot be made harmless either.
fn decoded(text: &[u8], rule: impl FnOnce(Value) -> Edit) -> Edit {
    serde_json::from_slice(text).ok().filter(|object: &Value| object["metadata"].is_object()).map_or(Edit::Delete, rule)
}

fn remove(object: &mut Value, parent: &str, fields: &[&str]) {
    if let Some(parent) = object.pointer_mut(parent).and_then(Value::as_object_mut) {
        parent.retain(|name, _| !fields.contains(&name.as_str()));
    }
}

fn without_webhooks(text: &[u8]) -> Edit {
    decoded(text, |mut object| {
        let Some(webhooks) = object["webhooks"].as_array() else { return Edit::Keep };
        let names: Vec<&str> = webhooks.iter().filter_map(|webhook| webhook["name"].as_str()).collect();
        let mut annotations = object["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
        annotations.insert(REMOVED_WEBHOOKS.into(), names.join(",").into());
        object["metadata"]["annotations"] = annotations.into();
        remove(&mut object, "", &["webhooks"]);
        Edit::Replace(object)
    })
}

fn without_conversion(text: &[u8]) -> Edit {
    if !contains(text, "\"Webhook\"") {
        return Edit::Keep;
    }
    decoded(text, |mut object| match object.pointer_mut("/spec/conversion") {
        Some(conversion) if conversion["strategy"] == "Webhook" => {
            *conversion = json!({"strategy": "None"});
            Edit::Replace(object)
        }
        _ => Edit::Keep,
    })
}

fn unless_aggregated(text: &[u8]) -> Edit {
    decoded(text, |object| if object["spec"]["service"].is_null() { Edit::Keep } else { Edit::Delete })
}

/// The simulated kubelet reports its own address.
fn without_kubelet(text: &[u8]) -> Edit {
    decoded(text, |mut node| {
        remove(&mut node, "/status", &["addresses", "daemonEndpoints"]);
        Edit::Replace(node)
    })
}

/// The fork's controller gives the Secrets of service accounts new tokens.
fn without_tokens(text: &[u8]) -> Edit {
    const SERVICE_ACCOUNT: &str = "kubernetes.io/service-account-token";
    const BOOTSTRAP: &str = "bootstrap.kubernetes.io/token";
    /// What another machine needs to join a pool of the source, with a bootstrap token.
    const TICKET: &str = "kelson.dev/ticket";
    if ![SERVICE_ACCOUNT, BOOTSTRAP, TICKET].into_iter().any(|kind| contains(text, kind)) {
        return Edit::Keep;
    }
    // Large Secrets are stored as protobuf.
    let json = kelson_schema::protobuf::stored_json(&Bytes::copy_from_slice(text)).unwrap_or_default();
    decoded(&json, |mut secret| match secret["type"].as_str() {
        Some(BOOTSTRAP | TICKET) => Edit::Delete,
        Some(SERVICE_ACCOUNT) => {
            remove(&mut secret, "/data", &["token", "ca.crt", "namespace"]);
            Edit::Replace(secret)
        }
        _ => Edit::Keep,
    })
}

//! ServiceAccount: pods run as an account that exists, with its token and its image pull secrets.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Attributes, Operation};
use crate::auth::node::refers_to_anything;
use crate::cluster::system_fields::generate_name;
use crate::status::{ApiResult, StatusError};

/// How long a pod waits for the account `default` of a new namespace, which a controller creates.
const DEFAULT_ACCOUNT_TIMEOUT: Duration = Duration::from_millis(1500);
const DEFAULT_ACCOUNT: &str = "default";
const MIRROR: &str = "kubernetes.io/config.mirror";
const TOKEN_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const VOLUME_PREFIX: &str = "kube-api-access-";
/// Life of a projected token in seconds. The kubelet renews it.
const TOKEN_SECONDS: i64 = 3607;

/// The parts of a ServiceAccount that matter for pods.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Account {
    metadata: Metadata,
    automount_service_account_token: Option<bool>,
    image_pull_secrets: Vec<Reference>,
    secrets: Vec<Reference>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    annotations: std::collections::BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Reference {
    name: String,
}

impl Account {
    fn enforces_secrets(&self) -> bool {
        let value = self.metadata.annotations.get("kubernetes.io/enforce-mountable-secrets");
        matches!(value.map(String::as_str), Some("1" | "t" | "T" | "true" | "TRUE" | "True"))
    }
}

fn is_mirror(pod: &Value) -> bool {
    pod["metadata"].get("annotations").is_some_and(|annotations| annotations.get(MIRROR).is_some())
}

/// Completes a new pod with what its account has.
///
/// # Errors
/// 403 if the account does not exist.
pub async fn admit(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    if is_mirror(pod) {
        return check_mirror(attributes, pod);
    }
    let Some(spec) = pod.get_mut("spec").and_then(Value::as_object_mut) else { return Ok(()) };
    let name = spec.get("serviceAccountName").and_then(Value::as_str).filter(|name| !name.is_empty());
    let name = name.unwrap_or(DEFAULT_ACCOUNT).to_string();
    spec.insert("serviceAccount".into(), name.as_str().into());
    spec.insert("serviceAccountName".into(), name.as_str().into());
    let account = account(attributes, pod, &name).await?;
    let Some(spec) = pod.get_mut("spec").and_then(Value::as_object_mut) else { return Ok(()) };
    let automount = spec.get("automountServiceAccountToken").and_then(Value::as_bool);
    if automount.or(account.automount_service_account_token).unwrap_or(true) {
        mount_token(spec);
    }
    let has_secrets = spec.get("imagePullSecrets").and_then(Value::as_array).is_some_and(|list| !list.is_empty());
    if !has_secrets && !account.image_pull_secrets.is_empty() {
        let secrets = account.image_pull_secrets.iter().map(|secret| json!({"name": secret.name})).collect();
        spec.insert("imagePullSecrets".into(), secrets);
    }
    if account.enforces_secrets() { check_secrets(attributes, pod, &name, &account, &LISTS[..2]) } else { Ok(()) }
}

/// Whether [`admit`] has checked all that a write of a pod or of its ephemeral containers changes.
pub fn is_checked(attributes: &Attributes<'_>) -> bool {
    attributes.subresource.is_none() && !(attributes.operation == Operation::Create && attributes.is_hooked)
}

/// Checks an ephemeral container that is added to a pod, and a new pod that hooks may have changed after [`admit`].
///
/// # Errors
/// 403 if it has no account, or uses secrets that the account does not allow.
pub async fn check(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let lists = match attributes.subresource {
        Some(_) => &LISTS[2..],
        None if is_mirror(pod) => return check_mirror(attributes, pod),
        None => &LISTS[..2],
    };
    let name = pod["spec"]["serviceAccountName"].as_str().unwrap_or_default();
    if name.is_empty() {
        let why = format!("no service account specified for pod {}/{}", attributes.namespace, attributes.name);
        return Err(attributes.forbidden(pod, why));
    }
    let account = account(attributes, pod, name).await?;
    if account.enforces_secrets() { check_secrets(attributes, pod, name, &account, lists) } else { Ok(()) }
}

async fn account(attributes: &Attributes<'_>, pod: &Value, name: &str) -> ApiResult<Account> {
    let cluster = attributes.request.cluster;
    let accounts = &cluster.core.service_accounts.storage;
    let key = accounts.resource.key(&attributes.namespace, name);
    let parse = |text: &[u8]| serde_json::from_slice::<Account>(text).map_err(StatusError::internal);
    if let Some(entry) = accounts.cache.get(key.as_bytes()) {
        return parse(&entry.object_bytes());
    }
    if name == DEFAULT_ACCOUNT {
        let mut revisions = accounts.cache.revisions();
        let appears = async {
            loop {
                if let Some(entry) = accounts.cache.get(key.as_bytes()) {
                    return entry;
                }
                if revisions.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        if let Ok(entry) = tokio::time::timeout(DEFAULT_ACCOUNT_TIMEOUT, appears).await {
            return parse(&entry.object_bytes());
        }
    }
    // The cache may not have seen an account that its creator knows.
    if let Some(text) = cluster.read_stored(&cluster.core.service_accounts, &attributes.namespace, name).await? {
        return parse(&text);
    }
    let why =
        format!("error looking up service account {}/{name}: serviceaccount {name:?} not found", attributes.namespace);
    Err(attributes.forbidden(pod, why))
}

/// Pods that a kubelet runs from files have no account and nothing that needs one.
fn check_mirror(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let spec = &pod["spec"];
    let why = if spec["serviceAccountName"].as_str().is_some_and(|name| !name.is_empty()) {
        "a mirror pod may not reference service accounts"
    } else if refers_to_anything(pod) == Some("secrets") {
        "a mirror pod may not reference secrets"
    } else if projects_token(spec) {
        "a mirror pod may not use ServiceAccountToken volume projections"
    } else {
        return Ok(());
    };
    Err(attributes.forbidden(pod, why))
}

fn entries<'a>(value: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> {
    value[field].as_array().into_iter().flatten()
}

fn projects_token(spec: &Value) -> bool {
    let mut sources = entries(spec, "volumes").flat_map(|volume| entries(&volume["projected"], "sources"));
    sources.any(|source| !source["serviceAccountToken"].is_null())
}

/// Mounts a token in every container that has nothing else in its place.
fn mount_token(spec: &mut Map<String, Value>) {
    let volumes = spec.get("volumes").and_then(Value::as_array).into_iter().flatten();
    let mut names = volumes.filter_map(|volume| volume["name"].as_str());
    let existing = names.find(|name| name.starts_with(VOLUME_PREFIX)).map(String::from);
    let name = existing.clone().unwrap_or_else(|| generate_name(VOLUME_PREFIX));
    let mut is_used = false;
    for list in ["initContainers", "containers"] {
        for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            let Some(container) = container.as_object_mut() else { continue };
            let mounts = container.entry("volumeMounts").or_insert_with(|| json!([]));
            if mounts.is_null() {
                *mounts = json!([]);
            }
            let Some(mounts) = mounts.as_array_mut() else { continue };
            if !mounts.iter().any(|mount| mount["mountPath"] == TOKEN_PATH) {
                mounts.push(json!({"name": name, "readOnly": true, "mountPath": TOKEN_PATH}));
                is_used = true;
            }
        }
    }
    if existing.is_none() && is_used {
        let volumes = spec.entry("volumes").or_insert_with(|| json!([]));
        if volumes.is_null() {
            *volumes = json!([]);
        }
        if let Some(volumes) = volumes.as_array_mut() {
            volumes.push(token_volume(&name));
        }
    }
}

fn token_volume(name: &str) -> Value {
    json!({"name": name, "projected": {"defaultMode": 420, "sources": [
        {"serviceAccountToken": {"expirationSeconds": TOKEN_SECONDS, "path": "token"}},
        {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
        {"downwardAPI": {"items": [
            {"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}},
        ]}},
    ]}})
}

/// Lists of containers and how messages call their members.
const LISTS: [(&str, &str); 3] =
    [("initContainers", "init container"), ("containers", "container"), ("ephemeralContainers", "ephemeral container")];

/// Refuses secrets that the account does not list.
fn check_secrets(
    attributes: &Attributes<'_>,
    pod: &Value,
    account_name: &str,
    account: &Account,
    lists: &[(&str, &str)],
) -> ApiResult<()> {
    let spec = &pod["spec"];
    let is_listed = |list: &[Reference], name: &Value| list.iter().any(|secret| *name == secret.name.as_str());
    let refuse = |what: String| {
        let why =
            format!("{what} is not allowed because service account {account_name} does not reference that secret");
        Err(attributes.forbidden(pod, why))
    };
    let text = |value: &Value| value.as_str().unwrap_or_default().to_string();
    let whole_pod = lists.len() == 2;
    for volume in entries(spec, "volumes").filter(|volume| whole_pod && volume["secret"].is_object()) {
        let name = &volume["secret"]["secretName"];
        if !is_listed(&account.secrets, name) {
            return refuse(format!("volume with secret.secretName={:?}", text(name)));
        }
    }
    for (list, called) in lists {
        for container in entries(spec, list) {
            let owner = text(&container["name"]);
            for variable in entries(container, "env") {
                let reference = &variable["valueFrom"]["secretKeyRef"];
                if reference.is_object() && !is_listed(&account.secrets, &reference["name"]) {
                    let variable = text(&variable["name"]);
                    let name = text(&reference["name"]);
                    return refuse(format!(
                        "{called} {owner} with envVar {variable} referencing secret.secretName={name:?}"
                    ));
                }
            }
            for source in entries(container, "envFrom") {
                let reference = &source["secretRef"];
                if reference.is_object() && !is_listed(&account.secrets, &reference["name"]) {
                    let name = text(&reference["name"]);
                    return refuse(format!("{called} {owner} with envFrom referencing secret.secretName={name:?}"));
                }
            }
        }
    }
    for (at, secret) in entries(spec, "imagePullSecrets").enumerate().filter(|_| whole_pod) {
        if !is_listed(&account.image_pull_secrets, &secret["name"]) {
            let why = format!(
                "imagePullSecrets[{at}].name={:?} is not allowed because service account {account_name} does not \
                 reference that imagePullSecret",
                text(&secret["name"])
            );
            return Err(attributes.forbidden(pod, why));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_container_gets_the_token_once() {
        let taken = json!({"name": "own", "volumeMounts": [{"name": "x", "mountPath": TOKEN_PATH}]});
        let mut pod = json!({"containers": [{"name": "c"}, taken], "initContainers": [{"name": "i"}]});
        let spec = pod.as_object_mut().unwrap();
        mount_token(spec);
        mount_token(spec);
        let volume = pod["volumes"][0]["name"].as_str().unwrap().to_string();
        assert_eq!(pod["volumes"].as_array().unwrap().len(), 1);
        assert!(volume.starts_with(VOLUME_PREFIX) && volume.len() == VOLUME_PREFIX.len() + 5);
        for container in [&pod["containers"][0], &pod["initContainers"][0]] {
            let want = json!([{"name": volume, "readOnly": true, "mountPath": TOKEN_PATH}]);
            assert_eq!(container["volumeMounts"], want);
        }
        assert_eq!(pod["containers"][1]["volumeMounts"].as_array().unwrap().len(), 1);
    }
}

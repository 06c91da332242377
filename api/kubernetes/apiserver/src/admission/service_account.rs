//! ServiceAccount: pods run as an account that exists, with its token and its image pull secrets.

use std::sync::LazyLock;
use std::time::Duration;

use kelson_objects::json_view;
use kelson_objects::tree::core::{Container, Pod, PodSpec};
use kelson_objects::tree::{List, Object};
use kelson_tree::{Value, json};
use serde::Deserialize;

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

#[json_view]
struct Metadata {
    annotations: std::collections::BTreeMap<String, String>,
}

#[json_view]
struct Reference {
    name: String,
}

fn is_mirror(pod: &Pod) -> bool {
    pod.metadata().annotations().contains_key(MIRROR)
}

/// Completes a new pod with what its account has.
///
/// # Errors
/// 403 if the account does not exist.
pub async fn admit(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    let pod = Pod::of_mut(pod);
    if is_mirror(pod) {
        return check_mirror(attributes, pod);
    }

    let given = pod.spec().service_account_name();
    let name = if given.is_empty() { DEFAULT_ACCOUNT } else { given }.to_string();
    let account = account(attributes, pod.json(), &name).await?;
    let spec = pod.spec_mut();
    spec.set_service_account(&name);
    spec.set_service_account_name(name);
    if spec.automount_service_account_token().or(account.automount_service_account_token).unwrap_or(true) {
        mount_token(spec);
    }
    if spec.image_pull_secrets().is_empty() {
        for secret in &account.image_pull_secrets {
            spec.image_pull_secrets_mut().push(json!({"name": secret.name}));
        }
    }
    check_secrets(attributes, pod, &account)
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
    let pod = Pod::of(pod);
    if attributes.subresource.is_none() && is_mirror(pod) {
        return check_mirror(attributes, pod);
    }

    let name = pod.spec().service_account_name();
    if name.is_empty() {
        let why = format!("no service account specified for pod {}/{}", attributes.namespace, attributes.name);
        return Err(attributes.forbidden(pod.json(), why));
    }
    check_secrets(attributes, pod, &account(attributes, pod.json(), name).await?)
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
fn check_mirror(attributes: &Attributes<'_>, pod: &Pod) -> ApiResult<()> {
    let mut sources = pod.spec().volumes().iter().flat_map(|volume| volume.projected().sources());
    let why = if !pod.spec().service_account_name().is_empty() {
        "a mirror pod may not reference service accounts"
    } else if refers_to_anything(pod.json()) == Some("secrets") {
        "a mirror pod may not reference secrets"
    } else if sources.any(|source| source.service_account_token().is_present()) {
        "a mirror pod may not use ServiceAccountToken volume projections"
    } else {
        return Ok(());
    };
    Err(attributes.forbidden(pod.json(), why))
}

/// Mounts a token in every container that has nothing else in its place.
fn mount_token(spec: &mut PodSpec) {
    let mut names = spec.volumes().iter().map(|volume| volume.name());
    let existing = names.find(|name| name.starts_with(VOLUME_PREFIX)).map(String::from);
    let name = existing.clone().unwrap_or_else(|| generate_name(VOLUME_PREFIX));

    let mut is_used = false;
    let mut mount = |container: &mut Container| {
        if !container.volume_mounts().iter().any(|mount| mount.mount_path() == TOKEN_PATH) {
            container.volume_mounts_mut().push(json!({"name": name, "readOnly": true, "mountPath": TOKEN_PATH}));
            is_used = true;
        }
    };
    // A mutable reference would add an absent list.
    if !spec.init_containers().is_empty() {
        spec.init_containers_mut().iter_mut().for_each(&mut mount);
    }
    if !spec.containers().is_empty() {
        spec.containers_mut().iter_mut().for_each(mount);
    }
    if existing.is_none() && is_used {
        spec.volumes_mut().push(token_volume(&name));
    }
}

fn token_volume(name: &str) -> Value {
    // All pods share it, and with it what decoding and encoding remember.
    static SOURCE: LazyLock<Value> = LazyLock::new(token_source);
    json!({"name": name, "projected": *SOURCE})
}

fn token_source() -> Value {
    json!({"defaultMode": 420, "sources": [
        {"serviceAccountToken": {"expirationSeconds": TOKEN_SECONDS, "path": "token"}},
        {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
        {"downwardAPI": {"items": [
            {"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}},
        ]}},
    ]})
}

/// Refuses secrets that the account does not list, if it asks for that. A subresource adds only ephemeral containers.
fn check_secrets(attributes: &Attributes<'_>, pod: &Pod, account: &Account) -> ApiResult<()> {
    let enforces = account.metadata.annotations.get("kubernetes.io/enforce-mountable-secrets").map(String::as_str);
    if !matches!(enforces, Some("1" | "t" | "T" | "true" | "TRUE" | "True")) {
        return Ok(());
    }

    let spec = pod.spec();
    let is_listed = |name: &str| account.secrets.iter().any(|secret| secret.name == name);
    let refuse = |what: String, kind: &str| {
        let account = spec.service_account_name();
        let why = format!("{what} is not allowed because service account {account} does not reference that {kind}");
        Err(attributes.forbidden(pod.json(), why))
    };
    let is_whole_pod = attributes.subresource.is_none();
    let mounted = spec.volumes().iter().filter_map(|volume| volume.secret().present()).filter(|_| is_whole_pod);
    if let Some(name) = mounted.map(|secret| secret.secret_name()).find(|name| !is_listed(name)) {
        return refuse(format!("volume with secret.secretName={name:?}"), "secret");
    }

    let lists = match is_whole_pod {
        true => vec![(spec.init_containers(), "init container"), (spec.containers(), "container")],
        false => vec![(List::<Container>::of(spec.ephemeral_containers().json()), "ephemeral container")],
    };
    for (containers, called) in lists {
        for container in containers {
            let variables = container.env().iter().filter_map(|variable| {
                let secret = variable.value_from().secret_key_ref().present()?;
                Some((format!("envVar {}", variable.name()), secret.name()))
            });
            let sources = container.env_from().iter().filter_map(|source| source.secret_ref().present());
            let mut used = variables.chain(sources.map(|secret| ("envFrom".into(), secret.name())));
            if let Some((place, name)) = used.find(|(_, name)| !is_listed(name)) {
                let what = format!("{called} {} with {place} referencing secret.secretName={name:?}", container.name());
                return refuse(what, "secret");
            }
        }
    }

    for (at, secret) in spec.image_pull_secrets().iter().enumerate().filter(|_| is_whole_pod) {
        if account.image_pull_secrets.iter().all(|listed| listed.name != secret.name()) {
            return refuse(format!("imagePullSecrets[{at}].name={:?}", secret.name()), "imagePullSecret");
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
        let spec = PodSpec::of_mut(&mut pod);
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

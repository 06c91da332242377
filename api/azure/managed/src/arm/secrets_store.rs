//! `POST /nodes/<uid>/volumes`: the files of a pod's Secrets Store volume, for the simulated nodes of a cluster.
//!
//! A request names only the pod and the volume. The cluster's own objects decide on the identity and the secrets.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_common::yaml;
use kelson_objects::core::{Pod, Secret};
use kelson_objects::json_object;
use kelson_wire::kube::{Client, Gvr, PatchKind};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use super::cluster_webhooks::{cluster_of, unknown};
use super::request::{Reply, Request};
use super::vaults::read_secret;
use super::workload_identity::service_account;
use crate::cluster::kubernetes::failed;
use crate::cluster::secrets_store::CLASSES;
use crate::cluster::{Cluster, SECRETS_STORE_DRIVER};
use crate::error::{ArmError, ArmResult};
use crate::region::Region;
use crate::resource::documents::{
    AzureParameters, FederatedIdentityCredentialProperties, IDENTITIES, KeyVaultObject, Properties, SecretObject,
    SecretProviderClass, SecretProviderClassSpec, TOKEN_EXCHANGE, UserAssignedIdentityProperties,
};

/// Most objects of a class, and most Secrets that it asks for.
const MAX_OBJECTS: usize = 100;
/// Label of the Secrets that mirror mounted files.
const MANAGED_LABEL: &str = "secrets-store.csi.k8s.io/managed";

/// Content in base64, by path.
type Files = BTreeMap<String, String>;

/// The parameter `objects`: YAML with a list of YAML texts.
#[derive(Deserialize)]
struct ObjectList {
    array: Vec<String>,
}

#[json_object]
struct MountRequest {
    namespace: String,
    pod: String,
    uid: Option<String>,
    volume: Option<String>,
}

fn mount_failed(message: impl Into<String>) -> ArmError {
    ArmError::bad("MountFailed", message)
}

/// Responds with `files`, and with `refreshMillis` while secrets are rotated.
pub async fn mount(region: &Region, request: &Request, uid: &str) -> ArmResult<Reply> {
    let cluster = cluster_of(region, uid).ok().filter(|_| request.caller.is_owner).ok_or_else(unknown)?;
    let kubernetes = region.kubernetes(&cluster)?.ok_or_else(|| mount_failed("the control plane is not running"))?;
    let client = &kubernetes.client;
    let body = MountRequest::from(request.json()?);
    if cluster.secrets_store().is_none() {
        // A driver that the user has installed is simulated like any other: its volumes are empty.
        return match client.get::<IgnoredAny>(&Gvr::CSI_DRIVERS, "", SECRETS_STORE_DRIVER).await {
            Ok(_) => Ok(Reply::ok(json!({"files": {}}))),
            Err(error) if error.is_not_found() => Err(mount_failed(format!(
                "driver name {SECRETS_STORE_DRIVER} not found in the list of registered CSI drivers"
            ))),
            Err(error) => Err(failed(error)),
        };
    }

    let namespace = body.namespace().trim();
    let pod: Pod = client.get(&Gvr::PODS, namespace, body.pod().trim()).await.map_err(failed)?;
    let is_same_pod = body.uid() == Some(pod.metadata().uid());
    let volume = pod.spec().volumes().iter().find(|one| is_same_pod && body.volume() == Some(one.name()));
    let volume = volume.ok_or_else(|| mount_failed("the pod or its volume is gone"))?.csi();
    if volume.read_only() != Some(true) {
        return Err(mount_failed("Readonly is not true in request"));
    }
    let name = volume.volume_attributes().get("secretProviderClass").unwrap_or_default().trim();
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte)) {
        return Err(mount_failed("secretProviderClass is not set to a valid name"));
    }

    let class: SecretProviderClass = client.get(&CLASSES, namespace, name).await.map_err(|error| {
        mount_failed(format!("failed to get secretproviderclass {namespace}/{name}, error: {error}"))
    })?;
    let files = files(region, &cluster, &pod, class.spec())?;
    for wanted in class.spec().secret_objects().iter().take(MAX_OBJECTS) {
        mirror(client, &pod, wanted, &files).await?;
    }
    let refresh = cluster.secret_rotation().map(|interval| u64::try_from(interval.as_millis()).unwrap_or(u64::MAX));
    Ok(Reply::ok(json!({"files": files, "refreshMillis": refresh})))
}

/// Reads the secrets that the `spec` of a class names, with the identity that it names.
fn files(region: &Region, cluster: &Cluster, pod: &Pod, spec: &SecretProviderClassSpec) -> ArmResult<Files> {
    let parameters = spec.parameters();
    if spec.provider() != "azure" {
        return Err(mount_failed(format!("provider not found: provider {}", spec.provider())));
    }
    let tenant = &region.identity().tenant;
    if ![parameters.tenant_id(), parameters.other_tenant_id()].iter().any(|id| id.trim().eq_ignore_ascii_case(tenant)) {
        return Err(mount_failed(format!("tenantId is not {tenant}")));
    }
    let principal = principal(region, cluster, pod, parameters)?;
    let vault = region.vault(parameters.keyvault_name().trim())?;

    let invalid = |error| mount_failed(format!("failed to yaml unmarshal objects, error: {error}"));
    let list: ObjectList = yaml::decode(parameters.objects().trim().as_bytes()).map_err(invalid)?;
    if list.array.len() > MAX_OBJECTS {
        return Err(mount_failed(format!("a class has at most {MAX_OBJECTS} objects")));
    }

    let mut files = Files::new();
    for object in list.array {
        let object: KeyVaultObject = yaml::decode(object.as_bytes()).map_err(invalid)?;
        let name = object.object_name().trim();
        let alias = object.object_alias().trim();
        let version = object.object_version().trim();
        let has_history = object.object_version_history() > 1;
        if object.object_type() != "secret" || has_history || !object.object_format().trim().is_empty() {
            return Err(mount_failed(format!("object {name}: only one version of the objectType secret is supported")));
        }
        let path = if alias.is_empty() { name } else { alias };
        if path.split('/').any(|part| ["", ".", ".."].contains(&part)) {
            return Err(mount_failed(format!("{path:?} is not a valid file name")));
        }

        let secret = read_secret(region, &vault, &principal, name, version).map_err(|error| {
            mount_failed(format!(
                "failed to get objectType:secret, objectName:{name}, objectVersion:{version}: {error}"
            ))
        })?;
        let content = decode(secret.value().as_str().unwrap_or_default(), object.object_encoding().trim());
        let content = content.ok_or_else(|| mount_failed(format!("object {name} is not in its objectEncoding")))?;
        files.insert(path.into(), STANDARD.encode(content));
    }
    Ok(files)
}

fn decode(value: &str, encoding: &str) -> Option<Vec<u8>> {
    match encoding.to_lowercase().as_str() {
        "" | "utf-8" => Some(value.into()),
        "base64" => STANDARD.decode(value).ok(),
        "hex" => (0..value.len()).step_by(2).map(|at| u8::from_str_radix(value.get(at..at + 2)?, 16).ok()).collect(),
        _ => None,
    }
}

/// Object id of the identity of a class: one of the VMs, or one that trusts the pod's service account.
fn principal(region: &Region, cluster: &Cluster, pod: &Pod, parameters: &AzureParameters) -> ArmResult<String> {
    let is_on = |flag: &str| flag.trim().eq_ignore_ascii_case("true");
    let identities = region.resources_of(IDENTITIES);
    let find = |client: &str| {
        let mut all = identities.iter().map(|(key, one)| (key, UserAssignedIdentityProperties::of_resource(one)));
        all.find(|(_, one)| one.client_id().unwrap_or_default().trim().eq_ignore_ascii_case(client))
    };
    let client = parameters.client_id().trim();
    let assigned = parameters.user_assigned_identity_id().trim();

    let found = if is_on(parameters.use_vm_managed_identity()) {
        // The ids in a cluster's own record are the client's, so the identity itself decides.
        let missing = || format!("Identity not found: the VMs have no identity with the client id {assigned:?}");
        find(assigned).filter(|(key, _)| cluster.has_vm_identity(key)).ok_or_else(missing)
    } else if client.is_empty() || is_on(parameters.use_pod_identity()) {
        Err("only workload identity (clientID) and identities of the VMs (useVMManagedIdentity) are supported".into())
    } else {
        let subject = format!("system:serviceaccount:{}:{}", pod.metadata().namespace(), service_account(pod));
        let trusts = |credential: &Value| {
            let credential = FederatedIdentityCredentialProperties::of_resource(credential);
            cluster.issuer().is_some_and(|issuer| credential.issuer() == issuer)
                && *credential.subject() == subject
                && credential.audiences().contains(TOKEN_EXCHANGE)
        };
        let is_federated = |key: &str| {
            let credentials = region.children(&format!("{key}/federatedidentitycredentials/"));
            credentials.iter().any(|(_, credential)| trusts(credential))
        };
        let missing = || format!("AADSTS70021: No matching federated identity record found for {subject}");
        find(client).filter(|(key, _)| is_federated(key)).ok_or_else(missing)
    };
    let (_, identity) = found.map_err(mount_failed)?;
    Ok(identity.principal_id().unwrap_or_default().trim().into())
}

/// Writes one of the `secretObjects` of a class. It goes with the last of its owners: the pods, or their controllers.
async fn mirror(client: &Client, pod: &Pod, wanted: &SecretObject, files: &Files) -> ArmResult<()> {
    let meta = pod.metadata();
    let name = wanted.secret_name().trim();
    let namespace = meta.namespace();
    let mut data = Map::new();
    for item in wanted.data() {
        let file = item.object_name().trim();
        let missing = || mount_failed(format!("file matching objectName {file} not found in the pod"));
        data.insert(item.key().trim().into(), files.get(file).ok_or_else(missing)?.as_str().into());
    }

    let owner = match meta.owner_references().first() {
        Some(one) => json!({"apiVersion": one.api_version(), "kind": one.kind(), "name": one.name(), "uid": one.uid()}),
        None => json!({"apiVersion": "v1", "kind": "Pod", "name": meta.name(), "uid": meta.uid()}),
    };
    let mut labels = wanted.labels().clone();
    labels.insert(MANAGED_LABEL, "true");
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "type": wanted.r#type(), "data": data,
        "metadata": {"name": name, "labels": labels, "annotations": wanted.annotations(), "ownerReferences": [owner]},
    });

    let written = match client.create::<IgnoredAny>(&Gvr::SECRETS, namespace, &secret).await {
        Err(error) if error.is_already_exists() => {
            let found: Secret = client.get(&Gvr::SECRETS, namespace, name).await.map_err(failed)?;
            // A Secret of the user stays as it is.
            if found.metadata().labels().get(MANAGED_LABEL) != Some("true") {
                return Ok(());
            }
            let patch = json!({"data": data, "metadata": {"ownerReferences": [owner]}});
            client.patch::<IgnoredAny>(&Gvr::SECRETS, namespace, name, "", PatchKind::Strategic, &patch).await
        }
        result => result,
    };
    written.map(drop).map_err(|error| mount_failed(format!("failed to write the Secret {name}: {error}")))
}

//! `POST /nodes/<uid>/volumes`: the files of a pod's Secrets Store volume, for the simulated nodes of a cluster.
//!
//! A request names only the pod and the volume. The cluster's own objects decide on the identity and the secrets.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_common::yaml;
use kelson_wire::kube::{Client, Gvr, PatchKind};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use super::request::{Reply, Request};
use super::vaults::read_secret;
use crate::cluster::kubernetes::failed;
use crate::cluster::secrets_store::{CLASSES, DRIVERS};
use crate::cluster::{Cluster, SECRETS_STORE_DRIVER};
use crate::error::{ArmError, ArmResult};
use crate::region::Region;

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

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default().trim()
}

fn mount_failed(message: impl Into<String>) -> ArmError {
    ArmError::bad("MountFailed", message)
}

/// Responds with `files`, and with `refreshMillis` while secrets are rotated.
pub async fn mount(region: &Region, request: &Request, uid: &str) -> ArmResult<Reply> {
    let cluster = region.clusters.list("").into_iter().map(|(_, one)| one).find(|one| one.uid == uid);
    let Some(cluster) = cluster.filter(|_| request.caller.is_owner) else {
        return Err(ArmError::new(404, "NotFound", "No such cluster, or no such service of it."));
    };
    let kubernetes = region.kubernetes(&cluster)?.ok_or_else(|| mount_failed("the control plane is not running"))?;
    let client = &kubernetes.client;
    let body = request.json()?;
    if cluster.secrets_store().is_none() {
        // A driver that the user has installed is simulated like any other: its volumes are empty.
        return match client.get::<IgnoredAny>(&DRIVERS, "", SECRETS_STORE_DRIVER).await {
            Ok(_) => Ok(Reply::ok(json!({"files": {}}))),
            Err(error) if error.is_not_found() => Err(mount_failed(format!(
                "driver name {SECRETS_STORE_DRIVER} not found in the list of registered CSI drivers"
            ))),
            Err(error) => Err(failed(error)),
        };
    }
    let namespace = text(&body["namespace"]);
    let pod: Value = client.get(&Gvr::PODS, namespace, text(&body["pod"])).await.map_err(failed)?;
    let mut volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    let volume = volumes.find(|one| one["name"] == body["volume"] && pod["metadata"]["uid"] == body["uid"]);
    let volume = &volume.ok_or_else(|| mount_failed("the pod or its volume is gone"))?["csi"];
    if volume["readOnly"] != true {
        return Err(mount_failed("Readonly is not true in request"));
    }
    let name = text(&volume["volumeAttributes"]["secretProviderClass"]);
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte)) {
        return Err(mount_failed("secretProviderClass is not set to a valid name"));
    }
    let class: Value = client.get(&CLASSES, namespace, name).await.map_err(|error| {
        mount_failed(format!("failed to get secretproviderclass {namespace}/{name}, error: {error}"))
    })?;
    let files = files(region, &cluster, &pod, &class["spec"])?;
    for wanted in class["spec"]["secretObjects"].as_array().into_iter().flatten().take(MAX_OBJECTS) {
        mirror(client, &pod, wanted, &files).await?;
    }
    let refresh = cluster.secret_rotation().map(|interval| u64::try_from(interval.as_millis()).unwrap_or(u64::MAX));
    Ok(Reply::ok(json!({"files": files, "refreshMillis": refresh})))
}

/// Reads the secrets that the `spec` of a class names, with the identity that it names.
fn files(region: &Region, cluster: &Cluster, pod: &Value, spec: &Value) -> ArmResult<Files> {
    let parameters = &spec["parameters"];
    if spec["provider"] != "azure" {
        return Err(mount_failed(format!("provider not found: provider {}", spec["provider"])));
    }
    let tenant = &region.identity().tenant;
    if !["tenantId", "tenantID"].iter().any(|key| text(&parameters[key]).eq_ignore_ascii_case(tenant)) {
        return Err(mount_failed(format!("tenantId is not {tenant}")));
    }
    let principal = principal(region, cluster, pod, parameters)?;
    let vault = region.vault(text(&parameters["keyvaultName"]))?;
    let invalid = |error| mount_failed(format!("failed to yaml unmarshal objects, error: {error}"));
    let list: ObjectList = yaml::decode(text(&parameters["objects"]).as_bytes()).map_err(invalid)?;
    if list.array.len() > MAX_OBJECTS {
        return Err(mount_failed(format!("a class has at most {MAX_OBJECTS} objects")));
    }
    let mut files = Files::new();
    for object in list.array {
        let object: Value = yaml::decode(object.as_bytes()).map_err(invalid)?;
        let [name, alias, version] = ["objectName", "objectAlias", "objectVersion"].map(|key| text(&object[key]));
        let has_history = object["objectVersionHistory"].as_u64().is_some_and(|count| count > 1);
        if object["objectType"] != "secret" || has_history || !text(&object["objectFormat"]).is_empty() {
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
        let content = decode(secret["value"].as_str().unwrap_or_default(), text(&object["objectEncoding"]));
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
fn principal(region: &Region, cluster: &Cluster, pod: &Value, parameters: &Value) -> ArmResult<String> {
    let is_on = |key: &str| text(&parameters[key]).eq_ignore_ascii_case("true");
    let identities = region.resources_of("Microsoft.ManagedIdentity/userAssignedIdentities");
    let find = |client: &str| {
        identities.iter().find(|(_, one)| text(&one["properties"]["clientId"]).eq_ignore_ascii_case(client))
    };
    let client = text(&parameters["clientID"]);
    let assigned = text(&parameters["userAssignedIdentityID"]);
    let found = if is_on("useVMManagedIdentity") {
        // The ids in a cluster's own record are the client's, so the identity itself decides.
        let is_assigned =
            |key: &str| cluster.vm_identities().iter().any(|one| text(&one["resourceId"]).to_lowercase() == key);
        let missing = || format!("Identity not found: the VMs have no identity with the client id {assigned:?}");
        find(assigned).filter(|(key, _)| is_assigned(key)).ok_or_else(missing)
    } else if client.is_empty() || is_on("usePodIdentity") {
        Err("only workload identity (clientID) and identities of the VMs (useVMManagedIdentity) are supported".into())
    } else {
        let account = pod["spec"]["serviceAccountName"].as_str().unwrap_or("default");
        let subject = format!("system:serviceaccount:{}:{account}", text(&pod["metadata"]["namespace"]));
        let trusts = |credential: &Value| {
            let mut audiences = credential["audiences"].as_array().into_iter().flatten();
            cluster.issuer().is_some_and(|issuer| credential["issuer"] == issuer)
                && credential["subject"] == subject
                && audiences.any(|audience| audience == "api://AzureADTokenExchange")
        };
        let is_federated = |key: &str| {
            let credentials = region.children(&format!("{key}/federatedidentitycredentials/"));
            credentials.iter().any(|(_, credential)| trusts(&credential["properties"]))
        };
        let missing = || format!("AADSTS70021: No matching federated identity record found for {subject}");
        find(client).filter(|(key, _)| is_federated(key)).ok_or_else(missing)
    };
    Ok(text(&found.map_err(mount_failed)?.1["properties"]["principalId"]).into())
}

/// Writes one of the `secretObjects` of a class. It goes with the last of its owners: the pods, or their controllers.
async fn mirror(client: &Client, pod: &Value, wanted: &Value, files: &Files) -> ArmResult<()> {
    let meta = &pod["metadata"];
    let name = text(&wanted["secretName"]);
    let namespace = text(&meta["namespace"]);
    let mut data = Map::new();
    for item in wanted["data"].as_array().into_iter().flatten() {
        let file = text(&item["objectName"]);
        let missing = || mount_failed(format!("file matching objectName {file} not found in the pod"));
        data.insert(text(&item["key"]).into(), files.get(file).ok_or_else(missing)?.as_str().into());
    }
    let own = json!({"apiVersion": "v1", "kind": "Pod", "name": meta["name"], "uid": meta["uid"]});
    let owner = meta["ownerReferences"].get(0).unwrap_or(&own);
    let owner = Map::from_iter(["apiVersion", "kind", "name", "uid"].map(|key| (key.into(), owner[key].clone())));
    let mut secret = json!({
        "apiVersion": "v1", "kind": "Secret", "type": wanted["type"], "data": data,
        "metadata": {"name": name, "annotations": wanted["annotations"], "ownerReferences": [owner]},
    });
    let mut labels = wanted["labels"].as_object().cloned().unwrap_or_default();
    labels.insert(MANAGED_LABEL.into(), "true".into());
    secret["metadata"]["labels"] = labels.into();
    let written = match client.create::<IgnoredAny>(&Gvr::SECRETS, namespace, &secret).await {
        Err(error) if error.is_already_exists() => {
            let found: Value = client.get(&Gvr::SECRETS, namespace, name).await.map_err(failed)?;
            // A Secret of the user stays as it is.
            if found["metadata"]["labels"][MANAGED_LABEL] != "true" {
                return Ok(());
            }
            let patch = json!({"data": data, "metadata": {"ownerReferences": [owner]}});
            client.patch::<IgnoredAny>(&Gvr::SECRETS, namespace, name, "", PatchKind::Strategic, &patch).await
        }
        result => result,
    };
    written.map(drop).map_err(|error| mount_failed(format!("failed to write the Secret {name}: {error}")))
}

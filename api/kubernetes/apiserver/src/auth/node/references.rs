//! Where pods and volumes name other objects.

use kelson_kinds::validate::read::list;
use kelson_tree::Value;

/// Kinds of objects that a pod names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reference {
    Claim,
    ConfigMap,
    ResourceClaim,
    Secret,
    ServiceAccount,
}

/// Paths to names in a pod; `*` stands for the entries of a list, `containers` for all three lists of containers.
const SECRETS: [&str; 14] = [
    "spec.imagePullSecrets.*.name",
    "spec.containers.*.env.*.valueFrom.secretKeyRef.name",
    "spec.containers.*.envFrom.*.secretRef.name",
    "spec.volumes.*.secret.secretName",
    "spec.volumes.*.projected.sources.*.secret.name",
    "spec.volumes.*.azureFile.secretName",
    "spec.volumes.*.cephfs.secretRef.name",
    "spec.volumes.*.cinder.secretRef.name",
    "spec.volumes.*.csi.nodePublishSecretRef.name",
    "spec.volumes.*.flexVolume.secretRef.name",
    "spec.volumes.*.iscsi.secretRef.name",
    "spec.volumes.*.rbd.secretRef.name",
    "spec.volumes.*.scaleIO.secretRef.name",
    "spec.volumes.*.storageos.secretRef.name",
];
const CONFIG_MAPS: [&str; 4] = [
    "spec.containers.*.env.*.valueFrom.configMapKeyRef.name",
    "spec.containers.*.envFrom.*.configMapRef.name",
    "spec.volumes.*.configMap.name",
    "spec.volumes.*.projected.sources.*.configMap.name",
];

/// References to Secrets in the volume types of a PersistentVolume that kubelets read themselves, and whether one
/// without a namespace is in that of the bound claim.
const VOLUME_SECRETS: [(&str, bool); 11] = [
    ("azureFile", true),
    ("cephfs.secretRef", true),
    ("cinder.secretRef", false),
    ("csi.nodeExpandSecretRef", false),
    ("csi.nodePublishSecretRef", false),
    ("csi.nodeStageSecretRef", false),
    ("flexVolume.secretRef", true),
    ("iscsi.secretRef", true),
    ("rbd.secretRef", true),
    ("scaleIO.secretRef", true),
    ("storageos.secretRef", false),
];

/// Whether a pod names an object of its namespace.
pub fn refers(pod: &Value, reference: Reference, name: &str) -> bool {
    match reference {
        Reference::Secret => SECRETS.iter().any(|path| has(pod, path, &|found| found == name)),
        Reference::ConfigMap => CONFIG_MAPS.iter().any(|path| has(pod, path, &|found| found == name)),
        Reference::ResourceClaim => resource_claims(pod).any(|claim| claim == name),
        Reference::ServiceAccount => pod["spec"]["serviceAccountName"] == name,
        Reference::Claim => claims(pod).any(|claim| claim == name),
    }
}

/// The resource claims that a pod uses. Its status names those made from a template, and that for extended resources.
fn resource_claims(pod: &Value) -> impl Iterator<Item = &str> {
    let declared = pod["spec"]["resourceClaims"].as_array().into_iter().flatten().filter_map(|claim| {
        if let Some(name) = claim["resourceClaimName"].as_str() {
            return Some(name);
        }
        claim["resourceClaimTemplateName"].as_str()?;
        let mut statuses = pod["status"]["resourceClaimStatuses"].as_array()?.iter();
        statuses.find(|status| status["name"] == claim["name"])?["resourceClaimName"].as_str()
    });
    declared.chain(pod["status"]["extendedResourceClaimStatus"]["resourceClaimName"].as_str())
}

/// The persistent volume claims that a pod uses. Those of ephemeral volumes are named after pod and volume.
fn claims(pod: &Value) -> impl Iterator<Item = String> {
    let volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    volumes.filter_map(|volume| {
        if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() {
            return Some(claim.to_string());
        }
        let pod = pod["metadata"]["name"].as_str()?;
        let volume_name = volume["name"].as_str()?;
        volume.get("ephemeral").filter(|found| !found.is_null()).map(|_| format!("{pod}-{volume_name}"))
    })
}

/// Volume types, and sources of projected volumes, for which the API is read, with what messages call it.
const API_VOLUMES: [(&str, &str); 8] = [
    ("configMap", "configmaps (via configmap volumes)"),
    ("secret", "secrets (via secret volumes)"),
    ("csi", "csidrivers (via CSI volumes)"),
    ("glusterfs", "endpoints (via glusterFS volumes)"),
    ("persistentVolumeClaim", "persistentvolumeclaims"),
    ("ephemeral", "persistentvolumeclaims (via ephemeral volumes)"),
    ("azureFile", "secrets (via azureFile volumes)"),
    ("projected", ""),
];
const API_SOURCES: [(&str, &str); 5] = [
    ("configMap", "configmaps (via projected volumes)"),
    ("secret", "secrets (via projected volumes)"),
    ("serviceAccountToken", "serviceaccounts (via projected volumes)"),
    ("clusterTrustBundle", "clustertrustbundles"),
    ("podCertificate", "podcertificates"),
];

/// The first kind of object that a pod names, as messages call it.
pub fn refers_to_anything(pod: &Value) -> Option<&'static str> {
    let any = |paths: &[&str]| paths.iter().any(|path| has(pod, path, &|_| true));
    let first = |value: &Value, kinds: &[(&str, &'static str)]| {
        kinds.iter().find(|(kind, _)| value.get(*kind).is_some_and(|found| !found.is_null())).map(|(_, text)| *text)
    };
    let spec = &pod["spec"];
    if spec["serviceAccountName"].as_str().is_some_and(|name| !name.is_empty()) {
        return Some("serviceaccounts");
    }
    if any(&SECRETS) {
        return Some("secrets");
    }
    if any(&CONFIG_MAPS) {
        return Some("configmaps");
    }
    if !list(spec, "resourceClaims").is_empty() {
        return Some("resourceclaims");
    }
    list(spec, "volumes").iter().find_map(|volume| match first(volume, &API_VOLUMES) {
        Some("") => list(&volume["projected"], "sources").iter().find_map(|source| first(source, &API_SOURCES)),
        found => found,
    })
}

/// Whether a PersistentVolume names a Secret.
pub fn refers_to_volume_secret(volume: &Value, namespace: &str, name: &str) -> bool {
    VOLUME_SECRETS.iter().any(|(path, follows_claim)| {
        let reference = path.split('.').fold(&volume["spec"], |value, key| &value[key]);
        let (name_field, namespace_field) =
            if *path == "azureFile" { ("secretName", "secretNamespace") } else { ("name", "namespace") };
        let claim = volume["spec"]["claimRef"]["namespace"].as_str().filter(|_| *follows_claim).unwrap_or("");
        let own = reference[namespace_field].as_str().filter(|own| !own.is_empty()).unwrap_or(claim);
        reference[name_field] == name && own == namespace
    })
}

/// Whether a text at a path satisfies a condition.
fn has(value: &Value, path: &str, wanted: &dyn Fn(&str) -> bool) -> bool {
    let Some((key, rest)) = path.split_once('.') else {
        return value[path].as_str().is_some_and(wanted);
    };
    match key {
        "*" => value.as_array().is_some_and(|list| list.iter().any(|entry| has(entry, rest, wanted))),
        "containers" => {
            let lists = ["containers", "initContainers", "ephemeralContainers"];
            lists.iter().any(|list| has(&value[list], rest, wanted))
        }
        _ => has(&value[key], rest, wanted),
    }
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    #[test]
    fn names_are_found_in_every_place() {
        let pod = json!({"metadata": {"name": "p"}, "spec": {
            "serviceAccountName": "runner",
            "resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "t"}],
            "imagePullSecrets": [{"name": "pull"}],
            "initContainers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "env"}}}]}],
            "ephemeralContainers": [{"envFrom": [{"configMapRef": {"name": "all"}}]}],
            "volumes": [
                {"name": "a", "projected": {"sources": [{"secret": {"name": "part"}}, {"configMap": {"name": "part"}}]}},
                {"name": "b", "persistentVolumeClaim": {"claimName": "disk"}},
                {"name": "c", "ephemeral": {"volumeClaimTemplate": {}}},
            ]},
            "status": {"resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": "p-gpu"}]}});
        for (reference, names) in [
            (Reference::Secret, &["pull", "env", "part"][..]),
            (Reference::ConfigMap, &["all", "part"]),
            (Reference::Claim, &["disk", "p-c"]),
            (Reference::ResourceClaim, &["p-gpu"]),
            (Reference::ServiceAccount, &["runner"]),
        ] {
            for name in ["pull", "env", "part", "all", "disk", "p-c", "p-gpu", "runner", "", "b"] {
                assert_eq!(refers(&pod, reference, name), names.contains(&name), "{reference:?} {name}");
            }
        }
    }

    #[test]
    fn mirror_pods_refer_to_nothing() {
        let account = json!({"spec": {"serviceAccountName": "runner"}});
        assert_eq!(refers_to_anything(&account), Some("serviceaccounts"));
        let volume = |volume: Value| refers_to_anything(&json!({"spec": {"volumes": [{"name": "a"}, volume]}}));
        assert_eq!(volume(json!({"hostPath": {"path": "/"}})), None);
        assert_eq!(volume(json!({"csi": {"driver": "d"}})), Some("csidrivers (via CSI volumes)"));
        let sources = json!([{"downwardAPI": {}}, {"serviceAccountToken": {"path": "t"}}]);
        let projected = volume(json!({"projected": {"sources": sources}}));
        assert_eq!(projected, Some("serviceaccounts (via projected volumes)"));
    }

    #[test]
    fn volumes_name_secrets_with_or_without_a_namespace() {
        let volume = json!({"spec": {"claimRef": {"namespace": "a", "name": "c"},
            "csi": {"nodeStageSecretRef": {"name": "s", "namespace": "b"}, "controllerExpandSecretRef": {"name": "t"}}}});
        assert!(refers_to_volume_secret(&volume, "b", "s"));
        assert!(!refers_to_volume_secret(&volume, "a", "s") && !refers_to_volume_secret(&volume, "a", "t"));
        let volume = json!({"spec": {"claimRef": {"namespace": "a"}, "azureFile": {"secretName": "s"}}});
        assert!(refers_to_volume_secret(&volume, "a", "s"));
    }
}

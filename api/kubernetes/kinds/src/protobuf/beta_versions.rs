//! Stored objects of the versions before `v1`. [`beta_layouts`] has the fields that differ in name or number.
//!
//! kube-apiserver stores a kind in its beta version for one release after `v1` appears, as 1.36 does with mutating
//! admission policies. An object stays in that version until it is written again.

use kelson_tree::{Value, json};
use kelson_wire::kube::GroupVersion;

use super::beta_layouts;
use crate::schema::{self, Type};

/// The versions, with their kinds if not all of them are converted.
const VERSIONS: &[(&str, &[&str])] = &[
    ("admissionregistration.k8s.io/v1alpha1", &[]),
    ("admissionregistration.k8s.io/v1beta1", &[]),
    ("apiregistration.k8s.io/v1beta1", &[]),
    ("batch/v1beta1", &[]),
    ("certificates.k8s.io/v1alpha1", &["ClusterTrustBundle"]),
    ("certificates.k8s.io/v1beta1", &["CertificateSigningRequest"]),
    ("coordination.k8s.io/v1beta1", &[]),
    ("discovery.k8s.io/v1beta1", &[]),
    ("flowcontrol.apiserver.k8s.io/v1beta1", &[]),
    ("flowcontrol.apiserver.k8s.io/v1beta2", &[]),
    ("flowcontrol.apiserver.k8s.io/v1beta3", &[]),
    ("networking.k8s.io/v1beta1", &[]),
    ("node.k8s.io/v1beta1", &[]),
    ("policy/v1beta1", &["PodDisruptionBudget"]),
    ("rbac.authorization.k8s.io/v1beta1", &[]),
    ("resource.k8s.io/v1alpha3", &["DeviceTaintRule"]),
    ("resource.k8s.io/v1beta2", &["DeviceTaintRule"]),
    ("scheduling.k8s.io/v1beta1", &[]),
    ("storage.k8s.io/v1alpha1", &["VolumeAttributesClass"]),
    ("storage.k8s.io/v1beta1", &[]),
];
/// No pod has this label. Selectors of budgets use it to say "all" or "none" in the other version.
const NO_LABEL: &str = "pdb.kubernetes.io/deprecated-v1beta1-empty-selector-match";

/// The type in `v1` of a kind in one of these versions.
pub(super) fn stable_type(api_version: &str, kind: &str) -> Option<&'static Type> {
    let (_, kinds) = VERSIONS.iter().find(|(version, _)| *version == api_version)?;
    schema::kind(GroupVersion::parse(api_version).group, "v1", kind)
        .filter(|_| kinds.is_empty() || kinds.contains(&kind))
}

/// Converts an object of one of these versions.
pub(super) fn upgrade(object: &mut Value) {
    let text = |field: &str| object[field].as_str().unwrap_or_default();
    let Some(ty) = stable_type(text("apiVersion"), text("kind")) else { return };
    beta_layouts::move_fields(object, ty.name);
    object["apiVersion"] = format!("{}/v1", ty.group()).into();
    if let Some(selector) = object.pointer_mut("/spec/selector").filter(|_| ty.name == "PodDisruptionBudget") {
        upgrade_selector(selector);
    }
}

/// An empty selector of a budget selects no pod in `v1beta1`, and all pods in `v1`.
fn upgrade_selector(selector: &mut Value) {
    let Some(fields) = selector.as_object_mut() else { return };
    if fields.is_empty() {
        *selector = json!({"matchExpressions": [{"key": NO_LABEL, "operator": "Exists"}]});
    } else if let Some(Value::Array(expressions)) = fields.get_mut("matchExpressions") {
        expressions.retain(|expression| expression["key"] != NO_LABEL);
        if expressions.is_empty() {
            fields.remove("matchExpressions");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protobuf::{decode, encode, stored_json};

    fn read(stored: Vec<u8>) -> Value {
        serde_json::from_slice(&stored_json(&stored.into()).unwrap()).unwrap()
    }

    #[test]
    fn a_policy_that_was_stored_in_beta_is_read_as_v1() {
        let mut policy = json!({
            "apiVersion": "admissionregistration.k8s.io/v1beta1", "kind": "MutatingAdmissionPolicy",
            "metadata": {"name": "p"}, "spec": {"failurePolicy": "Ignore"},
        });
        let ty = stable_type("admissionregistration.k8s.io/v1beta1", "MutatingAdmissionPolicy").unwrap();
        let stored = encode::object(&policy, ty);
        policy["apiVersion"] = "admissionregistration.k8s.io/v1".into();
        assert_eq!(read(stored), policy);
    }

    #[test]
    fn requests_cannot_use_a_removed_version() {
        let class =
            json!({"apiVersion": "scheduling.k8s.io/v1beta1", "kind": "PriorityClass", "metadata": {"name": "p"}});
        let stored = encode::object(&class, stable_type("scheduling.k8s.io/v1beta1", "PriorityClass").unwrap());
        assert!(decode(&stored).is_err());
        assert_eq!(read(stored)["apiVersion"], "scheduling.k8s.io/v1");
    }

    #[test]
    fn a_budget_keeps_the_meaning_of_its_selector() {
        let selector = |selector: Value| {
            let spec = json!({"selector": selector});
            let text = format!(r#"{{"kind":"PodDisruptionBudget","apiVersion":"policy/v1beta1","spec":{spec}}}"#);
            read(text.into_bytes())["spec"]["selector"].take()
        };
        let with = |operator: &str| json!({"matchExpressions": [{"key": NO_LABEL, "operator": operator}]});
        assert_eq!(selector(json!({})), with("Exists"));
        assert_eq!(selector(with("DoesNotExist")), json!({}));
        assert_eq!(selector(json!({"matchLabels": {"a": "b"}})), json!({"matchLabels": {"a": "b"}}));
    }
}

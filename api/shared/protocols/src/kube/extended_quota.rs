//! What ResourceClaims count against the quotas of extended resources.
//!
//! A pod can get the devices of a DeviceClass through a claim, or by requesting an extended resource that stands for
//! the class. A quota for that resource limits both ways together.

use std::collections::BTreeMap;

use kelson_objects::Object;
use kelson_objects::core::Pod;
use kelson_objects::meta::OwnerReference;
use kelson_objects::resource::{DeviceClass, ResourceClaim};
use serde_json::Value;

use super::quota::{self, CLAIMS_PER_CLASS, IMPLICIT_EXTENDED, ResourceList};

/// Marks the claim that the scheduler creates for the extended resources of a pod.
const ANNOTATION: &str = "resource.kubernetes.io/extended-resource-claim";

/// For each DeviceClass, the names of its extended resources in quotas.
#[derive(Clone, Debug)]
pub struct ExtendedResources(BTreeMap<String, Vec<String>>);

impl ExtendedResources {
    /// The resources of these DeviceClasses: the implicit one of each, and the one that it declares.
    pub fn new(classes: &[Value]) -> ExtendedResources {
        let mut by_class = BTreeMap::new();
        for class in DeviceClass::of_slice(classes) {
            let name = class.metadata().name();
            let mut names = vec![format!("{IMPLICIT_EXTENDED}{name}")];
            names.extend(class.spec().extended_resource_name().map(|declared| format!("requests.{declared}")));
            by_class.insert(name.to_owned(), names);
        }
        ExtendedResources(by_class)
    }

    /// Whether a name in `spec.hard` is one of the resources.
    pub fn contains(&self, name: &str) -> bool {
        self.0.values().flatten().any(|known| known == name)
    }

    /// What a claim uses of the resources, beyond the `charged` amounts from [`charged_to_pod`].
    pub fn usage(&self, claim: &Value, charged: &ResourceList) -> ResourceList {
        let mut total = ResourceList::new();
        for (name, devices) in quota::usage("resource.k8s.io", "resourceclaims", claim) {
            let names = name.strip_suffix(CLAIMS_PER_CLASS).and_then(|class| self.0.get(class));
            let of_class: ResourceList = names.into_iter().flatten().map(|name| (name.clone(), devices)).collect();
            quota::add(&mut total, &of_class);
        }
        for (name, amount) in &mut total {
            if let Some(charged) = charged.get(name) {
                *amount = *amount - *charged;
            }
        }
        total.retain(|_, amount| !amount.is_zero() && !amount.is_negative());
        total
    }
}

/// The reference to the pod for whose extended resources the scheduler has created a claim.
pub fn owning_pod(claim: &Value) -> Option<&OwnerReference> {
    let metadata = ResourceClaim::of(claim).metadata();
    if metadata.annotations().get(ANNOTATION) != Some("true") {
        return None;
    }
    let controller = metadata.owner_references().iter().find(|owner| owner.controller() == Some(true))?;
    (controller.api_version() == "v1" && controller.kind() == "Pod").then_some(controller)
}

/// What is counted for the [`owning_pod`] of a claim already. Any user can write such a claim, so this holds for one
/// of them: the one in the pod's status, or until that is set the oldest. `claims` has at least the others of the pod.
pub fn charged_to_pod(claim: &Value, pod: &Value, claims: &[Value]) -> ResourceList {
    fn age(claim: &Value) -> (Option<&str>, &str) {
        let metadata = ResourceClaim::of(claim).metadata();
        (metadata.creation_timestamp(), metadata.name())
    }

    let uid = Pod::of(pod).metadata().uid();
    let is_owned = |claim: &Value| owning_pod(claim).is_some_and(|owner| owner.uid() == uid);
    let is_chosen = match Pod::of(pod).status().extended_resource_claim_status().present() {
        Some(status) => status.resource_claim_name() == ResourceClaim::of(claim).metadata().name(),
        None => !claims.iter().any(|other| is_owned(other) && age(other) < age(claim)),
    };
    if is_owned(claim) && is_chosen { quota::usage("", "pods", pod) } else { ResourceList::new() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const GPUS: &str = "requests.example.com/gpu";
    const IMPLICIT: &str = "requests.deviceclass.resource.kubernetes.io/gpu";

    fn resources() -> ExtendedResources {
        let class = json!({"metadata": {"name": "gpu"}, "spec": {"extendedResourceName": "example.com/gpu"}});
        ExtendedResources::new(&[class, json!({"metadata": {"name": "nic"}})])
    }

    fn claim(name: &str, second: u8) -> Value {
        let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "1", "controller": true});
        let exactly = json!({"deviceClassName": "gpu", "allocationMode": "ExactCount", "count": 3});
        json!({
            "metadata": {
                "name": name, "creationTimestamp": format!("2026-01-01T00:00:0{second}Z"),
                "annotations": {ANNOTATION: "true"}, "ownerReferences": [owner],
            },
            "spec": {"devices": {"requests": [{"name": "r", "exactly": exactly}]}},
        })
    }

    fn pod() -> Value {
        let container = json!({"name": "c", "resources": {"requests": {"example.com/gpu": "2"}}});
        json!({"metadata": {"name": "p", "uid": "1"}, "spec": {"containers": [container]}})
    }

    #[test]
    fn a_claim_counts_under_both_names_of_its_class() {
        let resources = resources();
        let usage = resources.usage(&claim("a", 0), &ResourceList::new());
        let shown: Vec<_> = usage.iter().map(|(name, amount)| format!("{name}={amount}")).collect();
        assert_eq!(shown, [format!("{IMPLICIT}=3"), format!("{GPUS}=3")]);
        assert!(resources.contains(GPUS) && resources.contains("requests.deviceclass.resource.kubernetes.io/nic"));
        assert!(!resources.contains("requests.example.com/nic"));
    }

    #[test]
    fn the_requests_of_a_pod_cover_only_one_of_its_claims() {
        let claims = [claim("b", 0), claim("c", 0), claim("a", 1)];
        let counted = |pod: &Value| {
            let gpus = |claim: &Value| resources().usage(claim, &charged_to_pod(claim, pod, &claims))[GPUS].to_string();
            claims.iter().map(gpus).collect::<Vec<_>>()
        };
        let mut pod = pod();
        assert_eq!(counted(&pod), ["1", "3", "3"], "the oldest, and then the first name");
        pod["status"] = json!({"extendedResourceClaimStatus": {"resourceClaimName": "a"}});
        assert_eq!(counted(&pod), ["3", "3", "1"]);
        pod["metadata"]["uid"] = json!("2");
        assert_eq!(counted(&pod), ["3", "3", "3"], "another pod of the same name");
    }
}

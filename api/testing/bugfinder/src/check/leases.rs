//! Spares a restarted operator the wait for the lease of its predecessor.

use std::collections::BTreeSet;

use kelson_wire::kube::{Gvr, PatchKind};
use serde::de::IgnoredAny;
use serde_json::json;

use super::fork::Fork;
use super::writes::is_lease;
use crate::faults::LEADER_ANNOTATION;

/// Releases the Leases and older locks that the operator has written, as client-go does at a clean end.
pub(super) async fn release(fork: &dyn Fork) {
    let requests = fork.injector().trace().requests;
    let written = requests.iter().filter(|request| request.changed && (is_lease(request) || request.is_leader_lock));
    let locks = BTreeSet::from_iter(written.map(|request| (&*request.resource, &request.namespace, &request.name)));
    let record = json!({"holderIdentity": "", "leaseDurationSeconds": 1});
    let in_annotation = json!({"metadata": {"annotations": {LEADER_ANNOTATION: record.to_string()}}});
    let in_spec = json!({"spec": record});

    for (resource, namespace, name) in locks {
        let (gvr, patch) = match resource {
            "configmaps" => (Gvr::CONFIG_MAPS, &in_annotation),
            "endpoints" => (Gvr::ENDPOINTS, &in_annotation),
            _ => (Gvr::LEASES, &in_spec),
        };
        // After an error the lock is gone, or expires as usual.
        let _ = fork.admin().patch::<IgnoredAny>(&gvr, namespace, name, "", PatchKind::Merge, patch).await;
    }
}

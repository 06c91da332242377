//! Creates the claims of generic ephemeral volumes, which belong to a single pod.

use std::sync::Arc;
use std::time::Duration;

use kelson_objects::{Object, core};
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, ObjectMeta};
use serde_json::json;

use super::informers::StorageInformers;
use crate::context::join;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;

/// The controller. Its keys are those of pods.
pub(super) struct EphemeralVolumes {
    storage: Arc<StorageInformers>,
    queue: WorkQueue,
    events: Events,
}

impl EphemeralVolumes {
    pub(super) fn new(storage: &Arc<StorageInformers>) -> Arc<EphemeralVolumes> {
        let this = Arc::new(EphemeralVolumes {
            storage: storage.clone(),
            queue: WorkQueue::new(Duration::ZERO),
            events: Events::new(&storage.context.client, "ephemeral_volume"),
        });
        this.on_change(&storage.context.pods, |this, delta| {
            let has_some = |pod: &&Arc<crate::view::Pod>| {
                pod.deleted == 0 && pod.volumes.as_ref().is_some_and(|volumes| !volumes.ephemeral.is_empty())
            };
            if let Some(pod) = delta.new.as_ref().filter(|_| delta.old.is_none()).filter(has_some) {
                this.queue.add(pod.metadata.key().into());
            }
        });
        this.on_change(&storage.claims, |this, delta| {
            // A deleted claim of a pod is created again.
            let claim = &delta.latest().metadata;
            if let Some(pod) = claim.controller().filter(|owner| delta.new.is_none() && owner.kind == "Pod") {
                this.queue.add(join(&claim.namespace, &pod.name));
            }
        });
        this
    }
}

/// Returns the claim for an ephemeral volume of a pod.
fn claim_body(pod: &ObjectMeta, volume: &core::Volume) -> Option<core::PersistentVolumeClaim> {
    let template = volume.ephemeral().volume_claim_template();
    let claim = json!({
        "apiVersion": "v1", "kind": Gvr::VOLUME_CLAIMS.kind,
        "metadata": {
            "name": format!("{}-{}", pod.name, volume.name()), "namespace": pod.namespace,
            "labels": template.metadata().labels(), "annotations": template.metadata().annotations(),
            "ownerReferences": [control::controller_ref(&Gvr::PODS, pod)],
        },
        "spec": template.spec().present()?,
    });
    Some(claim.into())
}

queued!(EphemeralVolumes, "ephemeral volume");

impl Controller for EphemeralVolumes {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(pod) = self.storage.context.pods.get(key).filter(|pod| pod.deleted == 0) else { return Ok(None) };
        let meta = &pod.metadata;
        let full = self.storage.context.api(&Gvr::PODS).get_live::<core::Pod>(&meta.namespace, &meta.name).await?;
        let Some(full) = full else { return Ok(None) };
        for volume in full.spec().volumes() {
            let Some(body) = claim_body(meta, volume) else { continue };
            let name = body.metadata().name();
            let fail = |message: String| {
                let message = format!("ephemeral volume {}: {message}", volume.name());
                self.events.warning(&Gvr::PODS, meta, "FailedBinding", &message);
                Error::Invalid(message)
            };
            if let Some(claim) = self.storage.claims.get(&join(&meta.namespace, name)) {
                if claim.metadata.controller().is_none_or(|owner| *owner.uid != *meta.uid) {
                    return Err(fail(format!("PVC {}/{name} was not created for pod {key}", meta.namespace)));
                }
                continue;
            }
            match self.storage.context.api(&Gvr::VOLUME_CLAIMS).create(&meta.namespace, &body).await {
                Err(error) if error.is_namespace_terminating() => return Ok(None),
                Err(error) if !error.is_already_exists() => return Err(fail(format!("create PVC {name}: {error}"))),
                _ => {}
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_claim_is_that_of_the_template_and_belongs_to_the_pod() {
        let pod = ObjectMeta { name: "web".into(), namespace: "n".into(), uid: "u".into(), ..ObjectMeta::default() };
        let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"accessModes": ["ReadWriteOnce"]}});
        let volume = json!({"name": "cache", "ephemeral": {"volumeClaimTemplate": template}});
        let claim = claim_body(&pod, &volume.into()).unwrap();
        let claim = claim.json();
        assert_eq!((&claim["metadata"]["name"], &claim["metadata"]["labels"]["a"]), (&json!("web-cache"), &json!("b")));
        assert_eq!(claim["metadata"]["ownerReferences"][0]["uid"], "u");
        assert_eq!(claim["spec"]["accessModes"][0], "ReadWriteOnce");
        assert_eq!(claim_body(&pod, &json!({"name": "x", "emptyDir": {}}).into()), None);
    }
}

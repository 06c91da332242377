//! Follows the objects that pods refer to, and wakes the pods that wait for them.

use std::sync::Arc;

use super::Agents;
use crate::Millis;
use crate::agents::queue::Slot;
use crate::inline_volume::{InlineVolume, VolumeFiles, source_key};
use crate::sources::{Found, Source, SourceKind};

impl Agents {
    /// Sets or removes an object.
    pub fn source_changed(&mut self, now: Millis, kind: SourceKind, key: Arc<str>, source: Option<Source>) {
        let had_policies = (kind == SourceKind::Policy).then(|| self.runtime.sources.has_any(kind));
        let pods = self.runtime.sources.set(kind, key, source);
        self.wake(now, pods);
        if had_policies.is_some_and(|had| had != self.runtime.sources.has_any(kind)) {
            self.policies_changed(now);
        }
    }

    /// Stops the network clients when the first NetworkPolicy is known, and lets them start after the last one.
    fn policies_changed(&mut self, now: Millis) {
        if self.runtime.sources.has_any(SourceKind::Policy) == Some(false) {
            let pods = self.runtime.sources.wake(SourceKind::Policy, "");
            return self.wake(now, pods);
        }
        for slot in self.keys.values().copied().collect::<Vec<_>>() {
            let Some(pod) = self.pods.get_mut(slot) else { continue };
            let node = self.nodes.get_mut(pod.node);
            let Some(node) = node.filter(|node| pod.has_filtered_client(node)) else { continue };
            pod.stop_clients(&mut self.runtime.context(now, node));
            self.sync_pod(slot, now);
        }
    }

    /// Called when the first list of a resource is complete.
    pub fn sources_synced(&mut self, now: Millis, kind: SourceKind) {
        let pods = self.runtime.sources.synced(kind);
        self.wake(now, pods);
        if kind == SourceKind::Policy {
            self.policies_changed(now);
        }
    }

    /// Drops the inline volumes of pods that are gone, and returns up to `limit` that the driver is to be asked for.
    pub fn due_inline_volumes(&mut self, now: Millis, limit: usize) -> Vec<InlineVolume> {
        let is_used = |volume: &InlineVolume| {
            let pod = self.keys.get(&volume.pod).and_then(|slot| self.pods.get(*slot));
            pod.is_some_and(|pod| pod.uid == volume.pod_uid)
        };
        for key in self.runtime.sources.inline.take_unused(is_used) {
            self.runtime.sources.set(SourceKind::Inline, key.into(), None);
        }
        self.runtime.sources.inline.due(now, limit)
    }

    /// Applies a result of the driver. A mounted volume keeps its files after a failure.
    pub fn inline_volume_published(&mut self, now: Millis, volume: &InlineVolume, result: Result<VolumeFiles, String>) {
        let key = source_key(&volume.pod_uid, &volume.name);
        self.runtime.sources.inline.published(now, &key, &result);
        let source = match (result, self.runtime.sources.table.get(SourceKind::Inline, &key)) {
            (Ok(content), _) => {
                Source::Data(content.files.into_iter().map(|(path, bytes)| (path.into(), bytes.into())).collect())
            }
            (Err(_), Found::Present(earlier)) if earlier.data().is_some() => return,
            (Err(reason), _) => Source::Failure(reason.into()),
        };
        self.source_changed(now, SourceKind::Inline, key.into(), Some(source));
    }

    /// Applies the list of volumes that are attached to a node.
    pub(super) fn volumes_attached(&mut self, now: Millis, node: Slot, attached: Box<[Box<str>]>) {
        let Some(own) = self.nodes.get_mut(node) else { return };
        if own.volumes.attached == attached {
            return;
        }
        let before = std::mem::replace(&mut own.volumes.attached, attached);
        let new = own.volumes.attached.iter().filter(|volume| !before.contains(volume));
        let keys: Vec<String> = new.map(|volume| format!("{}/{volume}", own.name)).collect();
        for key in keys {
            let pods = self.runtime.sources.wake(SourceKind::Attachment, &key);
            self.wake(now, pods);
        }
    }

    fn wake(&mut self, now: Millis, pods: Vec<Arc<str>>) {
        for key in pods {
            let Some(&slot) = self.keys.get(&key) else { continue };
            if let Some(pod) = self.pods.get_mut(slot) {
                pod.retry_config(now);
                if let Some(node) = self.nodes.get_mut(pod.node) {
                    pod.review_calls(&mut self.runtime.context(now, node));
                }
            }
            self.sync_pod(slot, now);
        }
    }
}

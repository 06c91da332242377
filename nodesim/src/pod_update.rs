//! Pods on their way from the watch to the state machine.
//!
//! Most events of a pod show a status that its agent has written, or the start of its deletion. Their text is decoded
//! only if something else has changed.

use std::hash::BuildHasher;

use kelson_wire::kube::{Keyed, ObjectMeta, PodText};
use parking_lot::Mutex;
use rustc_hash::{FxBuildHasher, FxHashSet};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::status_digest::StatusDigest;
use crate::{pod_decoding, view};

/// Number of entries at which [`DECODED`] is emptied. Each pod is then decoded once more.
const MAX_DECODED: usize = 400_000;

/// Hashes of the uid and digest of decoded pods. Others are decoded in the reflector, which reports failures.
static DECODED: Mutex<FxHashSet<u64>> = Mutex::new(FxHashSet::with_hasher(FxBuildHasher));

/// One version of a pod. The content can be taken once, so that the reflector's cache keeps only some metadata.
pub(crate) struct PodUpdate {
    meta: ObjectMeta,
    content: Mutex<Option<PodContent>>,
}

pub(crate) enum PodContent {
    Decoded(Box<view::Pod>),
    /// A pod that was decoded before, with another status. `digest` is that of [`view::Pod`].
    Text {
        text: Box<str>,
        node: Box<str>,
        digest: u64,
        status_digest: StatusDigest,
    },
}

impl PodUpdate {
    /// Returns the content on the first call.
    pub fn take(&self) -> Option<PodContent> {
        self.content.lock().take()
    }
}

impl Keyed for PodUpdate {
    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }

    fn decode(text: &str) -> serde_json::Result<PodUpdate> {
        let mut status = "{}";
        let Some(pod) = PodText::parse(text, |cursor| cursor.value().map(|text| status = text)) else {
            return serde_json::from_str(text);
        };
        let digest = FxBuildHasher.hash_one(&pod.shared);
        let status_digest = StatusDigest::of_status(status);
        let meta = pod.metadata(pod.namespace.into());
        let version = FxBuildHasher.hash_one((&meta.uid, digest));
        let is_known = DECODED.lock().contains(&version);
        let content = if is_known {
            PodContent::Text { text: text.into(), node: pod.node_name.into(), digest, status_digest }
        } else {
            let pod = view::Pod { digest: Some(digest), status_digest, ..pod_decoding::decode(text)? };
            let mut decoded = DECODED.lock();
            if decoded.len() >= MAX_DECODED {
                decoded.clear();
            }
            decoded.insert(version);
            PodContent::Decoded(Box::new(pod))
        };
        Ok(PodUpdate { meta, content: Mutex::new(Some(content)) })
    }
}

impl<'de> Deserialize<'de> for PodUpdate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PodUpdate, D::Error> {
        let text = Box::<RawValue>::deserialize(deserializer)?;
        let mut pod: Box<view::Pod> = serde_json::from_str(text.get()).map_err(serde::de::Error::custom)?;
        pod.status_digest = StatusDigest::of_pod(text.get());
        Ok(PodUpdate { meta: view::identity(&pod.metadata), content: Mutex::new(Some(PodContent::Decoded(pod))) })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_new_pod_or_spec_is_decoded_at_once_and_a_new_status_is_not() {
        let is_decoded = |uid: &str, spec: Value, phase: &str| {
            let pod = json!({"metadata": {"name": "lazy", "uid": uid}, "spec": spec, "status": {"phase": phase}});
            let update = PodUpdate::decode(&pod.to_string()).ok()?;
            Some(matches!(update.take()?, PodContent::Decoded(_)))
        };
        assert_eq!(is_decoded("lazy-1", json!({}), "Pending"), Some(true));
        assert_eq!(is_decoded("lazy-1", json!({}), "Running"), Some(false));
        assert_eq!(is_decoded("lazy-2", json!({}), "Running"), Some(true));
        assert_eq!(is_decoded("lazy-1", json!({"priority": 1}), "Running"), Some(true));
        for phase in ["Pending", "Running"] {
            assert_eq!(is_decoded("lazy-1", json!({"priority": "high"}), phase), None);
        }
    }
}

//! Pods on their way from the watch to the state machine.
//!
//! Most events of a pod show a status that its agent has written, or the start of its deletion. Their text is decoded
//! only if something else has changed.

use std::hash::BuildHasher;

use kelson_wire::kube::{Keyed, ObjectMeta, PodText};
use parking_lot::Mutex;
use rustc_hash::FxBuildHasher;
use serde::{Deserialize, Deserializer};

use crate::view;

/// One version of a pod. The content can be taken once, so that the reflector's cache keeps only some metadata.
pub(crate) struct PodUpdate {
    meta: ObjectMeta,
    content: Mutex<Option<PodContent>>,
}

pub(crate) enum PodContent {
    Decoded(Box<view::Pod>),
    /// `digest` is that of [`view::Pod`].
    Text {
        text: Box<str>,
        node: Box<str>,
        digest: u64,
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
        let Some(pod) = PodText::parse(text, |status| status.value().map(drop)) else {
            return serde_json::from_str(text);
        };
        let digest = FxBuildHasher.hash_one(&pod.shared);
        let content = PodContent::Text { text: text.into(), node: pod.node_name.into(), digest };
        Ok(PodUpdate { meta: pod.metadata(pod.namespace.into()), content: Mutex::new(Some(content)) })
    }
}

impl<'de> Deserialize<'de> for PodUpdate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PodUpdate, D::Error> {
        let pod = Box::new(view::Pod::deserialize(deserializer)?);
        Ok(PodUpdate { meta: view::identity(&pod.metadata), content: Mutex::new(Some(PodContent::Decoded(pod))) })
    }
}

//! Pods on their way from the watch to the state machine.
//!
//! Most events of a pod show a status that its agent has written, or the start of its deletion. They are decoded only
//! if something else has changed.

use std::hash::BuildHasher;
use std::sync::Arc;

use kelson_tree::Value;
use kelson_wire::kube::{DecodedTexts, Keyed, ObjectMeta, PodText};
use parking_lot::Mutex;
use rustc_hash::{FxBuildHasher, FxHashSet};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::status_digest::StatusDigest;
use crate::view;

/// Number of entries at which [`DECODED`] is emptied. Each pod is then decoded once more.
const MAX_DECODED: usize = 400_000;

/// Hashes of the uid and digest of decoded pods. Others are decoded in the reflector, which reports failures.
static DECODED: Mutex<FxHashSet<u64>> = Mutex::new(FxHashSet::with_hasher(FxBuildHasher));
/// The `env` of containers in trees, by its text. Shared nodes keep their text, so a lookup is cheap.
static VARIABLES: DecodedTexts<view::Variables> = DecodedTexts::new();

/// One version of a pod. The content can be taken once, so that the reflector's cache keeps only some metadata.
pub(crate) struct PodUpdate {
    meta: ObjectMeta,
    content: Mutex<Option<PodContent>>,
}

pub(crate) enum PodContent {
    Decoded(Box<view::Pod>),
    /// A pod that was decoded before, with another status. `digest` is that of [`view::Pod`].
    Known {
        object: Undecoded<Box<str>>,
        node: Box<str>,
        digest: u64,
        status_digest: StatusDigest,
    },
}

/// A pod as it has arrived.
pub(crate) enum Undecoded<T> {
    Text(T),
    Tree(Value),
}

impl<T: AsRef<str>> Undecoded<T> {
    /// Returns the pod without its digests.
    pub fn decode(&self) -> serde_json::Result<Box<view::Pod>> {
        match self {
            Undecoded::Text(text) => serde_json::from_str(text.as_ref()),
            Undecoded::Tree(tree) => decode_tree(tree),
        }
    }

    fn into_owned(self) -> Undecoded<Box<str>> {
        match self {
            Undecoded::Text(text) => Undecoded::Text(text.as_ref().into()),
            Undecoded::Tree(tree) => Undecoded::Tree(tree),
        }
    }
}

/// Decodes a pod. Its variables, which are most of a large spec, are usually those of a sibling.
fn decode_tree(tree: &Value) -> serde_json::Result<Box<view::Pod>> {
    let mut rest = tree.clone();
    let [init, regular] = ["/spec/initContainers", "/spec/containers"].map(|path| {
        let containers = rest.pointer_mut(path).and_then(Value::as_array_mut);
        containers.into_iter().flatten().map(take_variables).collect::<Vec<_>>()
    });
    let mut pod = Box::<view::Pod>::deserialize(&rest)?;
    for (containers, taken) in [(&mut pod.spec.init_containers, init), (&mut pod.spec.containers, regular)] {
        for (container, variables) in containers.iter_mut().zip(taken) {
            if let Some(variables) = variables {
                container.env = variables;
            }
        }
    }
    Ok(pod)
}

/// Takes `env` out of a container. It stays if it is malformed, so that decoding the container reports the error.
fn take_variables(container: &mut Value) -> Option<Arc<view::Variables>> {
    let env = container.get("env")?;
    let text = String::from_utf8(env.to_bytes()).ok()?;
    let variables = VARIABLES.get(&text, |_| view::Variables::deserialize(env).ok())?;
    container.as_object_mut()?.remove("env");
    Some(variables)
}

impl PodUpdate {
    fn of_parts(
        pod: &PodText<'_>,
        status_digest: StatusDigest,
        object: Undecoded<&str>,
    ) -> serde_json::Result<PodUpdate> {
        let digest = FxBuildHasher.hash_one(&pod.shared);
        let meta = pod.metadata(pod.namespace.into());
        let version = FxBuildHasher.hash_one((&meta.uid, digest));
        let is_known = DECODED.lock().contains(&version);
        let content = if is_known {
            PodContent::Known { object: object.into_owned(), node: pod.node_name.into(), digest, status_digest }
        } else {
            let mut pod = object.decode()?;
            pod.digest = Some(digest);
            pod.status_digest = status_digest;
            let mut decoded = DECODED.lock();
            if decoded.len() >= MAX_DECODED {
                decoded.clear();
            }
            decoded.insert(version);
            PodContent::Decoded(pod)
        };
        Ok(PodUpdate { meta, content: Mutex::new(Some(content)) })
    }

    /// For a pod that could not be taken apart.
    fn of_whole(mut pod: Box<view::Pod>, status_digest: StatusDigest) -> PodUpdate {
        pod.status_digest = status_digest;
        PodUpdate { meta: view::identity(&pod.metadata), content: Mutex::new(Some(PodContent::Decoded(pod))) }
    }

    /// Returns the content on the first call.
    pub fn take(&self) -> Option<PodContent> {
        self.content.lock().take()
    }
}

impl Keyed for PodUpdate {
    const READS_TREES: bool = true;

    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }

    fn decode(text: &str) -> serde_json::Result<PodUpdate> {
        let mut status = "{}";
        let Some(pod) = PodText::parse(text, |cursor| cursor.value().map(|text| status = text)) else {
            return serde_json::from_str(text);
        };
        PodUpdate::of_parts(&pod, StatusDigest::of_status(status), Undecoded::Text(text))
    }

    fn decode_tree(tree: &Value) -> serde_json::Result<PodUpdate> {
        let status_digest = StatusDigest::of_tree(tree);
        match PodText::of_tree(tree) {
            Some(pod) => PodUpdate::of_parts(&pod, status_digest, Undecoded::Tree(tree.clone())),
            None => Ok(PodUpdate::of_whole(decode_tree(tree)?, status_digest)),
        }
    }
}

impl<'de> Deserialize<'de> for PodUpdate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PodUpdate, D::Error> {
        let text = Box::<RawValue>::deserialize(deserializer)?;
        let pod = serde_json::from_str(text.get()).map_err(serde::de::Error::custom)?;
        Ok(PodUpdate::of_whole(pod, StatusDigest::of_pod(text.get())))
    }
}

#[cfg(test)]
mod tests {
    use kelson_kube::schema::{self, Extreme, sample};
    use serde_json::{Value, json};

    use super::*;
    use crate::config::Timings;
    use crate::plan::Plan;

    fn of_tree(text: &str) -> serde_json::Result<PodUpdate> {
        PodUpdate::decode_tree(&kelson_tree::parse(text.as_bytes())?)
    }

    /// The pod with its digests, whether or not it was decoded at once.
    fn pod_in(update: &PodUpdate) -> view::Pod {
        match update.take().unwrap() {
            PodContent::Decoded(pod) => *pod,
            PodContent::Known { object, node, digest, status_digest } => {
                let pod = view::Pod { digest: Some(digest), status_digest, ..*object.decode().unwrap() };
                assert_eq!(pod.spec.node_name, *node);
                pod
            }
        }
    }

    #[test]
    fn a_tree_gives_the_same_pod_and_digests_as_its_text() {
        let base = json!({
            "metadata": {"name": "web-1", "namespace": "n", "uid": "tree", "resourceVersion": "7"},
            "spec": {
                "nodeName": "node",
                "initContainers": [{"name": "a", "env": null}, {"name": "b", "env": [{"name": "B", "value": "\n"}]}],
                "containers": [{"name": "c", "env": [{"name": "C"}], "volumeMounts": [{}]}, {"name": "d"}],
                "volumes": [{"name": "token", "projected": {}}, {"name": "scratch", "emptyDir": {}}],
            },
            "status": {"phase": "Failed", "conditions": [{"type": "Ready", "status": "False", "message": "\"m\""}]},
        });
        for extreme in Extreme::ALL {
            let extremes = sample(schema::kind("", "v1", "Pod").unwrap(), extreme);
            for part in ["metadata", "spec", "status"] {
                for (field, value) in extremes[part].as_object().unwrap() {
                    let mut pod = base.clone();
                    pod[part][field] = value.clone();
                    let text = pod.to_string();
                    let [first, second, third] =
                        [of_tree(&text), PodUpdate::decode(&text), of_tree(&text)].map(Result::unwrap);
                    let expected = pod_in(&second);
                    for update in [first, third] {
                        assert_eq!((update.meta(), &pod_in(&update)), (second.meta(), &expected), "{field}");
                    }
                }
            }
        }
        assert!(of_tree(r#"{"spec":{"containers":[{"env":[{"name":1}]}]}}"#).is_err());
    }

    #[test]
    fn siblings_share_their_variables_unless_these_depend_on_the_pod() {
        let plan = |name: &str| {
            let label = json!({"name": "L", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['l']"}}});
            let key = json!({"name": "K", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}});
            let containers = json!([
                {"env": [key]}, {"env": [label]}, {"env": [key], "envFrom": [{"secretRef": {"name": name}}]},
            ]);
            let pod = json!({"metadata": {"uid": name, "labels": {"l": name}}, "spec": {"containers": containers}});
            let text = pod.to_string();
            let plan = Plan::of(&pod_in(&of_tree(&text).unwrap()), &Timings::default());
            assert_eq!(plan, Plan::of(&serde_json::from_str(&text).unwrap(), &Timings::default()));
            plan
        };
        let [one, other] = ["sibling-1", "sibling-2"].map(plan);
        let is_shared = |at: usize| Arc::ptr_eq(&one.containers[at].env.variables, &other.containers[at].env.variables);
        assert_eq!([0, 1, 2].map(is_shared), [true, false, false]);
    }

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

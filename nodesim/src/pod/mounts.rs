//! Checks whether a node has everything that it needs to mount the volumes of a pod.

use std::sync::Arc;

use kelson_wire::kube::ObjectKey;

use crate::inline_volume::{InlineVolume, source_key};
use crate::node::Node;
use crate::plan::volumes::{FileSource, VolumeContent, VolumePlan};
use crate::sources::{Found, Source, SourceError, SourceKind, Sources};

fn set_up_failure(volume: &str, reason: &str) -> SourceError {
    SourceError::Failed(format!("MountVolume.SetUp failed for volume \"{volume}\" : {reason}"))
}

/// Checks a source of files.
fn check_files(file: &FileSource, pod: &Arc<str>, sources: &mut Sources) -> Result<(), SourceError> {
    if let FileSource::TrustBundle(bundle) = file {
        sources.request(SourceKind::TrustBundle);
        return bundle
            .content(&sources.table)
            .map(drop)
            .inspect_err(|_| sources.wait(SourceKind::TrustBundle, "", pod));
    }
    let FileSource::Object { kind, name, items, optional } = file else { return Ok(()) };
    let namespace = ObjectKey::parse(pod).namespace;
    let key = format!("{namespace}/{name}");
    let source = match sources.table.get(*kind, &key) {
        Found::Present(_) | Found::Missing if *optional => return Ok(()),
        Found::Present(source) => source,
        _ => return Err(sources.wait_for_missing(*kind, &key, pod)),
    };

    let missing = items.iter().find(|(item, _)| source.data().is_none_or(|data| !data.contains_key(item)));
    let Some((item, _)) = missing else { return Ok(()) };
    sources.wait(*kind, &key, pod);
    Err(SourceError::Failed(match kind {
        SourceKind::Secret => format!("references non-existent secret key: {item}"),
        _ => format!("configmap references non-existent config key: {item}"),
    }))
}

/// Returns the name of a claim's volume in the status of nodes, when it is attached. `None` for volumes without
/// attachment.
fn check_claim(
    claim: &str,
    pod: &Arc<str>,
    node: &Node,
    sources: &mut Sources,
) -> Result<Option<Arc<str>>, SourceError> {
    let waiting = SourceError::Waiting;
    let namespace = ObjectKey::parse(pod).namespace;
    let key = format!("{namespace}/{claim}");
    let Found::Present(found) = sources.get_or_wait(SourceKind::Claim, &key, pod) else { return Err(waiting) };
    let Source::Claim(Some(volume)) = &*found else {
        sources.wait(SourceKind::Claim, &key, pod);
        return Err(waiting);
    };
    let Found::Present(found) = sources.get_or_wait(SourceKind::Volume, volume, pod) else { return Err(waiting) };
    let Source::Volume(Some((driver, name))) = &*found else { return Ok(None) };
    match sources.get_or_wait(SourceKind::Driver, driver, pod) {
        Found::Unknown => return Err(waiting),
        Found::Present(driver) if matches!(*driver, Source::Driver { attach: false }) => return Ok(None),
        _ => {}
    }
    if node.volumes.attached.iter().any(|attached| **attached == **name) {
        return Ok(Some(name.as_ref().into()));
    }
    sources.wait(SourceKind::Attachment, &format!("{}/{name}", node.name), pod);
    Err(waiting)
}

/// Checks that the CSI driver has given the files of the pod's inline volumes. Those of other drivers are empty.
///
/// # Errors
/// Returns the first reason. The pod is woken when this changes.
pub(crate) fn check_inline(
    volumes: &[VolumePlan],
    pod: &Arc<str>,
    uid: &Arc<str>,
    sources: &mut Sources,
) -> Result<(), SourceError> {
    for VolumePlan { name, content, .. } in volumes {
        if !matches!(content, VolumeContent::Inline(driver) if sources.inline.driver.as_ref() == Some(driver)) {
            continue;
        }
        sources.inline.request(InlineVolume { pod: pod.clone(), pod_uid: uid.clone(), name: name.clone() });
        let key = source_key(uid, name);
        let Found::Present(source) = sources.get_or_wait(SourceKind::Inline, &key, pod) else {
            return Err(SourceError::Waiting);
        };
        if let Source::Failure(reason) = &*source {
            sources.wait(SourceKind::Inline, &key, pod);
            return Err(set_up_failure(name, reason));
        }
    }
    Ok(())
}

/// Checks all volumes of a pod. Returns the names of attached volumes, which the node reports as used.
///
/// # Errors
/// Returns the first reason. The pod is woken when this changes.
pub(crate) fn check(
    volumes: &[VolumePlan],
    pod: &Arc<str>,
    node: &Node,
    sources: &mut Sources,
) -> Result<Vec<Arc<str>>, SourceError> {
    let mut attached = Vec::new();
    for volume in volumes {
        let name = &volume.name;
        match &volume.content {
            VolumeContent::EmptyDir | VolumeContent::HostPath(_) | VolumeContent::Inline(_) | VolumeContent::Other => {}
            VolumeContent::Claim(claim) => attached.extend(check_claim(claim, pod, node, sources)?),
            VolumeContent::EphemeralClaim => {
                let owner = ObjectKey::parse(pod).name;
                attached.extend(check_claim(&format!("{owner}-{name}"), pod, node, sources)?);
            }
            VolumeContent::Files(files) => {
                for file in files {
                    match check_files(file, pod, sources) {
                        Err(SourceError::Failed(reason)) => return Err(set_up_failure(name, &reason)),
                        checked => checked?,
                    }
                }
            }
        }
    }
    Ok(attached)
}

#[cfg(test)]
mod tests {
    use kelson_wire::kube::ObjectMeta;
    use serde_json::json;

    use super::*;
    use crate::view;

    fn volumes(list: serde_json::Value) -> Vec<VolumePlan> {
        let volumes: Vec<view::Volume> = serde_json::from_value(list).unwrap();
        volumes.iter().map(|volume| VolumePlan::of(volume, &ObjectMeta::default())).collect()
    }

    fn node() -> Node {
        Node::new("node-1", &crate::vm::size::CATALOGUE[0], Arc::default(), "".into())
    }

    #[test]
    fn missing_objects_keep_the_pod_waiting() {
        let volumes = volumes(json!([{"name": "config", "configMap": {"name": "settings"}}, {"name": "tmp"}]));
        let mut sources = Sources::default();
        let pod = Arc::from("n/web");
        let node = node();
        assert_eq!(check(&volumes, &pod, &node, &mut sources), Err(SourceError::Waiting));
        sources.synced(SourceKind::ConfigMap);
        let message = "MountVolume.SetUp failed for volume \"config\" : configmap \"settings\" not found";
        assert_eq!(check(&volumes, &pod, &node, &mut sources), Err(SourceError::Failed(message.into())));
        let data = Source::Data([("a".into(), Box::from(*b"1"))].into());
        assert_eq!(sources.set(SourceKind::ConfigMap, "n/settings".into(), Some(data)), std::slice::from_ref(&pod));
        assert_eq!(check(&volumes, &pod, &node, &mut sources), Ok(Vec::new()));
    }

    #[test]
    fn an_inline_volume_waits_for_its_driver_and_is_asked_for_again_after_a_failure() {
        let volumes =
            volumes(json!([{"name": "other", "csi": {"driver": "e"}}, {"name": "v", "csi": {"driver": "d"}}]));
        let mut sources = Sources::default();
        let pod = Arc::from("n/web");
        let uid = Arc::from("u");
        assert_eq!(check_inline(&volumes, &pod, &uid, &mut sources), Ok(()));
        sources.inline.driver = Some("d".into());
        assert_eq!(check_inline(&volumes, &pod, &uid, &mut sources), Err(SourceError::Waiting));
        assert_eq!(sources.take_requested(), [SourceKind::Inline]);
        assert_eq!(sources.inline.due(0, 9).len(), 1);
        sources.synced(SourceKind::Inline);
        sources.inline.published(0, "u/v", &Err("denied".into()));
        sources.set(SourceKind::Inline, "u/v".into(), Some(Source::Failure("denied".into())));
        let message = "MountVolume.SetUp failed for volume \"v\" : denied";
        assert_eq!(check_inline(&volumes, &pod, &uid, &mut sources), Err(SourceError::Failed(message.into())));
        assert_eq!([499, 500].map(|now| sources.inline.due(now, 9).len()), [0, 1]);
        let woken = sources.set(SourceKind::Inline, "u/v".into(), Some(Source::Data([].into())));
        assert_eq!((woken.len(), check_inline(&volumes, &pod, &uid, &mut sources)), (1, Ok(())));
        assert_eq!(sources.inline.take_unused(|_| false), ["u/v"]);
    }

    #[test]
    fn persistent_volumes_must_be_bound_and_attached() {
        let volumes = volumes(json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data-0"}}]));
        let mut sources = Sources::default();
        let pod = Arc::from("n/db-0");
        let mut node = node();
        for kind in [SourceKind::Claim, SourceKind::Volume, SourceKind::Driver] {
            sources.synced(kind);
        }
        let set = |sources: &mut Sources, kind, key: &str, source| sources.set(kind, key.into(), Some(source)).len();
        assert_eq!(check(&volumes, &pod, &node, &mut sources), Err(SourceError::Waiting));
        assert_eq!(set(&mut sources, SourceKind::Claim, "n/data-0", Source::Claim(Some("pv".into()))), 1);
        assert_eq!(check(&volumes, &pod, &node, &mut sources), Err(SourceError::Waiting));
        let volume = Source::Volume(Some(("d".into(), "kubernetes.io/csi/d^1".into())));
        assert_eq!(set(&mut sources, SourceKind::Volume, "pv", volume), 1);
        assert_eq!(check(&volumes, &pod, &node, &mut sources), Err(SourceError::Waiting));
        assert_eq!(sources.wake(SourceKind::Attachment, "node-1/kubernetes.io/csi/d^1"), std::slice::from_ref(&pod));
        node.volumes.attached = Box::new(["kubernetes.io/csi/d^1".into()]);
        assert_eq!(check(&volumes, &pod, &node, &mut sources), Ok(vec!["kubernetes.io/csi/d^1".into()]));
    }
}

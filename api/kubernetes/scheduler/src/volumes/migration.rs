//! Node affinity of in-tree volumes after CSI migration.
//!
//! Such a volume names its zone by Kubernetes' labels, often by deprecated ones that new nodes lack. On a node with the
//! CSI driver, the driver's topology label takes their place.

use std::sync::Arc;

use kelson_objects::{Object, core};
use kelson_sched::{NodeSelectorTerm, Operator, Requirement};

use crate::convert;

const ZONE: &str = "topology.kubernetes.io/zone";
const REGION: &str = "topology.kubernetes.io/region";
const BETA_ZONE: &str = "failure-domain.beta.kubernetes.io/zone";
const BETA_REGION: &str = "failure-domain.beta.kubernetes.io/region";

/// Returns the zone label of the volume's driver, for the plugins whose topology kube-scheduler translates.
fn driver_label(spec: &core::PersistentVolumeSpec) -> Option<&'static str> {
    if spec.aws_elastic_block_store().is_present() {
        Some("topology.ebs.csi.aws.com/zone")
    } else if spec.gce_persistent_disk().is_present() {
        Some("topology.gke.io/zone")
    } else {
        spec.cinder().is_present().then_some("topology.cinder.csi.openstack.org/zone")
    }
}

/// Returns the terms of which a node must match one to use a volume.
pub(super) fn node_affinity(volume: &core::PersistentVolume) -> Option<Vec<NodeSelectorTerm>> {
    let stated = convert::terms(volume.spec().node_affinity().required());
    let Some(driver_label) = driver_label(volume.spec()) else { return stated };
    let labels = volume.metadata().labels();
    let is_required =
        |key: &str| stated.iter().flatten().flat_map(|term| &term.expressions).any(|one| *one.key == *key);
    let in_affinity = [ZONE, BETA_ZONE].into_iter().find(|key| is_required(key));
    let in_labels = [ZONE, BETA_ZONE].into_iter().find(|key| labels.get(key).is_some_and(|zones| !zones.is_empty()));
    let Some(zone_label) = in_affinity.or(in_labels) else { return stated };

    let on_driver_label = |operator, values| Requirement { key: driver_label.into(), operator, values };
    let mut terms = Vec::new();
    for mut term in stated.unwrap_or_else(|| vec![NodeSelectorTerm::default()]) {
        let mut translated = term.clone();
        for requirement in &mut translated.expressions {
            if *requirement.key == *zone_label {
                requirement.key = driver_label.into();
            } else if zone_label == BETA_ZONE && *requirement.key == *BETA_REGION {
                requirement.key = REGION.into();
            }
        }
        if in_affinity.is_none() {
            let zones = labels.get(zone_label).unwrap_or_default().split("__").map(Arc::from).collect();
            translated.expressions.push(on_driver_label(Operator::In, zones));
        }
        translated.expressions.push(on_driver_label(Operator::Exists, Vec::new()));
        term.expressions.push(on_driver_label(Operator::DoesNotExist, Vec::new()));
        terms.extend([translated, term]);
    }
    Some(terms)
}

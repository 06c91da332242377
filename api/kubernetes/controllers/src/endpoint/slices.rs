//! Distributes the endpoints of a Service over slices of a limited size, with few writes.

use std::sync::Arc;

use kelson_common::sort;
use rustc_hash::FxHashMap;

use super::routes::Group;
use crate::view::{Endpoint, EndpointPort, EndpointSlice};

/// Slice to create.
#[derive(Debug, Default, PartialEq)]
pub(super) struct NewSlice {
    pub family: &'static str,
    pub ports: Vec<EndpointPort>,
    pub endpoints: Vec<Endpoint>,
}

/// Slice to update, with its new content.
#[derive(Debug)]
pub(super) struct SliceUpdate {
    pub slice: Arc<EndpointSlice>,
    pub ports: Vec<EndpointPort>,
    pub endpoints: Vec<Endpoint>,
}

impl SliceUpdate {
    pub(super) fn new(slice: Arc<EndpointSlice>, endpoints: Vec<Endpoint>) -> SliceUpdate {
        SliceUpdate { ports: slice.ports.clone(), slice, endpoints }
    }
}

/// Changes to the slices of a Service.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub create: Vec<NewSlice>,
    pub update: Vec<SliceUpdate>,
    pub delete: Vec<Arc<EndpointSlice>>,
}

/// Slice during planning.
struct Draft {
    slice: Arc<EndpointSlice>,
    endpoints: Vec<Endpoint>,
    changed: bool,
}

/// Compares the required endpoints with the existing slices. Each address family keeps at least one slice, which can be
/// empty. `capacity` is the maximum number of endpoints per slice, at least 1.
pub(super) fn reconcile(
    groups: Vec<Group>,
    families: &[&'static str],
    existing: Vec<Arc<EndpointSlice>>,
    capacity: usize,
) -> Changes {
    let mut changes = Changes::default();
    let mut rest = existing;
    // Oldest first, so that each run fills the same slices first.
    sort::by(&mut rest, |a, b| a.metadata.name.cmp(&b.metadata.name));
    let mut served: Vec<&'static str> = Vec::new();
    for group in groups {
        let of_group = |slice: &Arc<EndpointSlice>| {
            let mut ports = slice.ports.clone();
            ports.sort_unstable();
            slice.address_type == group.family && ports == group.ports
        };
        let (mine, others): (Vec<_>, Vec<_>) = rest.into_iter().partition(of_group);
        rest = others;
        served.push(group.family);
        reconcile_group(group, mine, capacity, &mut changes);
    }
    for family in families.iter().filter(|family| !served.contains(family)) {
        match rest.iter().position(|slice| slice.address_type == **family) {
            Some(at) => {
                let kept = rest.remove(at);
                if !kept.endpoints.is_empty() || !kept.ports.is_empty() {
                    changes.update.push(SliceUpdate { slice: kept, ports: Vec::new(), endpoints: Vec::new() });
                }
            }
            None => changes.create.push(NewSlice { family, ..NewSlice::default() }),
        }
    }
    changes.delete.extend(rest);
    reuse_slices(&mut changes);
    changes
}

/// Replaces pairs of a deletion and a creation by an update. A Service's first endpoints thus fill its empty slice, and
/// clients never see both.
fn reuse_slices(changes: &mut Changes) {
    for old in std::mem::take(&mut changes.delete) {
        match changes.create.iter().rposition(|new| old.address_type == new.family) {
            Some(at) => {
                let NewSlice { ports, endpoints, .. } = changes.create.remove(at);
                changes.update.push(SliceUpdate { slice: old, ports, endpoints });
            }
            None => changes.delete.push(old),
        }
    }
}

/// Returns for each slice the positions in `wanted` of the endpoints that stay.
fn places(wanted: &[Endpoint], slices: &[Arc<EndpointSlice>]) -> Vec<Vec<usize>> {
    fn key(endpoint: &Endpoint) -> (&str, &str) {
        let uid = endpoint.target_ref.as_ref().map_or("", |target| &target.uid);
        (uid, endpoint.addresses.first().map_or("", |address| address))
    }
    let positions: FxHashMap<_, usize> = wanted.iter().map(key).zip(0..).collect();
    let position = |endpoint: &Endpoint| positions.get(&key(endpoint)).copied();
    slices.iter().map(|slice| slice.endpoints.iter().filter_map(position).collect()).collect()
}

fn reconcile_group(group: Group, slices: Vec<Arc<EndpointSlice>>, capacity: usize, changes: &mut Changes) {
    let Group { family, ports, endpoints } = group;
    let places = places(&endpoints, &slices);
    let mut wanted: Vec<Option<Endpoint>> = endpoints.into_iter().map(Some).collect();
    let mut drafts: Vec<Draft> = Vec::new();
    for (slice, places) in slices.into_iter().zip(places) {
        let kept: Vec<Endpoint> = places.into_iter().filter_map(|at| wanted[at].take()).collect();
        drafts.push(Draft { changed: kept != slice.endpoints, slice, endpoints: kept });
    }
    // New endpoints, in the order of the pods.
    let mut added: Vec<Endpoint> = wanted.into_iter().flatten().collect();
    fill(&mut drafts, &mut added, capacity);
    if !added.is_empty() && added.len() < capacity {
        // Updating the fullest slice with enough space is better than creating another slice.
        let len = added.len();
        let room = |draft: &&mut Draft| draft.endpoints.len() + len <= capacity;
        if let Some(best) = drafts.iter_mut().filter(room).max_by_key(|draft| draft.endpoints.len()) {
            best.endpoints.append(&mut added);
            best.changed = true;
        }
    }
    while !added.is_empty() {
        let tail = added.split_off(added.len().min(capacity));
        let endpoints = std::mem::replace(&mut added, tail);
        changes.create.push(NewSlice { family, ports: ports.clone(), endpoints });
    }
    for draft in drafts.into_iter() {
        if draft.endpoints.is_empty() {
            changes.delete.push(draft.slice);
        } else if draft.changed {
            changes.update.push(SliceUpdate::new(draft.slice, draft.endpoints));
        }
    }
}

/// Adds endpoints to slices that are written anyway.
fn fill(drafts: &mut [Draft], added: &mut Vec<Endpoint>, capacity: usize) {
    for draft in drafts.iter_mut().filter(|draft| draft.changed) {
        let room = capacity.saturating_sub(draft.endpoints.len()).min(added.len());
        draft.endpoints.extend(added.drain(..room));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::routes::tests::{pod, service};
    use super::super::routes::{families, groups};
    use super::*;

    const CAPACITY: usize = 100;

    /// Applies changes like the API server.
    fn apply(changes: Changes, slices: &mut Vec<Arc<EndpointSlice>>, counter: &mut usize) {
        for slice in changes.delete {
            slices.retain(|each| each.metadata.name != slice.metadata.name);
        }
        for SliceUpdate { slice, ports, endpoints } in changes.update {
            let at = slices.iter().position(|each| each.metadata.name == slice.metadata.name).unwrap();
            slices[at] = Arc::new(EndpointSlice { ports, endpoints, ..EndpointSlice::clone(&slice) });
        }
        for new in changes.create {
            *counter += 1;
            let mut slice = EndpointSlice {
                address_type: new.family.into(),
                ports: new.ports,
                endpoints: new.endpoints,
                ..EndpointSlice::default()
            };
            slice.metadata.name = format!("s{counter:04}").into();
            slices.push(Arc::new(slice));
        }
    }

    fn step(pods: &[(usize, bool)], slices: &[Arc<EndpointSlice>]) -> Changes {
        let service = service();
        let pods: Vec<_> = pods.iter().map(|(number, ready)| pod(*number, *ready)).collect();
        reconcile(groups(&service, &pods, &|_| None), &families(&service), slices.to_vec(), CAPACITY)
    }

    #[test]
    fn an_empty_service_has_one_empty_slice() {
        let mut slices = Vec::new();
        let mut counter = 0;
        apply(step(&[], &slices), &mut slices, &mut counter);
        assert_eq!(slices.len(), 1);
        let again = step(&[], &slices);
        assert!(again.create.is_empty() && again.update.is_empty() && again.delete.is_empty());
        let first = step(&[(0, true)], &slices);
        assert_eq!((first.create.len(), first.update.len(), first.delete.len()), (0, 1, 0), "the empty one is filled");
        assert!(!first.update[0].ports.is_empty());
        apply(first, &mut slices, &mut counter);
        assert!(step(&[], &slices).update[0].ports.is_empty(), "an empty slice has no ports");
    }

    #[test]
    fn a_few_changes_cost_few_writes() {
        let mut slices = Vec::new();
        let mut counter = 0;
        let mut pods: Vec<_> = (0..350).map(|number| (number, true)).collect();
        apply(step(&pods, &slices), &mut slices, &mut counter);
        assert_eq!(slices.len(), 4);
        pods[7].1 = false;
        pods.push((400, true));
        let changes = step(&pods, &slices);
        assert_eq!((changes.create.len(), changes.update.len(), changes.delete.len()), (0, 2, 0));
        pods.retain(|(number, _)| *number < 10);
        apply(step(&pods, &slices), &mut slices, &mut counter);
        assert_eq!(slices.len(), 1);
        pods.clear();
        let changes = step(&pods, &slices);
        assert_eq!((changes.create.len(), changes.update.len(), changes.delete.len()), (0, 1, 0), "the last one stays");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn slices_always_hold_exactly_the_pods(
            rounds in prop::collection::vec(prop::collection::btree_map(0usize..400, any::<bool>(), 0..300), 1..6),
        ) {
            let mut slices = Vec::new();
            let mut counter = 0;
            for round in rounds {
                let pods: Vec<_> = round.into_iter().collect();
                apply(step(&pods, &slices), &mut slices, &mut counter);
                let mut held: Vec<_> = slices.iter().flat_map(|slice| &slice.endpoints)
                    .map(|each| (each.target_ref.as_ref().unwrap().name.to_string(), each.conditions.ready)).collect();
                held.sort_unstable();
                let wanted: Vec<_> = pods.iter().map(|(number, ready)| (format!("web-{number:05}"), *ready)).collect();
                prop_assert_eq!(held, wanted);
                prop_assert!(slices.iter().all(|slice| slice.endpoints.len() <= CAPACITY));
                let again = step(&pods, &slices);
                prop_assert!(again.create.is_empty() && again.update.is_empty() && again.delete.is_empty());
            }
        }
    }
}

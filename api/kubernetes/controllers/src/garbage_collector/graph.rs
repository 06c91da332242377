//! Graph of owners and dependents. It is updated from watches, does no I/O, and decides what to do with an object.
//!
//! The rules are those of the page "Garbage Collection" of the Kubernetes documentation.

use std::collections::VecDeque;
use std::sync::Arc;

use kelson_wire::kube::{GroupVersion, Gvr, ObjectMeta, OwnerReference};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::control::{FOREGROUND, ORPHAN};
use crate::discovery::names_kind;
use crate::view::Owners;

/// Maximum number of owners that are remembered as deleted, to avoid a request per dependent.
const MAX_ABSENT: usize = 1000;

/// The uid of an object.
pub(super) type Uid = Arc<str>;

/// Object in the graph.
#[derive(Clone, Debug)]
pub(super) struct Object {
    pub gvr: &'static Gvr,
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    /// Resource version of this state. Writes that are based on it must contain it.
    pub revision: i64,
    pub owners: Arc<Owners>,
    deleting: bool,
    /// Whether the object has the finalizer [`FOREGROUND`].
    foreground: bool,
    /// Whether the object has the finalizer [`ORPHAN`].
    orphan: bool,
    /// Whether it waits for its dependents, or has done so.
    has_awaited: bool,
    /// Whether it was not checked since an owner began its foreground deletion. That owner waits for the check even if
    /// it is not blocked, as it nearly always does in Kubernetes: afterwards the deletion would not be in the
    /// foreground.
    is_unexamined: bool,
}

impl Object {
    /// Whether the object waits until its dependents are deleted.
    fn awaits_dependents(&self) -> bool {
        self.deleting && self.foreground
    }

    /// Whether the object is being deleted and its dependents are kept.
    fn orphans_dependents(&self) -> bool {
        self.deleting && self.orphan
    }

    /// Whether an owner reference in `namespace` names this object, in any version of its resource. Only cluster-scoped
    /// owners can be in another namespace.
    fn is_named_by(&self, namespace: &str, owner: &OwnerReference) -> bool {
        (self.gvr.group, &*self.name) == (GroupVersion::parse(&owner.api_version).group, &*owner.name)
            && names_kind(&owner.kind, self.gvr)
            && (!self.gvr.namespaced || *self.namespace == *namespace)
    }

    /// Returns the propagation policy of the object's finalizers.
    fn policy(&self) -> &'static str {
        match (self.orphan, self.foreground) {
            (true, _) => "Orphan",
            (false, true) => "Foreground",
            (false, false) => "Background",
        }
    }
}

/// Returns a key for the target of an owner reference. `namespace` is empty for cluster-scoped owners. A reference with
/// the same uid but another name or namespace has another key.
pub(super) fn target(namespace: &str, owner: &OwnerReference) -> Uid {
    let OwnerReference { api_version, kind, name, uid, .. } = owner;
    format!("{namespace} {} {kind} {name} {uid}", GroupVersion::parse(api_version).group).into()
}

/// Action of the garbage collector for an object.
#[derive(Debug, PartialEq)]
pub(super) enum GcAction {
    Keep,
    /// These owners are not in the graph. Check with the API whether they exist, then decide again.
    LookUp(Vec<OwnerReference>),
    /// Remove the references to these owners. Another owner keeps the object.
    RemoveOwners(Vec<String>),
    /// Delete the object with this propagation policy. With `unblock`, first remove `blockOwnerDeletion` from its owner
    /// references, because owners and dependents wait for each other.
    Delete {
        policy: &'static str,
        unblock: bool,
    },
    /// No dependent blocks the deletion: remove the foreground finalizer.
    RemoveFinalizer,
    /// Delete these dependents first.
    DeleteDependents(Vec<Uid>),
    /// Remove the owner reference from its dependents, then the orphan finalizer from the object.
    Orphan,
}

/// Owner graph, with one small entry per object in the cluster.
#[derive(Default)]
pub(super) struct Graph {
    objects: FxHashMap<Uid, Object>,
    /// Dependents by the uid of their owner. The owner can be unknown.
    dependents: FxHashMap<Uid, FxHashSet<Uid>>,
    /// Latest [`target`]s that do not exist, at most [`MAX_ABSENT`].
    absent: FxHashSet<Uid>,
    absent_order: VecDeque<Uid>,
}

impl Graph {
    /// Adds or updates an object. Returns the uids of the objects to check.
    pub(super) fn update(&mut self, gvr: &'static Gvr, meta: &ObjectMeta, owners: &Arc<Owners>) -> Vec<Uid> {
        let uid = &meta.uid;
        let has = |finalizer: &str| meta.finalizers.iter().any(|each| each == finalizer);
        let deleting = meta.is_terminating();
        let foreground = has(FOREGROUND);
        let orphan = has(ORPHAN);
        let mut work = Vec::new();
        let before = match self.objects.get_mut(uid) {
            Some(object) => {
                object.revision = object.revision.max(meta.revision());
                let same = (object.deleting, object.foreground, object.orphan) == (deleting, foreground, orphan);
                if same && (Arc::ptr_eq(&object.owners, owners) || object.owners == *owners) {
                    return work;
                }
                let before = object.clone();
                object.owners = owners.clone();
                (object.deleting, object.foreground, object.orphan) = (deleting, foreground, orphan);
                object.has_awaited |= object.awaits_dependents();
                Some(before)
            }
            None => {
                let object = Object {
                    gvr,
                    namespace: meta.namespace.clone(),
                    name: meta.name.clone(),
                    revision: meta.revision(),
                    owners: owners.clone(),
                    deleting,
                    foreground,
                    orphan,
                    has_awaited: deleting && foreground,
                    is_unexamined: false,
                };
                self.objects.insert(uid.clone(), object);
                None
            }
        };
        let old_owners = before.as_ref().map(|before| before.owners.clone()).unwrap_or_default();
        self.relink(uid, &meta.namespace, &old_owners, owners, &mut work);
        let was = |state: fn(&Object) -> bool| before.as_ref().is_some_and(state);
        if deleting && foreground && !was(Object::awaits_dependents) {
            work.push(uid.clone());
            for dependent in self.dependents.get(uid).into_iter().flatten() {
                self.objects.get_mut(dependent).into_iter().for_each(|object| object.is_unexamined = true);
                work.push(dependent.clone());
            }
            // Owners that wait for this object keep waiting, because its own dependents are deleted first.
        }
        if deleting && orphan && !was(Object::orphans_dependents) {
            work.push(uid.clone());
        }
        work
    }

    /// Applies a state that was read from the API, and returns the uids of the objects to check. Watches can deliver a
    /// later state or the deletion before the answer arrives. The answer then changes nothing: a deleted object that
    /// came back would block its owner for ever.
    pub(super) fn refresh(&mut self, gvr: &'static Gvr, meta: &ObjectMeta, owners: &Arc<Owners>) -> Vec<Uid> {
        match self.objects.get(&meta.uid) {
            Some(object) if object.revision <= meta.revision() => self.update(gvr, meta, owners),
            _ => Vec::new(),
        }
    }

    fn relink(&mut self, uid: &Uid, namespace: &str, before: &Owners, after: &Owners, work: &mut Vec<Uid>) {
        for gone in &before.0 {
            let kept = after.0.iter().find(|owner| owner.uid == gone.uid);
            if kept.is_none() {
                self.unlink(&gone.uid, uid);
                if self.is_unexamined(uid) && gone.block_owner_deletion != Some(true) {
                    self.wake_waiting(&gone.uid, work);
                }
            }
            let blocked = gone.block_owner_deletion == Some(true);
            let blocks = kept.is_some_and(|owner| owner.block_owner_deletion == Some(true));
            if blocked && !blocks {
                // As in Kubernetes, an owner that does not wait is checked too: it can be a late dependent itself.
                let found = self.objects.get_key_value(gone.uid.as_str());
                let woken = found.filter(|(_, owner)| !owner.deleting || owner.awaits_dependents());
                work.extend(woken.map(|(owner, _)| owner.clone()));
            }
        }
        for owner in &after.0 {
            // A reference that gets a served version can make its object collectable.
            if before.0.iter().any(|known| known.uid == owner.uid && known.api_version == owner.api_version) {
                continue;
            }
            let owner_uid: Uid = owner.uid.as_str().into();
            let found = self.objects.get(&owner_uid);
            // As in Kubernetes, an owner that is already waiting finds a new dependent when it is checked next.
            let is_settled = found.is_some_and(|found| found.is_named_by(namespace, owner));
            self.dependents.entry(owner_uid).or_default().insert(uid.clone());
            if !is_settled {
                work.push(uid.clone());
            }
        }
    }

    /// Removes a deleted object. Returns the uids of the objects to check.
    pub(super) fn remove(&mut self, uid: &Uid) -> Vec<Uid> {
        let mut work = Vec::new();
        let Some(object) = self.objects.remove(uid) else { return work };
        if self.dependents.contains_key(uid) {
            let owner = OwnerReference {
                api_version: object.gvr.api_version(),
                kind: object.gvr.kind.to_string(),
                name: object.name.to_string(),
                uid: uid.to_string(),
                ..OwnerReference::default()
            };
            self.mark_absent(target(&object.namespace, &owner));
        }
        for owner in &object.owners.0 {
            self.unlink(&owner.uid, uid);
            self.wake_waiting(&owner.uid, &mut work);
        }
        work.extend(self.dependents.get(uid).into_iter().flatten().cloned());
        work
    }

    /// Removes the objects of a resource without knowledge that they are deleted, so their dependents stay. Returns the
    /// uids of the owners that waited for them.
    pub(super) fn forget(&mut self, gvr: &Gvr) -> Vec<Uid> {
        let mut work = Vec::new();
        let forgotten: Vec<_> = self.objects.extract_if(|_, object| object.gvr == gvr).collect();
        for (uid, object) in forgotten {
            for owner in &object.owners.0 {
                self.unlink(&owner.uid, &uid);
                self.wake_waiting(&owner.uid, &mut work);
            }
        }
        work
    }

    /// Addresses the objects of a resource in another version. Returns their uids.
    pub(super) fn change_version(&mut self, old: &Gvr, new: &'static Gvr) -> Vec<Uid> {
        let mut changed = Vec::new();
        for (uid, object) in self.objects.iter_mut().filter(|(_, object)| object.gvr == old) {
            object.gvr = new;
            changed.push(uid.clone());
        }
        changed
    }

    /// Returns the uids of the objects with an owner that is not in the graph.
    pub(super) fn with_unknown_owners(&self) -> Vec<Uid> {
        let unknown = self.dependents.iter().filter(|(owner, _)| !self.objects.contains_key(*owner));
        unknown.flat_map(|(_, dependents)| dependents).cloned().collect()
    }

    fn unlink(&mut self, owner: &str, dependent: &str) {
        if let Some(dependents) = self.dependents.get_mut(owner) {
            dependents.remove(dependent);
            if dependents.is_empty() {
                self.dependents.remove(owner);
            }
        }
    }

    fn wake_waiting(&self, owner: &str, work: &mut Vec<Uid>) {
        if let Some((uid, object)) = self.objects.get_key_value(owner)
            && object.awaits_dependents()
        {
            work.push(uid.clone());
        }
    }

    /// Records that the owner with this [`target`] does not exist.
    pub(super) fn mark_absent(&mut self, target: Uid) {
        if self.absent.insert(target.clone()) {
            self.absent_order.push_back(target);
            if self.absent_order.len() > MAX_ABSENT
                && let Some(oldest) = self.absent_order.pop_front()
            {
                self.absent.remove(&oldest);
            }
        }
    }

    /// Returns the object with this uid.
    pub(super) fn get(&self, uid: &str) -> Option<&Object> {
        self.objects.get(uid)
    }

    /// Decides what to do with an object. `present` contains the [`target`]s that a request to the API has just found.
    pub(super) fn decide(&self, uid: &str, present: &FxHashSet<Uid>) -> GcAction {
        let Some(object) = self.objects.get(uid) else { return GcAction::Keep };
        if object.orphans_dependents() {
            return GcAction::Orphan;
        }
        if object.awaits_dependents() {
            return self.decide_foreground(uid);
        }
        if object.deleting {
            return GcAction::Keep;
        }
        let mut has_owner = false;
        let mut unknown = Vec::new();
        let mut dangling = Vec::new();
        let mut waiting = Vec::new();
        for owner in &object.owners.0 {
            let found = self.objects.get(owner.uid.as_str());
            let is_real = || found.is_some_and(|found| found.is_named_by(&object.namespace, owner));
            if is_real() || !present.is_empty() && present.contains(&target(&object.namespace, owner)) {
                match found {
                    Some(found) if found.awaits_dependents() => waiting.push(owner.uid.clone()),
                    _ => has_owner = true,
                }
            } else if [&*object.namespace, ""].iter().any(|from| self.absent.contains(&target(from, owner))) {
                dangling.push(owner.uid.clone());
            } else {
                unknown.push(owner.clone());
            }
        }
        if !unknown.is_empty() {
            return GcAction::LookUp(unknown);
        }
        if has_owner || object.owners.0.is_empty() {
            dangling.extend(waiting);
            return if dangling.is_empty() { GcAction::Keep } else { GcAction::RemoveOwners(dangling) };
        }
        let dependents = self.dependents.get(uid);
        if !waiting.is_empty() && dependents.is_some_and(|dependents| !dependents.is_empty()) {
            // As in Kubernetes, this also holds without a circle, and after the dependent has stopped waiting.
            let in_circle = |uid: &Uid| self.objects.get(uid).is_some_and(|dependent| dependent.has_awaited);
            let unblock = dependents.into_iter().flatten().any(in_circle);
            return GcAction::Delete { policy: "Foreground", unblock };
        }
        GcAction::Delete { policy: object.policy(), unblock: false }
    }

    fn decide_foreground(&self, uid: &str) -> GcAction {
        let blocks = |dependent: &Uid| {
            self.objects.get(dependent).is_some_and(|dependent| {
                let mut owners = dependent.owners.0.iter();
                owners.any(|owner| owner.uid == uid && owner.block_owner_deletion == Some(true))
            })
        };
        let blocking: Vec<Uid> = self.dependents_of(uid).into_iter().filter(blocks).collect();
        let mut dependents = self.dependents.get(uid).into_iter().flatten();
        if blocking.is_empty() && !dependents.any(|dependent| self.is_unexamined(dependent)) {
            return GcAction::RemoveFinalizer;
        }
        let idle = |uid: &Uid| self.objects.get(uid).is_some_and(|object| !object.deleting);
        GcAction::DeleteDependents(blocking.into_iter().filter(idle).collect())
    }

    /// Whether an owner of the object is in a foreground deletion that the object does not block.
    pub(super) fn is_not_awaited(&self, uid: &str) -> bool {
        let owners = self.get(uid).into_iter().flat_map(|object| &object.owners.0);
        let mut unblocked = owners.filter(|owner| owner.block_owner_deletion != Some(true));
        unblocked.any(|owner| self.get(&owner.uid).is_some_and(Object::awaits_dependents))
    }

    /// Whether the object was not checked since an owner began its foreground deletion.
    pub(super) fn is_unexamined(&self, uid: &str) -> bool {
        self.get(uid).is_some_and(|object| object.is_unexamined)
    }

    /// Records such a check, whatever its outcome. Returns the uids of the owners that wait.
    pub(super) fn mark_examined(&mut self, uid: &str) -> Vec<Uid> {
        let mut work = Vec::new();
        let Some(object) = self.objects.get_mut(uid) else { return work };
        object.is_unexamined = false;
        let owners = object.owners.clone();
        owners.0.iter().for_each(|owner| self.wake_waiting(&owner.uid, &mut work));
        work
    }

    pub(super) fn dependents_of(&self, uid: &str) -> Vec<Uid> {
        self.dependents.get(uid).into_iter().flatten().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meta(uid: &str, deleting: bool, finalizer: &str) -> ObjectMeta {
        ObjectMeta {
            uid: uid.into(),
            name: uid.into(),
            namespace: "n".into(),
            deletion_timestamp: deleting.then(|| "2026-01-01T00:00:00Z".to_string()),
            finalizers: if finalizer.is_empty() { vec![] } else { vec![finalizer.to_string()] },
            ..ObjectMeta::default()
        }
    }

    fn owned(by: &[&str]) -> Arc<Owners> {
        let reference = |uid: &&str| OwnerReference {
            api_version: "v1".into(),
            kind: "Pod".into(),
            name: uid.to_string(),
            uid: uid.to_string(),
            block_owner_deletion: Some(true),
            ..OwnerReference::default()
        };
        Arc::new(Owners(by.iter().map(reference).collect()))
    }

    fn uids(work: &[Uid]) -> Vec<&str> {
        let mut uids: Vec<&str> = work.iter().map(|uid| &**uid).collect();
        uids.sort_unstable();
        uids.dedup();
        uids
    }

    fn put(graph: &mut Graph, uid: &str, owners: &[&str]) -> Vec<Uid> {
        graph.update(&Gvr::PODS, &meta(uid, false, ""), &owned(owners))
    }

    fn decide(graph: &Graph, uid: &str) -> GcAction {
        graph.decide(uid, &FxHashSet::default())
    }

    #[test]
    fn dependents_of_a_vanished_owner_are_deleted() {
        let mut graph = Graph::default();
        assert!(put(&mut graph, "owner", &[]).is_empty());
        assert!(put(&mut graph, "a", &["owner"]).is_empty(), "a known owner needs no look");
        put(&mut graph, "b", &["owner", "other"]);
        put(&mut graph, "other", &[]);
        assert_eq!(decide(&graph, "a"), GcAction::Keep);
        assert_eq!(uids(&graph.remove(&"owner".into())), ["a", "b"]);
        assert_eq!(decide(&graph, "a"), GcAction::Delete { policy: "Background", unblock: false });
        assert_eq!(decide(&graph, "b"), GcAction::RemoveOwners(vec!["owner".into()]), "another owner keeps it");
    }

    #[test]
    fn an_unknown_owner_is_looked_up_first() {
        let mut graph = Graph::default();
        assert_eq!(uids(&put(&mut graph, "a", &["ghost"])), ["a"]);
        assert!(matches!(decide(&graph, "a"), GcAction::LookUp(owners) if owners[0].uid == "ghost"));
        let ghost = target("n", &owned(&["ghost"]).0[0]);
        assert_eq!(graph.decide("a", &[ghost.clone()].into_iter().collect()), GcAction::Keep);
        graph.mark_absent(ghost);
        assert_eq!(decide(&graph, "a"), GcAction::Delete { policy: "Background", unblock: false });
        for other in 0..2 * MAX_ABSENT {
            graph.mark_absent(other.to_string().into());
        }
        assert_eq!(graph.absent.len(), MAX_ABSENT);
        assert!(matches!(decide(&graph, "a"), GcAction::LookUp(_)), "forgotten, not guessed");
    }

    #[test]
    fn foreground_deletes_the_leaves_first() {
        let mut graph = Graph::default();
        put(&mut graph, "deployment", &[]);
        put(&mut graph, "set", &["deployment"]);
        put(&mut graph, "pod", &["set"]);
        let deleted = graph.update(&Gvr::PODS, &meta("deployment", true, FOREGROUND), &owned(&[]));
        assert_eq!(uids(&deleted), ["deployment", "set"]);
        assert_eq!(decide(&graph, "deployment"), GcAction::DeleteDependents(vec!["set".into()]));
        assert_eq!(decide(&graph, "set"), GcAction::Delete { policy: "Foreground", unblock: false });
        graph.update(&Gvr::PODS, &meta("set", true, FOREGROUND), &owned(&["deployment"]));
        assert_eq!(decide(&graph, "deployment"), GcAction::DeleteDependents(vec![]), "waits, and does not ask again");
        assert_eq!(decide(&graph, "pod"), GcAction::Delete { policy: "Background", unblock: false });
        assert_eq!(uids(&graph.remove(&"pod".into())), ["set"]);
        assert_eq!(decide(&graph, "set"), GcAction::RemoveFinalizer);
        assert_eq!(uids(&graph.remove(&"set".into())), ["deployment"]);
        assert_eq!(decide(&graph, "deployment"), GcAction::RemoveFinalizer);
    }

    #[test]
    fn a_resource_that_is_not_watched_any_more_neither_blocks_nor_deletes() {
        let mut graph = Graph::default();
        put(&mut graph, "top", &[]);
        graph.update(&Gvr::JOBS, &meta("middle", false, ""), &owned(&["top"]));
        let job =
            OwnerReference { api_version: "batch/v9".into(), kind: "Job".into(), ..owned(&["middle"]).0[0].clone() };
        graph.update(&Gvr::PODS, &meta("leaf", false, ""), &Arc::new(Owners(vec![job])));
        assert_eq!(decide(&graph, "leaf"), GcAction::Keep, "the version of a reference does not matter");
        graph.update(&Gvr::PODS, &meta("top", true, FOREGROUND), &owned(&[]));
        assert_eq!(uids(&graph.forget(&Gvr::JOBS)), ["top"]);
        assert_eq!(decide(&graph, "top"), GcAction::RemoveFinalizer);
        assert!(matches!(decide(&graph, "leaf"), GcAction::LookUp(_)), "its owner may still exist");
        assert_eq!(uids(&graph.with_unknown_owners()), ["leaf"]);
    }

    #[test]
    fn only_a_dependent_that_blocks_is_awaited() {
        let mut graph = Graph::default();
        put(&mut graph, "owner", &[]);
        put(&mut graph, "blocking", &["owner"]);
        let loose = OwnerReference { block_owner_deletion: None, ..owned(&["owner"]).0[0].clone() };
        graph.update(&Gvr::PODS, &meta("loose", false, ""), &Arc::new(Owners(vec![loose])));
        let left = |graph: &Graph| ["blocking", "loose"].map(|uid| graph.is_not_awaited(uid));
        assert_eq!(left(&graph), [false, false]);
        graph.update(&Gvr::PODS, &meta("owner", true, FOREGROUND), &owned(&[]));
        assert_eq!(left(&graph), [false, true]);
    }

    #[test]
    fn an_owner_waits_for_one_check_of_a_dependent_that_does_not_block_it() {
        let ends: [fn(&mut Graph) -> Vec<Uid>; 3] = [
            |graph| graph.mark_examined("loose"),
            |graph| graph.remove(&"loose".into()),
            |graph| put(graph, "loose", &[]),
        ];
        for end in ends {
            let mut graph = Graph::default();
            put(&mut graph, "owner", &[]);
            let loose = OwnerReference { block_owner_deletion: None, ..owned(&["owner"]).0[0].clone() };
            graph.update(&Gvr::PODS, &meta("loose", false, ""), &Arc::new(Owners(vec![loose])));
            graph.update(&Gvr::PODS, &meta("owner", true, FOREGROUND), &owned(&[]));
            assert_eq!(decide(&graph, "owner"), GcAction::DeleteDependents(vec![]));
            assert_eq!(uids(&end(&mut graph)), ["owner"]);
            assert_eq!(decide(&graph, "owner"), GcAction::RemoveFinalizer);
        }
    }

    #[test]
    fn a_late_answer_changes_nothing() {
        let mut graph = Graph::default();
        let at = |revision: i64, deleting| ObjectMeta {
            resource_version: revision.to_string().into(),
            ..meta("pod", deleting, "")
        };
        let set = owned(&["set"]);
        put(&mut graph, "set", &[]);
        graph.update(&Gvr::PODS, &at(5, false), &set);
        graph.update(&Gvr::PODS, &at(7, true), &owned(&[]));
        graph.refresh(&Gvr::PODS, &at(6, false), &set);
        assert!(graph.objects["pod"].deleting && graph.dependents_of("set").is_empty(), "a later state is known");
        graph.refresh(&Gvr::PODS, &at(8, true), &set);
        assert_eq!(graph.dependents_of("set"), ["pod".into()]);
        graph.remove(&"pod".into());
        graph.refresh(&Gvr::PODS, &at(8, true), &set);
        graph.update(&Gvr::PODS, &meta("set", true, FOREGROUND), &owned(&[]));
        assert_eq!(decide(&graph, "set"), GcAction::RemoveFinalizer, "a deleted pod must not block its owner");
    }

    #[test]
    fn a_circle_of_foreground_deletions_is_cut() {
        let mut graph = Graph::default();
        put(&mut graph, "a", &["b"]);
        put(&mut graph, "b", &["a"]);
        graph.update(&Gvr::PODS, &meta("a", true, FOREGROUND), &owned(&["b"]));
        assert_eq!(decide(&graph, "b"), GcAction::Delete { policy: "Foreground", unblock: true });
        graph.update(&Gvr::PODS, &meta("b", true, FOREGROUND), &owned(&["a"]));
        graph.update(&Gvr::PODS, &meta("b", true, "example.com/hold"), &owned(&["c"]));
        put(&mut graph, "c", &["a"]);
        assert_eq!(decide(&graph, "c"), GcAction::Delete { policy: "Foreground", unblock: true });
    }

    #[test]
    fn a_late_dependent_is_deleted_when_its_waiting_owner_is_checked() {
        let mut graph = Graph::default();
        put(&mut graph, "owner", &[]);
        put(&mut graph, "early", &["owner"]);
        graph.update(&Gvr::PODS, &meta("owner", true, FOREGROUND), &owned(&[]));
        assert!(put(&mut graph, "late", &["owner"]).is_empty());
        assert_eq!(uids(&graph.remove(&"early".into())), ["owner"]);
        assert_eq!(decide(&graph, "owner"), GcAction::DeleteDependents(vec!["late".into()]));
    }

    #[test]
    fn a_late_dependent_is_deleted_when_it_loses_a_blocking_one() {
        let mut graph = Graph::default();
        graph.update(&Gvr::PODS, &meta("owner", true, FOREGROUND), &owned(&[]));
        put(&mut graph, "late", &["owner"]);
        put(&mut graph, "leaf", &["late"]);
        assert_eq!(uids(&put(&mut graph, "leaf", &[])), ["late"]);
        assert_eq!(decide(&graph, "late"), GcAction::Delete { policy: "Background", unblock: false });
    }

    #[test]
    fn orphans_lose_the_reference_and_stay() {
        let mut graph = Graph::default();
        put(&mut graph, "set", &[]);
        put(&mut graph, "pod", &["set"]);
        let work = graph.update(&Gvr::PODS, &meta("set", true, ORPHAN), &owned(&[]));
        assert_eq!(uids(&work), ["set"]);
        assert_eq!((decide(&graph, "set"), graph.dependents_of("set")), (GcAction::Orphan, vec!["pod".into()]));
        put(&mut graph, "pod", &[]);
        assert_eq!((decide(&graph, "set"), graph.dependents_of("set")), (GcAction::Orphan, vec![]));
        graph.remove(&"set".into());
        assert_eq!(decide(&graph, "pod"), GcAction::Keep);
    }

    #[test]
    fn an_owner_is_known_by_all_its_coordinates() {
        let mut graph = Graph::default();
        put(&mut graph, "owner", &[]);
        let near = owned(&["owner"]);
        let far = ObjectMeta { namespace: "far".into(), ..meta("far", false, "") };
        assert_eq!(uids(&graph.update(&Gvr::PODS, &far, &near)), ["far"], "owners are in the object's namespace");
        assert!(matches!(decide(&graph, "far"), GcAction::LookUp(_)));
        graph.mark_absent(target("far", &near.0[0]));
        assert_eq!(decide(&graph, "far"), GcAction::Delete { policy: "Background", unblock: false });
        put(&mut graph, "near", &["owner"]);
        assert_eq!(decide(&graph, "near"), GcAction::Keep, "what is absent there is present here");
        let renamed = Owners(vec![OwnerReference { name: "other".into(), ..near.0[0].clone() }]);
        graph.update(&Gvr::PODS, &meta("wrong-name", false, ""), &Arc::new(renamed));
        assert!(matches!(decide(&graph, "wrong-name"), GcAction::LookUp(_)));
    }

    #[test]
    fn a_cluster_scoped_object_is_not_deleted_for_a_namespaced_owner() {
        let mut graph = Graph::default();
        put(&mut graph, "owner", &[]);
        let node = ObjectMeta { namespace: "".into(), ..meta("node", false, "") };
        graph.update(&Gvr::NODES, &node, &owned(&["owner"]));
        graph.remove(&"owner".into());
        assert!(
            matches!(decide(&graph, "node"), GcAction::LookUp(_)),
            "the look-up shows that the reference is invalid"
        );
    }

    #[test]
    fn the_finalizers_of_a_dependent_decide_how_it_is_deleted() {
        for (finalizer, policy) in [(ORPHAN, "Orphan"), (FOREGROUND, "Foreground"), ("other", "Background")] {
            let mut graph = Graph::default();
            put(&mut graph, "owner", &[]);
            put(&mut graph, "set", &["owner"]);
            graph.update(&Gvr::PODS, &meta("set", false, finalizer), &owned(&["owner"]));
            graph.remove(&"owner".into());
            assert_eq!(decide(&graph, "set"), GcAction::Delete { policy, unblock: false });
        }
    }
}

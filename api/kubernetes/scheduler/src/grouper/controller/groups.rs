//! Keeps the PodGroups of the members up to date, and names them on the pods.

use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use kelson_wire::clock::Instant;
use kelson_wire::kube::{Delta, Keyed};
use tokio::task::JoinError;

use crate::grouper::controller::{Grouper, RETRY_PERIOD, Uid};
use crate::grouper::derivation::{Grouping, derive};
use crate::grouper::lineage::Verdict;
use crate::grouper::terms::{POD_GROUP, SUBGROUP};
use crate::grouper::workload::Workload;
use crate::grouper::writes::{self, PodGroup, Version, WriteError};
use crate::pod_groups::view::{GroupApi, PodGroupView};

/// Most requests in flight for PodGroups, and most for pods.
const MAX_WRITES: usize = 32;
/// The pause after a failed write doubles up to this.
const MAX_BACKOFF: Duration = Duration::from_secs(16);

/// Namespace and name.
pub type GroupName = (Arc<str>, Arc<str>);

/// The place of a pod in a PodGroup.
pub struct Assignment {
    pub group: GroupName,
    /// The pod names its group and subgroup.
    pub is_named: bool,
    /// The scheduler knows the pod's terms without a write.
    has_terms: bool,
    patch: Option<serde_json::Value>,
}

impl Assignment {
    pub fn new(pod: &Workload, grouping: &Grouping<'_>) -> Assignment {
        let has_group = pod.annotation(POD_GROUP).is_some();
        let is_named = has_group && grouping.subgroup().is_none_or(|name| pod.label(SUBGROUP) == Some(name));
        Assignment {
            group: (pod.meta.namespace.clone(), grouping.name.as_str().into()),
            is_named,
            has_terms: has_group || grouping.is_plain,
            patch: (!is_named).then(|| grouping.pod_patch()),
        }
    }
}

#[derive(Default)]
pub struct Group {
    /// By creation time and name. The oldest and the newest one decide the PodGroup.
    members: BTreeSet<(u64, Arc<str>, Uid)>,
    /// Members that wait for the PodGroup.
    pending: BTreeSet<Uid>,
    /// `None` after a change that may alter it.
    desired: Option<Arc<PodGroup>>,
    written: Option<Written>,
    is_writing: bool,
    failure: Option<Failure>,
}

struct Written {
    desired: Arc<PodGroup>,
    version: Version,
    at: Instant,
}

struct Failure {
    error: WriteError,
    backoff: Duration,
    retry_at: Instant,
}

pub enum Answer {
    Group(GroupName, Arc<PodGroup>, Result<Version, WriteError>),
    Pod(GroupName, Uid, Result<(), WriteError>),
}

impl Group {
    fn is_decided_by(&self, uid: &Uid) -> bool {
        self.members.first().into_iter().chain(self.members.last()).any(|(.., member)| member == uid)
    }

    fn fail(&mut self, error: WriteError) {
        let now = Instant::now();
        if self.failure.as_ref().is_none_or(|earlier| earlier.retry_at <= now) {
            let backoff = self.failure.as_ref().map_or(RETRY_PERIOD, |earlier| (earlier.backoff * 2).min(MAX_BACKOFF));
            self.failure = Some(Failure { error, backoff, retry_at: now + backoff });
        }
    }
}

impl Grouper {
    /// Applies an update of a PodGroup.
    pub fn group_changed(&mut self, delta: &Delta<PodGroupView>) {
        let view = delta.latest();
        if view.key.api != GroupApi::Kai {
            return;
        }
        let name = (view.key.namespace.clone(), view.key.name.clone());
        let version = delta.new.as_ref().map(|new| Version { uid: new.meta().uid.clone(), generation: new.generation });
        if self.observed.remove(&name) != version && self.groups.contains_key(&name) {
            self.changed_groups.insert(name.clone());
        }
        self.observed.extend(version.map(|version| (name, version)));
    }

    /// Moves a member to a group, or out of its group.
    pub(super) fn assign(&mut self, uid: &Uid, assignment: Option<Assignment>) {
        let Some(member) = self.members.get_mut(uid) else { return };
        let entry = (member.view.created(), member.view.meta().name.clone(), uid.clone());
        if let Some(old) = std::mem::replace(&mut member.assignment, assignment)
            && let Some(group) = self.groups.get_mut(&old.group)
        {
            if group.is_decided_by(uid) {
                group.desired = None;
            }
            group.members.remove(&entry);
            group.pending.remove(uid);
            self.unnamed.remove(&(old.group.clone(), uid.clone()));
            self.changed_groups.insert(old.group);
        }
        if let Some(new) = &member.assignment {
            let group = self.groups.entry(new.group.clone()).or_default();
            group.members.insert(entry);
            group.pending.insert(uid.clone());
            if group.is_decided_by(uid) {
                group.desired = None;
            }
            self.changed_groups.insert(new.group.clone());
        }
    }

    pub(super) fn start_writes(&mut self) {
        while self.group_writes.len() < MAX_WRITES
            && let Some(name) = self.changed_groups.pop_first()
        {
            self.sync_group(name);
        }
        while self.pod_writes.len() < MAX_WRITES
            && let Some((group, uid)) = self.unnamed.pop_first()
        {
            let Some(member) = self.members.get(&uid) else { continue };
            let Some(patch) = member.assignment.as_ref().and_then(|own| own.patch.clone()) else { continue };
            let pod = member.view.meta().name.clone();
            let client = self.client.clone();
            let write = async move {
                let answer = writes::patch_pod(&client, &group.0, &pod, &group.1, &patch).await;
                Answer::Pod(group, uid, answer)
            };
            self.pod_writes.spawn(write.boxed());
        }
    }

    /// Writes a PodGroup that differs from its workload, or else passes its pending members on.
    fn sync_group(&mut self, name: GroupName) {
        let Some(group) = self.groups.get(&name).filter(|group| !group.is_writing) else { return };
        if group.members.is_empty() {
            // The garbage collector deletes the PodGroup with its owner.
            self.groups.remove(&name);
            return;
        }
        if group.failure.as_ref().is_some_and(|failure| Instant::now() < failure.retry_at) {
            self.report_failure(&name);
            self.waiting_groups.insert(name);
            return;
        }
        let Some(desired) = group.desired.clone().or_else(|| self.desired_group(&name)) else {
            self.waiting_groups.insert(name);
            return;
        };
        let Some(group) = self.groups.get_mut(&name) else { return };
        group.desired = Some(desired.clone());

        let is_wanted = |written: &&Written| Arc::ptr_eq(&written.desired, &desired) || written.desired == desired;
        if let Some(written) = group.written.as_ref().filter(is_wanted) {
            if self.observed.get(&name) == Some(&written.version) {
                return self.release(&name);
            }
            // Either the watch is behind, or the PodGroup was edited or deleted.
            if written.at.elapsed() < RETRY_PERIOD {
                self.waiting_groups.insert(name);
                return;
            }
        }

        group.is_writing = true;
        let is_bound = |uid: &Uid| self.members.get(uid).is_some_and(|member| !member.view.node_name.is_empty());
        let is_running = group.members.iter().any(|(.., uid)| is_bound(uid));
        let client = self.client.clone();
        let write = async move {
            let answer = writes::apply_group(&client, &desired, is_running).await;
            Answer::Group(name, desired, answer)
        };
        self.group_writes.spawn(write.boxed());
    }

    /// The oldest member decides, unless the newest one belongs to a larger gang: some operators create the pods of a
    /// gang in stages.
    fn desired_group(&mut self, name: &GroupName) -> Option<Arc<PodGroup>> {
        let members = &self.groups.get(name)?.members;
        let ends = members.last().into_iter().chain(members.first());
        let views: Vec<_> = ends.filter_map(|(.., uid)| Some(self.members.get(uid)?.view.clone())).collect();
        let mut chains: Vec<_> = views.iter().map(|view| self.read_chain(view)).collect();
        chains.retain(|chain| chain.gap.is_none() || chain.may_end_early());
        let groupings = chains.iter().filter_map(|chain| derive(&chain.pod, &chain.owners()).ok().flatten());
        let grouping = groupings.filter(|grouping| *grouping.name == *name.1).max_by_key(Grouping::size)?;
        Some(Arc::new(grouping.pod_group().into()))
    }

    /// Passes on the pending members of a group whose PodGroup the model has.
    fn release(&mut self, name: &GroupName) {
        let pending = self.groups.get_mut(name).map(|group| std::mem::take(&mut group.pending));
        for uid in pending.unwrap_or_default() {
            if self.assignment(&uid).is_some_and(|assignment| assignment.is_named) {
                self.decide(&uid, Verdict::Ready);
            } else {
                self.unnamed.insert((name.clone(), uid));
            }
        }
    }

    fn assignment(&self, uid: &Uid) -> Option<&Assignment> {
        self.members.get(uid)?.assignment.as_ref()
    }

    /// Without the right to write, pods whose terms the scheduler knows anyway are scheduled as they are.
    fn report_failure(&mut self, name: &GroupName) {
        let Some(group) = self.groups.get(name) else { return };
        let Some(error) = group.failure.as_ref().map(|failure| failure.error.clone()) else { return };
        for uid in group.pending.clone() {
            let may_start = error.is_forbidden && self.assignment(&uid).is_some_and(|own| own.has_terms);
            self.decide(&uid, if may_start { Verdict::Ready } else { Verdict::Held(error.message.clone()) });
        }
    }

    pub(super) fn on_answer(&mut self, answer: Result<Answer, JoinError>) {
        match answer {
            Ok(Answer::Group(name, desired, result)) => {
                let Some(group) = self.groups.get_mut(&name) else { return };
                group.is_writing = false;
                match result {
                    Ok(version) => {
                        group.written = Some(Written { desired, version, at: Instant::now() });
                        group.failure = None;
                    }
                    Err(error) => {
                        group.written = None;
                        group.fail(error);
                    }
                }
                self.changed_groups.insert(name);
            }
            // The watch brings the pod back with its annotation.
            Ok(Answer::Pod(.., Ok(()))) => {}
            Ok(Answer::Pod(name, uid, Err(error))) => {
                let is_member = self.assignment(&uid).is_some_and(|assignment| assignment.group == name);
                if let Some(group) = self.groups.get_mut(&name).filter(|_| is_member) {
                    group.pending.insert(uid);
                    group.fail(error);
                    self.changed_groups.insert(name);
                }
            }
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // The runtime shuts down.
            Err(_) => {}
        }
    }
}

//! Number of matching pods on each node, for topology spread and pod affinity.
//!
//! A *query* counts the pods that a constraint selects. A *term* counts the pods that have an affinity term, which
//! affects later pods. Both are counted per node; `topology::domains` sums them up per domain. Pods with the same
//! namespace and labels share a *label set*, so that selectors are evaluated once per label set.

use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::sync::Arc;

use rustc_hash::{FxBuildHasher, FxHashMap};

use crate::interner::Symbol;
use crate::nodes::ledger::NodeId;
use crate::sequential_map::SequentialMap;
use crate::topology::constraints::{LabelSelector, Labels, PodAffinityTerm};
use crate::topology::pod_locations::PodLocations;

/// Index of a match count. Valid while it is referenced.
pub(crate) type MatchCountId = u32;
/// Index of a label set. Valid while it is referenced.
pub(crate) type LabelSetId = u32;

/// Selects the pods that a constraint counts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum PodQuery {
    /// Topology spread: pods of one namespace that are not terminating.
    Live { namespace: Arc<str>, selector: LabelSelector },
    /// Pod affinity: pods that match all of these terms. Topology keys are ignored.
    Selected(Vec<TermScope>),
}

/// Pods that one affinity term selects.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TermScope {
    pub selector: Option<LabelSelector>,
    pub namespaces: Vec<Arc<str>>,
    pub namespace_selector: Option<LabelSelector>,
}

impl TermScope {
    pub fn of(term: &PodAffinityTerm) -> TermScope {
        TermScope {
            selector: term.selector.clone(),
            namespaces: term.namespaces.clone(),
            namespace_selector: term.namespace_selector.clone(),
        }
    }

    fn selects(&self, label_set: &LabelSet, namespaces: &FxHashMap<Arc<str>, Labels>) -> bool {
        let by_label = |selector: &LabelSelector| {
            selector.matches(namespaces.get(&label_set.namespace).map_or(&[][..], Vec::as_slice))
        };
        let in_scope =
            self.namespaces.contains(&label_set.namespace) || self.namespace_selector.as_ref().is_some_and(by_label);
        in_scope && self.selector.as_ref().is_some_and(|selector| selector.matches(&label_set.labels))
    }
}

impl PodQuery {
    fn selects(&self, label_set: &LabelSet, namespaces: &FxHashMap<Arc<str>, Labels>) -> bool {
        match self {
            PodQuery::Live { namespace, selector } => {
                // An empty selector of a spread constraint counts no pods.
                *namespace == label_set.namespace
                    && !selector.requirements.is_empty()
                    && selector.matches(&label_set.labels)
            }
            PodQuery::Selected(scopes) => scopes.iter().all(|scope| scope.selects(label_set, namespaces)),
        }
    }

    fn required_label(&self) -> Option<(&Arc<str>, &Arc<str>)> {
        match self {
            PodQuery::Live { selector, .. } => selector.required_label(),
            PodQuery::Selected(scopes) => scopes.iter().find_map(|scope| scope.selector.as_ref()?.required_label()),
        }
    }

    fn depends_on_namespace_labels(&self) -> bool {
        matches!(self, PodQuery::Selected(scopes) if scopes.iter().any(|scope| scope.namespace_selector.is_some()))
    }
}

/// Effect of an existing pod's affinity term on a new pod that it selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TermEffect {
    /// Required anti-affinity: excludes the topology domain.
    Forbid,
    /// Required affinity: increases the score by `hard_pod_affinity_weight`.
    Required,
    /// Preferred affinity or anti-affinity: changes the score by this weight.
    Weight(i32),
}

/// Affinity term of existing pods.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ExistingTerm {
    /// Query with a single scope, so that terms and queries are matched in the same way.
    pub query: PodQuery,
    pub topology_key: Symbol,
    pub effect: TermEffect,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum CountKey {
    Query(PodQuery),
    Term(ExistingTerm),
}

impl CountKey {
    fn query(&self) -> &PodQuery {
        match self {
            CountKey::Query(query) => query,
            CountKey::Term(term) => &term.query,
        }
    }
}

#[derive(Debug)]
struct MatchCount {
    key: Arc<CountKey>,
    counts: SequentialMap<NodeId, u32>,
    references: u32,
}

#[derive(Debug, Default)]
pub(crate) struct LabelSet {
    namespace: Arc<str>,
    labels: Labels,
    locations: PodLocations,
    queries: Vec<MatchCountId>,
    /// Terms of existing pods that select this label set.
    terms: Vec<MatchCountId>,
    /// Incremented when `terms` changes.
    epoch: u64,
    references: u32,
}

/// All label sets and match counts.
#[derive(Debug, Default)]
pub(crate) struct PodCounts {
    namespaces: FxHashMap<Arc<str>, Labels>,
    label_sets: Vec<Option<LabelSet>>,
    by_identity: FxHashMap<(Arc<str>, Labels), LabelSetId>,
    free_label_sets: Vec<LabelSetId>,
    /// Each label set under the hash of each of its labels.
    with_label: BTreeSet<(u64, LabelSetId)>,
    match_counts: Vec<Option<MatchCount>>,
    by_key: FxHashMap<Arc<CountKey>, MatchCountId>,
    free_match_counts: Vec<MatchCountId>,
    /// Match counts by a label that all selected pods have.
    by_label: FxHashMap<(Arc<str>, Arc<str>), Vec<MatchCountId>>,
    without_label: Vec<MatchCountId>,
}

impl PodCounts {
    fn label_set(&self, id: LabelSetId) -> &LabelSet {
        self.label_sets[id as usize].as_ref().expect("the caller holds a reference")
    }

    fn label_set_mut(&mut self, id: LabelSetId) -> &mut LabelSet {
        self.label_sets[id as usize].as_mut().expect("the caller holds a reference")
    }

    fn match_count(&self, id: MatchCountId) -> &MatchCount {
        self.match_counts[id as usize].as_ref().expect("the caller holds a reference")
    }

    /// Returns the label set for a namespace and labels, and adds a reference.
    pub fn acquire_label_set(&mut self, namespace: &Arc<str>, labels: &Labels) -> LabelSetId {
        let identity = (namespace.clone(), labels.clone());
        if let Some(&id) = self.by_identity.get(&identity) {
            self.label_set_mut(id).references += 1;
            return id;
        }
        let mut label_set =
            LabelSet { namespace: namespace.clone(), labels: labels.clone(), references: 1, ..LabelSet::default() };
        let paired = labels.iter().filter_map(|pair| self.by_label.get(pair)).flatten();
        for &id in paired.chain(&self.without_label) {
            let match_count = self.match_count(id);
            if match_count.key.query().selects(&label_set, &self.namespaces) {
                match *match_count.key {
                    CountKey::Query(_) => label_set.queries.push(id),
                    CountKey::Term(_) => label_set.terms.push(id),
                }
            }
        }
        let id = put(&mut self.label_sets, &mut self.free_label_sets, label_set);
        self.by_identity.insert(identity, id);
        self.with_label.extend(labels.iter().map(|(key, value)| (label_hash(key, value), id)));
        id
    }

    /// Removes a reference to a label set. Its pods must be removed before the last reference.
    pub fn release_label_set(&mut self, id: LabelSetId) {
        let label_set = self.label_set_mut(id);
        label_set.references -= 1;
        if label_set.references == 0 {
            debug_assert!(label_set.locations.is_empty(), "pods hold a reference to their label set");
            if let Some(label_set) = self.label_sets[id as usize].take() {
                for (key, value) in &label_set.labels {
                    self.with_label.remove(&(label_hash(key, value), id));
                }
                self.by_identity.remove(&(label_set.namespace, label_set.labels));
            }
            self.free_label_sets.push(id);
        }
    }

    /// Returns the match count of a query and adds a reference.
    pub fn acquire_query(&mut self, query: PodQuery) -> MatchCountId {
        self.acquire(CountKey::Query(query))
    }

    /// Returns the match count of an affinity term and adds a reference.
    pub fn acquire_term(&mut self, term: ExistingTerm) -> MatchCountId {
        self.acquire(CountKey::Term(term))
    }

    fn acquire(&mut self, key: CountKey) -> MatchCountId {
        if let Some(&id) = self.by_key.get(&key) {
            if let Some(match_count) = &mut self.match_counts[id as usize] {
                match_count.references += 1;
            }
            return id;
        }
        let key = Arc::new(key);
        let match_count = MatchCount { key: key.clone(), counts: SequentialMap::default(), references: 1 };
        let id = put(&mut self.match_counts, &mut self.free_match_counts, match_count);
        match key.query().required_label() {
            Some((key, value)) => self.by_label.entry((key.clone(), value.clone())).or_default().push(id),
            None => self.without_label.push(id),
        }
        self.by_key.insert(key, id);
        self.attach(id);
        id
    }

    /// Returns the label sets that a match count may select. Some ids can be free.
    fn candidates(&self, id: MatchCountId) -> Vec<LabelSetId> {
        let Some((key, value)) = self.match_count(id).key.query().required_label() else {
            return (0..self.label_sets.len() as LabelSetId).collect();
        };
        let hash = label_hash(key, value);
        self.with_label.range((hash, 0)..=(hash, LabelSetId::MAX)).map(|(_, label_set)| *label_set).collect()
    }

    /// Connects a new match count to the label sets that it selects, and counts their pods.
    fn attach(&mut self, id: MatchCountId) {
        let candidates = self.candidates(id);
        let PodCounts { label_sets, match_counts, namespaces, .. } = self;
        let match_count = match_counts[id as usize].as_mut().expect("just put");
        for candidate in candidates {
            let Some(label_set) = &mut label_sets[candidate as usize] else { continue };
            if !match_count.key.query().selects(label_set, namespaces) {
                continue;
            }
            match &*match_count.key {
                CountKey::Query(query) => {
                    label_set.queries.push(id);
                    for (node, pods) in label_set.locations.totals() {
                        let count = if matches!(query, PodQuery::Live { .. }) { pods.live } else { pods.all };
                        if count > 0 {
                            *match_count.counts.entry(node).or_default() += count;
                        }
                    }
                }
                CountKey::Term(_) => {
                    label_set.terms.push(id);
                    label_set.epoch += 1;
                }
            }
        }
    }

    fn detach(&mut self, id: MatchCountId) {
        for candidate in self.candidates(id) {
            let Some(label_set) = &mut self.label_sets[candidate as usize] else { continue };
            label_set.queries.retain(|have| *have != id);
            let before = label_set.terms.len();
            label_set.terms.retain(|have| *have != id);
            label_set.epoch += u64::from(label_set.terms.len() != before);
        }
    }

    /// Removes a reference to a match count.
    pub fn release_match_count(&mut self, id: MatchCountId) {
        let Some(match_count) = &mut self.match_counts[id as usize] else { return };
        match_count.references -= 1;
        if match_count.references > 0 {
            return;
        }
        let key = match_count.key.clone();
        self.detach(id);
        self.by_key.remove(&key);
        match key.query().required_label() {
            Some((key, value)) => {
                let pair = (key.clone(), value.clone());
                if let Some(list) = self.by_label.get_mut(&pair) {
                    list.retain(|have| *have != id);
                    if list.is_empty() {
                        self.by_label.remove(&pair);
                    }
                }
            }
            None => self.without_label.retain(|have| *have != id),
        }
        self.match_counts[id as usize] = None;
        self.free_match_counts.push(id);
    }

    /// Sets the labels of a namespace. `None` removes it. Returns true if match counts changed, so that all sums over
    /// them must be rebuilt.
    pub fn set_namespace(&mut self, name: &Arc<str>, labels: Option<Labels>) -> bool {
        let before = match &labels {
            Some(labels) => self.namespaces.insert(name.clone(), labels.clone()),
            None => self.namespaces.remove(name),
        };
        if before.unwrap_or_default() == labels.unwrap_or_default() {
            return false;
        }
        let affected: Vec<MatchCountId> = (0..self.match_counts.len() as MatchCountId)
            .filter(|id| {
                let match_count = self.match_counts[*id as usize].as_ref();
                match_count.is_some_and(|match_count| match_count.key.query().depends_on_namespace_labels())
            })
            .collect();
        for id in &affected {
            self.detach(*id);
            if let Some(match_count) = self.match_counts[*id as usize]
                .as_mut()
                .filter(|match_count| matches!(*match_count.key, CountKey::Query(_)))
            {
                match_count.counts.clear();
            }
            self.attach(*id);
        }
        !affected.is_empty()
    }

    /// Adds (`by` = 1) or removes (-1) a pod on a node.
    pub fn count(&mut self, label_set: LabelSetId, carried_terms: &[MatchCountId], node: NodeId, live: bool, by: i32) {
        let PodCounts { label_sets, match_counts, .. } = self;
        let Some(label_set) = label_sets[label_set as usize].as_mut() else { return };
        label_set.locations.count(node, live, by);
        let mut bump = |id: MatchCountId| {
            let Some(match_count) = match_counts[id as usize].as_mut() else { return };
            if !live && matches!(&*match_count.key, CountKey::Query(PodQuery::Live { .. })) {
                return;
            }
            let count = match_count.counts.entry(node).or_default();
            *count = count.wrapping_add_signed(by);
            if *count == 0 {
                match_count.counts.remove(&node);
            }
        };
        label_set.queries.iter().for_each(|id| bump(*id));
        carried_terms.iter().for_each(|id| bump(*id));
    }

    /// Marks a pod as terminating. Topology spread does not count it any more.
    pub fn mark_terminating(&mut self, label_set: LabelSetId, node: NodeId) {
        let PodCounts { label_sets, match_counts, .. } = self;
        let Some(label_set) = label_sets[label_set as usize].as_mut() else { return };
        label_set.locations.mark_terminating(node);
        for id in &label_set.queries {
            let Some(match_count) = match_counts[*id as usize].as_mut() else { continue };
            if !matches!(&*match_count.key, CountKey::Query(PodQuery::Live { .. })) {
                continue;
            }
            if let Some(count) = match_count.counts.get_mut(&node) {
                *count -= 1;
                if *count == 0 {
                    match_count.counts.remove(&node);
                }
            }
        }
    }

    /// Returns the count on a node.
    pub fn on_node(&self, id: MatchCountId, node: NodeId) -> i64 {
        self.match_count(id).counts.get(&node).copied().map_or(0, i64::from)
    }

    /// Returns the nodes with a count above 0.
    pub fn nodes(&self, id: MatchCountId) -> impl ExactSizeIterator<Item = NodeId> {
        self.match_count(id).counts.keys().copied()
    }

    /// Whether a query selects pods with a label set.
    pub fn selects(&self, query: MatchCountId, label_set: LabelSetId) -> bool {
        self.label_set(label_set).queries.contains(&query)
    }

    /// Returns the terms of existing pods that select a label set.
    pub fn terms(&self, label_set: LabelSetId) -> impl Iterator<Item = (MatchCountId, &ExistingTerm)> {
        self.label_set(label_set).terms.iter().filter_map(|id| match &*self.match_count(*id).key {
            CountKey::Term(term) => Some((*id, term)),
            CountKey::Query(_) => None,
        })
    }

    /// Whether terms of existing pods select a label set.
    pub fn has_terms(&self, label_set: LabelSetId) -> bool {
        !self.label_set(label_set).terms.is_empty()
    }

    /// Changes when the result of [`PodCounts::terms`] changes.
    pub fn epoch(&self, label_set: LabelSetId) -> u64 {
        self.label_set(label_set).epoch
    }

    /// Whether any constraint counts pods with a label set.
    pub fn is_counted(&self, label_set: LabelSetId) -> bool {
        !self.label_set(label_set).queries.is_empty()
    }
}

fn label_hash(key: &str, value: &str) -> u64 {
    FxBuildHasher.hash_one((key, value))
}

fn put<T>(into: &mut Vec<Option<T>>, vacant: &mut Vec<u32>, value: T) -> u32 {
    match vacant.pop() {
        Some(at) => {
            into[at as usize] = Some(value);
            at
        }
        None => {
            into.push(Some(value));
            (into.len() - 1) as u32
        }
    }
}

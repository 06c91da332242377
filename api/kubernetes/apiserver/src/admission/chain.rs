//! What a plugin declares, and what follows from the declarations: the steps that a request passes, and whether a fast
//! path may leave them out. A step that declares nothing handles every request, and no fast path gets past it.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use rustc_hash::FxHashMap;
use serde_json::Value;

use super::{Attributes, Operation, Plugin, PluginSet};
use crate::cluster::CoreResources;
use crate::registry::{Served, Subresource};
use crate::status::ApiResult;

/// What a step does with the written object. For a deletion that is the present one, and changes are dropped.
pub enum Action {
    Check(fn(&Attributes<'_>, &Value) -> ApiResult<()>),
    Change(fn(&Attributes<'_>, &mut Value) -> ApiResult<()>),
    CheckAsync(for<'a> fn(&'a Attributes<'a>, &'a Value) -> BoxFuture<'a, ApiResult<()>>),
    ChangeAsync(for<'a> fn(&'a Attributes<'a>, &'a mut Value) -> BoxFuture<'a, ApiResult<()>>),
}

/// A resource whose cached objects steer the built-in plugins.
#[derive(Clone, Copy, PartialEq)]
pub enum Cached {
    IngressClasses,
    LimitRanges,
    Namespaces,
    PriorityClasses,
    ResourceQuotas,
    RuntimeClasses,
    ServiceAccounts,
    StorageClasses,
}

impl Cached {
    /// Each one with its resource.
    pub fn all(core: &CoreResources) -> [(Cached, &Arc<Served>); 8] {
        [
            (Cached::IngressClasses, &core.ingress_classes),
            (Cached::LimitRanges, &core.limit_ranges),
            (Cached::Namespaces, &core.namespaces),
            (Cached::PriorityClasses, &core.priority_classes),
            (Cached::ResourceQuotas, &core.resource_quotas),
            (Cached::RuntimeClasses, &core.runtime_classes),
            (Cached::ServiceAccounts, &core.service_accounts),
            (Cached::StorageClasses, &core.storage_classes),
        ]
    }
}

/// Groups and plural names of resources in their stored version.
pub type Resources = &'static [(&'static str, &'static str)];

/// One call of a plugin, with its declarations. An empty list of operations, resources or subresources stands for all.
pub struct Step {
    pub(super) plugin: Option<Plugin>,
    is_enabled: bool,
    pub(super) action: Action,
    operations: &'static [Operation],
    resources: Resources,
    subresources: &'static [Option<Subresource>],
    pub(super) is_idle: fn(&Attributes<'_>) -> bool,
    reads_entries: fn(&Attributes<'_>) -> bool,
    /// `None`: the step may read anything, or have effects.
    caches: Option<&'static [Cached]>,
    needs_only_outline: fn(&Attributes<'_>) -> bool,
}

impl Step {
    /// A step that runs if its plugin is enabled.
    pub fn of(plugin: Plugin, action: Action) -> Step {
        Step { plugin: Some(plugin), ..Step::when(true, action) }
    }

    /// A step that another setting enables.
    pub fn when(is_enabled: bool, action: Action) -> Step {
        Step {
            plugin: None,
            is_enabled,
            action,
            operations: &[],
            resources: &[],
            subresources: &[],
            is_idle: |_| false,
            reads_entries: |_| true,
            caches: None,
            needs_only_outline: |_| false,
        }
    }

    /// Is left out of the chain unless a condition holds.
    pub fn only_if(self, holds: bool) -> Step {
        Step { is_enabled: self.is_enabled && holds, ..self }
    }

    /// Handles only these operations on these resources, and no subresource.
    pub fn on(self, operations: &'static [Operation], resources: Resources) -> Step {
        Step { operations, resources, subresources: &[None], ..self }
    }

    /// Handles these subresources. `None` is the object itself.
    pub fn under(self, subresources: &'static [Option<Subresource>]) -> Step {
        Step { subresources, ..self }
    }

    /// Has nothing to do for some requests, and is not called for them. A fast path asks before it has the objects.
    pub fn idle_if(self, is_idle: fn(&Attributes<'_>) -> bool) -> Step {
        Step { is_idle, ..self }
    }

    /// Neither reads nor changes `managedFields`.
    pub fn ignores_entries(self) -> Step {
        self.reads_entries_if(|_| false)
    }

    /// Needs `managedFields` in the trees only for some requests.
    pub fn reads_entries_if(self, reads_entries: fn(&Attributes<'_>) -> bool) -> Step {
        Step { reads_entries, ..self }
    }

    /// Reads nothing but the request, the objects without `managedFields`, and these caches. A pod from the same body
    /// is admitted without the step until one of the caches changes.
    pub fn reads(self, caches: &'static [Cached]) -> Step {
        Step { caches: Some(caches), ..self.ignores_entries() }
    }

    /// Is a check without effects that needs only outlines of the objects for some requests. An outline has the
    /// `spec.nodeName` of the present object and a written `status`. The write changes no labels and no owners.
    pub fn reads_outline_if(self, needs_only_outline: fn(&Attributes<'_>) -> bool) -> Step {
        Step { needs_only_outline, ..self.ignores_entries() }
    }
}

/// When a step runs.
#[derive(Clone, Copy)]
pub enum Phase {
    /// Before mutating webhooks and policies, and again if these have changed the object.
    Mutating,
    /// After them, once.
    AfterHooks,
    /// On the final form of the object.
    Validating,
}

/// The steps of each [`Phase`], in their order.
pub type Table = [Vec<Step>; 3];

/// One bit for each step of a [`Chain`].
type StepSet = u64;

/// The enabled steps, indexed by their declarations when the server starts.
pub struct Chain {
    steps: Vec<Step>,
    by_phase: [StepSet; 3],
    by_operation: [StepSet; 4],
    by_subresource: [StepSet; 32],
    /// The resources that a step names.
    by_resource: FxHashMap<(&'static str, &'static str), StepSet>,
    of_other_resources: StepSet,
    by_cache: [StepSet; 8],
    reading_anything: StepSet,
}

impl Chain {
    /// # Panics
    /// If more steps are enabled than a [`StepSet`] has bits.
    pub fn new(mut table: Table, plugins: PluginSet) -> Chain {
        for steps in &mut table {
            steps.retain(|step| step.is_enabled && step.plugin.is_none_or(|plugin| plugins.has(plugin)));
        }
        let phases = table.iter().enumerate().flat_map(|(phase, steps)| steps.iter().map(move |_| phase));
        let phases: Vec<usize> = phases.collect();
        let steps: Vec<Step> = table.into_iter().flatten().collect();
        assert!(steps.len() <= StepSet::BITS as usize, "too many steps of admission");

        let positions = |has: &dyn Fn(usize) -> bool| -> StepSet {
            (0..steps.len()).filter(|at| has(*at)).fold(0, |set, at| set | (1 << at))
        };
        let set = |has: &dyn Fn(&Step) -> bool| positions(&|at| has(&steps[at]));
        let of_operation = |wanted: usize| {
            set(&|step| step.operations.is_empty() || step.operations.iter().any(|one| *one as usize == wanted))
        };
        let of_subresource = |wanted: usize| {
            set(&|step| step.subresources.is_empty() || step.subresources.iter().any(|one| slot(*one) == wanted))
        };
        let of_resource = |name| set(&|step| step.resources.is_empty() || step.resources.contains(&name));
        let of_cache =
            |wanted: usize| set(&|step| step.caches.unwrap_or_default().iter().any(|one| *one as usize == wanted));
        Chain {
            by_phase: std::array::from_fn(|phase| positions(&|at| phases[at] == phase)),
            by_operation: std::array::from_fn(of_operation),
            by_subresource: std::array::from_fn(of_subresource),
            by_resource: steps.iter().flat_map(|step| step.resources).map(|name| (*name, of_resource(*name))).collect(),
            of_other_resources: set(&|step| step.resources.is_empty()),
            by_cache: std::array::from_fn(of_cache),
            reading_anything: set(&|step| step.caches.is_none()),
            steps,
        }
    }
}

fn slot(subresource: Option<Subresource>) -> usize {
    subresource.map_or(0, |subresource| subresource as usize + 1)
}

/// Some steps of a chain, in their order.
#[derive(Clone)]
pub struct Steps<'a> {
    chain: &'a Chain,
    set: StepSet,
}

impl<'a> Iterator for Steps<'a> {
    type Item = &'a Step;

    fn next(&mut self) -> Option<&'a Step> {
        let step = self.chain.steps.get(self.set.trailing_zeros() as usize)?;
        self.set &= self.set - 1;
        Some(step)
    }
}

impl<'a> Steps<'a> {
    /// The steps that handle a request.
    pub fn of(attributes: &Attributes<'a>) -> Steps<'a> {
        let chain = &attributes.request.admission.chain;
        let resource = attributes.resource();
        let by_resource: &FxHashMap<(&str, &str), StepSet> = &chain.by_resource;
        let named = by_resource.get(&(resource.group.as_str(), resource.plural.as_str()));

        let set = named.copied().unwrap_or(chain.of_other_resources)
            & chain.by_operation[attributes.operation as usize]
            & chain.by_subresource[slot(attributes.subresource)];
        Steps { chain, set }
    }

    fn within(&self, set: StepSet) -> Steps<'a> {
        Steps { chain: self.chain, set: self.set & set }
    }

    /// The steps for which `keep` holds.
    fn retained(&self, keep: impl Fn(&Step) -> bool) -> Steps<'a> {
        let mut rest = self.set;
        let mut kept = 0;
        while let Some(step) = self.chain.steps.get(rest.trailing_zeros() as usize) {
            kept |= StepSet::from(keep(step)) << rest.trailing_zeros();
            rest &= rest - 1;
        }
        self.within(kept)
    }

    pub(super) fn in_phase(&self, phase: Phase) -> Steps<'a> {
        self.within(self.chain.by_phase[phase as usize])
    }

    pub fn is_empty(&self) -> bool {
        self.set == 0
    }

    /// Whether a step has declared that it reads a cache.
    pub(super) fn read(&self, cached: Cached) -> bool {
        self.set & self.chain.by_cache[cached as usize] != 0
    }

    /// Whether the objects need their `managedFields` in their trees.
    pub fn need_entries(&self, attributes: &Attributes<'_>) -> bool {
        self.clone().any(|step| (step.reads_entries)(attributes) && !(step.is_idle)(attributes))
    }

    /// A number that changes with everything that the steps read of the cluster. `None` if each request has to be
    /// admitted by itself.
    pub fn inputs(&self, attributes: &Attributes<'_>) -> Option<u64> {
        if self.within(self.chain.reading_anything).any(|step| !(step.is_idle)(attributes)) {
            return None;
        }

        let core = &attributes.request.cluster.core;
        let read = Cached::all(core).into_iter().filter(|(cached, _)| self.read(*cached)).map(|(_, served)| served);
        // A hook that is created and deleted meanwhile may have changed an object.
        let stored: u64 = read.chain(&core.admission).map(|served| served.storage.cache.changes()).sum();
        Some(stored + attributes.request.admission.manifests.changes())
    }

    /// Takes out a plugin whose work a fast path does itself. Returns whether it was there.
    pub fn take_over(&mut self, plugin: Plugin) -> bool {
        let own = self.retained(|step| step.plugin == Some(plugin));
        self.set &= !own.set;
        !own.is_empty()
    }

    /// The checks that remain for a write without whole objects. `None` if a step needs more than their outlines.
    pub fn on_outline(&self, attributes: &Attributes<'_>) -> Option<Steps<'a>> {
        let active = self.retained(|step| !(step.is_idle)(attributes));
        active.clone().all(|step| (step.needs_only_outline)(attributes)).then_some(active)
    }

    /// Whether the checks of [`Steps::on_outline`] accept a write. The general path words a refusal.
    pub fn accept(&self, attributes: &Attributes<'_>, outline: &Value) -> bool {
        self.clone().all(|step| matches!(step.action, Action::Check(check) if check(attributes, outline).is_ok()))
    }
}

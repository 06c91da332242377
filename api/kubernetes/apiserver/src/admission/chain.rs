//! What a plugin declares, and the steps that a request passes by these declarations. A step that declares nothing
//! handles every request.

use futures_util::future::BoxFuture;
use kelson_tree::Value;
use rustc_hash::FxHashMap;

use super::{Attributes, Operation, Plugin, PluginSet};
use crate::registry::Subresource;
use crate::status::ApiResult;

/// What a step does with the written object. For a deletion that is the present one, and changes are dropped.
pub enum Action {
    Check(fn(&Attributes<'_>, &Value) -> ApiResult<()>),
    Change(fn(&Attributes<'_>, &mut Value) -> ApiResult<()>),
    CheckAsync(for<'a> fn(&'a Attributes<'a>, &'a Value) -> BoxFuture<'a, ApiResult<()>>),
    ChangeAsync(for<'a> fn(&'a Attributes<'a>, &'a mut Value) -> BoxFuture<'a, ApiResult<()>>),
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
    reads_namespace: bool,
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
            reads_namespace: false,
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

    /// Has nothing to do for some requests, and is not called for them.
    pub fn idle_if(self, is_idle: fn(&Attributes<'_>) -> bool) -> Step {
        Step { is_idle, ..self }
    }

    /// Reads the namespace of the request, which is then loaded from the store if the cache lacks it.
    pub fn reads_namespace(self) -> Step {
        Step { reads_namespace: true, ..self }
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
    reading_namespace: StepSet,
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
        Chain {
            by_phase: std::array::from_fn(|phase| positions(&|at| phases[at] == phase)),
            by_operation: std::array::from_fn(of_operation),
            by_subresource: std::array::from_fn(of_subresource),
            by_resource: steps.iter().flat_map(|step| step.resources).map(|name| (*name, of_resource(*name))).collect(),
            of_other_resources: set(&|step| step.resources.is_empty()),
            reading_namespace: set(&|step| step.reads_namespace),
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

    pub(super) fn in_phase(&self, phase: Phase) -> Steps<'a> {
        self.within(self.chain.by_phase[phase as usize])
    }

    pub(super) fn read_namespace(&self) -> bool {
        self.set & self.chain.reading_namespace != 0
    }
}

//! Admission: what plugins change in a request before it is checked, and what they refuse afterwards.
//!
//! The plugins are those of kube-apiserver, in its order ([`Plugin`]). Mutating plugins see an object with its
//! defaults, and validating ones its final form. An update that meets a conflict runs admission again on the new
//! object. Each plugin knows from cached state that it has nothing to do.

mod attributes;
mod certificates;
mod configured;
mod connect_options;
mod dynamic;
mod images;
mod limited_resources;
mod limits;
mod namespace;
mod node_enrollment;
mod node_identity;
mod node_restriction;
mod node_selector;
mod nodes;
mod owners;
mod phases;
mod plugins;
mod pod_security;
mod pods;
mod priority;
mod privileged;
mod quota;
mod runtime_class;
mod service_account;
mod signing;
mod state;
mod storage;
mod token_audiences;
mod toleration_restriction;
mod tolerations;

pub use attributes::{Attributes, Operation};
pub use certificates::set_requester;
pub use dynamic::type_check;
pub use nodes::topology_labels;
pub use phases::{
    admits_deletion, admits_event, admits_renewal, admits_status, connect, create, delete, has_hooks, is_idle, mutate,
    pod_inputs, validate, wait_applied,
};
pub use plugins::{Plugin, PluginSet};
pub use pod_security::has_repeatable_annotations;
pub use pod_security::metrics::initialize as initialize_metrics;
#[cfg(test)]
pub use quota::initial_status;
pub use state::AdmissionState;

//! Admission: what plugins change in a request before it is checked, and what they refuse afterwards.
//!
//! The plugins are those of kube-apiserver, in its order ([`Plugin`]). Mutating plugins see an object with its
//! defaults, and validating ones its final form. An update that meets a conflict runs admission again on the new
//! object. `table` has what each plugin handles and reads; `phases` follows it.

mod amounts;
mod attributes;
mod certificates;
mod chain;
mod configured;
mod connect_options;
mod dynamic;
mod external_ips;
mod images;
mod limited_resources;
mod limits;
mod metrics;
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
mod protection;
mod quota;
mod runtime_class;
mod service_account;
mod signing;
mod simulation;
mod state;
mod storage;
mod table;
mod token_audiences;
mod toleration_restriction;
mod tolerations;
mod usage;

pub use attributes::{Attributes, Operation};
pub use certificates::set_requester;
pub use chain::Table;
#[cfg(test)]
pub use chain::{Action, Step};
pub use dynamic::{Guarded, type_check, write_own};
pub use nodes::note_empty_resources;
pub use phases::{connect, delete, has_hooks, is_configured_by, mutate, validate};
pub use plugins::{Plugin, PluginSet};
pub use pod_security::enforced_violations;
pub use pod_security::metrics::initialize as initialize_metrics;
#[cfg(test)]
pub use quota::initial_status;
pub use state::AdmissionState;
pub use table::table;

//! Admission that users configure: webhooks and policies.
//!
//! Their configurations are compiled once for each state of the caches. A request for which nothing is configured
//! learns that from the numbers of cached objects.

mod answer;
mod constraints;
mod expressions;
mod hooks;
mod matching;
mod mutating_policy;
mod own_writes;
mod params;
mod phases;
mod policy;
mod request_variables;
mod review;
mod rounds;
mod type_check;
mod validating_policy;
mod versions;
mod webhook;
mod webhook_config;

pub use hooks::CompiledHooks;
pub use own_writes::{Guarded, write_own};
pub use phases::{is_concerned, is_idle, mutate, validate};
pub use rounds::MutationRounds;
pub use type_check::status as type_check;

//! Pod groups: pods that are placed together, preempt together, and can be evicted together.
//!
//! Invariants:
//! - An attempt places at least the needed number of pods, or leaves the cluster as it was.
//! - The members of a confined group or subgroup are in one topology domain.
//! - Victims are named only with a placement of the group that passes all filters once they are gone.
//! - A group that is evicted whole is among the victims with all of its members of lower priority, or with none.

mod domain_choice;
mod domain_index;
pub mod gang;
pub mod membership;
mod pipelines;
mod placement;
mod preemption;
pub mod request;
pub mod roster;
mod subgroups;
pub mod trial;
mod victims;

//! The cost model of cel-go and of Kubernetes' libraries, before and while an expression runs.

mod call_estimate;
mod estimate;
mod formula;
mod sizes;

pub use estimate::estimate;
pub use formula::{Formula, LIST_COST, MAP_COST, STRUCTURE_COST};
pub use sizes::Sizes;

//! Scheduler extenders: HTTP servers that filter and score nodes, choose victims, and bind pods.
//!
//! - The main loop never waits for an extender. Pods with the same extenders form a lane, which asks about one pod at a
//!   time, because extenders keep books of their own.
//! - An answer only narrows the choice. The core runs its filters again when it places the pod.
//! - A pod keeps its node while an extender may still bind it.

pub mod calls;
mod endpoint;
pub mod lanes;
mod protocol;
pub mod questions;
pub mod settings;

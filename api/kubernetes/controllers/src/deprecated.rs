//! Former names of public items. They keep code compiling that uses an earlier version.

/// The scheduler.
#[deprecated(note = "use the crate `kelson-scheduler`")]
pub mod scheduler {
    pub use kelson_scheduler::*;
}

//! GPUs of a device plugin that several pods share. The node advertises only their number, so a shared GPU has a name
//! that the scheduler gives it, and holds one unit of the node's resource for as long as it is in use.
//!
//! Invariants, which `tests` checks:
//!
//! 1. A placement never raises the shares of a GPU above its memory, and the shares of one pod are on different GPUs.
//! 2. A placement never raises the whole and the shared GPUs of a node above its allocatable number.
//! 3. A pod is rejected only if no choice of GPUs has room for it.
//! 4. A trial that is dropped changes nothing. Within it, a GPU is free when its last pod is removed.

pub mod share;
pub mod table;
#[cfg(all(test, not(loom)))]
mod tests;

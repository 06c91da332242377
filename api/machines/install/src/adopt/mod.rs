//! `kelson adopt`: Kelson takes the place of the four static pods of a kubeadm cluster, and gives it back.
//!
//! | module | content |
//! |---|---|
//! | `command` | finds the machines, and prints the report |
//! | `steps` | the order of the operations in both directions |
//! | `machine`, `machine.sh` | copies this program to a machine, and calls it there |
//! | `protocol`, `agent` | the operations, and the side of the machine that carries them out |
//! | `static_pod`, `layout` | reversible changes of a manifest; the manifests of each stage |
//! | `etcd_flags` | the settings of etcd 3.5 and 3.6 as flags of the store |
//!
//! Invariants:
//!
//! - Nothing but the copy of the program is written before the report is free of blockers.
//! - The store that has the data is never stopped on two machines, replaced or deleted. Where the record leaves open
//!   which one that is, the stores are asked before any other step.
//! - A machine that serves is changed only while all others serve. A change that does not become ready is undone.
//! - A program ends before its successor starts. Leaders keep their Leases, so one scheduler and one controller manager
//!   are active.
//! - Both directions can begin in the state after any operation, and in the middle of one.
//! - Undoing the changes of a manifest gives the original, with all later edits of other fields and flags.

mod agent;
mod command;
mod etcd_flags;
mod layout;
mod machine;
mod protocol;
mod static_pod;
mod steps;
#[cfg(test)]
mod tests;

pub use agent::on_machine;
pub use command::{AdoptOptions, run, run_accepting};
pub use protocol::Risk;

//! Checks of a machine and of a cluster. Each finding that is not fine has a remedy. No check changes anything.
//!
//! | module | content |
//! |---|---|
//! | [`machine`] | what a server and a node need of their machine |
//! | [`cluster`] | reads the state of a cluster through its API |
//! | [`bundle`] | the support bundle |
//! | `servers`, `nodes` | the findings about that state; no I/O |
//! | `dns` | one query to the cluster's DNS server |

pub mod bundle;
pub mod cluster;
mod dns;
mod finding;
pub mod machine;
mod nodes;
mod servers;

pub use finding::{Finding, Severity};

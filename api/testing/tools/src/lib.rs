//! The tools with which projects test their own software on Kelson. The program has their arguments and help.
//!
//! | module | purpose |
//! |---|---|
//! | [`kind`] | kind's commands, and the translation of its configuration into a cluster file |
//! | [`docker`] | Docker's commands for the nodes and the network of those clusters |
//! | [`envtest`] | `setup-envtest`, and the directories of links that envtest and Makefiles use |
//! | [`run`] | a local process in the place of a container of a simulated pod |
//! | [`check`] | the clusters and processes on which `kelson_bugfinder` carries out its runs |
//! | [`chaos`] | failures of simulated nodes, and faults of a running API server |
//!
//! This crate is internal: its items can change in any release.

pub mod chaos;
pub mod check;
pub mod docker;
pub mod envtest;
pub mod kind;
mod old_version;
pub mod run;

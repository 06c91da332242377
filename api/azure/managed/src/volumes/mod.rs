//! Persistent volumes as Azure's disks: which of them a node takes, and what they cost.

mod csi_nodes;
mod metering;

pub(crate) use csi_nodes::register_nodes;
pub(crate) use metering::run;

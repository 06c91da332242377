//! Members of the cluster and their changes, and the checks that their data belongs to one history.

pub(crate) mod append_check;
pub(crate) mod bootstrap;
pub(crate) mod cluster_log;
pub(crate) mod history;
pub(crate) mod leader_transfer;
pub(crate) mod membership;
pub(crate) mod reconfiguration;
pub(crate) mod sole_member;

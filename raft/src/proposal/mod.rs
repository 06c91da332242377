//! The way of a command into the log. It waits in the queue, joins a batch, is proposed by the leader or forwarded to
//! it, and its outcome arrives in the inbox of the caller.

pub(crate) mod batch;
pub(crate) mod batch_delay;
pub(crate) mod forwarder;
pub(crate) mod inbox;
pub(crate) mod proposer;
pub(crate) mod queue;
pub(crate) mod sole_commit;

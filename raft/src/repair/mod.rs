//! Repairs a damaged state or log without a command, after "Protocol-Aware Recovery for Consensus-Based Storage"
//! (Alagappan and others, FAST 2018).
//!
//! These invariants hold:
//!
//! 1. A member forgets no vote. If it may have lost an entry that it has acknowledged, it helps to elect no leader that
//!    lacks it. A sole voter does not start then: its learners may lack committed entries.
//! 2. A damaged state stays until the new one is complete and on stable storage. The new one reaches the log's start,
//!    so it is empty only if the log is sound and was never purged. The files of a log that has lost entries stay until
//!    it has them again.
//! 3. No node starts with data that has failed its checks.
//! 4. A member without others keeps its state. Its log loses only entries that the flushed state has.
//!
//! | module | content |
//! |---|---|
//! | `decision` | the kinds of damage, and what follows from each |
//! | `peer_list` | the other members, in a file that is independent of state and log |
//! | `sources` | asks them what they have, and fetches entries or a state |
//! | `refused`, `running` | repairs after a refused start, and while the node runs |
//! | `abstention` | a member that runs without entries that it has had |
//! | `file_check` | verifies the log of a running node, and drops damaged files |

pub(crate) mod abstention;
pub(crate) mod decision;
mod deference;
pub(crate) mod file_check;
mod peer_list;
pub(crate) mod refused;
pub(crate) mod running;
mod sources;

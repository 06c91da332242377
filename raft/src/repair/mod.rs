//! Repairs a damaged state or log without a command.
//!
//! These invariants hold:
//!
//! 1. A member forgets no vote and no entry that it has acknowledged. Its log is replaced only by a vote at least as
//!    high as that of every other voter, and a state that has every entry of their logs that can be committed. The
//!    log of a sole voter is never replaced: its learners may lack committed entries.
//! 2. A damaged state stays until the new one is complete and on stable storage. The new one reaches the log's start.
//! 3. No node starts with data that has failed its checks, and none with an empty state in place of it.
//! 4. A member without others keeps its state. Its log loses only entries that the flushed state has.
//!
//! | module | content |
//! |---|---|
//! | `peer_list` | the other members, in a file that is independent of state and log |
//! | `sources` | asks them what they have, and fetches a state |
//! | `running`, `refused` | repairs while the node runs, and after a refused start |
//! | `file_check` | verifies the log of a running node, and drops damaged files |

#![cfg_attr(not(feature = "rocksdb"), allow(dead_code, reason = "only data on disk is repaired before a start"))]

pub(crate) mod file_check;
mod peer_list;
#[cfg(feature = "rocksdb")]
pub(crate) mod refused;
pub(crate) mod running;
mod sources;

/// Data in memory is new at each start.
#[cfg(not(feature = "rocksdb"))]
pub(crate) mod refused {
    use crate::{Config, Error};

    pub(crate) async fn fetch_if_marked(_: &Config) {}

    pub(crate) async fn repair(_: &Config, refusal: Error) -> Result<(), Error> {
        Err(refusal)
    }
}

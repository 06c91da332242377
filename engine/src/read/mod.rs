//! Reads of the published state, by any thread and without a lock.

pub(crate) mod decision;
pub(crate) mod export;
pub(crate) mod hash;
mod healing;
pub(crate) mod listing;
pub(crate) mod pinned_revisions;
pub(crate) mod range;
pub(crate) mod reader;

pub use export::{Export, Write};
pub use hash::HashKv;
pub use listing::{Head, Listing};
pub use reader::Reader;

//! Export and import of the whole store as etcd's backend file: the Snapshot method, and restoring from a snapshot.

mod restore;
mod save;
mod stream;

pub use restore::{Restored, restore};
pub use save::{snapshot, snapshot_of};
pub(crate) use stream::{SnapshotSender, Stream};

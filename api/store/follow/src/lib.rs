//! A snapshot of a running store, and the ordered changes since. The source is any etcd v3 endpoint.
//!
//! | module | content |
//! |---|---|
//! | `source`, `connection`, `download` | the calls to the source, and its snapshot |
//! | `change`, `feed` | changes of keys, leases, users and compaction, and how they are read in order |
//! | `merge` | a snapshot and later changes as one new snapshot |
//! | [`migration`] | applies the changes to a cluster, which then takes the place of the source; and the way back |
//! | [`archive`] | stores the changes in a folder or in S3, and restores a revision or a time |

pub mod archive;
mod change;
mod connection;
mod download;
mod error;
mod feed;
mod merge;
pub mod migration;
mod source;

pub use download::download;
pub use error::Error;
pub use source::SourceOptions;

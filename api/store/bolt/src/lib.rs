//! The database file of etcd, which is also its snapshot format: bbolt's pages with etcd's buckets.
//!
//! [`Writer`] creates a file from sorted input with limited memory. [`Db`] reads untrusted files. [`schema`] has etcd's
//! records: revisions, leases, users. [`Wal`] checks whether the file of an etcd is complete.
//!
//! The format (all numbers are little endian): the file is an array of pages. Pages 0 and 1 have one meta record each;
//! the newest valid one counts and refers to the page of the root bucket. A bucket is a B+ tree of branch and leaf
//! pages. The value of a leaf element is data or a nested bucket. A nested bucket is a root page and a sequence number;
//! a small one contains its leaf page ("inline").

mod check;
mod cursor;
mod db;
mod error;
mod format;
mod proto;
pub mod schema;
mod status;
#[cfg(test)]
mod tests;
mod wal;
mod writer;

pub use check::Marks;
pub use cursor::{Cursor, Item};
pub use db::{Bucket, Db};
pub use error::Error;
pub use format::{MAX_KEY, MAX_VALUE, PAGE_SIZE};
pub use status::Status;
pub use wal::Wal;
pub use writer::{Front, Writer};

//! Continuous backups. A series is a snapshot and numbered files with the changes since.
//!
//! - A restore has exactly the keys and the history that the store had at one revision, or it fails.
//! - A restore to a time has no write that was made after that time.
//! - The key of a file depends on its name and on that of its predecessor, so a file opens only at its place.
//! - A series is deleted only when later ones hold enough recorded time. The wall clock has no part in that.

mod catalog;
mod change_file;
mod files;
mod recorder;
mod restore;

pub use catalog::{Coverage, Point};
pub use files::Archive;
pub use recorder::{Schedule, record};
pub use restore::{Extracted, extract};

//! Frequent writes that do without the tree of a whole object. Each has the result of the general path.
//!
//! | name | request | file | asks admission for |
//! |---|---|---|---|
//! | `repeated_pod` | a further pod from the same body | `repeated_pod` | `Steps::inputs` |
//! | `binding` | the usual binding | `binding` | `Steps::on_outline` |
//! | `status` | a write of nothing but a status | `status` | the same |
//! | `deletion` | the deletion of a cached object | `deletion` | the same |
//! | `event`, `lease` | a new Event; a renewed Lease | `flat_writes` | the same |
//! | `members` | a patch of a Node, whose other members stay text | `members` | the same |
//! | `managed_fields` | any other write, whose entries stay text | `managed_fields` | `Steps::need_entries` |
//!
//! A handler tries its fast path first. That returns `None` and has changed nothing if it is switched off, if the
//! request is unusual, or if the declarations of an admission plugin do not allow it. Only the general path words
//! refusals.

pub(crate) mod binding;
pub(crate) mod deletion;
mod first_fields;
pub(crate) mod flat_writes;
pub(crate) mod managed_fields;
pub(crate) mod members;
pub(crate) mod repeated_pod;
mod state;
pub(crate) mod status;
pub(crate) mod status_body;

pub(crate) use state::{FastPath, FastPaths};

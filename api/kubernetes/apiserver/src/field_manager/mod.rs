//! Field management: `metadata.managedFields` records which client has set which fields of an object.
//!
//! Each create, update and patch gives the fields that it changes to its manager. A server-side apply merges a
//! configuration into the object, is refused if that changes a field of another manager, and removes the fields that
//! its manager no longer names. An object without entries is not tracked until it is applied; its fields then go to
//! the manager `before-first-apply`.
//!
//! | files | job |
//! |---|---|
//! | `set`, `managed` | sets of fields; the entries of an object |
//! | `typed`, `compare`, `merge`, `configuration`, `nulls` | walks over values along their schema |
//! | `versions`, `reset` | entries of other API versions; fields that an endpoint does not write |
//! | `update`, `apply`, `last_applied` | the operations |
//! | `scale` | the operations for a `Scale` |

mod apply;
mod compare;
mod configuration;
mod last_applied;
pub(crate) mod managed;
mod merge;
mod mutation;
mod nulls;
mod reset;
pub(crate) mod scale;
pub(crate) mod set;
mod typed;
mod update;
mod versions;

pub(crate) use apply::{Applied, undecodable};
pub(crate) use managed::{
    check_entries, check_manager_name, decode_error, entries, keep_times, mark_reset, put_entries, take_entries,
};
pub(crate) use mutation::merge_configuration;
pub(crate) use nulls::add_nulls;
pub(crate) use update::{FieldManager, is_apply, record_bootstrap, record_own_status};

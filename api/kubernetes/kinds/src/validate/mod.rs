//! Checking objects: strict decoding, and the rules that kinds share, in Kubernetes' own words.
//!
//! A request body goes through [`parse_strict`], [`decode`] (which normalizes it), [`crate::defaults::apply`] and then
//! [`create`] or [`update`]; the rules therefore see defaulted objects of the right types. The rules of one kind are in
//! its file in `kinds/`.

pub(crate) mod admission_match;
pub(crate) mod admission_policy;
pub(crate) mod check;
pub(crate) mod conditions;
pub(crate) mod config_data;
mod decode;
pub(crate) mod devices;
pub(crate) mod embedded_json;
pub(crate) mod error;
pub mod format;
pub(crate) mod internal;
pub(crate) mod meta;
pub(crate) mod network;
pub(crate) mod node_labels;
mod path;
pub(crate) mod pod_spec;
pub(crate) mod ratchet;
pub mod read;
pub(crate) mod resources;
mod rules;
pub(crate) mod scheduling;
pub(crate) mod selector;
pub(crate) mod signers;
pub(crate) mod static_name;
pub(crate) mod storage;
mod strict;
pub(crate) mod warnings;
pub(crate) mod webhook;
pub(crate) mod workload;

pub(crate) use decode::{COLLECTIONS_BELOW_ROOT, ZERO_TIME, decode_stored};
pub use decode::{DecodeError, Findings, cannot_be_handled, decode, strict_message, unknown_fields, zero_value};
pub use error::{Errors, FieldError, Reason, invalid_message, invalid_status};
pub use path::{Path, Segment};
pub use rules::{
    create, custom_metadata, decode_written, has_valid_annotations, input_warnings, status, subresource,
    subresource_warnings, update, warnings,
};
pub use selector::matches as selector_matches;
pub use strict::{
    MAX_STRICT_ERRORS, join_findings, parse_strict, parse_strict_beside, parse_strict_yaml, remove_unknown_duplicates,
    sort_findings,
};

pub use crate::kinds::event::{events_v1, is_valid_flat_event};
pub use crate::kinds::subject_access_review::selector_requirements;

#[cfg(test)]
mod tests;
#[cfg(test)]
mod vectors;

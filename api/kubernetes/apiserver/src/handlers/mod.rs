//! The verbs, written once for every resource. What single kinds add is in [`crate::kinds`].

mod apply;
mod component_status;
mod continue_token;
mod corrupt_object;
mod create;
mod decode;
mod delete;
mod deletion_marks;
pub(crate) mod dispatch;
mod encode;
mod exchanged;
mod get;
mod guaranteed_update;
mod list;
mod metadata_repair;
pub(crate) mod node_view;
mod nulls;
mod past_read;
mod patch;
mod prepare_update;
mod protobuf_list;
mod unsafe_delete;
mod update;
mod watch;
mod watch_encoder;

pub(crate) use apply::configuration;
pub(crate) use decode::{check_options, decode, to_storage};
pub(crate) use delete::{check_preconditions, delete_object};
pub(crate) use encode::{finish, success_created};
pub(crate) use exchanged::{decode_exchanged, sent_delete_options, sent_object};
pub(crate) use guaranteed_update::guaranteed_update;
pub(crate) use past_read::read_at;
pub(crate) use patch::{ParsedPatch, patch_kind};
pub(crate) use prepare_update::check_name;
pub(crate) use watch_encoder::error_event;

//! Defaulting: what kube-apiserver adds to an object before it is validated and stored.
//!
//! Constant defaults are a part of the schema (`default=`), because OpenAPI and server-side apply need them. Defaults
//! that depend on other fields, and the steps of a create or an update, are in the file of the kind in `kinds/`.

mod apply;
pub(crate) mod disabled;
pub(crate) mod edit;
mod empty;
mod prepare;

pub use apply::apply;
pub use empty::remove_empty;
pub use prepare::{prepare_create, prepare_subresource, prepare_update};

pub use crate::kinds::api_service::local_availability;
pub use crate::kinds::job::{inherits_labels, remove_inherited_labels};
pub use crate::kinds::pod::qos::qos_class;

#[cfg(test)]
mod tests;

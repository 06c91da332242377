//! Validation of custom resources against their schema, with the messages of kube-apiserver.

mod embedded;
mod findings;
mod list_types;
mod scalars;
mod values;

pub(crate) use embedded::{check_embedded, check_resource};
pub(crate) use findings::Subject;
pub(crate) use list_types::check_list_types;
pub(crate) use values::validate;

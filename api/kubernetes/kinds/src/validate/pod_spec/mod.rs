//! The specification of a pod, which pods and the templates of other kinds share.

mod container;
mod environment;
mod mounts;
mod operating_system;
mod overlaps;
pub(crate) mod profiles;
mod security;
mod spec;
mod sysctl;
mod visit;
mod volume;
pub(crate) mod volume_source;
mod warnings;

pub(crate) use security::linux_user;
pub(crate) use spec::{MIRROR, annotations, spec_of_pod, template, template_metadata};

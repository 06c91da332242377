//! Files of Kubernetes objects.

mod apply;
mod read;

pub use apply::apply;
pub use read::{Manifest, read, read_without_kustomization};

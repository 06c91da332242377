//! The kubeconfigs of a user: where they are, and the contexts that Kelson's clusters have in them.

mod contexts;
mod file;
mod search;
#[cfg(test)]
mod tests;

pub use contexts::{AddedContext, RemovedContexts, add, check, check_name, remove_cluster};
pub use search::SearchPath;

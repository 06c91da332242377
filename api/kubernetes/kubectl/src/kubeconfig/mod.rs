//! The kubeconfigs of a user: where they are, and the contexts that Kelson's clusters have in them.

mod contexts;
mod file;
mod search;
#[cfg(test)]
mod tests;

pub use contexts::{
    AddedContext, RemovedContexts, add, check, check_name, overwrite, remove_cluster, remove_named, remove_named_at,
    renamed,
};
pub use search::SearchPath;

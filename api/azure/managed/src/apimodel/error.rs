//! The error of an API model.

/// Why a model cannot be used: the property, and what is wrong with it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{why}", if path.is_empty() { String::new() } else { format!("{path}: ") })]
pub struct ModelError {
    /// `properties.masterProfile.count`; empty where the whole file is meant.
    pub path: String,
    pub why: String,
}

pub type Result<T, E = ModelError> = std::result::Result<T, E>;

//! Why an expression has no value.

use std::sync::Arc;

/// Longest message in bytes. Messages quote values, which can be as large as a request.
const MAX_MESSAGE: usize = 4096;

/// An error of an evaluation, in the words of cel-go.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EvaluationError {
    /// The limit of the [`crate::Meter`] is exceeded. No operator absorbs this error.
    #[error("operation cancelled: actual cost limit exceeded")]
    Cost,
    /// The arguments of a function or operator have the wrong types. The text is empty, or names the call.
    #[error("no such overload{0}")]
    NoOverload(Arc<str>),
    #[error("{0}")]
    Failed(Arc<str>),
}

pub type Outcome<T> = Result<T, EvaluationError>;

impl EvaluationError {
    /// [`EvaluationError::Failed`] with a message, which is cut if it is long.
    pub fn new(message: impl AsRef<str>) -> EvaluationError {
        let message = message.as_ref();
        EvaluationError::Failed(message[..message.floor_char_boundary(MAX_MESSAGE)].into())
    }
}

pub fn fail<T>(message: impl AsRef<str>) -> Outcome<T> {
    Err(EvaluationError::new(message))
}

pub fn no_overload<T>() -> Outcome<T> {
    Err(EvaluationError::NoOverload(Arc::default()))
}

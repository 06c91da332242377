//! Error type of the crate.

use kelson_wire::kube::ApiError;
use kelson_wire::kube::election::LeaseLost;

/// Error of a controller or of the controller manager.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The API server returned an error or did not answer.
    #[error(transparent)]
    Api(#[from] ApiError),
    /// The object is invalid. The message contains the reason.
    #[error("{0}")]
    Invalid(String),
    /// The object waits for another one, or for a cache. It is tried again with backoff.
    #[error("{0}")]
    Pending(String),
    /// Another process holds the lease for leader election.
    #[error("leader election lost: {0} holds the lease")]
    LeaseLost(String),
    /// A task of the controller manager panicked.
    #[error("controller task failed: {0}")]
    Task(#[from] tokio::task::JoinError),
}

impl Error {
    /// Whether a newer version of the object resolves the error. Such errors are expected and not logged as warnings.
    pub(crate) fn is_stale(&self) -> bool {
        match self {
            Error::Pending(_) => true,
            Error::Api(error) => error.is_conflict() || error.is_not_found(),
            _ => false,
        }
    }

    /// Whether the API server has answered with a failure that a newer version of the object does not resolve, such as
    /// that of a policy or of a webhook that is down.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Error::Api(ApiError::Status { .. })) && !self.is_stale()
    }

    /// Whether the store has refused a write for lack of space.
    pub(crate) fn is_store_full(&self) -> bool {
        matches!(self, Error::Api(error) if error.is_store_full())
    }

    /// Whether the object does not exist any more.
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Error::Api(error) if error.is_not_found())
    }
}

impl From<LeaseLost> for Error {
    fn from(lost: LeaseLost) -> Error {
        Error::LeaseLost(lost.holder)
    }
}

impl From<serde_json::Error> for Error {
    fn from(error: serde_json::Error) -> Error {
        Error::Api(ApiError::Decode(error))
    }
}

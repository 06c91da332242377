//! The error of requests and operations. The record of a failed operation stores it.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Why a request or an operation failed, with a public error code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("({code}) {message}")]
pub struct ClusterError {
    /// HTTP status.
    #[serde(default)]
    pub status: u16,
    pub code: String,
    pub message: String,
    /// The field or resource at fault, empty where the message says all.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub target: String,
}

/// What handlers return.
pub type ClusterResult<T> = Result<T, ClusterError>;

impl ClusterError {
    pub fn new(status: u16, code: &str, message: impl Into<String>) -> ClusterError {
        ClusterError { status, code: code.into(), message: message.into(), target: String::new() }
    }

    /// 400 with this code.
    pub fn bad(code: &str, message: impl Into<String>) -> ClusterError {
        ClusterError::new(400, code, message)
    }

    /// 400 `InvalidParameter` about one field.
    pub fn parameter(target: &str, message: impl Into<String>) -> ClusterError {
        ClusterError { target: target.into(), ..ClusterError::bad("InvalidParameter", message) }
    }

    /// 400 `OperationNotAllowed`: waiting does not help.
    pub fn not_allowed(message: impl Into<String>) -> ClusterError {
        ClusterError::bad("OperationNotAllowed", message)
    }

    /// 409 `OperationNotAllowed`: the present state forbids it.
    pub fn not_allowed_now(message: impl Into<String>) -> ClusterError {
        ClusterError::conflict("OperationNotAllowed", message)
    }

    /// 409 with this code.
    pub fn conflict(code: &str, message: impl Into<String>) -> ClusterError {
        ClusterError::new(409, code, message)
    }

    /// 404 for a resource, named as the service names it.
    pub fn no_resource(kind: &str, name: &str, group: &str) -> ClusterError {
        let message = format!("The Resource '{kind}/{name}' under resource group '{group}' was not found.");
        ClusterError::new(404, "ResourceNotFound", message)
    }

    /// 500: nothing that the caller can mend. Clients repeat the request by themselves.
    pub fn internal(message: impl Into<String>) -> ClusterError {
        ClusterError::new(500, "InternalServerError", message)
    }

    /// The error document.
    pub fn body(&self) -> Value {
        json!({"error": self.detail()})
    }

    /// What other documents have as their `error`.
    pub fn detail(&self) -> Value {
        match self.target.as_str() {
            "" => json!({"code": self.code, "message": self.message}),
            target => json!({"code": self.code, "message": self.message, "target": target}),
        }
    }
}

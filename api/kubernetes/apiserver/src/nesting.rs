//! The refusal of objects that are nested too deeply.

pub use kelson_schema::nesting::{MAX_PARSED, MAX_STORED, depth, shortened};
use serde_json::Value;

use crate::status::{ApiResult, StatusError};

/// Checks an object that is to be stored.
///
/// # Errors
/// 400 if it is deeper than [`MAX_STORED`].
pub fn check(object: &Value) -> ApiResult<()> {
    if depth(object) <= MAX_STORED {
        return Ok(());
    }
    Err(StatusError::bad_request(format!(
        "the object is nested more than {MAX_STORED} levels deep: remove the nested value, or store it as a string"
    )))
}

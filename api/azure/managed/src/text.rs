//! Former place of [`kelson_common::text`].

use std::borrow::Cow;

pub use kelson_common::text::closest;

/// Like [`kelson_common::text::decode`], with the error as text.
///
/// # Errors
/// The line of the first byte that is not UTF-8, and the remedy.
pub fn decode(content: &[u8]) -> Result<Cow<'_, str>, String> {
    kelson_common::text::decode(content).map_err(|error| error.to_string())
}

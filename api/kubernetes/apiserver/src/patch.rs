//! The patches of [`kelson_schema::patch`], and the media types by which a request chooses one.

use http::HeaderMap;
pub use kelson_schema::patch::*;

use crate::request::negotiation;
use crate::status::{ApiResult, StatusError};

/// The kinds of patch, by media type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PatchKind {
    Json,
    Merge,
    Strategic,
    /// Server-side apply.
    Apply,
}

impl PatchKind {
    /// The kind of a request. A strategic merge patch needs a schema that has merge keys.
    ///
    /// # Errors
    /// 415 for any other media type.
    pub fn of(headers: &HeaderMap, has_merge_keys: bool) -> ApiResult<PatchKind> {
        match negotiation::content_type(headers) {
            "application/json-patch+json" => Ok(PatchKind::Json),
            "application/merge-patch+json" => Ok(PatchKind::Merge),
            "application/strategic-merge-patch+json" if has_merge_keys => Ok(PatchKind::Strategic),
            "application/apply-patch+yaml" => Ok(PatchKind::Apply),
            _ => Err(StatusError::unsupported_media(format!(
                "the body of the request was in an unknown format - accepted media types include: \
                 application/json-patch+json, application/merge-patch+json, {}application/apply-patch+yaml",
                if has_merge_keys { "application/strategic-merge-patch+json, " } else { "" }
            ))),
        }
    }
}

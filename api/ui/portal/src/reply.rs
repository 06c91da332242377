//! What the function of a page returns: a reply or a failure. The server turns both into HTTP responses.

use http::Response;
use kelson_wire::kube::{ApiError, Body};
use maud::Html;

/// A page without the frame around it.
pub struct Page {
    pub title: String,
    pub body: Html,
    /// [`crate::resource::Resource::id`] of the tables whose changes change the page, or [`crate::live::REGION`].
    pub live: Vec<String>,
}

/// What a user gets.
pub enum Reply {
    Page(Page),
    /// HTML that a script asked for, without a frame.
    Fragment(Html),
    /// After a form: go there.
    Redirect(String),
    /// A stream of server-sent events.
    Events(Body),
    /// The answer to a request for another protocol, from the API server.
    Switch(Response<Body>),
    /// Bytes with their media type and, for a download, a file name.
    File {
        media_type: &'static str,
        name: Option<String>,
        bytes: bytes::Bytes,
    },
}

/// Why there is no page.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Api(#[from] ApiError),
}

impl Failure {
    /// The user lacks a right that a page needs.
    pub fn forbidden(message: String) -> Failure {
        Failure::Api(ApiError::Status { code: 403, reason: "Forbidden".into(), message })
    }
}

//! A write that the API server makes as its own user, on behalf of a request.

use bytes::Bytes;
use http::{Method, Request, header};
use kelson_tree::Value;

use super::ApiRequest;
use super::negotiation::JSON;
use super::notes::Notes;
use super::query::Query;
use super::route::Target;
use crate::auth::User;
use crate::status::{ApiResult, StatusError};

/// What such a write does not share with the request that causes it.
pub(crate) struct OwnWrite {
    user: User,
    parts: http::request::Parts,
    body: Bytes,
    notes: Notes,
}

impl OwnWrite {
    /// The `POST` or `PUT` of an object.
    pub fn new(method: Method, object: &Value) -> ApiResult<OwnWrite> {
        let request = Request::builder()
            .method(method)
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::USER_AGENT, "kube-apiserver");
        let (parts, body) = request.body(Bytes::from(object.to_string())).map_err(StatusError::internal)?.into_parts();
        Ok(OwnWrite { user: User::api_server(), parts, body, notes: Notes::default() })
    }

    /// The request for a target. It has the deadline of `cause`.
    pub fn request<'a>(&'a self, cause: &ApiRequest<'a>, target: Target) -> ApiRequest<'a> {
        ApiRequest {
            user: &self.user,
            verb: if self.parts.method == Method::POST { "create" } else { "update" },
            target,
            query: Query::default(),
            accept: JSON,
            parts: &self.parts,
            body: &self.body,
            notes: &self.notes,
            ..*cause
        }
    }
}

//! An authorized request for a resource.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::delete_options::DeleteOptions;
use super::negotiation::Accept;
use super::notes::Notes;
use super::query::Query;
use super::route::Target;
use crate::admission::AdmissionState;
use crate::aggregator::Aggregator;
use crate::auth::{AccessControl, Attributes, Authorizer, Decision, ResourceAttributes, User};
use crate::cache::Cache;
use crate::cluster::ClusterState;
use crate::registry::Resource;
use crate::status::{Answer, ApiResult, StatusError};

/// Runs the handler of a request.
pub(crate) type Dispatch = for<'a> fn(&'a ApiRequest<'a>) -> BoxFuture<'a, Answer>;

/// One request on its way through a handler, with the parts of the server that handlers and admission may use.
pub(crate) struct ApiRequest<'a> {
    pub cluster: &'a ClusterState,
    pub access: &'a AccessControl,
    pub admission: &'a AdmissionState,
    pub aggregator: &'a Aggregator,
    /// Runs a further request that this one causes. The server passes it in, because admission lies below the handlers.
    pub dispatch: Dispatch,
    pub user: &'a User,
    /// The verb that was authorized.
    pub verb: &'static str,
    pub target: Target,
    pub query: Query,
    pub accept: Accept,
    pub parts: &'a http::request::Parts,
    pub body: &'a Bytes,
    /// Whether the caller is a part of the same process.
    pub internal: bool,
    pub notes: &'a Notes,
    /// When the request gets 504, unless it is long-running.
    pub deadline: Instant,
}

impl ApiRequest<'_> {
    /// The options of a deletion, and whether it is a dry run.
    ///
    /// # Errors
    /// Those of [`DeleteOptions::read`].
    pub fn delete_options(&self) -> ApiResult<(DeleteOptions, bool)> {
        DeleteOptions::read(&self.query, &self.parts.headers, self.body, self.target.name.is_empty())
    }

    /// The resource in the version in which objects are stored.
    pub fn resource(&self) -> &Arc<Resource> {
        self.target.resource()
    }

    pub fn cache(&self) -> &Arc<Cache> {
        &self.target.served.storage.cache
    }

    /// Asks whether the user has a further right.
    pub fn authorize(&self, verb: &str, resource: ResourceAttributes<'_>) -> Decision {
        self.access.authorizer.authorize(&Attributes { user: self.user, verb, path: "", resource: Some(resource) })
    }

    /// [`ApiRequest::authorize`] with 403 for a denial.
    pub fn require(&self, verb: &str, resource: ResourceAttributes<'_>) -> ApiResult<()> {
        let asked = Attributes { user: self.user, verb, path: "", resource: Some(resource) };
        match self.access.authorizer.authorize(&asked) {
            Decision::Allow => Ok(()),
            Decision::Deny(reason) => Err(StatusError::access_denied(&asked, &reason)),
        }
    }
}

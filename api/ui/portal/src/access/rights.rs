//! A user's permissions, from `SelfSubjectAccessReview`.

use http::Method;
use kelson_objects::Object;
use kelson_objects::authorization::SelfSubjectAccessReview;
use serde::Serialize;
use serde_json::json;

use super::expiring::Expiring;
use crate::api::{Api, JSON};
use crate::resource::Resource;

const REVIEWS: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";

/// The `resourceAttributes` of a review. An empty namespace or name means all.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Right<'a> {
    pub verb: &'a str,
    pub group: &'a str,
    pub resource: &'a str,
    pub subresource: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
}

impl<'a> Right<'a> {
    /// A verb on all objects of a resource in a namespace.
    pub fn to(verb: &'a str, resource: &'a Resource, namespace: &'a str) -> Right<'a> {
        let namespace = if resource.namespaced { namespace } else { "" };
        Right { verb, group: &resource.group, resource: &resource.plural, namespace, ..Right::default() }
    }
}

/// The answers of the last 10 s.
#[derive(Default)]
pub struct Rights(Expiring<bool, 10>);

impl Rights {
    /// Whether the user has a right. Without an answer it counts as granted: the request itself then gets the refusal.
    pub async fn has(&self, api: &Api, right: Right<'_>) -> bool {
        self.has_all(api).await || self.review(api, right).await.unwrap_or(true)
    }

    /// Whether the user may do everything. Pages of an administrator need this one review only.
    pub async fn has_all(&self, api: &Api) -> bool {
        self.review(api, Right { verb: "*", group: "*", resource: "*", ..Right::default() }).await == Some(true)
    }

    async fn review(&self, api: &Api, right: Right<'_>) -> Option<bool> {
        let key = format!("{right:?}");
        if let Some(known) = self.0.get(&key) {
            return Some(known);
        }
        let spec = json!({"resourceAttributes": right});
        let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": spec});
        let answer = api.send(Method::POST, REVIEWS, JSON, &review).await.ok()?;
        let is_allowed = SelfSubjectAccessReview::of(&answer).status().allowed();
        self.0.put(&key, is_allowed);
        Some(is_allowed)
    }
}

//! Adapts requests to Kubernetes' default roles, which were written for controllers that replace cached objects.
//!
//! Many of these roles allow `update` but not `patch`, and no `get`. A forbidden merge patch therefore becomes a read
//! and an update, and a forbidden read becomes a list in the name of the manager, as informers do it. Writes always
//! have the identity of the controller. The read before an update is left out if the object was seen recently.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use kelson_objects::{List, Object, json_object};
use kelson_wire::kube::{Body, BoxError, FailureCause, PatchKind, Transport, full};
use kelson_wire::url::{decode_segment, field_equals, format_url};
use parking_lot::Mutex;
use rustc_hash::FxHashSet;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::recent_objects::RecentObjects;
use crate::view::AnyObject;

/// Longest response with one object, in bytes.
const MAX_OBJECT: usize = 16 << 20;
/// Maximum number of remembered refusals. Beyond it, each request is tried in its own form first.
const MAX_FORBIDDEN: usize = 1024;
/// Attempts of an update whose patch names no resource version.
const ATTEMPTS: usize = 5;
/// Patch that removes about half of an object. An update without these entries keeps them.
const WITHOUT_MANAGED_FIELDS: &str = r#"{"metadata":{"managedFields":null}}"#;

/// The parts of a request path.
#[derive(Debug, PartialEq)]
pub(super) struct Target<'a> {
    /// Path of the collection, with the namespace.
    collection: String,
    /// Group, version and plural.
    resource: String,
    namespace: &'a str,
    name: &'a str,
    subresource: &'a str,
}

impl Target<'_> {
    pub(super) fn parse(path: &str) -> Option<Target<'_>> {
        let segments: Vec<&str> = path.split('/').collect();
        let prefix = if *segments.get(1)? == "api" { 3 } else { 4 };
        let at = match segments.get(prefix..)? {
            ["namespaces", _, "status" | "finalize"] => prefix,
            ["namespaces", _, _, ..] => prefix + 2,
            _ => prefix,
        };
        let segment = |at: usize| segments.get(at).copied().unwrap_or_default();
        Some(Target {
            collection: segments.get(..=at)?.join("/"),
            resource: format!("{}/{}", segments[..prefix].join("/"), segment(at)),
            namespace: if at == prefix { "" } else { segment(prefix + 1) },
            name: segment(at + 1),
            subresource: segment(at + 2),
        })
    }

    pub(super) fn plural(&self) -> &str {
        self.resource.rsplit('/').next().unwrap_or_default()
    }

    /// Whether updates and their responses contain the object that a watch shows.
    fn is_whole_object(&self) -> bool {
        matches!(self.subresource, "" | "status")
    }
}

/// Transport of one controller.
pub(super) struct LeastPrivilege {
    own: Arc<dyn Transport>,
    manager: Arc<dyn Transport>,
    /// Method and resource of the requests that were forbidden, and are authorized in their other form.
    forbidden: Mutex<FxHashSet<String>>,
    recent: Arc<RecentObjects>,
}

impl LeastPrivilege {
    pub(super) fn new(
        own: Arc<dyn Transport>,
        manager: Arc<dyn Transport>,
        recent: Arc<RecentObjects>,
    ) -> LeastPrivilege {
        LeastPrivilege { own, manager, forbidden: Mutex::default(), recent }
    }

    /// Sends a read or a merge patch, in its other form if it is forbidden.
    async fn call_in_allowed_form(
        &self,
        parts: &Parts,
        target: &Target<'_>,
        body: Bytes,
    ) -> Result<Response<Body>, BoxError> {
        let key = format!("{} {}/{}/{}", parts.method, target.resource, target.name.is_empty(), target.subresource);
        let is_known = self.forbidden.lock().contains(&key);
        if !is_known {
            let response = self.own.call(Request::from_parts(parts.clone(), body.clone())).await?;
            // Admission would refuse the other form too, and its reason is what the user needs.
            if let (response, false) = is_access_denied(response).await? {
                return Ok(response);
            }
        }
        let response = if parts.method == Method::GET {
            self.read(parts, target).await?
        } else {
            self.update(parts, target, &body).await?
        };
        let (response, is_denied) = is_access_denied(response).await?;
        let mut forbidden = self.forbidden.lock();
        if is_denied {
            forbidden.remove(&key);
        } else if forbidden.len() < MAX_FORBIDDEN {
            forbidden.insert(key);
        }
        Ok(response)
    }

    /// Reads an object or a list in the name of the manager.
    async fn read(&self, parts: &Parts, target: &Target<'_>) -> Result<Response<Body>, BoxError> {
        if target.name.is_empty() {
            return self.manager.call(Request::from_parts(parts.clone(), Bytes::new())).await;
        }
        self.find(parts, target).await?.map_or_else(Ok, |object| respond(StatusCode::OK, &object))
    }

    /// Lists one object in the name of the manager. The inner error is the response to pass on.
    async fn find(&self, parts: &Parts, target: &Target<'_>) -> Result<Result<Value, Response<Body>>, BoxError> {
        let name = decode_segment(target.name);
        let path = format_url!(target.collection, "?fieldSelector={}", field_equals("metadata.name", &name));
        let response = self.manager.call(request(parts, Method::GET, &path, Bytes::new())?).await?;
        let list = match decode(response).await? {
            Ok(list) => AnyList::from(list),
            refused => return Ok(refused),
        };
        let Some(mut object) = list.items().first().filter(|item| item.is_present()).cloned() else {
            let plural = target.plural();
            let message = format!("{plural} {name:?} not found");
            let status = json!({"code": 404, "reason": "NotFound", "message": message});
            return respond(StatusCode::NOT_FOUND, &status).map(Err);
        };
        object.set_api_version(list.api_version());
        object.set_kind(list.kind().and_then(|kind| kind.strip_suffix("List")));
        Ok(Ok(object.into()))
    }

    /// Carries out a merge patch as an update.
    async fn update(&self, parts: &Parts, target: &Target<'_>, body: &[u8]) -> Result<Response<Body>, BoxError> {
        let patch = std::str::from_utf8(body)?;
        let metadata: Value = fields(patch)?.get("metadata").map_or(Ok(Value::Null), |text| text.get().parse())?;
        let version = PatchMetadata::of(&metadata).resource_version();
        if target.is_whole_object() {
            self.recent.follow(&target.resource);
            let recent = self.recent.get(&target.resource, target.namespace, &decode_segment(target.name));
            if let Some(recent) =
                recent.filter(|one| version.is_none_or(|text| text.parse() == Ok(one.resource_version)))
            {
                let response = self.put(parts, target, &merge(&recent.text, patch)?).await?;
                if response.status() != StatusCode::CONFLICT || version.is_some() {
                    return Ok(response);
                }
            }
        }
        let mut attempts = if version.is_none() { ATTEMPTS } else { 1 };
        loop {
            let current = match target.subresource {
                "scale" => {
                    decode(self.own.call(request(parts, Method::GET, parts.uri.path(), Bytes::new())?).await?).await?
                }
                _ => self.find(parts, target).await?,
            };
            let response = match current {
                Ok(object) => {
                    let patched = merge(merge(&object.to_string(), WITHOUT_MANAGED_FIELDS)?.get(), patch)?;
                    self.put(parts, target, &patched).await?
                }
                Err(refusal) => return Ok(refusal),
            };
            attempts -= 1;
            if response.status() != StatusCode::CONFLICT || attempts == 0 {
                return Ok(response);
            }
        }
    }

    /// Replaces an object, and keeps the result for the next update.
    async fn put(&self, parts: &Parts, target: &Target<'_>, object: &RawValue) -> Result<Response<Body>, BoxError> {
        let body = Bytes::copy_from_slice(object.get().as_bytes());
        let response = self.own.call(request(parts, Method::PUT, &parts.uri.to_string(), body)?).await?;
        // The query can ask for a dry run.
        if !response.status().is_success() || !target.is_whole_object() || parts.uri.query().is_some() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let stored = collect(body).await?;
        self.recent.add(&target.resource, std::str::from_utf8(&stored)?);
        Ok(Response::from_parts(head, full(stored)))
    }
}

#[async_trait::async_trait]
impl Transport for LeastPrivilege {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        let content_type = request.headers().get(header::CONTENT_TYPE);
        if request.method() != Method::GET && content_type.is_none_or(|kind| kind != PatchKind::Merge.media_type()) {
            return self.own.call(request).await;
        }
        let (parts, body) = request.into_parts();
        let is_merge = parts.method != Method::GET;
        let Some(target) = Target::parse(parts.uri.path()).filter(|target| is_merge || target.subresource.is_empty())
        else {
            return self.own.call(Request::from_parts(parts.clone(), body)).await;
        };
        let response = self.call_in_allowed_form(&parts, &target, body).await?;
        let is_watch = parts.uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "watch=true"));
        Ok(if is_watch { response.map(|body| self.recent.clone().tap(target.resource, body)) } else { response })
    }
}

/// Returns the response, and whether authorization has refused the request.
async fn is_access_denied(response: Response<Body>) -> Result<(Response<Body>, bool), BoxError> {
    if response.status() != StatusCode::FORBIDDEN {
        return Ok((response, false));
    }
    let (head, body) = response.into_parts();
    let body = collect(body).await?;
    let status = serde_json::from_slice(&body).unwrap_or(Value::Null);
    let is_denied = FailureCause::of(403, Refusal::of(&status).message()) == Some(FailureCause::AccessDenied);
    Ok((Response::from_parts(head, full(body)), is_denied))
}

/// Returns a request with the headers of another one. It has no extensions: the response is read here, so it must not
/// be a brief one.
fn request(like: &Parts, method: Method, uri: &str, body: Bytes) -> Result<Request<Bytes>, BoxError> {
    let mut request = Request::builder().method(method).uri(uri).body(body)?;
    *request.headers_mut() = like.headers.clone();
    request.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(request)
}

/// Returns the document of a successful response, or else the response.
async fn decode(response: Response<Body>) -> Result<Result<Value, Response<Body>>, BoxError> {
    if !response.status().is_success() {
        return Ok(Err(response));
    }
    Ok(Ok(serde_json::from_slice(&collect(response.into_body()).await?)?))
}

/// Reads a response with one object.
async fn collect(mut body: Body) -> Result<Bytes, BoxError> {
    let mut text = Vec::new();
    while let Some(frame) = body.frame().await {
        text.extend_from_slice(&frame?.into_data().unwrap_or_default());
        if text.len() > MAX_OBJECT {
            return Err("the response is too large for one object".into());
        }
    }
    Ok(text.into())
}

fn respond(status: StatusCode, body: &Value) -> Result<Response<Body>, BoxError> {
    Ok(Response::builder().status(status).body(full(body.to_string()))?)
}

#[json_object]
struct PatchMetadata {
    resource_version: Option<String>,
}

/// The `Status` of a refused request.
#[json_object]
struct Refusal {
    message: String,
}

/// A list of any kind.
#[json_object]
struct AnyList {
    api_version: Option<String>,
    kind: Option<String>,
    items: List<AnyObject>,
}

/// Returns the fields of a JSON object as text. Other values have none.
fn fields(text: &str) -> serde_json::Result<BTreeMap<String, Cow<'_, RawValue>>> {
    let fields: BTreeMap<String, &RawValue> =
        if text.starts_with('{') { serde_json::from_str(text)? } else { BTreeMap::new() };
    let mut borrowed = BTreeMap::new();
    borrowed.extend(fields.into_iter().map(|(name, value)| (name, Cow::Borrowed(value))));
    Ok(borrowed)
}

/// Applies a JSON merge patch (RFC 7386). Only the objects that it changes are parsed. Patches are those of the
/// controllers, which bounds their depth.
fn merge(object: &str, patch: &str) -> serde_json::Result<Box<RawValue>> {
    let mut merged = fields(object.trim_start())?;
    for (name, change) in fields(patch)? {
        let old = merged.remove(&name);
        match change.get() {
            "null" => None,
            nested if nested.starts_with('{') => {
                merged.insert(name, Cow::Owned(merge(old.as_deref().map_or("", RawValue::get), nested)?))
            }
            _ => merged.insert(name, change),
        };
    }
    to_raw_value(&merged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_split_into_collection_name_and_subresource() {
        let parts = |path| Target::parse(path).map(|target| (target.collection, target.name, target.subresource));
        assert_eq!(parts("/api/v1/namespaces/n/status"), Some(("/api/v1/namespaces".into(), "n", "status")));
        assert_eq!(parts("/api/v1/namespaces/n/pods"), Some(("/api/v1/namespaces/n/pods".into(), "", "")));
        let jobs = "/apis/batch/v1/namespaces/n/jobs";
        assert_eq!(parts("/apis/batch/v1/namespaces/n/jobs/j/status"), Some((jobs.into(), "j", "status")));
        assert_eq!((parts("/apis"), parts("/apis/batch/v1")), (None, None));
    }

    #[test]
    fn patches_merge_objects_and_replace_everything_else() {
        let object = json!({"a": {"b": 1, "c\"": [1], "d": 2}, "e": 3, "f": null, "g": [{"h": 4}]});
        let patch = json!({"a": {"b": null, "c\"": [2], "x": {"y": null, "z": 5}}, "e": {"k": 6}, "absent": null});
        let merged: Value =
            serde_json::from_str(merge(&object.to_string(), &patch.to_string()).unwrap().get()).unwrap();
        assert_eq!(
            merged,
            json!({"a": {"c\"": [2], "d": 2, "x": {"z": 5}}, "e": {"k": 6}, "f": null, "g": [{"h": 4}]})
        );
    }

    /// Records the methods of requests, and forbids patches with a message.
    struct WithoutPatch(Arc<dyn Transport>, Mutex<Vec<Method>>, &'static str);

    #[async_trait::async_trait]
    impl Transport for WithoutPatch {
        async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
            self.1.lock().push(request.method().clone());
            let is_brief = request.extensions().get::<kelson_wire::kube::BriefResponse>().is_some();
            assert!(!is_brief || request.method() != Method::PUT, "the result of an update is kept");
            match *request.method() {
                Method::PATCH => respond(StatusCode::FORBIDDEN, &json!({"message": self.2})),
                _ => self.0.call(request).await,
            }
        }
    }

    #[tokio::test]
    async fn an_update_reads_its_object_only_after_an_unseen_change() {
        use kelson_wire::kube::{Client, Gvr, ListParams};

        let store = Arc::new(kelson_wire::model::ModelStore::new());
        let gateway = kelson_kube::Gateway::start(store, kelson_kube::Config::without_controllers()).await.unwrap();
        let direct = gateway.transport(kelson_kube::User::new("admin", &["system:masters"]));
        let denial = r#"User "b" cannot patch resource "configmaps" in API group "" in the namespace "default""#;
        let recorded = Arc::new(WithoutPatch(direct.clone(), Mutex::default(), denial));
        let limited = LeastPrivilege::new(recorded.clone(), recorded.clone(), Arc::default());
        let admin = Client::new(direct, "a");
        let limited = Client::new(Arc::new(limited), "b");
        let gvr = &Gvr::CONFIG_MAPS;
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "m"}});
        admin.create::<Value>(gvr, "default", &map).await.unwrap();
        let set = async |client: &Client, key: &str| {
            let patch = json!({"data": {key: ""}});
            client.patch::<Value>(gvr, "default", "m", "", PatchKind::Merge, &patch).await
        };
        let methods = || std::mem::take(&mut *recorded.1.lock());
        set(&limited, "a").await.unwrap();
        assert_eq!(methods(), [Method::PATCH, Method::GET, Method::PUT]);
        let patch = json!({"data": {"b": ""}});
        limited.patch::<serde::de::IgnoredAny>(gvr, "default", "m", "", PatchKind::Merge, &patch).await.unwrap();
        assert_eq!(methods(), [Method::PUT]);
        set(&admin, "c").await.unwrap();
        let stored = set(&limited, "d").await.unwrap();
        assert_eq!(methods(), [Method::PUT, Method::GET, Method::PUT]);

        let resource_version = stored["metadata"]["resourceVersion"].as_str().unwrap().into();
        let params = ListParams { resource_version, ..ListParams::default() };
        let mut watch = limited.watch(gvr, "default", &params, &[("watch", "true")]).await.unwrap();
        set(&admin, "e").await.unwrap();
        let mut seen = Vec::new();
        while !seen.ends_with(b"\n") {
            seen.extend(watch.frame().await.unwrap().unwrap().into_data().unwrap());
        }
        let stored = set(&limited, "f").await.unwrap();
        assert_eq!((methods(), stored["data"].as_object().unwrap().len()), (vec![Method::GET, Method::PUT], 6));
        admin.delete(gvr, "default", "m", &json!({})).await.unwrap();
        assert!(set(&limited, "g").await.unwrap_err().is_not_found());

        let refusing = Arc::new(WithoutPatch(recorded.0.clone(), Mutex::default(), "a webhook says no"));
        let limited = LeastPrivilege::new(refusing.clone(), refusing.clone(), Arc::default());
        let refusal = set(&Client::new(Arc::new(limited), "b"), "h").await.unwrap_err();
        assert_eq!(refusal.to_string(), "a webhook says no");
        assert_eq!(*refusing.1.lock(), [Method::PATCH]);
    }
}

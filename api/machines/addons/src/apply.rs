//! Requests for objects of any kind, by their paths.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use http_body_util::BodyExt;
use kelson_objects::documents::ApiResourceList;
use kelson_objects::meta::{ObjectMeta, Status};
use kelson_objects::{Object, json_object};
use kelson_process::redact::without_values;
use kelson_wire::kube::{GroupVersion, Transport};
use kelson_wire::url::{Escaped, format_url};
use serde_json::{Value, json};

/// Longest response in bytes, and the longest time of a request.
const MAX_RESPONSE: usize = 64 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);

#[json_object]
pub struct AnyObject {
    api_version: Option<String>,
    kind: Option<String>,
    metadata: ObjectMeta,
}

/// Where an object is served.
pub struct Location {
    /// `GROUP/RESOURCE/NAMESPACE/NAME`: the same in all versions.
    pub key: String,
    pub path: String,
}

pub struct Applier {
    transport: Arc<dyn Transport>,
    /// The discovery document of each group version that was needed, by its path.
    resources: HashMap<String, ApiResourceList>,
}

impl Applier {
    pub fn new(transport: Arc<dyn Transport>) -> Applier {
        Applier { transport, resources: HashMap::new() }
    }

    /// An object without a namespace goes to `default`.
    ///
    /// # Errors
    /// It has no name, or its kind is not served.
    pub async fn locate(&mut self, object: &AnyObject) -> Result<Location> {
        let api = GroupVersion::parse(object.api_version().unwrap_or_default());
        let base = api.path();
        if !self.resources.contains_key(&base) {
            let document = self.get(&base).await?.unwrap_or_default();
            self.resources.insert(base.clone(), document.into());
        }

        let mut served = self.resources[&base].resources().iter();
        let Some(resource) = served.find(|one| Some(one.kind()) == object.kind() && !one.name().contains('/')) else {
            bail!("no matches for kind {} in version {}", json!(object.kind()), json!(object.api_version()));
        };
        let plural = resource.name();
        let is_namespaced = resource.namespaced();

        let name = object.metadata().name();
        ensure!(!name.is_empty(), "metadata.name must be set");
        let namespace = match object.metadata().namespace() {
            _ if !is_namespaced => "",
            "" => "default",
            namespace => namespace,
        };
        let scope = if is_namespaced { format_url!(base, "/namespaces/{}", namespace) } else { base.clone() };
        let path = format_url!(scope, "/{}/{}", plural, name);
        // An invalid name must not enter the inventory, from which it could never be pruned.
        kelson_wire::url::parse(&path)?;
        let key = format!("{}/{plural}/{}/{}", api.group, Escaped::Component(namespace), Escaped::Segment(name));
        Ok(Location { key, path })
    }

    /// `None` if there is nothing at the path.
    pub async fn get(&self, path: &str) -> Result<Option<Value>> {
        self.send(Method::GET, path, "application/json", String::new()).await
    }

    /// Applies an object on the server's side, and takes its fields from other managers.
    pub async fn apply(&self, path: &str, object: &Value) -> Result<()> {
        let path = format!("{path}?fieldManager=kelson-manifests&force=true&fieldValidation=Strict");
        self.send(Method::PATCH, &path, "application/apply-patch+yaml", object.to_string()).await.map(drop)
    }

    /// Deletes an object with its dependents, if it exists.
    pub async fn delete(&self, path: &str, uid: &str) -> Result<()> {
        let options = json!({"propagationPolicy": "Background", "preconditions": {"uid": uid}}).to_string();
        self.send(Method::DELETE, path, "application/json", options).await.map(drop)
    }

    async fn send(&self, method: Method, path: &str, media_type: &str, body: String) -> Result<Option<Value>> {
        let request = Request::builder().method(&method).uri(path).header(header::CONTENT_TYPE, media_type);
        let request = request.header(header::ACCEPT, "application/json").body(body.into())?;
        let (status, body) = tokio::time::timeout(TIMEOUT, self.call(request)).await??;
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        match status {
            _ if status.is_success() => Ok(Some(answer)),
            StatusCode::NOT_FOUND if method != Method::PATCH => Ok(None),
            _ if Status::of(&answer).message().is_empty() => bail!("{}", status.as_str()),
            _ => bail!("{}", without_values(Status::of(&answer).message())),
        }
    }

    async fn call(&self, request: Request<Bytes>) -> Result<(StatusCode, Vec<u8>)> {
        let (parts, mut body) = self.transport.call(request).await.map_err(anyhow::Error::from_boxed)?.into_parts();
        let mut bytes = Vec::new();
        while let Some(frame) = body.frame().await {
            bytes.extend_from_slice(&frame.map_err(anyhow::Error::from_boxed)?.into_data().unwrap_or_default());
            ensure!(bytes.len() <= MAX_RESPONSE, "the response is too long");
        }
        Ok((parts.status, bytes))
    }
}

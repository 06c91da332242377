//! Applies manifests on the server, and also accepts those that only `kubectl apply` on the client would.

use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use kelson_common::json_value::remove_nulls;
use kelson_kubectl::manifest::{self, Manifest};
use kelson_objects::Object;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_wire::kube::{Body, Transport};
use serde_json::{Value, json};

/// The metadata of an exported object that is only valid in its own cluster.
const EXPORTED: [&str; 3] = ["uid", "resourceVersion", "managedFields"];

/// Objects without a namespace get `namespace`.
pub(super) async fn apply(transport: Arc<dyn Transport>, manifests: &[Manifest], namespace: &str) -> Result<()> {
    let transport = Arc::new(CreatingTransport(transport));
    let prepare = |keeps_spec| Vec::from_iter(manifests.iter().map(|one| prepared(one, namespace, keeps_spec)));
    // The samples of kubebuilder begin with an empty `spec:`. Some schemas require a spec, and others fields in it.
    match manifest::apply(transport.clone(), &prepare(true)).await {
        Err(error) if manifests.iter().any(has_null_spec) => {
            manifest::apply(transport, &prepare(false)).await.or(Err(error))
        }
        result => result,
    }
}

fn has_null_spec(manifest: &Manifest) -> bool {
    manifest.object.get("spec").is_some_and(Value::is_null)
}

fn prepared(manifest: &Manifest, namespace: &str, keeps_spec: bool) -> Manifest {
    let mut object = manifest.object.clone();
    if let Some(spec) = object.get_mut("spec").filter(|spec| keeps_spec && spec.is_null()) {
        *spec = json!({});
    }
    remove_nulls(&mut object);
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.retain(|key, _| !EXPORTED.contains(&key.as_str()));
    }
    // The API server drops the namespace of a kind that has none.
    let metadata = PartialObjectMetadata::of_mut(&mut object).metadata_mut();
    if metadata.namespace().is_empty() {
        metadata.set_namespace(namespace);
    }
    Manifest { file: manifest.file.clone(), object }
}

/// Creates an object that a server-side apply cannot merge, such as a pod template with one variable twice.
struct CreatingTransport(Arc<dyn Transport>);

#[async_trait]
impl Transport for CreatingTransport {
    async fn call(&self, request: Request<Bytes>) -> Result<Response<Body>, Box<dyn std::error::Error + Send + Sync>> {
        let response = self.0.call(request.clone()).await?;
        if request.method() != Method::PATCH || response.status() != StatusCode::INTERNAL_SERVER_ERROR {
            return Ok(response);
        }
        let collection = request.uri().path().rsplit_once('/').map_or("", |(collection, _)| collection);
        let creation = Request::post(format!("{collection}?fieldManager=kubectl&fieldValidation=Strict"))
            .header(header::CONTENT_TYPE, "application/json")
            .body(request.body().clone())?;
        let created = self.0.call(creation).await?;
        Ok(if created.status().is_success() { created } else { response })
    }
}

//! Server-side apply of manifests of any kind, in their order.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use http::{Request, header};
use http_body_util::{BodyExt, Limited};
use kelson_objects::Object;
use kelson_objects::apiextensions::CustomResourceDefinition;
use kelson_objects::documents::{ApiResource, ApiResourceList, PartialObjectMetadata};
use kelson_objects::meta::Status;
use kelson_wire::kube::{Client, GroupVersion, Transport};
use kelson_wire::url::format_url;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::read::Manifest;

/// `kubectl` is the manager of `kubectl apply`, so that a later one takes the fields over without a conflict.
const QUERY: &str = "fieldManager=kubectl&force=true&fieldValidation=Strict";
/// Longest wait for what an earlier object brings about: the kind of a definition, the account of a namespace.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Longest response, in bytes.
const MAX_RESPONSE: usize = 16 << 20;

/// Applies objects. Those without a namespace go to `default`.
///
/// # Errors
/// The first object that the cluster refuses, with its file. Earlier objects stay.
pub async fn apply(transport: Arc<dyn Transport>, manifests: &[Manifest]) -> Result<()> {
    let client = Client::new(transport.clone(), "kelson");
    let mut applier = Applier { transport, client, resources: HashMap::new() };
    for (at, Manifest { file, object }) in manifests.iter().enumerate() {
        let object = PartialObjectMetadata::of(object);
        let kind = object.kind();
        let name = object.metadata().name();
        let is_defined = manifests[..at].iter().any(|earlier| defines(Object::of(&earlier.object), object));
        applier.apply(object, is_defined).await.with_context(|| format!("{}: {kind} {name}", file.display()))?;
    }
    Ok(())
}

/// Whether a pod was refused because its namespace is too new. In Kubernetes' API only the message shows that.
fn lacks_default_account(refusal: &str) -> bool {
    refusal.contains("error looking up service account") && refusal.contains("/default:")
}

struct Applier {
    transport: Arc<dyn Transport>,
    client: Client,
    /// The discovery document of each group version that was needed, by its path.
    resources: HashMap<String, ApiResourceList>,
}

impl Applier {
    /// `is_defined`: whether an earlier manifest is the definition of the object's kind.
    async fn apply(&mut self, object: &PartialObjectMetadata, is_defined: bool) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let transient = match self.path(object).await? {
                Some(path) => {
                    let Some(refusal) = self.send(&path, object).await? else { return Ok(()) };
                    ensure!(lacks_default_account(&refusal), refusal);
                    refusal
                }
                None => {
                    let kind = json!(object.kind());
                    let refusal = format!("no matches for kind {kind} in version {}", json!(object.api_version()));
                    ensure!(is_defined, "{refusal}; a CustomResourceDefinition must come before its objects");
                    refusal
                }
            };
            ensure!(Instant::now() <= deadline, transient);
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The path of an object; `None` if its kind is not served.
    async fn path(&mut self, object: &PartialObjectMetadata) -> Result<Option<String>> {
        let base = GroupVersion::parse(object.api_version()).path();
        if self.resource(&base, object).is_none() {
            match self.client.get_path(&base, &[]).await {
                Err(error) if error.is_not_found() => return Ok(None),
                document => self.resources.insert(base.clone(), document?),
            };
        }
        let Some(resource) = self.resource(&base, object) else { return Ok(None) };
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let name = given(object.metadata().name()).context("metadata.name must be set")?;
        let namespace = given(object.metadata().namespace()).unwrap_or("default".into());
        let scope = if resource.namespaced() { format_url!(base, "/namespaces/{}", namespace) } else { base.clone() };
        Ok(Some(format_url!(scope, "/{}/{}", resource.name(), name)))
    }

    fn resource(&self, base: &str, object: &PartialObjectMetadata) -> Option<&ApiResource> {
        let mut resources = self.resources.get(base)?.resources().iter();
        resources.find(|resource| resource.kind() == object.kind() && !resource.name().contains('/'))
    }

    /// Returns the message of a refusal.
    async fn send(&self, path: &str, object: &PartialObjectMetadata) -> Result<Option<String>> {
        let request = Request::patch(kelson_wire::url::parse(format!("{path}?{QUERY}"))?)
            .header(header::CONTENT_TYPE, "application/apply-patch+yaml")
            .header(header::ACCEPT, "application/json")
            .body(object.json().to_string().into())?;
        let response = self.transport.call(request).await.map_err(anyhow::Error::from_boxed)?;
        let status = response.status();
        let body = Limited::new(response.into_body(), MAX_RESPONSE).collect().await.map_err(|error| anyhow!(error))?;
        if status.is_success() {
            return Ok(None);
        }
        let refusal: Status = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
        Ok(Some(if refusal.message().is_empty() { status.to_string() } else { refusal.message().into() }))
    }
}

/// Whether `definition` is a CustomResourceDefinition that serves the kind and version of `object`.
fn defines(definition: &CustomResourceDefinition, object: &PartialObjectMetadata) -> bool {
    let spec = definition.spec();
    let mut served = spec.versions().iter().filter(|version| version.served());
    definition.kind() == "CustomResourceDefinition"
        && spec.names().kind() == object.kind()
        && served.any(|version| object.api_version() == format!("{}/{}", spec.group(), version.name()))
}

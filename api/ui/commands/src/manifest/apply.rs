//! Server-side apply of manifests of any kind, in their order.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use http::{Request, header};
use http_body_util::{BodyExt, Limited};
use kelson_wire::kube::{Client, Transport};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::read::Manifest;

/// `kubectl` is the manager of `kubectl apply`, so that a later one takes the fields over without a conflict.
const QUERY: &str = "fieldManager=kubectl&force=true&fieldValidation=Strict";
/// Longest wait for what an earlier object brings about: the kind of a definition, the account of a namespace.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Longest response, in bytes.
const MAX_RESPONSE: usize = 16 << 20;
/// Characters that are escaped in a segment of a path.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b':').remove(b'_');

/// Applies objects. Those without a namespace go to `default`.
///
/// # Errors
/// The first object that the cluster refuses, with its file. Earlier objects stay.
pub async fn apply(transport: Arc<dyn Transport>, manifests: &[Manifest]) -> Result<()> {
    let client = Client::new(transport.clone(), "kelson");
    let mut applier = Applier { transport, client, resources: HashMap::new() };
    for (at, Manifest { file, object }) in manifests.iter().enumerate() {
        let kind = text(&object["kind"]);
        let name = text(&object["metadata"]["name"]);
        let is_defined = manifests[..at].iter().any(|earlier| defines(&earlier.object, object));
        applier.apply(object, is_defined).await.with_context(|| format!("{}: {kind} {name}", file.display()))?;
    }
    Ok(())
}

struct Applier {
    transport: Arc<dyn Transport>,
    client: Client,
    /// The discovery document of each group version that was needed, by its path.
    resources: HashMap<String, Value>,
}

impl Applier {
    /// `is_defined`: whether an earlier manifest is the definition of the object's kind.
    async fn apply(&mut self, object: &Value, is_defined: bool) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let transient = match self.path(object).await? {
                Some(path) => match self.send(&path, object).await? {
                    None => return Ok(()),
                    Some(refusal)
                        if refusal.contains("error looking up service account") && refusal.contains("/default:") =>
                    {
                        refusal
                    }
                    Some(refusal) => bail!(refusal),
                },
                None => {
                    let refusal = format!("no matches for kind {} in version {}", object["kind"], object["apiVersion"]);
                    if !is_defined {
                        bail!("{refusal}; a CustomResourceDefinition must come before its objects");
                    }
                    refusal
                }
            };
            if Instant::now() > deadline {
                bail!(transient);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The path of an object; `None` if its kind is not served.
    async fn path(&mut self, object: &Value) -> Result<Option<String>> {
        let escaped = |text: &str| utf8_percent_encode(text, SEGMENT).to_string();
        let base = match text(&object["apiVersion"]).split_once('/') {
            Some((group, version)) => format!("/apis/{}/{}", escaped(group), escaped(version)),
            None => format!("/api/{}", escaped(text(&object["apiVersion"]))),
        };
        if self.resource(&base, object).is_none() {
            match self.client.get_path(&base, &[]).await {
                Err(error) if error.is_not_found() => return Ok(None),
                document => self.resources.insert(base.clone(), document?),
            };
        }
        let Some(resource) = self.resource(&base, object) else { return Ok(None) };
        let given = |field: &str| object["metadata"][field].as_str().filter(|text| !text.is_empty()).map(escaped);
        let name = given("name").context("metadata.name must be set")?;
        let scope = match resource["namespaced"].as_bool() {
            Some(true) => format!("/namespaces/{}", given("namespace").as_deref().unwrap_or("default")),
            _ => String::new(),
        };
        Ok(Some(format!("{base}{scope}/{}/{name}", text(&resource["name"]))))
    }

    fn resource(&self, base: &str, object: &Value) -> Option<&Value> {
        let mut resources = self.resources.get(base)?["resources"].as_array()?.iter();
        resources.find(|resource| resource["kind"] == object["kind"] && !text(&resource["name"]).contains('/'))
    }

    /// Returns the message of a refusal.
    async fn send(&self, path: &str, object: &Value) -> Result<Option<String>> {
        let request = Request::patch(format!("{path}?{QUERY}"))
            .header(header::CONTENT_TYPE, "application/apply-patch+yaml")
            .header(header::ACCEPT, "application/json")
            .body(object.to_string().into())?;
        let response = self.transport.call(request).await.map_err(anyhow::Error::from_boxed)?;
        let status = response.status();
        let body = Limited::new(response.into_body(), MAX_RESPONSE).collect().await.map_err(|error| anyhow!(error))?;
        if status.is_success() {
            return Ok(None);
        }
        let refusal: Value = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
        Ok(Some(refusal["message"].as_str().map_or_else(|| status.to_string(), String::from)))
    }
}

/// Whether `definition` is a CustomResourceDefinition that serves the kind and version of `object`.
fn defines(definition: &Value, object: &Value) -> bool {
    let spec = &definition["spec"];
    let serves = |version: &Value| {
        let name = format!("{}/{}", text(&spec["group"]), text(&version["name"]));
        version["served"] == true && object["apiVersion"] == name
    };
    definition["kind"] == "CustomResourceDefinition"
        && spec["names"]["kind"] == object["kind"]
        && spec["versions"].as_array().into_iter().flatten().any(serves)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

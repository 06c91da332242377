//! ImagePolicyWebhook: asks a webhook whether the images of a pod may run.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kelson_objects::core::Pod;
use kelson_objects::{List, Map, Object, json_object};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::config_file::ConfigDocument;
use crate::ttl_cache::{CacheKey, TtlCache};
use crate::webhook::{DEFAULT_TIMEOUT, Endpoint, HttpClient, Webhook};

const MAX_ANSWERS: usize = 1024;
const MAX_TTL_SECONDS: u64 = 1800;
const MAX_BACKOFF_MILLISECONDS: u64 = 300_000;
const ANNOTATION_PREFIX: &str = "imagepolicywebhook.image-policy.k8s.io/";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Settings {
    kube_config_file: String,
    #[serde(rename = "allowTTL")]
    allow_ttl: i64,
    #[serde(rename = "denyTTL")]
    deny_ttl: i64,
    retry_backoff: i64,
    default_allow: bool,
}

#[json_object]
struct ReviewSpec {
    annotations: Map<String>,
}

/// A container of any kind. One without an image is reviewed with null.
#[json_object]
struct ReviewedContainer {
    image: Value,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ReviewStatus {
    allowed: bool,
    reason: String,
    audit_annotations: BTreeMap<String, String>,
}

/// The outcome for a pod.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ImageVerdict {
    /// Why the pod is refused; `None` if it is admitted.
    pub refusal: Option<String>,
    /// For the audit log.
    pub annotations: Vec<(String, String)>,
}

pub struct ImagePolicy {
    webhook: Webhook,
    allow_ttl: Duration,
    deny_ttl: Duration,
    allows_on_failure: bool,
    answers: TtlCache<ReviewStatus>,
}

/// A setting for which 0 stands for the default, and -1 for zero.
fn bounded(name: &str, value: i64, default: u64, max: u64) -> Result<u64, String> {
    match value {
        0 => Ok(default),
        -1 => Ok(0),
        _ => (u64::try_from(value).ok().filter(|value| *value <= max))
            .ok_or_else(|| format!("{name}: valid value is between 1 and {max}, got {value}")),
    }
}

impl ImagePolicy {
    pub(super) fn new(document: &Value, http: Arc<dyn HttpClient>) -> Result<ImagePolicy, String> {
        let settings = Settings::deserialize(ConfigDocument::of(document).image_policy())
            .map_err(|error| format!("imagePolicy: {error}"))?;
        let backoff = bounded("retryBackoff", settings.retry_backoff, 500, MAX_BACKOFF_MILLISECONDS)?;
        let endpoint = Endpoint::from_kubeconfig(Path::new(&settings.kube_config_file))?;
        Ok(ImagePolicy {
            webhook: Webhook::new(http, endpoint, Duration::from_millis(backoff))?,
            allow_ttl: Duration::from_secs(bounded("allowTTL", settings.allow_ttl, 300, MAX_TTL_SECONDS)?),
            deny_ttl: Duration::from_secs(bounded("denyTTL", settings.deny_ttl, 30, MAX_TTL_SECONDS)?),
            allows_on_failure: settings.default_allow,
            answers: TtlCache::new(MAX_ANSWERS),
        })
    }

    /// Reviews the containers in these lists of a pod's spec.
    pub async fn review(&self, namespace: &str, pod: &Value, lists: &[&str]) -> ImageVerdict {
        let pod = Pod::of(pod);
        let containers = lists.iter().flat_map(|list| List::<ReviewedContainer>::of(&pod.spec().json()[list]));
        let containers: Vec<_> = containers.map(|container| json!({"image": container.image()})).collect();
        let mut spec = ReviewSpec::from(json!({"containers": containers, "namespace": namespace}));
        for (name, value) in pod.metadata().annotations().iter() {
            if name.contains(".image-policy.k8s.io/") {
                spec.annotations_mut().insert(name, value);
            }
        }

        let status = match self.ask(spec.into()).await {
            Ok(status) => status,
            Err(error) if self.allows_on_failure => {
                tracing::warn!(error, "a pod is admitted without the answer of the image policy webhook");
                let audit_annotations = [("failed-open".into(), "true".into())].into();
                ReviewStatus { allowed: true, reason: String::new(), audit_annotations }
            }
            Err(error) => return ImageVerdict { refusal: Some(error), annotations: Vec::new() },
        };
        let refusal = (!status.allowed).then(|| match status.reason.as_str() {
            "" => "one or more images rejected by webhook backend".into(),
            reason => format!("image policy webhook backend denied one or more images: {reason}"),
        });
        let annotations = status.audit_annotations.into_iter();
        let annotations = annotations.map(|(name, value)| (format!("{ANNOTATION_PREFIX}{name}"), value));
        ImageVerdict { refusal, annotations: annotations.collect() }
    }

    async fn ask(&self, spec: Value) -> Result<ReviewStatus, String> {
        let key = CacheKey::of(spec.to_string().as_bytes());
        if let Some(status) = self.answers.get(&key) {
            return Ok(status);
        }
        let review =
            json!({"kind": "ImageReview", "apiVersion": "imagepolicy.k8s.io/v1alpha1", "metadata": {}, "spec": spec});
        let status = self.webhook.review::<ReviewStatus>(&review, DEFAULT_TIMEOUT).await;
        let status = status.map_err(|failure| failure.message)?;
        self.answers.insert(key, status.clone(), if status.allowed { self.allow_ttl } else { self.deny_ttl });
        Ok(status)
    }
}

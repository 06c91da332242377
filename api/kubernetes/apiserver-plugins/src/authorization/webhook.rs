//! Asks a webhook whether a request is allowed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kelson_schema::cel::types::Type;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::config_file::aggregate;
use crate::expression::{ConfigExpression, Variable, record};
use crate::metrics::{Metric, Registry};
use crate::ttl_cache::{CacheKey, TtlCache};
use crate::webhook::{DEFAULT_BACKOFF, DEFAULT_TIMEOUT, Endpoint, HttpClient, Webhook, check_version};

const MAX_ANSWERS: usize = 8192;
const BY_RESULT: &[&str] = &["name", "result"];
const BY_TYPE: &[&str] = &["name", "type"];
static EVALUATIONS: Metric =
    Metric::counter("apiserver_authorization_webhook_evaluations_total", BY_RESULT, "Calls to a webhook.");
static FAILED_OPEN: Metric = Metric::counter(
    "apiserver_authorization_webhook_evaluations_fail_open_total",
    BY_RESULT,
    "Failed calls after which the next authorizer was asked.",
);
static DURATION: Metric = Metric::histogram(
    "apiserver_authorization_webhook_duration_seconds",
    BY_RESULT,
    &[0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0],
    "Time for a call to a webhook.",
);
static EXCLUSIONS: Metric = Metric::counter(
    "apiserver_authorization_match_condition_exclusions_total",
    BY_TYPE,
    "Requests that a match condition kept from a webhook.",
);
static CONDITION_ERRORS: Metric = Metric::counter(
    "apiserver_authorization_match_condition_evaluation_errors_total",
    BY_TYPE,
    "Requests for which a match condition failed.",
);
static CONDITION_DURATION: Metric = Metric::histogram(
    "apiserver_authorization_match_condition_evaluation_seconds",
    BY_TYPE,
    &[0.001, 0.005, 0.01, 0.025, 0.1, 0.2, 0.25],
    "Time for the match conditions of a webhook.",
);

/// A server that answers SubjectAccessReviews (`--authorization-webhook-*`).
#[derive(Clone, Debug)]
pub struct AuthorizationWebhookConfig {
    pub endpoint: Endpoint,
    /// `v1` or `v1beta1`.
    pub version: String,
    /// Times for which permissions and other answers are kept.
    pub authorized_ttl: Duration,
    pub unauthorized_ttl: Duration,
    pub timeout: Duration,
    /// Whether a failed call refuses the request. If not, the next authorizer is asked.
    pub denies_on_failure: bool,
}

impl AuthorizationWebhookConfig {
    /// Version `v1`, and the times that are kube-apiserver's defaults.
    pub fn new(endpoint: Endpoint) -> AuthorizationWebhookConfig {
        AuthorizationWebhookConfig {
            endpoint,
            version: "v1".into(),
            authorized_ttl: Duration::from_secs(300),
            unauthorized_ttl: Duration::from_secs(30),
            timeout: DEFAULT_TIMEOUT,
            denies_on_failure: false,
        }
    }
}

/// The answer of one or several authorizers. If it neither allows nor denies, the next one is asked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Verdict {
    pub allowed: bool,
    pub denied: bool,
    pub reason: String,
    /// What went wrong; empty if nothing did.
    #[serde(skip)]
    pub error: String,
}

pub struct WebhookAuthorizer {
    pub name: String,
    config: AuthorizationWebhookConfig,
    webhook: Webhook,
    pub(super) conditions: Vec<ConfigExpression>,
    answers: TtlCache<Verdict>,
    registry: Arc<Registry>,
}

/// What match conditions see: the spec of the review.
pub(super) fn request_variable() -> Variable {
    let requirement = record("SelectorRequirement", &["key", "operator"], &[("values", Type::String.list())]);
    let selector = |name| record(name, &["rawSelector"], &[("requirements", requirement.clone().list())]);
    let selectors = [
        ("fieldSelector", selector("FieldSelectorAttributes")),
        ("labelSelector", selector("LabelSelectorAttributes")),
    ];
    let names = ["namespace", "verb", "group", "version", "resource", "subresource", "name"];
    let others = [
        ("resourceAttributes", record("ResourceAttributes", &names, &selectors)),
        ("nonResourceAttributes", record("NonResourceAttributes", &["path", "verb"], &[])),
        ("groups", Type::String.list()),
        ("extra", Type::String.list().by_name()),
    ];
    Variable { name: "request", ty: record("SubjectAccessReviewSpec", &["user", "uid"], &others) }
}

impl WebhookAuthorizer {
    /// # Errors
    /// If the version or the endpoint cannot be used.
    pub fn new(
        name: &str,
        config: &AuthorizationWebhookConfig,
        http: Arc<dyn HttpClient>,
        registry: Arc<Registry>,
    ) -> Result<WebhookAuthorizer, String> {
        check_version("webhook authorizer", &config.version)?;
        let webhook = Webhook::new(http, config.endpoint.clone(), DEFAULT_BACKOFF)?;
        let answers = TtlCache::new(MAX_ANSWERS);
        let config = config.clone();
        Ok(WebhookAuthorizer { name: name.into(), config, webhook, conditions: Vec::new(), answers, registry })
    }

    /// `spec` is that of a SubjectAccessReview of `v1`, with its empty strings and lists.
    pub async fn authorize(&self, spec: &Value) -> Verdict {
        let outcome = match self.is_wanted(spec) {
            Ok(true) => self.ask(spec).await,
            Ok(false) => Ok(Verdict::default()),
            Err(why) => Err(why),
        };
        match outcome {
            Ok(Verdict { allowed: true, denied: true, reason, .. }) => {
                let error = "webhook subject access review returned both allow and deny response".into();
                Verdict { allowed: false, denied: true, reason, error }
            }
            Ok(verdict) => verdict,
            Err(error) => Verdict { denied: self.config.denies_on_failure, error, ..Verdict::default() },
        }
    }

    /// Whether all conditions hold. One that is false outweighs those that fail.
    fn is_wanted(&self, spec: &Value) -> Result<bool, String> {
        if self.conditions.is_empty() {
            return Ok(true);
        }
        let started = Instant::now();
        let labels = [self.name.as_str(), "Webhook"];
        let mut errors = Vec::new();
        let is_wanted = self.conditions.iter().all(|condition| {
            condition.holds(spec).map_err(|why| errors.push(format!("cel evaluation error: {why}"))).unwrap_or(true)
        });
        self.registry.observe(&CONDITION_DURATION, &labels, started.elapsed().as_secs_f64());
        for (metric, is_counted) in [(&EXCLUSIONS, !is_wanted), (&CONDITION_ERRORS, !errors.is_empty())] {
            if is_counted {
                self.registry.increment(metric, &labels);
            }
        }
        if is_wanted && !errors.is_empty() { Err(aggregate(&errors)) } else { Ok(is_wanted) }
    }

    async fn ask(&self, spec: &Value) -> Result<Verdict, String> {
        let key = CacheKey::of(spec.to_string().as_bytes());
        if let Some(verdict) = self.answers.get(&key) {
            return Ok(verdict);
        }
        let started = Instant::now();
        let outcome = self.webhook.review::<Verdict>(&self.review(spec.clone()), self.config.timeout).await;
        let result =
            outcome.as_ref().map_or_else(|why| if why.is_timeout() { "timeout" } else { "error" }, |_| "success");
        self.registry.increment(&EVALUATIONS, &[&self.name, result]);
        self.registry.observe(&DURATION, &[&self.name, result], started.elapsed().as_secs_f64());
        if outcome.is_err() && !self.config.denies_on_failure {
            self.registry.increment(&FAILED_OPEN, &[&self.name, result]);
        }
        let verdict = outcome.map_err(|failure| failure.message)?;
        let ttl = if verdict.allowed { self.config.authorized_ttl } else { self.config.unauthorized_ttl };
        self.answers.insert(key, verdict.clone(), ttl);
        Ok(verdict)
    }

    /// The document for the webhook, which has no empty fields.
    fn review(&self, mut spec: Value) -> Value {
        for part in ["/resourceAttributes", "/nonResourceAttributes", ""] {
            if let Some(Value::Object(fields)) = spec.pointer_mut(part) {
                fields.retain(|name, field| {
                    name.ends_with("Attributes") || (*field != "" && *field != json!([]) && *field != json!({}))
                });
            }
        }
        if let (Some(fields), "v1beta1") = (spec.as_object_mut(), self.config.version.as_str())
            && let Some(groups) = fields.remove("groups")
        {
            fields.insert("group".into(), groups);
        }
        let version = format!("authorization.k8s.io/{}", self.config.version);
        json!({"kind": "SubjectAccessReview", "apiVersion": version, "metadata": {}, "spec": spec, "status": {"allowed": false}})
    }
}

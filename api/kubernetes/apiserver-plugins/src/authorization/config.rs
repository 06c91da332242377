//! The file of `--authorization-config`: an AuthorizationConfiguration.

use std::collections::BTreeSet;
use std::path::Path as FilePath;
use std::sync::Arc;
use std::time::Duration;

use kelson_schema::validate::format::dns_subdomain;
use kelson_schema::validate::{Errors, Path};
use serde::Deserialize;

use super::webhook::{AuthorizationWebhookConfig, WebhookAuthorizer, request_variable};
use crate::config_file::{self, ACCESS_VERSIONS, duration};
use crate::expression::ConfigExpression;
use crate::metrics::Registry;
use crate::webhook::{DEFAULT_TIMEOUT, Endpoint, HttpClient};

const TYPES: [&str; 5] = ["AlwaysAllow", "AlwaysDeny", "Node", "RBAC", "Webhook"];
const MAX_CONDITIONS: usize = 64;

/// One authorizer of a file.
pub enum ConfiguredAuthorizer {
    /// The type of one that the API server has itself: `AlwaysAllow`, `AlwaysDeny`, `Node` or `RBAC`.
    BuiltIn(String),
    Webhook(Box<WebhookAuthorizer>),
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AuthorizationFile {
    authorizers: Vec<AuthorizerSpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AuthorizerSpec {
    r#type: String,
    name: String,
    webhook: Option<WebhookSpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct WebhookSpec {
    #[serde(rename = "authorizedTTL", deserialize_with = "duration")]
    authorized_ttl: Option<Duration>,
    #[serde(rename = "unauthorizedTTL", deserialize_with = "duration")]
    unauthorized_ttl: Option<Duration>,
    cache_authorized_requests: Option<bool>,
    cache_unauthorized_requests: Option<bool>,
    #[serde(deserialize_with = "duration")]
    timeout: Option<Duration>,
    subject_access_review_version: String,
    match_condition_subject_access_review_version: String,
    failure_policy: String,
    connection_info: ConnectionInfo,
    match_conditions: Vec<MatchCondition>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct ConnectionInfo {
    r#type: String,
    kube_config_file: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct MatchCondition {
    expression: String,
}

/// The authorizers of a file, in their order.
///
/// # Errors
/// The mistakes of the file and of the kubeconfigs that it names.
pub fn parse(
    text: &str,
    http: &Arc<dyn HttpClient>,
    registry: &Arc<Registry>,
) -> Result<Vec<ConfiguredAuthorizer>, String> {
    let file = config_file::decode::<AuthorizationFile>(text, "AuthorizationConfiguration", &ACCESS_VERSIONS);
    let specs = file.map_err(|why| format!("failed to load AuthorizationConfiguration from file: {why}"))?.authorizers;
    let mut errors = Errors::default();
    let root = Path::ROOT.field("authorizers");
    let mut authorizers = Vec::new();
    if specs.is_empty() {
        errors.required(&root, "at least one authorization mode must be defined");
    }
    for (at, AuthorizerSpec { r#type: kind, name, webhook }) in specs.iter().enumerate() {
        let path = root.index(at);
        require_one_of(kind, &TYPES, &path.field("type"), &mut errors);
        let problems = dns_subdomain(name);
        let expected = kind.to_lowercase();
        if name.is_empty() {
            errors.required(&path.field("name"), "");
        } else if specs[..at].iter().any(|earlier| earlier.name == *name) {
            errors.duplicate(&path.field("name"), name.as_str());
        } else if !problems.is_empty() {
            let why = format!("authorizer name is invalid: {}", problems.join(", "));
            errors.invalid(&path.field("name"), name.as_str(), why);
        } else if kind != "Webhook" && *name != expected && errors.0.is_empty() {
            return Err(format!("expected name {expected} for authorizer {kind} instead of {name}"));
        }
        match (kind == "Webhook", webhook) {
            (true, None) => errors.required(&path.field("webhook"), "required when type=Webhook"),
            (false, Some(_)) => {
                errors.invalid(&path.field("webhook"), "non-null", "may only be specified when type=Webhook")
            }
            (false, None) => authorizers.push(ConfiguredAuthorizer::BuiltIn(kind.clone())),
            (true, Some(spec)) => {
                let conditions = spec.conditions(&path, &mut errors);
                if let Some(config) = spec.config(&path, &mut errors) {
                    let mut webhook = WebhookAuthorizer::new(name, &config, http.clone(), registry.clone())?;
                    webhook.conditions = conditions;
                    authorizers.push(ConfiguredAuthorizer::Webhook(Box::new(webhook)));
                }
            }
        }
    }
    config_file::reject(&errors).map(|()| authorizers)
}

fn require_one_of(value: &str, supported: &[&str], path: &Path<'_>, errors: &mut Errors) {
    if value.is_empty() {
        errors.required(path, "");
    } else if !supported.contains(&value) {
        errors.not_supported(path, value, supported);
    }
}

impl WebhookSpec {
    /// `None` if the file has a mistake.
    fn config(&self, path: &Path<'_>, errors: &mut Errors) -> Option<AuthorizationWebhookConfig> {
        let timeout = self.timeout.unwrap_or_default();
        if timeout.is_zero() {
            errors.required(&path.field("timeout"), "");
        } else if timeout > DEFAULT_TIMEOUT {
            errors.invalid(&path.field("timeout"), format!("{timeout:?}"), "must be > 0s and <= 30s");
        }
        let version = &self.subject_access_review_version;
        require_one_of(version, &["v1", "v1beta1"], &path.field("subjectAccessReviewVersion"), errors);
        require_one_of(&self.failure_policy, &["NoOpinion", "Deny"], &path.field("failurePolicy"), errors);
        require_one_of(&self.connection_info.r#type, &["KubeConfigFile"], &path.field("connectionInfo.type"), errors);
        let file = &self.connection_info.kube_config_file;
        let field = path.field("connectionInfo.kubeConfigFile");
        let endpoint = match FilePath::new(file) {
            absolute if absolute.is_absolute() => Endpoint::from_kubeconfig(absolute),
            _ => Err("must be an absolute path".into()),
        };
        let endpoint = endpoint.map_err(|why| errors.invalid(&field, file.as_str(), why)).ok()?;
        let defaults = AuthorizationWebhookConfig::new(endpoint);
        let ttl = |given: Option<Duration>, is_cached: Option<bool>, default| match is_cached {
            Some(false) => Duration::ZERO,
            _ => given.filter(|ttl| !ttl.is_zero()).unwrap_or(default),
        };
        errors.0.is_empty().then(|| AuthorizationWebhookConfig {
            version: version.clone(),
            authorized_ttl: ttl(self.authorized_ttl, self.cache_authorized_requests, defaults.authorized_ttl),
            unauthorized_ttl: ttl(self.unauthorized_ttl, self.cache_unauthorized_requests, defaults.unauthorized_ttl),
            timeout,
            denies_on_failure: self.failure_policy == "Deny",
            endpoint: defaults.endpoint,
        })
    }

    fn conditions(&self, path: &Path<'_>, errors: &mut Errors) -> Vec<ConfigExpression> {
        let field = path.field("matchConditionSubjectAccessReviewVersion");
        match self.match_condition_subject_access_review_version.as_str() {
            "" if self.match_conditions.is_empty() => {}
            "" => errors.required(&field, "required if match conditions are specified"),
            version => require_one_of(version, &["v1"], &field, errors),
        }
        let path = path.field("matchConditions");
        let variable = request_variable();
        let mut seen = BTreeSet::new();
        if self.match_conditions.len() > MAX_CONDITIONS {
            errors.too_many(&path, self.match_conditions.len(), MAX_CONDITIONS);
        }
        let mut conditions = Vec::new();
        for (at, MatchCondition { expression }) in self.match_conditions.iter().enumerate().take(MAX_CONDITIONS) {
            let path = path.index(at);
            let path = path.field("expression");
            if expression.trim().is_empty() {
                errors.required(&path, "");
            } else if seen.insert(expression) {
                conditions.extend(variable.compile_condition(expression, &path, errors));
            } else {
                errors.duplicate(&path, expression.as_str());
            }
        }
        conditions
    }
}

//! The authorizers of a server in their order. The first one that allows or denies a request decides.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelson_generic::authorization::{self, ConfiguredAuthorizer, Verdict, WebhookAuthorizer};
use kelson_generic::config_file::{Reload, ReloadError, ReloadMetrics, aggregate};
use kelson_generic::metrics::{Metric, Registry};
use kelson_generic::webhook::HttpClient;
use kelson_tree::{Value, json};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;

use super::abac::Abac;
use super::authorizer::{AlwaysAllow, AlwaysDeny};
use super::node::NodeAuthorizer;
use super::rbac::Rbac;
use super::user::MASTERS;
use super::{Attributes, AuthorizationMode, Authorizer, Decision};
use crate::cluster::ClusterState;
use crate::request::selector::label_requirements;

/// Threads that may wait for webhooks at a time. The runtime has 512 to spare.
const MAX_BLOCKED: usize = 128;

static DECISIONS: Metric = Metric::counter(
    "apiserver_authorization_decisions_total",
    &["decision", "name", "type"],
    "Requests that an authorizer allowed or denied.",
);

/// An authorizer that decides from memory. It allows a request, or leaves it to the next one.
struct LocalAuthorizer {
    mode: AuthorizationMode,
    authorizer: Arc<dyn Authorizer>,
    allowed: AtomicU64,
}

enum Link {
    Local(Arc<LocalAuthorizer>),
    Webhook(Box<WebhookAuthorizer>),
}

impl Link {
    fn name(&self) -> String {
        match self {
            Link::Local(local) => local.mode.name().to_lowercase(),
            Link::Webhook(webhook) => webhook.name.clone(),
        }
    }
}

/// Members of `system:masters` may do everything.
pub struct AuthorizerChain {
    /// Empty without the mode ABAC.
    pub abac: Arc<Abac>,
    links: ArcSwap<Vec<Link>>,
    /// Those of the start. A new configuration must have the same ones.
    local: Vec<Arc<LocalAuthorizer>>,
    http: Arc<dyn HttpClient>,
    registry: Arc<Registry>,
    runtime: Handle,
    blocked: Semaphore,
    /// From Kubernetes 1.37, the reason of an authorizer without an opinion begins with its name.
    names_authorizers: bool,
}

impl AuthorizerChain {
    /// # Errors
    /// The mistakes of the configuration.
    pub fn new(cluster: &ClusterState, rbac: &Arc<Rbac>) -> Result<AuthorizerChain, String> {
        let config = &cluster.config;
        let registry = cluster.registry.clone();
        let http: Arc<dyn HttpClient> = cluster.outbound.clone();
        let of_mode = |mode: &AuthorizationMode| match (mode, &config.authorization_webhook) {
            (AuthorizationMode::Webhook, Some(webhook)) => {
                let webhook = WebhookAuthorizer::new("default", webhook, http.clone(), registry.clone())?;
                Ok(ConfiguredAuthorizer::Webhook(Box::new(webhook)))
            }
            (AuthorizationMode::Webhook, None) => {
                Err("authorization-mode Webhook's authorization config file not passed".to_string())
            }
            _ => Ok(ConfiguredAuthorizer::BuiltIn(mode.name().into())),
        };
        if config.authorization_webhook.is_some()
            && (config.authorization_file.is_some()
                || !config.authorization_modes.contains(&AuthorizationMode::Webhook))
        {
            return Err("cannot specify --authorization-webhook-config-file without mode Webhook".into());
        }
        let configured = match &config.authorization_file {
            Some(file) => authorization::parse(&file.text, &http, &registry)?,
            None => config.authorization_modes.iter().map(of_mode).collect::<Result<_, _>>()?,
        };
        let has_abac = configured.iter().any(|one| is_mode(one, AuthorizationMode::Abac));
        let abac = Arc::new(match (&config.authorization_policy, has_abac) {
            (Some(policy), true) => Abac::parse(policy)?,
            (Some(_), false) => return Err("cannot specify --authorization-policy-file without mode ABAC".into()),
            (None, true) => return Err("authorization-mode ABAC's authorization policy file not passed".into()),
            (None, false) => Abac::default(),
        });
        let mut local = Vec::new();
        for mode in AuthorizationMode::ALL.into_iter().filter(|mode| configured.iter().any(|one| is_mode(one, *mode))) {
            let authorizer: Arc<dyn Authorizer> = match mode {
                AuthorizationMode::AlwaysAllow => Arc::new(AlwaysAllow),
                AuthorizationMode::Node => Arc::new(
                    NodeAuthorizer::new(&cluster.catalog.load(), &cluster.config.features)
                        .ok_or("nodes and pods are not served")?,
                ),
                AuthorizationMode::Abac => abac.clone(),
                AuthorizationMode::Rbac => rbac.clone(),
                AuthorizationMode::AlwaysDeny | AuthorizationMode::Webhook => Arc::new(AlwaysDeny),
            };
            local.push(Arc::new(LocalAuthorizer { mode, authorizer, allowed: AtomicU64::new(0) }));
        }
        let runtime = Handle::current();
        let blocked = Semaphore::new(MAX_BLOCKED);
        let links = ArcSwap::default();
        let names_authorizers = config.features.emulated_minor() >= 37;
        let chain = AuthorizerChain { abac, links, local, http, registry, runtime, blocked, names_authorizers };
        chain.install(configured).map(|()| chain)
    }

    fn install(&self, configured: Vec<ConfiguredAuthorizer>) -> Result<(), String> {
        if let Some(missing) = self.local.iter().find(|local| !configured.iter().any(|one| is_mode(one, local.mode))) {
            return Err(format!("missing required types: [{}]", missing.mode.name()));
        }
        let link = |one| match one {
            ConfiguredAuthorizer::Webhook(webhook) => Ok(Link::Webhook(webhook)),
            ConfiguredAuthorizer::BuiltIn(name) => match self.local.iter().find(|local| local.mode.name() == name) {
                Some(local) => Ok(Link::Local(local.clone())),
                None => Err(format!(
                    "authorizer type {name} is not allowed if it was not enabled at initial server startup"
                )),
            },
        };
        self.links.store(Arc::new(configured.into_iter().map(link).collect::<Result<_, _>>()?));
        Ok(())
    }

    /// The kinds of the authorizers, in their order.
    pub fn modes(&self) -> Vec<AuthorizationMode> {
        let mode = |link: &Link| if let Link::Local(local) = link { local.mode } else { AuthorizationMode::Webhook };
        self.links.load().iter().map(mode).collect()
    }

    /// Whether a decision may need a call to another server.
    pub fn has_webhook(&self) -> bool {
        self.links.load().iter().any(|link| matches!(link, Link::Webhook(_)))
    }

    /// Asks the authorizers. The reason for a permission is looked up only if it `is_explained`.
    pub async fn evaluate(&self, attributes: &Attributes<'_>, is_explained: bool) -> Verdict {
        if attributes.user.is_in(MASTERS) {
            return Verdict { allowed: true, ..Verdict::default() };
        }
        let links = self.links.load();
        let mut reasons = Vec::new();
        let mut errors = Vec::new();
        for link in links.iter() {
            let verdict = match link {
                Link::Local(local) => local.evaluate(attributes, is_explained),
                Link::Webhook(webhook) => Box::pin(self.ask(webhook, attributes)).await,
            };
            if verdict.allowed || verdict.denied {
                return verdict;
            }
            let reason = verdict.reason;
            if !reason.is_empty() {
                reasons.push(if self.names_authorizers { format!("{}: {reason}", link.name()) } else { reason });
            }
            errors.extend(Some(verdict.error).filter(|error| !error.is_empty()));
        }
        let error = if errors.is_empty() { String::new() } else { aggregate(&errors) };
        Verdict { reason: reasons.join("\n"), error, ..Verdict::default() }
    }

    /// For further checks within a request, also from CEL. If a webhook has to be called, another thread takes over
    /// the tasks of this one meanwhile. Where that is not possible, the verdict is an error.
    pub fn evaluate_blocking(&self, attributes: &Attributes<'_>) -> Verdict {
        let _runtime = self.has_webhook().then(|| self.runtime.enter());
        let mut evaluation = pin!(self.evaluate(attributes, false));
        let verdict = evaluation.as_mut().now_or_never().or_else(|| {
            let _thread = self.blocked.try_acquire().ok()?;
            let can_block = self.runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
            can_block.then(|| tokio::task::block_in_place(|| self.runtime.block_on(evaluation)))
        });
        let error = "no thread is free to wait for the authorization webhook";
        verdict.unwrap_or_else(|| Verdict { error: error.into(), ..Verdict::default() })
    }

    async fn ask(&self, webhook: &WebhookAuthorizer, attributes: &Attributes<'_>) -> Verdict {
        let verdict = webhook.authorize(&review_spec(attributes).into()).await;
        if verdict.allowed || verdict.denied {
            let decision = if verdict.allowed { "allowed" } else { "denied" };
            self.registry.increment(&DECISIONS, &[decision, &webhook.name, "Webhook"]);
        }
        verdict
    }

    /// Brings the series of the local authorizers up to date.
    pub fn update_metrics(&self) {
        for local in &self.local {
            let kind = local.mode.name();
            let allowed = local.allowed.load(Ordering::Relaxed);
            if allowed > 0 {
                self.registry.set(&DECISIONS, &["allowed", &kind.to_lowercase(), kind], allowed as f64);
            }
        }
    }
}

fn is_mode(configured: &ConfiguredAuthorizer, mode: AuthorizationMode) -> bool {
    matches!(configured, ConfiguredAuthorizer::BuiltIn(name) if name == mode.name())
}

impl LocalAuthorizer {
    fn evaluate(&self, attributes: &Attributes<'_>, is_explained: bool) -> Verdict {
        if let Decision::Deny(reason) = self.authorizer.authorize(attributes) {
            return Verdict { reason, ..Verdict::default() };
        }
        self.allowed.fetch_add(1, Ordering::Relaxed);
        let reason = if is_explained { self.authorizer.reason(attributes) } else { String::new() };
        Verdict { allowed: true, reason, ..Verdict::default() }
    }
}

impl Authorizer for AuthorizerChain {
    fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        decision(self.evaluate_blocking(attributes))
    }

    fn decide<'a>(&'a self, attributes: &'a Attributes<'a>) -> BoxFuture<'a, Decision> {
        Box::pin(self.evaluate(attributes, false).map(decision))
    }
}

fn decision(verdict: Verdict) -> Decision {
    if verdict.allowed {
        return Decision::Allow;
    }
    Decision::Deny(if verdict.error.is_empty() { verdict.reason } else { verdict.error })
}

#[async_trait::async_trait]
impl Reload for AuthorizerChain {
    fn metrics(&self) -> &'static ReloadMetrics {
        &authorization::RELOADS
    }

    async fn reload(&self, text: &str) -> Result<(), ReloadError> {
        let configured = authorization::parse(text, &self.http, &self.registry);
        configured.and_then(|configured| self.install(configured)).map_err(ReloadError::Invalid)
    }
}

/// The spec of the SubjectAccessReview for a request.
fn review_spec(attributes: &Attributes<'_>) -> Value {
    let Attributes { user, verb, path, resource } = *attributes;
    let mut spec = json!({"user": user.name, "uid": user.uid, "groups": user.groups, "extra": user.extra});
    let Some(asked) = resource else {
        spec["nonResourceAttributes"] = json!({"path": path, "verb": verb});
        return spec;
    };
    spec["resourceAttributes"] = json!({
        "namespace": asked.namespace, "verb": verb, "group": asked.group, "version": asked.version,
        "resource": asked.resource, "subresource": asked.subresource, "name": asked.name,
    });
    let fields = asked.field_selector.iter().map(
        |one| json!({"key": one.field, "operator": if one.is_equal { "In" } else { "NotIn" }, "values": [one.value]}),
    );
    for (name, all) in
        [("fieldSelector", fields.collect()), ("labelSelector", label_requirements(asked.label_selector))]
    {
        if !all.is_empty() {
            spec["resourceAttributes"][name] = json!({"requirements": all});
        }
    }
    spec
}

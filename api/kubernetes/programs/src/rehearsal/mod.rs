//! Runs the API server and the controllers on a copy of a cluster's data, and records what they delete or restart.
//!
//! The copy stays in memory. The API server opens no network connection: it uses only the Unix sockets of a KMS plugin
//! and of an external token signer, without which it cannot read the data or start.

mod recorder;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http::{Request, Response, header};
use kelson_controllers::{ControllerName, Credentials};
use kelson_generic::egress::Routing;
use kelson_kube::{AuthorizationMode, Gateway, User};
use kelson_objects::Object;
use kelson_objects::apiextensions::CustomResourceDefinition;
use kelson_objects::apiregistration::APIService;
use kelson_objects::documents::PartialObjectMetadataList;
use kelson_wire::kube::{ApiError, Body, BoxError, Client, Gvr, PatchKind, Transport};
use kelson_wire::model::ModelStore;
use kelson_wire::store::Store;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use self::recorder::{ADMINISTRATOR, Recorder};
pub use self::recorder::{Action, Effect};
use crate::apiserver::trial;
use crate::standalone::trial::controller_settings;

/// Beginnings of the flags that concern only real clients or other servers.
const OMITTED_FLAGS: [&str; 6] =
    ["--admission-control-config", "--audit-", "--authentication-", "--authorization-", "--egress-", "--oidc-"];
/// Admission plugins that call other servers, or cannot start without their configuration.
const OMITTED_PLUGINS: [&str; 4] =
    ["EventRateLimit", "ImagePolicyWebhook", "MutatingAdmissionWebhook", "ValidatingAdmissionWebhook"];
const WEBHOOK_CONFIGURATIONS: [&str; 2] = [
    "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations",
    "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
];
const PAGE_SIZE: &str = "200";
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The controllers have finished after so many polls without new work.
const QUIET_POLLS: usize = 15;
/// No kubelet reports to the copy, so its nodes must keep their conditions without heartbeats.
const NODE_GRACE_PERIOD: Duration = Duration::from_secs(24 * 3600);

/// An API server on a copy of the data.
pub struct Rehearsal {
    /// An administrator's client. Its requests are not recorded.
    pub client: Client,
    gateway: Gateway,
    recorder: Arc<Recorder>,
}

/// The names of the objects whose servers are not called.
#[derive(Default)]
#[non_exhaustive]
pub struct Extensions {
    pub webhook_configurations: Vec<String>,
    pub api_services: Vec<String>,
    /// CustomResourceDefinitions with a conversion webhook.
    pub converted_resources: Vec<String>,
}

/// What the controllers have done.
#[non_exhaustive]
pub struct Outcome {
    pub actions: Vec<Action>,
    /// False if they were still busy at the end, or did too much to record.
    pub is_complete: bool,
}

impl Rehearsal {
    /// Starts on the keys and values of a store. `arguments` are kube-apiserver's, in the form `--name=value`.
    #[inline(never)]
    pub fn start(mut arguments: Vec<String>, data: Vec<(Bytes, Bytes)>) -> LocalBoxFuture<'static, Result<Rehearsal>> {
        Box::pin(async move {
            arguments.retain(|word| !OMITTED_FLAGS.iter().any(|flag| word.starts_with(flag)));
            let mut config = trial::config(&trial::parse(&arguments)?)?;
            config.authorization_modes = vec![AuthorizationMode::Rbac];
            config.priority_and_fairness = false;
            config.enabled_admission_plugins.retain(|plugin| !OMITTED_PLUGINS.contains(&plugin.as_str()));
            config.disabled_admission_plugins.extend(OMITTED_PLUGINS.map(String::from));

            let store = ModelStore::new();
            for (key, value) in data {
                store.put(key, value, 0, 0).await?;
            }
            let recorder = Arc::new(Recorder::default());
            let starting = Gateway::start_with(Arc::new(store), config, Some(recorder.clone()));
            let gateway = Routing::Isolated.scope(starting).await?;
            let client = Client::new(gateway.transport(User::new(ADMINISTRATOR, &["system:masters"])), "rehearsal");
            Ok(Rehearsal { client, gateway, recorder })
        })
    }

    /// Removes aggregated APIs and conversion webhooks from the copy, because the controllers would wait for them.
    /// The metadata of custom resources needs no conversion.
    pub async fn detach_extensions(&self) -> Result<Extensions> {
        let client = &self.client;
        let mut found = Extensions::default();
        for path in WEBHOOK_CONFIGURATIONS {
            found.webhook_configurations.extend(names_where(client, path, &|_| true).await?);
        }
        let is_remote = |object: &Value| APIService::of(object).spec().service().is_present();
        found.api_services = names_where(client, &Gvr::API_SERVICES.path("", "", ""), &is_remote).await?;
        let definitions = &Gvr::CUSTOM_RESOURCE_DEFINITIONS;
        let is_converted =
            |object: &Value| CustomResourceDefinition::of(object).spec().conversion().strategy() == "Webhook";
        found.converted_resources = names_where(client, &definitions.path("", "", ""), &is_converted).await?;

        // If an admission policy refuses a change, the controllers treat that server as one that is down.
        for name in &found.api_services {
            let _ = client.delete(&Gvr::API_SERVICES, "", name, &json!({})).await;
        }
        let patch = json!({"spec": {"conversion": {"strategy": "None", "webhook": null}}});
        for name in &found.converted_resources {
            let _ = client.patch_as(&definitions.path("", name, ""), "rehearsal", PatchKind::Merge, &patch).await;
        }
        Ok(found)
    }

    /// Runs the controllers until they are idle, or for `timeout`. `arguments` are kube-controller-manager's.
    #[inline(never)]
    pub fn run_controllers(&self, arguments: Vec<String>, timeout: Duration) -> LocalBoxFuture<'_, Result<Outcome>> {
        Box::pin(async move {
            let (mut config, features, uses_accounts) = controller_settings(&arguments)?;
            config.node_monitor_grace_period = NODE_GRACE_PERIOD;
            config.node_startup_grace_period = NODE_GRACE_PERIOD;
            config.node_monitor_period = POLL_INTERVAL;
            config.pod_gc_period = POLL_INTERVAL;
            config.pod_gc_quarantine = Some(POLL_INTERVAL);
            let collector = ControllerName::find("garbage-collector-controller");
            let has_collector = collector.is_some_and(|collector| collector.is_selected(&config.controllers));

            let transport: Arc<dyn Transport> =
                Arc::new(ControllerTransport { gateway: self.gateway.clone(), uses_accounts });
            let credentials = Credentials { manager: transport.clone(), anonymous: Some(transport) };
            let stop = CancellationToken::new();
            let _stop_at_end = stop.clone().drop_guard();
            let is_idle = tokio::select! {
                ended = kelson_controllers::run_as_with(credentials, config, features, stop) => {
                    ended?;
                    bail!("the controllers have stopped");
                }
                idle = tokio::time::timeout(timeout, self.wait_until_idle(has_collector)) => idle.is_ok(),
            };
            let (actions, has_all) = self.recorder.take_actions();
            Ok(Outcome { actions, is_complete: is_idle && has_all })
        })
    }

    async fn wait_until_idle(&self, has_collector: bool) {
        let mut quiet_polls = 0;
        while quiet_polls < QUIET_POLLS {
            tokio::time::sleep(POLL_INTERVAL).await;
            let metrics = kelson_controllers::metrics();
            let depths: Vec<&str> = metrics.lines().filter(|line| line.starts_with("workqueue_depth{")).collect();
            // The garbage collector starts last, when all caches are complete.
            let has_started = depths.iter().any(|line| !has_collector || line.contains("garbage_collector"));
            if self.recorder.take_progress() || !has_started {
                quiet_polls = 0;
            } else if depths.iter().all(|line| line.ends_with(" 0")) {
                quiet_polls += 1;
            }
        }
    }
}

/// Reads a whole collection in pages, and returns the names of the objects that match.
pub async fn names_where(
    client: &Client,
    path: &str,
    matches: &dyn Fn(&Value) -> bool,
) -> Result<Vec<String>, ApiError> {
    let mut names = Vec::new();
    let mut token = String::new();
    loop {
        let page: PartialObjectMetadataList =
            client.get_path(path, &[("limit", PAGE_SIZE), ("continue", token.as_str())]).await?;
        let matching = page.items().iter().filter(|item| matches(item.json()));
        names.extend(matching.map(|item| item.metadata().name().to_owned()));
        token = page.metadata().r#continue().to_owned();
        if token.is_empty() {
            return Ok(names);
        }
    }
}

/// Calls the API server with the permissions that each controller has in the cluster. A token is the name of its
/// service account, as the [`Recorder`] issues it.
struct ControllerTransport {
    gateway: Gateway,
    /// Without `--use-service-account-credentials`, the manager's own user has all permissions that they need.
    uses_accounts: bool,
}

#[async_trait::async_trait]
impl Transport for ControllerTransport {
    async fn call(&self, mut request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        let authorization = request.headers_mut().remove(header::AUTHORIZATION);
        let name = match authorization.as_ref().and_then(|value| value.to_str().ok()?.strip_prefix("Bearer ")) {
            Some(account) => format!("system:serviceaccount:kube-system:{account}"),
            None => "system:kube-controller-manager".to_owned(),
        };
        let mut groups = vec!["system:authenticated"];
        if authorization.is_some() {
            groups.extend(["system:serviceaccounts", "system:serviceaccounts:kube-system"]);
        }
        if !self.uses_accounts {
            groups.push("system:masters");
        }
        let user = User::new(&name, &groups);
        Ok(self.gateway.handle(&user, request).await)
    }
}

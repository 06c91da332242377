//! Explains the scheduling of one pod, based on the current state of the API.

use futures_util::future::BoxFuture;
use kelson_common::sort;
use kelson_sched::Pod;
use kelson_wire::kube::{ApiError, Client, Delta, Gvr, Keyed, ListParams};
use serde::Serialize;
use serde_json::value::RawValue;
use std::sync::Arc;

use crate::features::Features;
use crate::grouper::lineage::WAITING_FOR_WORKLOAD;
use crate::kinds::{POD_GROUPS, QUEUED_GROUPS, TOPOLOGIES};
use crate::model::Model;
use crate::settings::Settings;
use crate::view::{OwnerKind, PodView};

/// Objects per page of a list request.
const PAGE: usize = 500;

/// Scheduling result of a pod on all nodes.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Explanation {
    pub namespace: String,
    pub name: String,
    pub scheduler_name: String,
    /// Node that the pod is bound to. The results are those for a new pod with the same spec, without this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Reason why the pod is not scheduled on any node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held: Option<String>,
    /// Message of the `PodScheduled` condition if no node is feasible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Feasible nodes by descending score, then the others by name.
    pub nodes: Vec<NodeVerdict>,
}

/// Result of one node.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeVerdict {
    pub node: String,
    /// First filter that rejects the node. `None` if the node is feasible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejected: Option<Rejection>,
    /// Scores of the enabled plugins. Empty if the node is rejected.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scores: Vec<Score>,
    /// Weighted sum of the scores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<i64>,
}

/// Filter that rejects a node, and its reasons.
#[derive(Debug, Serialize)]
pub struct Rejection {
    pub filter: String,
    pub reasons: Vec<String>,
}

/// Score of one plugin.
#[derive(Debug, Serialize)]
pub struct Score {
    pub plugin: &'static str,
    /// Score from 0 to 100.
    pub score: i64,
    pub weight: i64,
}

/// Explains the scheduling of a pod.
///
/// # Errors
/// Returns the error of the API server. The code is 404 if the pod does not exist.
pub async fn explain(client: &Client, namespace: &str, name: &str) -> Result<Explanation, ApiError> {
    explain_with(client, Features::default(), namespace, name).await
}

/// Like [`explain`], for another version of Kubernetes or other feature gates.
#[inline(never)]
pub fn explain_with<'a>(
    client: &'a Client,
    features: Features,
    namespace: &'a str,
    name: &'a str,
) -> BoxFuture<'a, Result<Explanation, ApiError>> {
    Box::pin(
        async move { explain_configured(client, &Settings::default().with_features(features), namespace, name).await },
    )
}

/// Like [`explain`], for a scheduler with other profiles or features.
#[inline(never)]
pub fn explain_configured<'a>(
    client: &'a Client,
    settings: &'a Settings,
    namespace: &'a str,
    name: &'a str,
) -> BoxFuture<'a, Result<Explanation, ApiError>> {
    Box::pin(async move {
        let pod: PodView = client.get(&Gvr::PODS, namespace, name).await?;
        let mut model = load_model(client, settings, &pod.meta().uid).await?;
        let mut explanation = model.explain(&pod);
        if explanation.held.is_none() && pod.node_name.is_empty() {
            let pod = Arc::new(pod);
            model.pod_changed(&Delta { old: None, new: Some(pod.clone()) }, 0);
            explanation.held = model.why_pod_waits(&pod);
        }
        Ok(explanation)
    })
}

/// Reads the cluster, except for the pod with the uid `omitted`.
pub(crate) async fn load_model(client: &Client, settings: &Settings, omitted: &str) -> Result<Model, ApiError> {
    let mut model = Model::configured(settings, settings.new_metrics());
    let no = 0;
    all(client, &Gvr::DISRUPTION_BUDGETS).await?.iter().for_each(|delta| model.budget_changed(delta));
    all(client, &Gvr::SERVICES).await?.iter().for_each(|delta| model.default_spread.service_changed(delta));
    for delta in all(client, &Gvr::REPLICATION_CONTROLLERS).await? {
        model.default_spread.pairs_owner_changed(OwnerKind::ReplicationController, &delta);
    }
    for (kind, gvr) in [(OwnerKind::ReplicaSet, Gvr::REPLICA_SETS), (OwnerKind::StatefulSet, Gvr::STATEFUL_SETS)] {
        all(client, &gvr).await?.iter().for_each(|delta| model.default_spread.selector_owner_changed(kind, delta));
    }
    all(client, &Gvr::NODES).await?.iter().for_each(|delta| model.node_changed(delta, no));
    model.load_filter_inputs(client).await?;
    let has_queues = model.queues.is_enabled;
    for (gvr, is_used) in
        [(POD_GROUPS, true), (Gvr::POD_GROUPS, settings.features.has_workloads()), (QUEUED_GROUPS, has_queues)]
    {
        if is_used {
            readable(client, &gvr).await?.iter().for_each(|delta| model.group_changed(delta, no));
        }
    }
    if settings.extensions.profiles.iter().any(|profile| profile.topology_levels.is_some()) {
        readable(client, &TOPOLOGIES).await?.iter().for_each(|delta| model.topology_changed(delta, no));
    }
    if has_queues {
        readable(client, &Gvr::JOBS).await?.iter().for_each(|delta| model.job_changed(delta));
    }
    for delta in all::<PodView>(client, &Gvr::PODS).await? {
        if *delta.latest().meta().uid != *omitted {
            model.pod_changed(&delta, no);
        }
    }
    Ok(model)
}

/// Like [`all`], but also empty for a kind that the user may not list.
async fn readable<T: Keyed>(client: &Client, gvr: &Gvr) -> Result<Vec<Delta<T>>, ApiError> {
    match all(client, gvr).await {
        Err(ApiError::Status { code: 403, .. }) => Ok(Vec::new()),
        listed => listed,
    }
}

/// Lists all objects of a kind as additions. Empty if the API server does not have the kind.
async fn all<T: Keyed>(client: &Client, gvr: &Gvr) -> Result<Vec<Delta<T>>, ApiError> {
    let mut listed = Vec::new();
    let mut add = |text: &str| {
        listed.push(Delta { old: None, new: Some(Arc::new(T::decode(text)?)) });
        Ok(())
    };
    for_each_object(client, gvr, &mut add).await?;
    Ok(listed)
}

pub(crate) async fn for_each_object(
    client: &Client,
    gvr: &Gvr,
    add: &mut (dyn FnMut(&str) -> serde_json::Result<()> + Send),
) -> Result<(), ApiError> {
    let mut params = ListParams { limit: PAGE, ..ListParams::default() };
    loop {
        let page = match client.list::<Box<RawValue>>(gvr, "", &params).await {
            Err(error) if error.is_not_found() => return Ok(()),
            page => page?,
        };
        page.items.iter().try_for_each(|item| add(item.get()))?;
        if page.metadata.continue_token.is_empty() {
            return Ok(());
        }
        params.continue_token = page.metadata.continue_token;
    }
}

impl Model {
    /// Reads what filters depend on besides nodes and pods: namespaces, volumes and devices.
    pub(crate) async fn load_filter_inputs(&mut self, client: &Client) -> Result<(), ApiError> {
        all(client, &Gvr::NAMESPACES).await?.iter().for_each(|delta| self.namespace_changed(delta, 0));
        all(client, &Gvr::STORAGE_CLASSES).await?.iter().for_each(|delta| self.class_changed(delta, 0));
        all(client, &Gvr::CSI_DRIVERS).await?.iter().for_each(|delta| self.driver_changed(delta, 0));
        all(client, &Gvr::CSI_NODES).await?.iter().for_each(|delta| self.limits_changed(delta, 0));
        all(client, &Gvr::STORAGE_CAPACITIES).await?.iter().for_each(|delta| self.capacity_changed(delta, 0));
        all(client, &Gvr::VOLUME_ATTACHMENTS).await?.iter().for_each(|delta| self.attachment_changed(delta, 0));
        all(client, &Gvr::VOLUMES).await?.iter().for_each(|delta| self.volume_changed(delta, 0));
        all(client, &Gvr::VOLUME_CLAIMS).await?.iter().for_each(|delta| self.claim_changed(delta, 0));
        if !self.features.dynamic_resources {
            return Ok(());
        }

        if let Some(rules) = self.features.taint_rules() {
            // The roles of older versions do not have this right.
            readable(client, &rules).await?.iter().for_each(|delta| self.taint_rule_changed(delta, 0));
        }
        all(client, &Gvr::RESOURCE_SLICES).await?.iter().for_each(|delta| self.resource_slice_changed(delta, 0));
        all(client, &Gvr::DEVICE_CLASSES).await?.iter().for_each(|delta| self.device_class_changed(delta, 0));
        all(client, &Gvr::RESOURCE_CLAIMS).await?.iter().for_each(|delta| self.resource_claim_changed(delta, 0));
        Ok(())
    }

    /// Says why the group or the queue of a pending pod holds it back.
    pub(crate) fn why_pod_waits(&mut self, pod: &PodView) -> Option<String> {
        let (id, _) = self.pods.iter().find(|(_, tracked)| tracked.view.meta().uid == pod.meta().uid)?;
        let entry = self.pod_groups.entry_of(*id);
        let is_queued = self.job_spec(entry.unwrap_or(*id)).is_some();
        // Only the running scheduler knows the reservation and the evictions in progress.
        let condition = pod.condition.as_ref().filter(|one| is_queued || *one.reason == *WAITING_FOR_WORKLOAD);
        let reported = condition.map(|one| one.message.to_string());
        reported.or_else(|| self.why_group_waits(entry?))
    }

    /// Evaluates all nodes for a pod that is not in the model.
    fn explain(&mut self, pod: &PodView) -> Explanation {
        let template = self.profile_template(pod).unwrap_or_else(|| pod.template.clone());
        let class = self.cluster.class(&template);
        let asked = Pod { id: self.new_id(), class: class.clone(), priority: pod.priority };
        let mut nodes: Vec<NodeVerdict> = Vec::with_capacity(self.cluster.nodes());
        for found in self.cluster.explain_pod(&asked).nodes {
            let node = self.cluster.node_name(found.node).to_string();
            let first = found.filters.iter().find(|(_, reasons)| !reasons.is_empty());
            let rejected = first.map(|(filter, reasons)| Rejection {
                filter: filter.name().to_string(),
                reasons: reasons.iter().map(ToString::to_string).collect(),
            });
            let (lines, total) = found.scores.unzip();
            let score = |line: kelson_sched::PluginScore| Score {
                plugin: line.plugin,
                score: line.normalized,
                weight: line.weight,
            };
            let scores = lines.into_iter().flatten().map(score).collect();
            nodes.push(NodeVerdict { node, rejected, scores, total });
        }
        sort::by(&mut nodes, |a, b| (b.total, &a.node).cmp(&(a.total, &b.node)));
        let feasible = nodes.first().is_some_and(|node| node.total.is_some());
        let meta = pod.meta();
        Explanation {
            namespace: meta.namespace.to_string(),
            name: meta.name.to_string(),
            scheduler_name: pod.scheduler_name.to_string(),
            node: Some(&*pod.node_name).filter(|node| !node.is_empty()).map(String::from),
            held: held(pod),
            message: (!feasible).then(|| self.cluster.diagnose(&class).to_string()),
            nodes,
        }
    }
}

fn held(pod: &PodView) -> Option<String> {
    if pod.gated {
        return Some("its scheduling gates hold it back".into());
    }
    if pod.ended {
        return Some("it has ended".into());
    }
    if pod.meta().is_terminating() {
        return Some("it is being deleted".into());
    }
    None
}

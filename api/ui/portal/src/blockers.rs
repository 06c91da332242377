//! What keeps nodes from being drained: pods whose disruption budget allows no eviction.

use futures_util::future::try_join_all;
use kelson_objects::json_view;
use kelson_objects::policy::PodDisruptionBudgetStatus;
use kelson_wire::kube::{ApiError, LabelSelector, ObjectMeta};
use kelson_wire::url::{field_equals, format_url};
use maud::{Html, html};
use serde::Deserialize;

use crate::api::{Api, escape};
use crate::format::count;

/// Nodes that are looked at.
const MAX_NODES: usize = 20;
/// Blocked pods that are named.
const MAX_BLOCKERS: usize = 20;

#[derive(Deserialize)]
#[serde(bound = "T: Deserialize<'de>")]
struct List<T> {
    #[serde(default = "Vec::new", deserialize_with = "kelson_wire::kube::meta::null_default")]
    items: Vec<T>,
}

/// A budget that allows no eviction now.
#[json_view]
#[derive(Clone, Debug)]
pub struct Budget {
    metadata: ObjectMeta,
    spec: BudgetSpec,
    status: PodDisruptionBudgetStatus,
}

#[json_view]
#[derive(Clone, Debug)]
struct BudgetSpec {
    selector: LabelSelector,
}

impl Budget {
    pub fn name(&self) -> String {
        format!("{}/{}", self.metadata.namespace, self.metadata.name)
    }

    /// Address of its page, below that of the cluster.
    pub fn url(&self, base: &str) -> String {
        object_url(base, "policy/v1/poddisruptionbudgets", &self.metadata)
    }

    fn holds(&self, pod: &ObjectMeta) -> bool {
        self.metadata.namespace == pod.namespace && self.spec.selector.matches(&pod.labels)
    }
}

fn object_url(base: &str, resource: &str, meta: &ObjectMeta) -> String {
    let namespace = if meta.namespace.is_empty() { "-".into() } else { escape(&meta.namespace) };
    format!("{base}/object/{resource}/{namespace}/{}", escape(&meta.name))
}

#[json_view]
struct Object {
    metadata: ObjectMeta,
}

/// A pod that cannot leave its node.
pub struct Blocker {
    node: String,
    pod: ObjectMeta,
    budget: Budget,
}

impl Blocker {
    /// One sentence with links to pages of the cluster.
    pub fn html(&self, base: &str) -> Html {
        let node = ObjectMeta { name: self.node.as_str().into(), ..ObjectMeta::default() };
        let status = &self.budget.status;
        html! {
            "Node " a href=(object_url(base, "core/v1/nodes", &node)) { (self.node) }
            ": pod " a href=(object_url(base, "core/v1/pods", &self.pod)) { (self.pod.name) }
            " stays, because the budget " a href=(self.budget.url(base)) { (self.budget.name()) } " allows no eviction: "
            "it needs " (count(status.desired_healthy().max(0) as usize, "healthy pod")) " and has " (status.current_healthy()) "."
        }
    }
}

/// Budgets that allow no eviction now.
pub async fn strict_budgets(api: &Api) -> Result<Vec<Budget>, ApiError> {
    let mut budgets = api.get::<List<Budget>>("/apis/policy/v1/poddisruptionbudgets").await?.items;
    budgets.retain(|budget| budget.status.disruptions_allowed() <= 0 && budget.status.expected_pods() > 0);
    Ok(budgets)
}

/// Says that the budgets could not be read.
pub fn unchecked(reason: &str) -> Html {
    html! { p.notice.gap { "Disruption budgets were not checked: " (reason) } }
}

/// Pods that these nodes cannot get rid of.
pub async fn of_nodes(api: &Api, nodes: &[String]) -> Result<Vec<Blocker>, ApiError> {
    let budgets = strict_budgets(api).await?;
    if budgets.is_empty() {
        return Ok(Vec::new());
    }
    let pods = nodes.iter().take(MAX_NODES).map(|node| async move {
        let path = format_url!("/api/v1/pods?fieldSelector={}", field_equals("spec.nodeName", node));
        api.get::<List<Object>>(&path).await.map(|list| (node, list.items))
    });
    let mut blockers = Vec::new();
    for (node, pods) in try_join_all(pods).await? {
        for pod in pods {
            if let Some(budget) = budgets.iter().find(|budget| budget.holds(&pod.metadata)) {
                blockers.push(Blocker { node: node.clone(), pod: pod.metadata, budget: budget.clone() });
            }
        }
    }
    if blockers.is_empty() && nodes.len() > MAX_NODES {
        return Err(ApiError::Transport(format!("only {MAX_NODES} of {} nodes were checked", nodes.len()).into()));
    }
    blockers.truncate(MAX_BLOCKERS);
    Ok(blockers)
}

/// The same of all nodes that take no new pods.
pub async fn of_cordoned_nodes(api: &Api) -> Result<Vec<Blocker>, ApiError> {
    let nodes = api.get::<List<Object>>("/api/v1/nodes?fieldSelector=spec.unschedulable%3Dtrue").await?.items;
    let names: Vec<String> = nodes.into_iter().map(|node| node.metadata.name.to_string()).collect();
    of_nodes(api, &names).await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_budget_holds_the_pods_of_its_selector_and_namespace() {
        let budget = json!({"metadata": {"namespace": "shop", "name": "db"}, "spec": {"selector": {"matchLabels": {"app": "db"}}}});
        let budget: Budget = serde_json::from_value(budget).unwrap();
        let pod = |namespace: &str, app: &str| -> ObjectMeta {
            serde_json::from_value(json!({"namespace": namespace, "name": "x", "labels": {"app": app}})).unwrap()
        };
        assert!(budget.holds(&pod("shop", "db")));
        assert!(!budget.holds(&pod("shop", "web")) && !budget.holds(&pod("lab", "db")));
        assert_eq!(budget.url("/cluster/g/c"), "/cluster/g/c/object/policy/v1/poddisruptionbudgets/shop/db");
    }
}

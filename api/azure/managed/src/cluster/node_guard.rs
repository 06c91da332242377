//! The admission webhook that keeps clients of the Kubernetes API from changing the labels and taints of a pool.
//!
//! It decides by the pool's record and not by the user: a change is allowed if it leads to what the pool asks for. So
//! the region's own changes pass.

use std::collections::{BTreeMap, BTreeSet};

use kelson_wire::kube::Gvr;
use serde_json::json;

use super::Cluster;
use super::addons::{SystemObject, cluster_scoped, object};
use super::kubernetes::{Node, Taint, UPGRADE_STATUS};
use crate::pool::{NodeTaint, Pool, PoolOwner, PoolRecord, SPOT_KEY};

/// Clients cannot add, change or remove labels with this prefix.
const RESERVED_PREFIX: &str = "kubernetes.azure.com/";
/// Other labels that clients cannot change or remove.
const RESERVED_LABELS: [&str; 7] = [
    "agentpool",
    "kubernetes.io/arch",
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "node.kubernetes.io/instance-type",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
];

const WEBHOOKS: Gvr =
    cluster_scoped("admissionregistration.k8s.io", "validatingwebhookconfigurations", "ValidatingWebhookConfiguration");
/// The node controller and kubelets change many Nodes, and must not depend on the region.
const IS_CLIENT: &str = "request.userInfo.username != 'system:kube-controller-manager' \
    && request.userInfo.username != 'system:serviceaccount:kube-system:node-controller' \
    && !request.userInfo.username.startsWith('system:node:')";
const CHANGES_SETTINGS: &str = "object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({}) \
    || object.?spec.?taints.orValue([]) != oldObject.?spec.?taints.orValue([])";

/// Sends changes of the labels and taints of Nodes to `url`. `ca_bundle` is base64.
pub(crate) fn webhook(url: &str, ca_bundle: &str) -> SystemObject {
    let webhook = json!({
        "name": "aks-node-validating-webhook.azmk8s.io",
        "clientConfig": {"url": url, "caBundle": ca_bundle},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["nodes"]}],
        "matchConditions": [
            {"name": "client", "expression": IS_CLIENT}, {"name": "settings", "expression": CHANGES_SETTINGS},
        ],
        "admissionReviewVersions": ["v1"], "sideEffects": "None",
    });
    object(WEBHOOKS, "aks-node-validating-webhook", true, json!({"webhooks": [webhook]}))
}

/// Why a Node of a pool cannot change like this. `wanted`: the labels that the region gives it.
pub(crate) fn refusal(
    cluster: &Cluster,
    old: &Node,
    new: &Node,
    record: &PoolRecord,
    wanted: &BTreeMap<String, String>,
) -> Option<String> {
    let pool = &record.pool;

    for taint in pool.taints() {
        let value = taint_value(new, &taint);
        if value != taint_value(old, &taint) && value != Some(taint.value.as_str()) {
            let NodeTaint { key, value, effect } = &taint;
            let remedy = remedy(cluster, record, key, &taints_flag(pool, new));
            return Some(format!("The taint {key}={value}:{effect} belongs to the node pool. {remedy}"));
        }
    }

    let before = &old.metadata.labels;
    let after = &new.metadata.labels;
    let keys: BTreeSet<&String> = before.iter().chain(after.iter()).map(|(key, _)| key).collect();
    for key in keys {
        let value = after.get(key);
        let is_set_by_region = wanted.contains_key(key) || record.applied_labels.contains(key);
        if value == before.get(key) || (is_set_by_region && value == wanted.get(key)) || key == UPGRADE_STATUS {
            continue;
        }
        if pool.node_labels.contains_key(key) {
            let remedy = remedy(cluster, record, key, &labels_flag(pool, new));
            return Some(format!("The label {key} belongs to the node pool. {remedy}"));
        }
        let is_reserved = RESERVED_LABELS.contains(&key.as_str()) && before.contains_key(key);
        if is_reserved || key.starts_with(RESERVED_PREFIX) || wanted.contains_key(key) {
            return Some(format!("The label {key} is a system label, and cannot be changed. Use another key."));
        }
    }
    None
}

/// The command that changes the label or taint with this key on all nodes of a pool.
fn remedy(cluster: &Cluster, record: &PoolRecord, key: &str, flag: &str) -> String {
    if record.owner != PoolOwner::User || key == SPOT_KEY {
        return "The service sets it, and it cannot be changed.".into();
    }
    let target =
        format!("--resource-group '{}' --cluster-name {} --name {}", cluster.group, cluster.name, record.pool.name);
    format!("Change it for all its nodes with `az aks nodepool update {target} {flag}`.")
}

/// The taints of a pool as `node` has them. The flag replaces the whole list.
fn taints_flag(pool: &Pool, node: &Node) -> String {
    let own = pool.taints().into_iter().filter(|taint| taint.key != SPOT_KEY);
    let kept = own.filter_map(|taint| Some(format!("{}={}:{}", taint.key, taint_value(node, &taint)?, taint.effect)));
    format!("--node-taints '{}'", kept.collect::<Vec<_>>().join(","))
}

/// The same for its labels.
fn labels_flag(pool: &Pool, node: &Node) -> String {
    let own = pool.node_labels.keys().filter(|key| *key != SPOT_KEY);
    let kept: String = own.filter_map(|key| Some(format!(" {key}={}", node.metadata.labels.get(key)?))).collect();
    format!("--labels{kept}")
}

fn taint_value<'a>(node: &'a Node, wanted: &NodeTaint) -> Option<&'a str> {
    let is_same = |taint: &&Taint| taint.key == wanted.key && taint.effect == wanted.effect;
    node.spec.taints.iter().find(is_same).map(|taint| taint.value.as_str())
}

//! Node: a machine that runs pods. A kubelet creates it with its status.

mod table;
mod validate;

use kelson_tree::{Map, Value, json};

use crate::defaults::edit::{set_default, status_of};
use crate::strategy::{Revalidation, SelectableField, Strategy};
use crate::validate::read::{child, list, text};
use crate::validate::warnings::Warnings;
use crate::validate::{Path, network};

pub(crate) const STRATEGY: Strategy = Strategy {
    storage_path: Some("minions"),
    selectable_fields: &[SelectableField::new("spec.unschedulable").or_value("false")],
    defaults: &[("NodeSpec", default_spec), ("NodeStatus", default_status)],
    resets_status: false,
    prepare_create,
    prepare_update: |node, old| drop_config(node, old, "spec", "configSource"),
    prepare_status,
    validate: validate::node,
    validate_create: validate::swap,
    revalidation: Revalidation::Always,
    validate_skipped: validate::swap,
    validate_update: validate::update,
    warn_write: warn,
    table: table::TABLE,
    ..Strategy::new("v1", "Node")
};

/// `podCIDR` and the first of `podCIDRs` are the same; `podCIDR` decides, since old clients know only that.
fn default_spec(spec: &mut Map) {
    let first = spec.get("podCIDRs").and_then(|ranges| ranges.get(0)).cloned();
    match (spec.get("podCIDR").cloned(), first) {
        (Some(range), first) if first.as_ref() != Some(&range) => {
            spec.insert("podCIDRs".into(), json!([range]));
        }
        (None, Some(first)) => {
            spec.insert("podCIDR".into(), first);
        }
        _ => {}
    }
}

/// Without a word on what is allocatable, all of the capacity is.
fn default_status(status: &mut Map) {
    if let Some(capacity) = status.get("capacity").cloned() {
        set_default(status, "allocatable", capacity);
    }
}

fn prepare_create(node: &mut Map) {
    drop_config(node, &Value::Null, "spec", "configSource");
    drop_config(node, &Value::Null, "status", "config");
}

fn prepare_status(node: &mut Value, old: &Value) {
    if let Some(status) = status_of(node).filter(|_| old["status"].get("config").is_none()) {
        status.remove("config");
    }
}

/// Kubelets no longer read their configuration from the API. Only a node that has such a field keeps it.
fn drop_config(node: &mut Map, old: &Value, member: &str, name: &str) {
    if let Some(Value::Object(member)) = node.get_mut(member).filter(|_| old[member].get(name).is_none()) {
        member.remove(name);
    }
}

fn warn(node: &Value, warnings: &mut Warnings) {
    let spec = child(node, "spec");
    if spec.get("configSource").is_some() {
        warnings.push("spec.configSource: the feature is removed");
    }
    if !text(spec, "externalID").is_empty() {
        warnings.push("spec.externalID: this field is deprecated, and is unused by Kubernetes");
    }
    for (at, range) in list(spec, "podCIDRs").iter().filter_map(Value::as_str).enumerate() {
        network::warn_cidr(range, &Path::ROOT.field("spec.podCIDRs").index(at), warnings);
    }
}

//! StatefulSet: pods with stable names and storage, started and stopped in order.

use std::collections::BTreeSet;

use kelson_tree::{Map, Value, json};

use super::persistent_volume_claim;
use crate::defaults::edit::{items_mut, map_text, set_default};
use crate::features::{Gate, enabled};
use crate::strategy::{Generation, Strategy};
use crate::table::{Column, Table};
use crate::validate::check::{at_most_all, count_of, count_or_percent, maybe, non_negative, one_of};
use crate::validate::read::{child, int, list, text};
use crate::validate::selector::{self, label_selector};
use crate::validate::warnings::Warnings;
use crate::validate::workload::{self, labels_of, mismatch, stays_up};
use crate::validate::{Errors, Path, format, internal, meta, pod_spec};
use crate::versions::since;

pub(crate) const STRATEGY: Strategy = Strategy {
    pod_template: workload::POD_SPEC,
    generation: Generation::Spec,
    defaults: &[("StatefulSetSpec", default_claims), ("StatefulSetUpdateStrategy", default_strategy)],

    name_rule: format::dns_label,
    validate_spec,
    validate_create,
    validate_update,
    validate_status_update: workload::validate_counters,
    status_inputs: Some(&[]),
    warn: workload::warn_template,
    warn_create: |set, warnings| warn_spec(set, None, warnings),
    warn_update: |set, _, warnings| warn_spec(set, Some("Spec"), warnings),
    table: Table::new(COLUMNS),
    ..Strategy::new("apps/v1", "StatefulSet")
};

/// Claims of a StatefulSet are whole objects.
fn default_claims(spec: &mut Map) {
    for claim in items_mut(spec, "volumeClaimTemplates") {
        claim.insert("apiVersion".into(), "v1".into());
        claim.insert("kind".into(), "PersistentVolumeClaim".into());
    }
}

/// Only a strategy without a type gets the parameters of a rolling update.
fn default_strategy(strategy: &mut Map) {
    if map_text(strategy, "type").is_empty() {
        set_default(strategy, "rollingUpdate", json!({}));
    }
    if matches!(map_text(strategy, "type"), "" | "RollingUpdate")
        && enabled(Gate::MaxUnavailableStatefulSet)
        && let Some(Value::Object(rolling)) = strategy.get_mut("rollingUpdate")
    {
        set_default(rolling, "maxUnavailable", 1);
    }
}

/// `claim_field` follows the index of a claim in the paths of an update's warnings.
fn warn_spec(set: &Value, claim_field: Option<&str>, warnings: &mut Warnings) {
    let spec = child(set, "spec");
    let path = Path::ROOT.field("spec.volumeClaimTemplates");
    for (claim, path) in path.items(list(spec, "volumeClaimTemplates")) {
        warnings.claim_spec(child(claim, "spec"), &claim_field.map_or(path, |name| path.field(name)));
    }
    if int(spec, "revisionHistoryLimit").is_some_and(i64::is_negative) {
        let detail = "a negative value retains all historical revisions; a value >= 0 is recommended";
        warnings.add(&Path::ROOT.field("spec.revisionHistoryLimit"), detail);
    }
}

/// The rules of a StatefulSet.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let policy = text(spec, "podManagementPolicy");
    if !["OrderedReady", "Parallel"].contains(&policy) {
        errors.invalid(&path.field("podManagementPolicy"), policy, "must be 'OrderedReady' or 'Parallel'");
    }
    let strategy = child(spec, "updateStrategy");
    let strategy_path = path.field("updateStrategy");
    let rolling_path = strategy_path.field("rollingUpdate");
    match (text(strategy, "type"), strategy.get("rollingUpdate")) {
        ("", _) => errors.required(&strategy_path, ""),
        ("OnDelete", Some(rolling)) => {
            let detail = "only allowed for updateStrategy 'RollingUpdate'";
            errors.invalid_internal(&rolling_path, rolling, "apps/RollingUpdateStatefulSetStrategy", detail);
        }
        ("RollingUpdate", Some(rolling)) => rolling_update(rolling, &rolling_path, errors),
        ("OnDelete" | "RollingUpdate", None) => {}
        _ => {
            let detail = "must be 'RollingUpdate' or 'OnDelete'";
            errors.invalid_internal(&strategy_path, strategy, "apps/StatefulSetUpdateStrategy", detail);
        }
    }
    let retention_path = path.field("persistentVolumeClaimRetentionPolicy");
    for name in ["whenDeleted", "whenScaled"] {
        let retention = child(spec, "persistentVolumeClaimRetentionPolicy");
        one_of(retention, name, &["Retain", "Delete"], &retention_path, errors);
    }
    non_negative(spec, &["replicas", "minReadySeconds"], path, errors);
    let wanted = child(spec, "selector");
    let selector_path = path.field("selector");
    let template = &with_claims(spec);
    let template_path = path.field("template");
    if wanted.is_null() {
        errors.required(&selector_path, "");
    } else {
        label_selector(wanted, &selector_path, errors);
        if selector::is_empty(wanted) {
            errors.invalid(&selector_path, wanted.clone(), "empty selector is invalid for statefulset");
        }
    }
    non_negative(child(spec, "ordinals"), &["start"], &path.field("ordinals"), errors);
    maybe(spec, "serviceName", format::dns_label, path, errors);
    if selector::is_valid(wanted) {
        if selector::matches(wanted, labels_of(template)) == Some(false) {
            mismatch(template, &template_path, errors);
        }
        if since(34) {
            pod_spec::template(template, &template_path, errors);
        } else {
            pod_spec::template_metadata(template, &template_path, errors);
        }
    } else {
        errors.invalid_internal(&selector_path, wanted, workload::SELECTOR, "");
    }
    stays_up(template, "StatefulSet", &template_path, errors);
}

fn rolling_update(rolling: &Value, path: &Path<'_>, errors: &mut Errors) {
    non_negative(rolling, &["partition"], path, errors);
    let (Some(limit), path) = (rolling.get("maxUnavailable"), path.field("maxUnavailable")) else { return };
    count_or_percent(Some(limit), &path, errors);
    if count_of(Some(limit)) == 0 {
        errors.invalid(&path, limit.clone(), "cannot be 0");
    }
    at_most_all(Some(limit), &path, errors);
}

/// The claims, which no update can change.
fn validate_create(object: &Value, errors: &mut Errors) {
    if !since(34) {
        return;
    }
    let path = Path::ROOT.field("spec.volumeClaimTemplates");
    for (at, claim) in list(child(object, "spec"), "volumeClaimTemplates").iter().enumerate() {
        persistent_volume_claim::validate_spec(child(claim, "spec"), &path.index(at).field("spec"), errors);
    }
}

/// The template with what the controller adds to each pod: a volume for each claim, a host name and a subdomain.
fn with_claims(spec: &Value) -> Value {
    let mut template = child(spec, "template").clone();
    let claims: BTreeSet<&str> =
        list(spec, "volumeClaimTemplates").iter().map(|claim| text(child(claim, "metadata"), "name")).collect();
    if let Some(pod) = template.get_mut("spec").and_then(Value::as_object_mut) {
        pod.remove("hostname");
        pod.remove("subdomain");
        let own = pod.get("volumes").and_then(Value::as_array).into_iter().flatten();
        let own = own.filter(|volume| !claims.contains(&text(volume, "name"))).cloned();
        let claimed = claims.iter().map(|name| json!({"name": name, "persistentVolumeClaim": {"claimName": name}}));
        let volumes: Vec<Value> = claimed.chain(own).collect();
        pod.insert("volumes".into(), volumes.into());
    }
    template
}

/// The parts of a StatefulSet that may change.
const STATEFUL_SET_MUTABLE: [&str; 7] = [
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
];

/// What an update may not change.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    if since(37) {
        let [spec, before] = [object, old].map(|set| child(set, "spec"));
        let path = Path::ROOT.field("spec");
        workload::keeps_selector(object, old, errors);
        internal::immutable(spec, before, "volumeClaimTemplates", "core/PersistentVolumeClaim", &path, errors);
        meta::immutable(spec, before, "serviceName", &path, errors);
        return meta::immutable(spec, before, "podManagementPolicy", &path, errors);
    }
    let fixed = |object: &Value| {
        let mut spec = child(object, "spec").clone();
        if let Some(spec) = spec.as_object_mut() {
            spec.retain(|name, _| !STATEFUL_SET_MUTABLE.contains(&name.as_str()));
        }
        spec
    };
    if fixed(object) != fixed(old) {
        let names: Vec<String> = STATEFUL_SET_MUTABLE.iter().map(|name| format!("'{name}'")).collect();
        let (first, last) = names.split_at(names.len() - 1);
        let detail = format!(
            "updates to statefulset spec for fields other than {} and {} are forbidden",
            first.join(", "),
            last.concat()
        );
        errors.forbidden(&Path::ROOT.field("spec"), detail);
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Ready")
        .with(|row| format!("{}/{}", row.number("/status/readyReplicas"), row.number("/spec/replicas")).into()),
    Column::AGE,
    Column::string("Containers").wide().with(|row| row.each("/spec/template/spec/containers", "/name")),
    Column::string("Images").wide().with(|row| row.each("/spec/template/spec/containers", "/image")),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_of_a_stateful_set_can_mount_its_claims() {
        let mounts = json!([{"name": "data", "mountPath": "/data"}, {"name": "logs", "mountPath": "/logs"}]);
        let container = json!({"name": "c", "image": "db", "volumeMounts": mounts});
        let set = json!({"spec": {
            "template": {"spec": {"containers": [container]}}, "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
        }});
        let mut errors = Errors::default();
        validate_spec(&set["spec"], &Path::ROOT.field("spec"), &mut errors);
        let missing: Vec<String> = errors.0.iter().map(ToString::to_string).collect();
        let missing: Vec<&String> = missing.iter().filter(|error| error.contains("volumeMounts")).collect();
        assert_eq!(missing, ["spec.template.spec.containers[0].volumeMounts[1].name: Not found: \"logs\""]);
    }

    #[test]
    fn stateful_sets_keep_most_of_their_spec() {
        let old = json!({"spec": {"serviceName": "a", "replicas": 1}});
        let mut errors = Errors::default();
        validate_update(&json!({"spec": {"serviceName": "a", "replicas": 2}}), &old, &mut errors);
        assert!(errors.0.is_empty());
        validate_update(&json!({"spec": {"serviceName": "b", "replicas": 1}}), &old, &mut errors);
        assert_eq!(errors.0.len(), 1);
    }
}

//! What an update of a pod may change. Admission has seen the rest when the pod was created.

use std::collections::{BTreeSet, HashSet};

use kelson_tree::Text;
use kelson_tree::Value;

use crate::defaults::edit::copy_field;
use crate::validate::pod_spec::profiles::APP_ARMOR;
use crate::validate::pod_spec::{self, MIRROR};
use crate::validate::read::{child, int, list, map, text};
use crate::validate::{Errors, Path, ratchet, scheduling};

const TERM: &str = "core/NodeSelectorTerm";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// Annotations that decide how a pod runs are fixed, for the pod and for all of its subresources.
pub(super) fn annotations(object: &Value, old: &Value, errors: &mut Errors) {
    let new = map(child(object, "metadata"), "annotations");
    let before = map(child(old, "metadata"), "annotations");
    if new == before {
        return;
    }
    let path = Path::ROOT.field("metadata.annotations");
    let changed = before.into_iter().flatten().filter(|(key, value)| new.and_then(|new| new.get(*key)) != Some(*value));
    let added = new.into_iter().flatten().filter(|(key, _)| before.is_none_or(|before| !before.contains_key(*key)));
    for (key, verb) in changed.map(|(key, _)| (key, "remove or update")).chain(added.map(|(key, _)| (key, "add"))) {
        if key.starts_with(APP_ARMOR) {
            errors.forbidden(&path.entry(key), format!("may not {verb} AppArmor annotations"));
        } else if key == MIRROR {
            errors.forbidden(&path.entry(key), format!("may not {verb} mirror pod annotation"));
        }
    }
    ratchet::check(object, old, errors, |object, errors| pod_spec::annotations(object, &path, errors));
}

/// The spec: images, the deadline (downwards), more tolerations, fewer gates, and fewer nodes while it has gates.
pub(super) fn spec(object: &Value, old: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let old_spec = child(old, "spec");
    if spec == old_spec {
        return;
    }
    let path = Path::ROOT.field("spec");
    ratchet::check(object, old, errors, pod_spec::spec_of_pod);
    for name in ["containers", "initContainers"] {
        if list(spec, name).len() != list(old_spec, name).len() {
            return errors.forbidden(&path.field(name), "pod updates may not add or remove containers");
        }
    }
    let deadline = "activeDeadlineSeconds";
    match (int(spec, deadline), int(old_spec, deadline)) {
        (Some(new), _) if !(0..=i64::from(i32::MAX)).contains(&new) => {
            return errors.invalid(&path.field(deadline), new, "must be between 0 and 2147483647, inclusive");
        }
        (Some(new), Some(old)) if old < new => {
            return errors.invalid(&path.field(deadline), new, "must be less than or equal to previous value");
        }
        (None, Some(_)) => {
            let detail = "must not update from a positive integer to nil value";
            errors.invalid(&path.field(deadline), Value::Null, detail);
        }
        _ => {}
    }
    let new_tolerations = list(spec, "tolerations");
    let old_tolerations = list(old_spec, "tolerations");
    scheduling::only_added_tolerations(new_tolerations, old_tolerations, &path.field("tolerations"), errors);
    only_deleted_gates(list(spec, "schedulingGates"), list(old_spec, "schedulingGates"), &path, errors);
    if !list(old_spec, "schedulingGates").is_empty() {
        only_fewer_nodes(spec, old_spec, &path, errors);
    }
    if let Some(change) = forbidden_change(spec, old_spec) {
        errors.forbidden(
            &path,
            format!(
                "pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,\
                 `spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),\
                 `spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)\n{change}"
            ),
        );
    }
}

fn only_deleted_gates(new: &[Value], old: &[Value], path: &Path<'_>, errors: &mut Errors) {
    let list_path = path.field("schedulingGates");
    let known: HashSet<&str> = old.iter().map(|gate| text(gate, "name")).collect();
    for (at, name) in new.iter().map(|gate| text(gate, "name")).enumerate().filter(|(_, name)| !known.contains(name)) {
        let detail = format!("only deletion is allowed, but found new scheduling gate '{name}'");
        errors.forbidden(&list_path.index(at).field("name"), detail);
    }
}

/// The node selector and the required node affinity may get more requirements, and lose none.
fn only_fewer_nodes(spec: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let selector = child(spec, "nodeSelector");
    if map(old, "nodeSelector").into_iter().flatten().any(|(key, value)| selector.get(key) != Some(value)) {
        let detail = "only additions to spec.nodeSelector are allowed (no mutations or deletions)";
        errors.invalid(&path.field("nodeSelector"), selector.clone(), detail);
    }
    let [required, old_required] = [spec, old].map(|spec| &spec["affinity"]["nodeAffinity"][REQUIRED]);
    let [terms, before] = [required, old_required].map(|selector| list(selector, "nodeSelectorTerms"));
    let field = format!("affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms");
    let path = path.field(&field);
    if !before.is_empty() && terms.len() != before.len() {
        let detail = "no additions/deletions to non-empty NodeSelectorTerms list are allowed";
        return errors.invalid_internal(&path, &required["nodeSelectorTerms"], TERM, detail);
    }
    for (at, (term, before)) in terms.iter().zip(before).enumerate() {
        let parts = ["matchExpressions", "matchFields"];
        // An empty term matches no node, so that a first requirement would widen it.
        let is_empty = |term: &Value| parts.iter().all(|name| list(term, name).is_empty());
        let is_kept = parts.iter().all(|name| list(term, name).starts_with(list(before, name)));
        if !is_kept || is_empty(before) && !is_empty(term) {
            let detail = "only additions are allowed (no mutations or deletions)";
            errors.invalid_internal(&path.index(at), term, TERM, detail);
        }
    }
}

/// The fields of a pod's spec that an update changed although it may not, with what was and what would be.
fn forbidden_change(spec: &Value, old: &Value) -> Option<String> {
    let mut map = spec.as_object()?.clone();
    let before = old.as_object()?;
    for name in ["activeDeadlineSeconds", "schedulingGates", "tolerations"] {
        copy_field(&mut map, old, name);
    }
    if !list(old, "schedulingGates").is_empty() {
        copy_field(&mut map, old, "nodeSelector");
        if scheduling::same_pod_affinity(spec, old) {
            copy_field(&mut map, old, "affinity");
        }
    }
    // A negative period, which an earlier release could store, reads as 1.
    let grace = "terminationGracePeriodSeconds";
    if int(old, grace).is_some_and(|seconds| seconds < 0) && int(spec, grace) == Some(1) {
        copy_field(&mut map, old, grace);
    }
    for name in ["containers", "initContainers"] {
        let containers = map.get_mut(name).and_then(Value::as_array_mut).into_iter().flatten();
        for (container, before) in containers.filter_map(Value::as_object_mut).zip(list(old, name)) {
            copy_field(container, before, "image");
        }
    }
    if map == *before {
        return None;
    }
    let names: BTreeSet<&Text> = map.keys().chain(before.keys()).collect();
    let names = names.into_iter().filter(|name| map.get(*name) != old.get(*name));
    let show = |value: Option<&Value>| value.map_or("<unset>".to_owned(), Value::to_string);
    Some(names.map(|name| format!("- {name}: {}\n+ {name}: {}\n", show(old.get(name)), show(map.get(name)))).collect())
}

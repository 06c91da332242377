//! LimitRange: bounds and defaults for the resources of containers, pods and claims. A misspelt name limits nothing.

use std::collections::{BTreeSet, HashSet};

use kelson_tree::{Map, Value};

use crate::defaults::edit::{child_mut, map_text, set_default};
use crate::strategy::Strategy;
use crate::validate::check::{problems, unique};
use crate::validate::read::{list, map, text};
use crate::validate::resources::{self, NameCheck, UNIT, amount};
use crate::validate::{Errors, Path, format};

pub(crate) const STRATEGY: Strategy = Strategy {
    has_optional_name: true,
    create_on_update: true,
    defaults: &[("LimitRangeItem", default_item)],
    validate_spec,
    ..Strategy::new("v1", "LimitRange")
};

/// The limits and requests that containers get: from the maximum, the limit and the minimum, in this order.
fn default_item(item: &mut Map) {
    if map_text(item, "type") != "Container" {
        return;
    }
    for (from, to) in [("max", "default"), ("default", "defaultRequest"), ("min", "defaultRequest")] {
        let Some(Value::Object(amounts)) = item.get(from).cloned() else { continue };
        if let Some(target) = child_mut(item, to) {
            for (name, amount) in amounts {
                set_default(target, &name, amount);
            }
        }
    }
}

/// The rules of a LimitRange.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mut kinds = HashSet::new();
    for (item, path) in path.field("limits").items(list(spec, "limits")) {
        let kind = text(item, "type");
        let mut found = format::qualified_name(kind);
        if found.is_empty() && !kind.contains('/') && !["Container", "PersistentVolumeClaim", "Pod"].contains(&kind) {
            found.push("must be a standard limit type or fully qualified".into());
        }
        problems(found, kind, &path.field("type"), errors);
        unique(kind, &mut kinds, &path.field("type"), errors);
        let check: NameCheck =
            if matches!(kind, "Container" | "Pod") { resources::container_name } else { resources::any_name };
        let mut names = BTreeSet::new();
        for part in ["max", "min", "default", "defaultRequest", "maxLimitRequestRatio"] {
            if kind == "Pod" && part.starts_with("default") && item.get(part).is_some() {
                errors.forbidden(&path.field(part), "may not be specified when `type` is 'Pod'");
                continue;
            }
            for name in map(item, part).into_iter().flat_map(|amounts| amounts.keys()) {
                check(name, &path.field(part).entry(name), errors);
                names.insert(name);
            }
        }
        if kind == "PersistentVolumeClaim" && item["min"]["storage"].is_null() && item["max"]["storage"].is_null() {
            let detail = "either minimum or maximum storage value is required, but neither was provided";
            errors.required(&path.field("limits"), detail);
        }
        names.into_iter().for_each(|name| bounds(item, name, &path, errors));
    }
}

/// The values for one resource are in their order.
fn bounds(item: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    /// The smaller and the greater value with their names in messages; the field and the value that are reported.
    const ORDER: [[&str; 6]; 6] = [
        ["min", "min", "max", "max", "min", "min"],
        ["min", "min", "defaultRequest", "default request", "defaultRequest", "defaultRequest"],
        ["defaultRequest", "default request", "max", "max", "defaultRequest", "defaultRequest"],
        ["defaultRequest", "default request", "default", "default limit", "defaultRequest", "defaultRequest"],
        ["min", "min", "default", "default", "default", "min"],
        ["default", "default", "max", "max", "default", "max"],
    ];
    let get = |part: &str| item[part].get(name).map(|value| (amount(value), value.as_str().unwrap_or_default()));
    for [low, low_name, high, high_name, field, shown] in ORDER {
        if let Some((low, high)) = get(low).zip(get(high)).filter(|(low, high)| low.0 > high.0) {
            let detail = format!("{low_name} value {} is greater than {high_name} value {}", low.1, high.1);
            errors.invalid(&path.field(field).entry(name), item[shown][name].clone(), detail);
        }
    }
    if let Some((ratio, shown)) = get("maxLimitRequestRatio") {
        let path = path.field("maxLimitRequestRatio");
        if ratio < UNIT {
            errors.invalid(&path.entry(name), shown, format!("ratio {shown} is less than 1"));
        }
        let most = get("max").zip(get("min")).map(|(max, min)| max.0 as f64 / min.0 as f64);
        if let Some(most) = most.filter(|most| ratio as f64 / UNIT as f64 > *most) {
            errors.invalid(&path.entry(name), shown, format!("ratio {shown} is greater than max/min = {most:.6}"));
        }
    }
    if let Some((limit, request)) = get("default").zip(get("defaultRequest"))
        && limit.0 != request.0
        && !resources::overcommits(name)
    {
        let detail = format!("default value {} must equal to defaultRequest value {} in {name}", limit.1, request.1);
        errors.invalid(&path.field("defaultRequest").entry(name), request.1, detail);
    }
}

//! PodNodeSelector: an annotation of a namespace, or the configuration, keeps pods on certain nodes.

use kelson_kinds::validate::format;
use kelson_tree::{Map, Value};

use super::Attributes;
use crate::status::{ApiResult, StatusError};

const ANNOTATION: &str = "scheduler.alpha.kubernetes.io/node-selector";

/// Adds the selector of the namespace to that of a new pod.
///
/// # Errors
/// Those of [`check`].
pub fn admit(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    let mut labels = of_namespace(attributes, pod)?;
    if let Some(spec) = pod.get_mut("spec").and_then(Value::as_object_mut).filter(|_| !labels.is_empty()) {
        labels.extend(spec.get("nodeSelector").and_then(Value::as_object).cloned().unwrap_or_default());
        spec.insert("nodeSelector".into(), labels.into());
    }
    Ok(())
}

/// Compares the selectors of a new pod and of its namespace.
///
/// # Errors
/// 403 if they have different values for one label, or the configuration does not allow a label in the namespace. 500
/// if a selector is malformed.
pub fn check(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    of_namespace(attributes, pod).map(drop)
}

/// The selector of the namespace, if that of the pod agrees with it.
fn of_namespace(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<Map> {
    let configured =
        |name: &str| attributes.request.admission.settings.node_selectors.get(name).map_or("", String::as_str);
    let annotation = attributes.namespace_annotation(ANNOTATION);
    let labels =
        parse(annotation.as_deref().unwrap_or(configured("clusterDefaultNodeSelector"))).map_err(StatusError::plain)?;
    let own = &pod["spec"]["nodeSelector"];
    if labels.iter().any(|(name, value)| own.get(name).is_some_and(|own| own != value)) {
        let why = "pod node label selector conflicts with its namespace node label selector";
        return Err(attributes.forbidden(pod, why));
    }
    let allowed = parse(configured(&attributes.namespace)).map_err(StatusError::plain)?;
    let mut selected = labels.iter().chain(own.as_object().into_iter().flatten());
    if !allowed.is_empty() && selected.any(|(name, value)| allowed.get(name) != Some(value)) {
        return Err(attributes.forbidden(pod, "pod node label selector labels conflict with its namespace whitelist"));
    }
    Ok(labels)
}

/// Reads `a=1,b=2`.
fn parse(selector: &str) -> Result<Map, String> {
    let label = |pair: &str| {
        let parts: Vec<&str> = pair.split('=').collect();
        let &[name, value] = parts.as_slice() else { return Err(format!("invalid selector: [{}]", parts.join(" "))) };
        let name = name.trim();
        let value = value.trim();
        for (text, problems) in [(name, format::qualified_name(name)), (value, format::label_value(value))] {
            if !problems.is_empty() {
                return Err(format!("invalid selector: Invalid value: {text:?}: {}", problems.join("; ")));
            }
        }
        Ok((name.to_string(), Value::from(value)))
    };
    if selector.is_empty() { Ok(Map::new()) } else { selector.split(',').map(label).collect() }
}

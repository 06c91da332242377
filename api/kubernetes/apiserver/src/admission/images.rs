//! AlwaysPullImages: each start of a container checks the credentials for its images.

use std::collections::HashSet;

use kelson_kinds::validate::read;
use kelson_tree::{Value, json};

use super::Attributes;
use crate::status::ApiResult;

const CONTAINERS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];

fn entries_mut<'a>(pod: &'a mut Value, list: &str) -> &'a mut [Value] {
    let list = pod.get_mut("spec").and_then(|spec| spec.get_mut(list)).and_then(Value::as_array_mut);
    list.map(Vec::as_mut_slice).unwrap_or_default()
}

/// Whether a pod is new or gets a new image. Other updates are left alone, as a pull policy cannot change.
fn is_concerned(attributes: &Attributes<'_>, pod: &Value) -> bool {
    fn images(pod: &Value) -> HashSet<Option<&str>> {
        let containers = CONTAINERS.into_iter().flat_map(|list| read::list(&pod["spec"], list));
        containers.map(|one| one["image"].as_str()).collect()
    }
    attributes.old.is_none_or(|old| !images(pod).is_subset(&images(old)))
}

/// Sets the pull policy of containers and of image volumes.
pub fn admit(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    if !is_concerned(attributes, pod) {
        return Ok(());
    }
    for list in CONTAINERS {
        for container in entries_mut(pod, list).iter_mut().filter_map(Value::as_object_mut) {
            container.insert("imagePullPolicy".into(), json!("Always"));
        }
    }
    for image in entries_mut(pod, "volumes").iter_mut().filter_map(|volume| volume.get_mut("image")?.as_object_mut()) {
        image.insert("pullPolicy".into(), json!("Always"));
    }
    Ok(())
}

/// Checks that no later plugin has changed these policies.
///
/// # Errors
/// 403 with the first other policy.
pub fn check(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    if !is_concerned(attributes, pod) {
        return Ok(());
    }
    let places =
        CONTAINERS.map(|list| (list, "/imagePullPolicy")).into_iter().chain([("volumes", "/image/pullPolicy")]);
    for (list, pointer) in places {
        let mut policies =
            read::list(&pod["spec"], list).iter().enumerate().filter_map(|(at, one)| Some((at, one.pointer(pointer)?)));
        if let Some((at, policy)) = policies.find(|(_, policy)| *policy != "Always") {
            let field = pointer.replace('/', ".");
            let why = format!("spec.{list}[{at}]{field}: Unsupported value: {policy}: supported values: \"Always\"");
            return Err(attributes.forbidden(pod, why));
        }
    }
    Ok(())
}

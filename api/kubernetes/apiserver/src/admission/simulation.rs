//! Warns a client that creates something which simulated nodes do not carry out. Helm and kubectl print the warnings,
//! and show neither the conditions nor the Events of a pod.

use kelson_objects::Object;
use kelson_objects::core::Pod;
use serde_json::Value;

use super::Attributes;
use super::chain::Resources;
use crate::status::ApiResult;

/// The resources whose end Helm waits for as that of a hook.
pub const HOOKS: Resources = &[("", "pods"), ("batch", "jobs")];

const KWOK_GROUP: &str = "kwok.x-k8s.io";
/// The resources that configure a kwok controller.
pub const KWOK: Resources = &[
    (KWOK_GROUP, "stages"),
    (KWOK_GROUP, "attaches"),
    (KWOK_GROUP, "clusterattaches"),
    (KWOK_GROUP, "clusterexecs"),
    (KWOK_GROUP, "clusterlogs"),
    (KWOK_GROUP, "clusterportforwards"),
    (KWOK_GROUP, "clusterresourceusages"),
    (KWOK_GROUP, "execs"),
    (KWOK_GROUP, "logs"),
    (KWOK_GROUP, "metrics"),
    (KWOK_GROUP, "portforwards"),
    (KWOK_GROUP, "resourceusages"),
];

/// Node labels with the value `real` that select the nodes with containers.
const REAL_LABELS: [&str; 2] = ["kelson.dev/containers", "kelson.dev/placement"];

/// Warns of a hook of Helm that may run on a simulated node. It refuses nothing.
pub fn warn_of_hook(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let metadata = Pod::of(object).metadata();
    let Some(events) = metadata.annotations().get("helm.sh/hook") else { return Ok(()) };
    let pod = Pod::of(object.pointer("/spec/template").unwrap_or(object));
    let is_real = REAL_LABELS.iter().any(|label| pod.spec().node_selector().get(label) == Some("real"));
    // The pod of a Job is created by a controller, which shows no warnings.
    let is_owned = metadata.owner_references().iter().next().is_some();
    if is_real || is_owned || !attributes.request.cluster.outbound.services.has_simulated_node() {
        return Ok(());
    }

    let name = metadata.name();
    let is_test = events.split(',').any(|event| event.trim().starts_with("test"));
    attributes.request.notes.warn(match is_test {
        true => format!(
            "the test {name} can pass without having run, unless simulation.strict is set: a simulated node guesses \
             that unknown programs and answers of servers are right. Only a real node runs the test"
        ),
        false => format!(
            "the hook {name} can succeed without having run: on a simulated node it writes no Secrets or other \
             objects. If pods wait for them, create them yourself, or use a real node"
        ),
    });
    Ok(())
}

/// Warns that only a kwok controller reads an object. It refuses nothing.
pub fn warn_of_kwok(attributes: &Attributes<'_>, _: &Value) -> ApiResult<()> {
    attributes.request.notes.warn(format!(
        "{} {} has no effect unless a kwok controller runs as a process or on a real node. Without one, Kelson plays \
         the Nodes for KWOK as its default stages do",
        attributes.resource().kind,
        attributes.name,
    ));
    Ok(())
}

//! Objects for the arithmetic of quotas, which admission shares with the quota controller.

use kelson_tree::Value;
use kelson_wire::kube::quota::{self, ResourceList};

/// Members of a container that weigh much, and that no quota counts.
const UNCOUNTED: [&str; 4] = ["args", "command", "env", "volumeMounts"];

/// The amounts in a map of quantities.
pub fn resource_list(quantities: Option<&Value>) -> ResourceList {
    quota::resource_list(quantities.map(Into::into).as_ref())
}

/// A copy of an object for the functions of [`quota`], without the large parts that they do not read.
pub fn counted(object: &Value) -> serde_json::Value {
    let mut copy = object.clone();
    crate::field_manager::take_entries(&mut copy);
    for list in ["/spec/containers", "/spec/initContainers"] {
        let containers = copy.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for container in containers.filter_map(Value::as_object_mut) {
            UNCOUNTED.iter().for_each(|name| drop(container.remove(name)));
        }
    }
    copy.into()
}

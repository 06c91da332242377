//! The beta versions of the kinds of devices. `v1beta2` has the fields of `v1`, and `v1beta1` nests two structures
//! differently.

use kelson_tree::{Map, Value};

use crate::defaults::edit::{items_mut, set_default};
use crate::features::Gate;
use crate::strategy::{Beta, Converter, Strategy};

type Fields = Map;

/// Kubernetes has both versions earlier, but the scheduler and the controllers need `v1`.
const FIRST_MINOR: u32 = 34;

pub(in crate::kinds) const SLICE: Converter = Converter {
    to_served: |slice| each(slice, &["spec"], "devices", |device| nest(device, "basic", &["name"])),
    to_storage: |slice| each(slice, &["spec"], "devices", |device| flatten(device, "basic")),
};

pub(in crate::kinds) const CLAIM: Converter = Converter {
    to_served: |claim| each(claim, &["spec", "devices"], "requests", request_to_beta),
    to_storage: |claim| each(claim, &["spec", "devices"], "requests", request_to_v1),
};

pub(in crate::kinds) const TEMPLATE: Converter = Converter {
    to_served: |template| each(template, &["spec", "spec", "devices"], "requests", request_to_beta),
    to_storage: |template| each(template, &["spec", "spec", "devices"], "requests", request_to_v1),
};

pub(in crate::kinds) const fn v1beta1(stable: Strategy) -> Strategy {
    stable.in_beta("resource.k8s.io/v1beta1", Beta::new(FIRST_MINOR, 35).gated(Gate::DynamicResourceAllocation))
}

pub(in crate::kinds) const fn v1beta2(stable: Strategy) -> Strategy {
    stable.in_beta("resource.k8s.io/v1beta2", Beta::new(FIRST_MINOR, 36).gated(Gate::DynamicResourceAllocation))
}

/// Changes each item of a list in the structure at `path`.
fn each(object: &mut Fields, path: &[&str], list: &str, change: fn(&mut Fields)) {
    if let Some(parent) = path.iter().try_fold(object, |parent, name| parent.get_mut(*name)?.as_object_mut()) {
        items_mut(parent, list).for_each(change);
    }
}

/// Moves all fields but the `kept` ones into a new structure.
fn nest(outer: &mut Fields, name: &str, kept: &[&str]) {
    let (rest, moved): (Fields, Fields) =
        std::mem::take(outer).into_iter().partition(|(field, _)| kept.contains(&field.as_str()));
    *outer = rest;
    outer.insert(name.into(), moved.into());
}

fn flatten(outer: &mut Fields, name: &str) {
    if let Some(Value::Object(inner)) = outer.remove(name) {
        outer.extend(inner);
    }
}

/// The class is written even for a request that has subrequests.
fn request_to_beta(request: &mut Fields) {
    flatten(request, "exactly");
    set_default(request, "deviceClassName", "");
}

/// Any field of an exact request makes it one, so that validation refuses a mix with subrequests.
fn request_to_v1(request: &mut Fields) {
    const SHARED: &[&str] = &["name", "firstAvailable"];
    request.retain(|field, value| field != "deviceClassName" || *value != "");
    if request.keys().any(|field| !SHARED.contains(&field.as_str())) {
        nest(request, "exactly", SHARED);
    }
}

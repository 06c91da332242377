//! ValidatingAdmissionPolicy: its status says what a type check against the served resources found in its expressions.

use kelson_tree::Value;

use super::hooks::KindHooks;
use crate::admission;
use crate::request::ApiRequest;

pub(super) const HOOKS: KindHooks = KindHooks { after_create, after_update, ..KindHooks::NONE };

fn after_create(request: &ApiRequest<'_>, policy: &mut Value) {
    policy["status"] = admission::type_check(&request.cluster.catalog.load(), policy);
}

fn after_update(request: &ApiRequest<'_>, policy: &mut Value, old: &Value) {
    let generation = "/metadata/generation";
    if old.pointer(generation) != policy.pointer(generation) {
        let status = admission::type_check(&request.cluster.catalog.load(), policy);
        for (field, checked) in status.as_object().into_iter().flatten() {
            policy["status"][field] = checked.clone();
        }
    }
}

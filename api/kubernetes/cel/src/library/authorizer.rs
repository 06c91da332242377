//! Kubernetes' library for `authorizer`. Each function adds to a question, and `check` asks it.

use std::sync::Arc;

use super::declaration::{Invocation, Library};
use super::named_formats::problems;
use crate::error::{Outcome, fail};
use crate::types::{GROUP_CHECK, PATH_CHECK, RESOURCE_CHECK};
use crate::value::{Access, Value};

pub(super) const LIBRARY: Library = Library {
    signatures: "
        Authorizer . serviceAccount(string, string) Authorizer; Authorizer . path(string) PathCheck
        Authorizer . group(string) GroupCheck; GroupCheck . resource(string) ResourceCheck
        ResourceCheck . {subresource|namespace|name|fieldSelector|labelSelector}(string) ResourceCheck
        {PathCheck|ResourceCheck} . check(string) Decision
        Decision . {allowed|errored}() bool; Decision . {reason|error}() string",
    run,
};

fn run<'v>(call: &Invocation<'_, 'v>) -> Outcome<Value<'v>> {
    match (call.name, call.arguments) {
        ("allowed", [Value::Decision(answer)]) => Ok(Value::Bool(answer.is_allowed)),
        ("errored", [Value::Decision(answer)]) => Ok(Value::Bool(answer.error.is_some())),
        ("reason", [Value::Decision(answer)]) => call.text(answer.reason.as_str()),
        ("error", [Value::Decision(answer)]) => call.text(answer.error.as_deref().unwrap_or_default()),
        ("serviceAccount", [Value::Access(access), Value::String(namespace), Value::String(name)]) => {
            if name.len() > 253 || !problems("dns1123Subdomain", name).is_empty() {
                return fail("Invalid service account name");
            }
            if namespace.len() > 63 || !problems("dns1123Label", namespace).is_empty() {
                return fail("Invalid service account namespace");
            }
            let mut access = Access::clone(access);
            access.question.service_account = Some((namespace.to_string(), name.to_string()));
            Ok(Value::Access(Arc::new(access)))
        }
        ("path" | "resource", [_, Value::String(text)]) if text.trim().is_empty() => {
            fail(format!("{} must not be empty", call.name))
        }
        (_, [Value::Access(access), Value::String(text)]) => extend(call, Access::clone(access), text),
        _ => call.mismatch(),
    }
}

fn extend<'v>(call: &Invocation<'_, 'v>, mut access: Access, text: &str) -> Outcome<Value<'v>> {
    let it = &mut access.question;
    let parts = [
        &it.path,
        &it.group,
        &it.resource,
        &it.subresource,
        &it.namespace,
        &it.name,
        &it.field_selector,
        &it.label_selector,
    ];
    call.meter.work(size_of::<Access>() + text.len() + parts.map(String::len).iter().sum::<usize>())?;
    let (part, type_name) = match call.name {
        "path" => (&mut it.path, PATH_CHECK),
        "group" => (&mut it.group, GROUP_CHECK),
        "resource" => (&mut it.resource, RESOURCE_CHECK),
        "subresource" => (&mut it.subresource, RESOURCE_CHECK),
        "namespace" => (&mut it.namespace, RESOURCE_CHECK),
        "name" => (&mut it.name, RESOURCE_CHECK),
        "fieldSelector" => (&mut it.field_selector, RESOURCE_CHECK),
        "labelSelector" => (&mut it.label_selector, RESOURCE_CHECK),
        _ => {
            it.verb = text.into();
            return Ok(Value::Decision(Arc::new((access.check.0)(it))));
        }
    };
    *part = text.into();
    Ok(Value::Access(Arc::new(Access { type_name, ..access })))
}

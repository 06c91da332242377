//! `status.typeChecking` of a ValidatingAdmissionPolicy: what its expressions do to values of the types that it is for.

use std::collections::BTreeSet;

use kelson_kinds::validate::read::list;
use kelson_tree::{Value, json};

use crate::cel::admission::{PolicyVariables, authorizer_variable, request_variable};
use crate::cel::types::{self, Type};
use crate::cel::{Checked, Dialect};
use crate::registry::{Catalog, ObjectType, Served};

/// Kinds that are looked at.
const MAX_KINDS: usize = 10;

/// The status of a policy after its last change.
pub fn status(catalog: &Catalog, policy: &Value) -> Value {
    let spec = &policy["spec"];
    let kinds = kinds(catalog, spec);
    let param_kind = &spec["paramKind"];
    let params = param_kind.is_object().then(|| {
        let of_kind = |served: &&std::sync::Arc<Served>| {
            param_kind["kind"] == served.resource.kind.as_str()
                && param_kind["apiVersion"] == served.resource.api_version().as_str()
        };
        catalog.served().find(of_kind).map_or(Type::Dyn, |served| object_type(served))
    });
    let mut warnings = Vec::new();
    for (at, validation) in list(spec, "validations").iter().enumerate() {
        for field in ["expression", "messageExpression"] {
            let source = validation[field].as_str().unwrap_or_default();
            if source.is_empty() {
                continue;
            }
            let found = kinds.iter().filter_map(|(name, object)| {
                let error = check(spec, source, object, params.as_ref()).err()?;
                Some(format!("{name}: {error}\n"))
            });
            let found: Vec<String> = found.collect();
            if !found.is_empty() {
                let place = format!("spec.validations[{at}].{field}");
                warnings.push(json!({"fieldRef": place, "warning": found.join("\n")}));
            }
        }
    }
    let checked = if warnings.is_empty() { json!({}) } else { json!({"expressionWarnings": warnings}) };
    json!({"observedGeneration": policy["metadata"]["generation"], "typeChecking": checked})
}

/// Checks an expression for one type of `object`.
fn check(spec: &Value, source: &str, object: &Type, params: Option<&Type>) -> Result<Type, String> {
    let check = |source: &str, own: &PolicyVariables| {
        let find = |name: &str| match name {
            "object" | "oldObject" => Some(object.clone()),
            "params" => params.cloned(),
            "variables" => Some(own.ty()),
            _ => request_variable(name).or_else(|| authorizer_variable(name)),
        };
        Checked::new(source, &find, Dialect::Base).map(|checked| checked.ty)
    };
    let mut own = PolicyVariables::default();
    for variable in list(spec, "variables") {
        let text = |field: &str| variable[field].as_str().unwrap_or_default();
        let ty = check(text("expression"), &own).unwrap_or(Type::Dyn);
        own.add(text("name"), &ty);
    }
    check(source, &own)
}

/// The types that the rules of a policy name, with the names of their kinds. Rules with wildcards name none.
fn kinds(catalog: &Catalog, spec: &Value) -> Vec<(String, Type)> {
    let mut found = BTreeSet::new();
    for rule in list(&spec["matchConstraints"], "resourceRules") {
        let names = |field: &str| list(rule, field).iter().filter_map(Value::as_str).collect::<Vec<_>>();
        let groups = names("apiGroups");
        let versions = names("apiVersions");
        if groups.iter().chain(&versions).any(|name| name.contains('*')) {
            continue;
        }
        for group in groups {
            for version in &versions {
                for resource in names("resources").into_iter().filter(|name| !name.contains(['*', '/'])) {
                    if catalog.find(group, version, resource).is_some() {
                        found.insert((group.to_string(), version.to_string(), resource.to_string()));
                    }
                }
            }
        }
    }
    let served = found.iter().filter_map(|(group, version, plural)| catalog.find(group, version, plural));
    let named = served.take(MAX_KINDS).map(|served| {
        let resource = &served.resource;
        (format!("{}/{}, Kind={}", resource.group, resource.version, resource.kind), object_type(served))
    });
    named.collect()
}

fn object_type(served: &Served) -> Type {
    match &served.resource.object {
        ObjectType::BuiltIn(ty) => types::of_kind(ty),
        ObjectType::Custom(custom) => {
            let metadata = types::all_metadata();
            crate::cel::type_of_schema(custom.schema(), &served.resource.kind, true, Some(&metadata))
                .unwrap_or(Type::Dyn)
        }
    }
}

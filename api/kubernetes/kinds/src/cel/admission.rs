//! The types of the variables that the expressions of admission policies and webhooks have.

use std::sync::{Arc, LazyLock};

use kelson_cel::types::{AUTHORIZER, RESOURCE_CHECK, Structure, Type, structure};

/// A structure with string fields of these names, and other fields.
fn record(name: &str, strings: &[&str], others: &[(&str, Type)]) -> Type {
    let strings = strings.iter().map(|field| (field.to_string(), Type::String));
    let others = others.iter().map(|(field, ty)| (field.to_string(), ty.clone()));
    structure(&format!("kubernetes.{name}"), strings.chain(others).collect())
}

static REQUEST: LazyLock<Type> = LazyLock::new(|| {
    let kind = record("GroupVersionKind", &["group", "version", "kind"], &[]);
    let resource = record("GroupVersionResource", &["group", "version", "resource"], &[]);
    let user = [("groups", Type::String.list()), ("extra", Type::String.list().by_name())];
    let others = [
        ("kind", kind.clone()),
        ("requestKind", kind),
        ("resource", resource.clone()),
        ("requestResource", resource),
        ("userInfo", record("UserInfo", &["username", "uid"], &user)),
        ("dryRun", Type::Bool),
        ("options", Type::Dyn),
    ];
    record("AdmissionRequest", &["subResource", "requestSubResource", "name", "namespace", "operation"], &others)
});

static NAMESPACE: LazyLock<Type> = LazyLock::new(|| {
    let finalizers = [("finalizers", Type::String.list())];
    let metadata = [
        ("labels", Type::String.by_name()),
        ("annotations", Type::String.by_name()),
        ("creationTimestamp", Type::Timestamp),
        ("deletionTimestamp", Type::Timestamp),
        ("deletionGracePeriodSeconds", Type::Int),
        ("generation", Type::Int),
        finalizers[0].clone(),
    ];
    let time = [("lastTransitionTime", Type::Timestamp)];
    let condition = record("NamespaceCondition", &["status", "type", "message", "reason"], &time);
    let parts = [
        (
            "metadata",
            record("NamespaceMetadata", &["name", "generateName", "namespace", "UID", "resourceVersion"], &metadata),
        ),
        ("spec", record("NamespaceSpec", &[], &finalizers)),
        ("status", record("NamespaceStatus", &["phase"], &[("conditions", condition.list())])),
    ];
    record("Namespace", &[], &parts)
});

/// `Object`, or a part of it such as `Object.spec`. It has any field.
struct AppliedObject(String);

impl Structure for AppliedObject {
    fn name(&self) -> &str {
        &self.0
    }

    fn field(&self, _: &str) -> Option<Type> {
        Some(Type::Dyn)
    }
}

/// The type of a variable that all expressions have.
pub fn request_variable(name: &str) -> Option<Type> {
    match name {
        "object" | "oldObject" => Some(Type::Dyn),
        "request" => Some(REQUEST.clone()),
        "namespaceObject" => Some(NAMESPACE.clone()),
        _ => None,
    }
}

/// The type of `authorizer` and of `authorizer.requestResource`.
pub fn authorizer_variable(name: &str) -> Option<Type> {
    match name {
        "authorizer" => Some(Type::Named(AUTHORIZER.into())),
        "authorizer.requestResource" => Some(Type::Named(RESOURCE_CHECK.into())),
        _ => None,
    }
}

/// The structures that a mutation may construct.
pub fn patch_type(name: &str) -> Option<Type> {
    let ty = if name == "JSONPatch" {
        let fields = [("op", Type::String), ("path", Type::String), ("from", Type::String), ("value", Type::Dyn)];
        structure(name, fields.map(|(field, ty)| (field.to_string(), ty)).into())
    } else if name == "Object" || name.starts_with("Object.") {
        Type::Structure(Arc::new(AppliedObject(name.into())))
    } else {
        return None;
    };
    Some(Type::TypeOf(ty.into()))
}

/// The type of the field of `variables` whose expression has this type. Kubernetes keeps scalars, lists and maps.
fn composited(ty: &Type) -> Type {
    match ty {
        Type::List(element) => composited(element).list(),
        Type::Map(key, value) => Type::Map(composited(key).into(), composited(value).into()),
        Type::Unknown | Type::Optional(_) | Type::TypeOf(_) | Type::Structure(_) | Type::Named(_) => Type::Dyn,
        scalar => scalar.clone(),
    }
}

/// The fields of `variables`. Each expression of a policy sees those before it.
#[derive(Clone, Default)]
pub struct PolicyVariables(Arc<Fields>);

#[derive(Clone, Default)]
struct Fields(std::collections::HashMap<String, Type>);

impl Structure for Fields {
    fn name(&self) -> &str {
        "kubernetes.variables"
    }

    fn field(&self, name: &str) -> Option<Type> {
        self.0.get(name).cloned()
    }
}

impl PolicyVariables {
    /// Adds a variable whose expression has this type.
    pub fn add(&mut self, name: &str, ty: &Type) {
        let ty = composited(ty);
        Arc::make_mut(&mut self.0).0.insert(name.into(), ty);
    }

    pub fn is_empty(&self) -> bool {
        self.0.0.is_empty()
    }

    /// The type of `variables`.
    pub fn ty(&self) -> Type {
        Type::Structure(self.0.clone())
    }
}

/// The type of each name that a stored expression may use.
pub fn stored(name: &str) -> Option<Type> {
    let any = matches!(name, "params" | "variables").then_some(Type::Dyn);
    any.or_else(|| request_variable(name)).or_else(|| authorizer_variable(name)).or_else(|| patch_type(name))
}

//! The resources of Kubernetes, made from [`kelson_kinds::resources`].

use std::sync::{Arc, LazyLock};

use kelson_kinds::resources::{self, BuiltinResource};
use kelson_kinds::strategy::{Beta, SelectableField, Strategy};
use kelson_kinds::versions::RELEASES;

use super::resource::{Field, ObjectType, Resource, resource_labels};

/// A built-in resource in one version.
pub struct Builtin {
    pub resource: Arc<Resource>,
    /// Group and version in which objects are stored, if that is another one.
    pub stored_as: Option<(String, String)>,
    /// The resource in the minor versions in which it has other subresources.
    variants: Vec<(u32, Arc<Resource>)>,
}

impl Builtin {
    fn new(builtin: &BuiltinResource) -> Builtin {
        let variant = |minor: u32| {
            let subresources = builtin.subresources_in(minor);
            let differs = builtin.strategy.exists_in(minor) && subresources != builtin.subresources;
            differs.then(|| (minor, Arc::new(Resource { subresources, ..describe(builtin) })))
        };
        Builtin {
            resource: Arc::new(describe(builtin)),
            stored_as: builtin.stored_as.map(|ty| (ty.group().into(), ty.version().into())),
            variants: RELEASES.iter().filter_map(|(minor, _)| variant(*minor)).collect(),
        }
    }

    /// The resource as Kubernetes 1.`minor` serves it.
    pub fn resource_in(&self, minor: u32) -> &Arc<Resource> {
        self.variants.iter().find(|(of, _)| *of == minor).map_or(&self.resource, |(_, resource)| resource)
    }

    /// Whether its objects are stored in this other version.
    pub fn is_stored_as(&self, other: &Resource) -> bool {
        let is_other =
            |(group, version): &(String, String)| other.is(group, &self.resource.plural) && other.version == *version;
        self.stored_as.as_ref().is_some_and(is_other)
    }
}

static BUILTIN: LazyLock<Vec<Builtin>> = LazyLock::new(|| resources::builtin().iter().map(Builtin::new).collect());

/// Every built-in resource, core group first.
pub fn builtin() -> &'static [Builtin] {
    &BUILTIN
}

fn describe(builtin: &BuiltinResource) -> Resource {
    let BuiltinResource { ty, strategy, plural, .. } = *builtin;
    let owned = |words: &[&str]| words.iter().copied().map(String::from).collect();
    Resource {
        group: ty.group().into(),
        version: ty.version().into(),
        plural: plural.into(),
        singular: ty.name.to_lowercase(),
        kind: ty.name.into(),
        list_kind: format!("{}List", ty.name),
        short_names: owned(&builtin.short_names),
        categories: owned(&builtin.categories),
        namespaced: builtin.namespaced,
        verbs: owned(&builtin.verbs),
        object: ObjectType::BuiltIn(ty),
        strategy,
        storage: strategy.storage_path.unwrap_or(plural).into(),
        subresources: builtin.subresources.clone(),
        fields: strategy.selectable_fields.iter().map(field).collect(),
        generation: strategy.generation,
        labels: resource_labels(ty.group(), ty.version(), plural).into(),
        unstored: !builtin.verbs.contains(&"watch"),
        deprecation_warning: deprecation_warning(builtin),
        ..Resource::default()
    }
}

/// The warning that each request for a deprecated resource gets.
fn deprecation_warning(builtin: &BuiltinResource) -> Option<String> {
    let Strategy { api_version, kind, .. } = builtin.strategy;
    let details = match (builtin.ty.group(), builtin.plural) {
        ("", "componentstatuses") => "19+".into(),
        ("", "endpoints") => "33+; use discovery.k8s.io/v1 EndpointSlice".into(),
        _ => {
            let beta = builtin.strategy.beta.filter(Beta::is_deprecated)?;
            let advice = beta.replacement.map(|version| format!("; use {version} {kind}")).unwrap_or_default();
            format!("{}+, unavailable in v1.{}+{advice}", beta.deprecated, beta.removed())
        }
    };
    Some(format!("{api_version} {kind} is deprecated in v1.{details}"))
}

fn field(field: &SelectableField) -> Field {
    let keys = |path: &str| path.split('.').map(String::from).collect();
    Field {
        name: field.name.into(),
        path: keys(field.path),
        fallback: field.fallback.map(keys).unwrap_or_default(),
        default: field.default.into(),
        indexed: field.indexed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stored_resource_has_its_own_directory() {
        for entry in builtin().iter().filter(|entry| entry.stored_as.is_none()) {
            let storage = &entry.resource.storage;
            let same = |other: &&Builtin| other.stored_as.is_none() && other.resource.storage == *storage;
            assert_eq!(builtin().iter().filter(same).count(), 1, "{storage}");
        }
    }

    #[test]
    fn keys_are_those_of_kube_apiserver() {
        let key = |plural, namespace, name| {
            builtin().iter().find(|entry| entry.resource.plural == plural).unwrap().resource.key(namespace, name)
        };
        assert_eq!(key("nodes", "", "n1"), "/registry/minions/n1");
        assert_eq!(key("services", "default", "web"), "/registry/services/specs/default/web");
        assert_eq!(key("endpoints", "default", "web"), "/registry/services/endpoints/default/web");
        assert_eq!(key("leases", "kube-node-lease", "n"), "/registry/leases/kube-node-lease/n");
    }
}

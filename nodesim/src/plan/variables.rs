//! Compiled environment variables of a container, and fields of the downward API.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::sync::{Arc, LazyLock};

use kelson_wire::kube::{ObjectKey, ObjectMeta};

use crate::sources::{Found, Source, SourceError, SourceKind, Sources};
use crate::view;

/// Field of a pod or container (downward API).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum DownwardField {
    /// Value that is known when the spec is compiled.
    Text(Box<str>),
    /// Path that is looked up at run time, because it differs between pods that share a plan.
    Path(Box<str>),
    /// Request or limit. The container is empty for the own one.
    Resource { container: Box<str>, resource: Box<str>, divisor: Box<str> },
}

impl DownwardField {
    /// Compiles a reference. `None` if it refers to nothing.
    pub fn of(field: Option<&view::FieldRef>, resource: Option<&view::ResourceFieldRef>) -> Option<DownwardField> {
        match (field, resource) {
            (Some(field), _) => Some(DownwardField::Path(field.field_path.as_str().into())),
            (None, Some(resource)) => Some(DownwardField::Resource {
                container: resource.container_name.as_str().into(),
                resource: resource.resource.as_str().into(),
                divisor: resource.divisor.as_str().into(),
            }),
            (None, None) => None,
        }
    }

    /// Replaces references to labels and annotations with their values.
    pub fn resolved(self, meta: &ObjectMeta) -> DownwardField {
        match &self {
            DownwardField::Path(path) if let Some(text) = metadata_field(meta, path) => Self::Text(text.into()),
            _ => self,
        }
    }
}

/// Returns the value of labels or annotations: one entry, or all of them as lines. `None` for other paths.
pub(crate) fn metadata_field(meta: &ObjectMeta, path: &str) -> Option<String> {
    let lines = |map: &BTreeMap<String, String>| {
        map.iter().map(|(key, value)| format!("{key}={value:?}")).collect::<Vec<_>>().join("\n")
    };
    let entry =
        |map: &BTreeMap<String, String>, key: &str| Some(map.get(key.strip_suffix("']")?).cloned().unwrap_or_default());
    match path {
        "metadata.labels" => Some(lines(&meta.labels)),
        "metadata.annotations" => Some(lines(&meta.annotations)),
        _ => match path.strip_prefix("metadata.labels['") {
            Some(key) => entry(&meta.labels, key),
            None => entry(&meta.annotations, path.strip_prefix("metadata.annotations['")?),
        },
    }
}

/// Source of an environment variable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum EnvValue {
    Text(Box<str>),
    /// Text that can refer to earlier variables.
    Template(Box<str>),
    Field(DownwardField),
    /// Key of the object with this index in [`EnvPlan::objects`].
    Key {
        object: usize,
        key: Box<str>,
        optional: bool,
    },
}

/// All keys of an object as variables.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct EnvFrom {
    pub object: usize,
    pub prefix: Box<str>,
    optional: bool,
}

/// Compiled environment of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EnvPlan {
    /// Hash of the other fields. The plan of each new pod is looked up, and its variables are most of it.
    digest: u64,
    pub variables: Arc<[(Box<str>, EnvValue)]>,
    pub from: Box<[EnvFrom]>,
    /// ConfigMaps and Secrets that the container needs at its start.
    objects: Box<[(SourceKind, Box<str>)]>,
}

impl Hash for EnvPlan {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.digest.hash(state);
    }
}

/// Objects of [`EnvPlan::objects`] at the start of a container. Later changes have no effect on its variables.
pub(crate) type EnvObjects = Arc<[Option<Arc<Source>>]>;

impl EnvPlan {
    /// Compiles the environment of a container.
    pub fn of(container: &view::Container, meta: &ObjectMeta) -> EnvPlan {
        let mut fields = container.env.list().iter().filter_map(|variable| variable.value_from.field_ref.as_ref());
        let is_metadata = |path: &str| path.starts_with("metadata.labels") || path.starts_with("metadata.annotations");
        if !container.env_from.is_empty() || fields.any(|field| is_metadata(&field.field_path)) {
            return EnvPlan::compile(container, meta);
        }
        container.env.plan(|| EnvPlan::compile(container, meta))
    }

    fn compile(container: &view::Container, meta: &ObjectMeta) -> EnvPlan {
        let mut objects: Vec<(SourceKind, Box<str>)> = Vec::new();
        let mut index_of = |kind: SourceKind, name: &str| {
            let known = objects.iter().position(|(other, known)| *other == kind && **known == *name);
            known.unwrap_or_else(|| {
                objects.push((kind, name.into()));
                objects.len() - 1
            })
        };
        let mut from = Vec::new();
        for source in &container.env_from {
            let kinds = [(SourceKind::ConfigMap, &source.config_map_ref), (SourceKind::Secret, &source.secret_ref)];
            for (kind, reference) in kinds {
                let Some(reference) = reference else { continue };
                let object = index_of(kind, &reference.name);
                let prefix = source.prefix.as_str().into();
                from.push(EnvFrom { object, prefix, optional: reference.optional });
            }
        }
        let variable = |variable: &view::EnvVar| {
            let source = &variable.value_from;
            let keys =
                [(SourceKind::ConfigMap, &source.config_map_key_ref), (SourceKind::Secret, &source.secret_key_ref)];
            let key = keys.into_iter().find_map(|(kind, reference)| Some((kind, reference.as_ref()?)));
            let value = match (key, DownwardField::of(source.field_ref.as_ref(), source.resource_field_ref.as_ref())) {
                (Some((kind, reference)), _) => EnvValue::Key {
                    object: index_of(kind, &reference.name),
                    key: reference.key.as_str().into(),
                    optional: reference.optional,
                },
                (None, Some(field)) => match field.resolved(meta) {
                    DownwardField::Text(text) => EnvValue::Text(text),
                    field => EnvValue::Field(field),
                },
                (None, None) if variable.value.contains('$') => EnvValue::Template(variable.value.as_str().into()),
                (None, None) => EnvValue::Text(variable.value.as_str().into()),
            };
            (variable.name.as_str().into(), value)
        };
        let variables: Arc<[_]> = container.env.list().iter().map(variable).collect();
        static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let digest = KEY.hash_one((&variables, &from, &objects));
        EnvPlan { digest, variables, from: from.into(), objects: objects.into() }
    }

    /// Whether any variable comes from a ConfigMap or Secret.
    pub fn needs_objects(&self) -> bool {
        !self.objects.is_empty()
    }

    /// Returns the objects that the container needs. `None` if it needs none.
    ///
    /// # Errors
    /// Returns the first reason why the container cannot start. The pod is woken when this changes.
    pub fn load(&self, pod: &Arc<str>, sources: &mut Sources) -> Result<Option<EnvObjects>, SourceError> {
        if !self.needs_objects() {
            return Ok(None);
        }
        let namespace = ObjectKey::parse(pod).namespace;
        let mut loaded = Vec::with_capacity(self.objects.len());
        for (index, (kind, name)) in self.objects.iter().enumerate() {
            let key = format!("{namespace}/{name}");
            let is_required = self.from.iter().any(|from| from.object == index && !from.optional)
                || self.variables.iter().any(
                    |(_, value)| matches!(value, EnvValue::Key { object, optional: false, .. } if *object == index),
                );
            match sources.table.get(*kind, &key) {
                Found::Present(source) => loaded.push(Some(source)),
                Found::Missing if !is_required => loaded.push(None),
                _ => return Err(sources.wait_for_missing(*kind, &key, pod)),
            }
        }
        for (_, value) in self.variables.iter() {
            let EnvValue::Key { object, key, optional: false } = value else { continue };
            let data = loaded[*object].as_ref().and_then(|source| source.data());
            if data.is_none_or(|data| !data.contains_key(key)) {
                let (kind, name) = &self.objects[*object];
                let kind_name = if *kind == SourceKind::Secret { "Secret" } else { "ConfigMap" };
                sources.wait(*kind, &format!("{namespace}/{name}"), pod);
                return Err(SourceError::Failed(format!("couldn't find key {key} in {kind_name} {namespace}/{name}")));
            }
        }
        Ok(Some(loaded.into()))
    }
}

//! Pod templates as JSON text. They are compared in canonical form.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock, OnceLock};

use kelson_objects::core::PodTemplateSpec;
use kelson_objects::json_view;
use kelson_tree::Value as Tree;
use kelson_wire::kube::Interner;
use kelson_wire::kube::meta::{StringMap, null_default};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::template_hash;

/// Most changes of a workload are those of its status. Its versions share one template, which is analysed once.
static TEMPLATES: LazyLock<Interner<TemplateText>> = LazyLock::new(Interner::new);

/// A `PodTemplateSpec` as received.
#[derive(Clone, Debug)]
pub(crate) struct Template(Arc<TemplateText>);

#[derive(Debug)]
struct TemplateText {
    text: Box<RawValue>,
    canonical: OnceLock<Canonical>,
    labels: OnceLock<StringMap>,
    /// The first result of [`Template::hash`], with its arguments.
    name_hash: OnceLock<(HashArguments, Box<str>)>,
}

/// The number of collisions, and the minor version.
type HashArguments = (Option<i64>, u32);

impl PartialEq for TemplateText {
    fn eq(&self, other: &TemplateText) -> bool {
        self.text.get() == other.text.get()
    }
}

impl Eq for TemplateText {}

impl Hash for TemplateText {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.get().hash(state);
    }
}

#[json_view]
struct LabeledTemplate {
    #[serde(deserialize_with = "null_default")]
    metadata: TemplateMeta,
}

#[json_view]
struct TemplateMeta {
    labels: StringMap,
}

impl<'de> Deserialize<'de> for Template {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Template, D::Error> {
        Ok(Template::new(Box::<RawValue>::deserialize(deserializer)?))
    }
}

impl Default for Template {
    fn default() -> Template {
        // Each decoding of a workload starts from this value.
        static NULL: LazyLock<Template> = LazyLock::new(|| Template::from(&Value::Null));
        NULL.clone()
    }
}

impl From<&Value> for Template {
    fn from(value: &Value) -> Template {
        Template::new(serde_json::value::to_raw_value(value).unwrap_or_else(|_| RawValue::NULL.to_owned()))
    }
}

impl Template {
    fn new(text: Box<RawValue>) -> Template {
        Template(TEMPLATES.share(TemplateText {
            text,
            canonical: OnceLock::new(),
            labels: OnceLock::new(),
            name_hash: OnceLock::new(),
        }))
    }

    /// Returns the labels of the pods.
    pub(crate) fn labels(&self) -> &StringMap {
        let parse = || serde_json::from_str::<LabeledTemplate>(self.0.text.get()).unwrap_or_default().metadata.labels;
        self.0.labels.get_or_init(parse)
    }

    /// Returns the parsed template, or `null` if it is nested too deeply.
    pub(crate) fn value(&self) -> Value {
        serde_json::from_str(self.0.text.get()).unwrap_or_default()
    }

    /// Like [`Template::value`], for the template of a pod.
    pub(crate) fn pod(&self) -> PodTemplateSpec {
        self.value().into()
    }

    /// Returns the parsed metadata, and the spec as text. The spec is most of a template, and is passed on unchanged.
    pub(crate) fn parts(&self) -> (Value, Option<&RawValue>) {
        #[derive(Default, Deserialize)]
        struct Parts<'a> {
            #[serde(default)]
            metadata: Value,
            #[serde(borrow)]
            spec: Option<&'a RawValue>,
        }
        let Parts { metadata, spec } = serde_json::from_str(self.0.text.get()).unwrap_or_default();
        (metadata, spec)
    }

    /// Whether two templates differ only by fields that one of them does not have. This is the case if one was stored
    /// before a release that added a default.
    pub(crate) fn may_equal(&self, other: &Template) -> bool {
        // Equal parts become one node, which is neither built nor compared again.
        let own = kelson_tree::parse(self.0.text.get().as_bytes()).unwrap_or_default();
        let other = kelson_tree::parse_beside(other.0.text.get().as_bytes(), &own).unwrap_or_default();
        differs_by_absence(&own, &other)
    }

    /// Returns the patch that restores this template, as ControllerRevisions contain it. Clients compare its bytes
    /// with the JSON that Go writes in this version.
    pub(crate) fn restoring_patch(&self, minor: u32) -> Value {
        let mut template = self.value();
        if minor < template_hash::OMITS_ZERO_TIME {
            template_hash::add_zero_times(&mut template);
        }
        template["$patch"] = json!("replace");
        template.sort_all_objects();
        json!({"spec": {"template": template}})
    }

    /// Returns the hash for a Deployment or DaemonSet. `collisions` is the number of names that were already used.
    pub(crate) fn hash(&self, collisions: Option<i64>, minor: u32) -> String {
        let compute = || template_hash::of_structures(self.value(), collisions, minor);
        let (arguments, hash) = self.0.name_hash.get_or_init(|| ((collisions, minor), compute().into()));
        if *arguments == (collisions, minor) { hash.to_string() } else { compute() }
    }

    /// Returns the hash for a StatefulSet. No count of collisions is the same as 0.
    pub(crate) fn revision_hash(&self, collisions: Option<i64>, minor: u32) -> String {
        template_hash::of_patch(&self.restoring_patch(minor), collisions.unwrap_or(0))
    }

    /// Returns the canonical form.
    pub(crate) fn canonical(&self) -> Canonical {
        self.0.canonical.get_or_init(|| Canonical::new(self.value())).clone()
    }
}

/// SHA-256 of a template without the label `pod-template-hash` and without null values, with sorted keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Canonical([u8; 32]);

/// Label of the pods and the ReplicaSet of one template.
pub(crate) const TEMPLATE_HASH: &str = "pod-template-hash";

impl Canonical {
    pub(crate) fn new(mut template: Value) -> Canonical {
        strip_nulls(&mut template);
        if let Some(metadata) = template.get_mut("metadata").and_then(Value::as_object_mut) {
            if let Some(labels) = metadata.get_mut("labels").and_then(Value::as_object_mut) {
                labels.remove(TEMPLATE_HASH);
                if labels.is_empty() {
                    metadata.remove("labels");
                }
            }
            // `metadata: {}` and missing metadata are equal.
            if metadata.is_empty() {
                template.as_object_mut().map(|template| template.remove("metadata"));
            }
        }
        template.sort_all_objects();
        let mut hash = [0; 32];
        hash.copy_from_slice(digest(&SHA256, template.to_string().as_bytes()).as_ref());
        Canonical(hash)
    }
}

fn differs_by_absence(one: &Tree, other: &Tree) -> bool {
    match (one, other) {
        _ if one.is_same(other) => true,
        (Tree::Object(one), Tree::Object(other)) => one
            .iter()
            .filter_map(|(key, value)| Some((value, other.get(key)?)))
            .all(|(one, other)| differs_by_absence(one, other)),
        (Tree::Array(one), Tree::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| differs_by_absence(one, other))
        }
        (one, other) => one == other,
    }
}

/// Removes nulls and empty lists. Objects of earlier releases can hold empty lists, which a new copy loses.
fn strip_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null() && !field.as_array().is_some_and(Vec::is_empty));
            fields.values_mut().for_each(strip_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(strip_nulls),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_label_nulls_and_key_order_do_not_count() {
        let plain = Canonical::new(json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": []}}));
        let dressed = Canonical::new(json!({
            "spec": {"containers": [], "nodeName": null, "volumes": []},
            "metadata": {"creationTimestamp": null, "labels": {"pod-template-hash": "abc", "app": "web"}},
        }));
        assert_eq!(plain, dressed);
        let other = Canonical::new(json!({"metadata": {"labels": {"app": "db"}}, "spec": {"containers": []}}));
        assert_ne!(plain, other);
    }

    #[test]
    fn a_field_more_may_be_a_default_and_another_value_is_a_change() {
        let template = |image: &str, extra: Value| {
            let mut container = json!({"image": image});
            container["policy"] = extra;
            Template::from(&json!({"spec": {"containers": [container]}}))
        };
        let plain = Template::from(&json!({"spec": {"containers": [{"image": "a"}]}}));
        assert!(plain.may_equal(&template("a", json!("Always"))) && template("a", json!("Always")).may_equal(&plain));
        assert!(!plain.may_equal(&template("b", json!("Always"))));
        assert!(!template("a", json!("Never")).may_equal(&template("a", json!("Always"))));
        assert!(!plain.may_equal(&Template::from(&json!({"spec": {"containers": []}}))));
    }
}

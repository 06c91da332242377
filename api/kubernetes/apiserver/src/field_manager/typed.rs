//! How apply sees the parts of an object: what is merged by its fields or elements, and what as a whole.

use std::sync::LazyLock;

use kelson_schema::custom::Kind;
use kelson_schema::versions;
use serde_json::{Map, Value};

use super::set::go_json;
use crate::custom;
use crate::registry::{ObjectType, Resource};
use crate::schema::{self, Field, ListKind, Shape, Type};
use crate::validate::zero_value;

static OBJECT_META: LazyLock<Option<&'static Type>> = LazyLock::new(|| schema::structure("meta", "ObjectMeta"));

/// The type of a value.
#[derive(Clone, Copy)]
pub enum TypeRef<'a> {
    Struct(&'static Type),
    Field(&'static Field),
    /// An element of a list, or a value of a map.
    Shape(&'static Shape),
    /// The root of a custom resource, whose metadata is that of all objects.
    CustomRoot(&'a custom::Schema),
    Custom(&'a custom::Schema),
    /// Without a schema, maps are merged by key and lists are replaced.
    Untyped,
}

/// How a value is merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merge {
    Whole,
    Fields,
    Elements,
}

impl<'a> TypeRef<'a> {
    pub fn of(resource: &'a Resource) -> TypeRef<'a> {
        match &resource.object {
            ObjectType::BuiltIn(ty) => TypeRef::Struct(ty),
            ObjectType::Custom(object) => TypeRef::CustomRoot(object.schema()),
        }
    }

    /// The structure that the type is.
    pub fn structure(self) -> Option<&'static Type> {
        match self {
            TypeRef::Struct(ty) => Some(ty),
            _ => self.shape()?.structure(),
        }
    }

    pub fn shape(self) -> Option<&'static Shape> {
        match self {
            TypeRef::Field(field) => Some(&field.shape),
            TypeRef::Shape(shape) => Some(shape),
            _ => None,
        }
    }

    /// How this value is merged.
    pub fn merge(self, value: &Value) -> Merge {
        match value {
            Value::Object(_) if self.has_granular_maps() => Merge::Fields,
            Value::Array(_) if self.has_granular_lists() => Merge::Elements,
            _ => Merge::Whole,
        }
    }

    fn has_granular_maps(self) -> bool {
        match self {
            TypeRef::Field(field) if field.atomic => false,
            // The only field that overrides an atomic type: users write a volume's claim, and the binder adds its uid.
            TypeRef::Field(field) if field.name == "claimRef" => true,
            TypeRef::Custom(schema) => !schema.atomic,
            TypeRef::CustomRoot(_) | TypeRef::Untyped => true,
            _ => self.structure().map_or(matches!(self.shape(), Some(Shape::Map(_))), |ty| !ty.atomic),
        }
    }

    fn has_granular_lists(self) -> bool {
        match self {
            // The only list whose type differs between the served versions.
            TypeRef::Field(field) if field.name == "nodeAllocatableResourceClaimStatuses" => versions::since(37),
            TypeRef::Field(field) => matches!(field.list, ListKind::Set | ListKind::Map(_)),
            TypeRef::Custom(schema) => schema.list != custom::ListType::Atomic,
            _ => false,
        }
    }

    /// Whether the schema declares a list or a map that has one owner as a whole.
    pub fn is_atomic(self) -> bool {
        match (self, self.shape()) {
            (TypeRef::Custom(schema), _) if schema.kind == Kind::Array => !self.has_granular_lists(),
            (TypeRef::Custom(schema), _) => schema.atomic,
            (_, Some(Shape::List(_))) => !self.has_granular_lists(),
            (_, Some(Shape::Map(_) | Shape::Struct(_) | Shape::Any)) => !self.has_granular_maps(),
            _ => false,
        }
    }

    /// Whether Go's structures have null for this field where stored objects leave it out.
    pub fn is_null_when_absent(self) -> bool {
        let TypeRef::Field(field) = self else { return false };
        let minor = versions::current();
        field.is_kept_in(minor) || field.is_null_when_unset(minor)
    }

    /// The fields of a structure that are null when absent, as far as the current version has them.
    pub fn null_fields(self) -> impl Iterator<Item = &'static str> {
        // The metadata in a custom resource is no Go structure.
        let is_custom = matches!(self, TypeRef::Struct(ty) if ty.name == "ObjectMeta");
        self.structure().filter(|_| !is_custom).into_iter().flat_map(|ty| {
            let names =
                ty.fields.iter().filter(|field| TypeRef::Field(field).is_null_when_absent()).map(|field| field.name);
            names.filter(move |name| ty.field_in(name, versions::current()).is_some())
        })
    }

    /// The type of a member of an object, and whether the schema names this member.
    pub fn member(self, name: &str) -> (TypeRef<'a>, bool) {
        if let Some(ty) = self.structure() {
            return ty.field(name).map_or((TypeRef::Untyped, false), |field| (TypeRef::Field(field), true));
        }
        if let Some(Shape::Map(item)) = self.shape() {
            return (TypeRef::Shape(item), false);
        }
        let is_resource =
            matches!(self, TypeRef::CustomRoot(_) | TypeRef::Custom(custom::Schema { embedded: true, .. }));
        match self {
            _ if is_resource && name == "metadata" => (OBJECT_META.map_or(TypeRef::Untyped, TypeRef::Struct), true),
            _ if is_resource && matches!(name, "apiVersion" | "kind") => (TypeRef::Untyped, true),
            TypeRef::CustomRoot(schema) | TypeRef::Custom(schema) => match schema.properties.get(name) {
                Some(property) => (TypeRef::Custom(property), true),
                None => (schema.additional.as_deref().map_or(TypeRef::Untyped, TypeRef::Custom), false),
            },
            _ => (TypeRef::Untyped, false),
        }
    }

    /// The type of the elements of a list.
    pub fn element(self) -> TypeRef<'a> {
        match (self, self.shape()) {
            (_, Some(Shape::List(item))) => TypeRef::Shape(item),
            (TypeRef::Custom(schema), _) => schema.items.as_deref().map_or(TypeRef::Untyped, TypeRef::Custom),
            _ => TypeRef::Untyped,
        }
    }

    /// The value of an absent key field in an element of this type.
    fn default_key(self, name: &str) -> Option<Value> {
        match self.member(name).0 {
            TypeRef::Field(field) => field.default.clone().or_else(|| {
                let is_reference = self.structure().is_some_and(|ty| ty.name == "LocalObjectReference");
                (!field.optional && (field.keep || is_reference)).then(|| zero_value(&field.shape))
            }),
            TypeRef::Custom(schema) => {
                /// Longest default that identifies elements, in bytes. The path of each element has a copy.
                const MAX_KEY: usize = 256;
                let is_short = |value: &&Value| value.as_str().is_none_or(|text| text.len() <= MAX_KEY);
                schema.default.as_deref().filter(is_short).cloned()
            }
            _ => None,
        }
    }

    /// The fields that identify the elements of a list; none for a set.
    pub fn keys(self) -> Vec<&'a str> {
        match self {
            TypeRef::Field(Field { list: ListKind::Map(keys), .. }) => keys.clone(),
            TypeRef::Custom(custom::Schema { list: custom::ListType::Map(keys), .. }) => {
                keys.iter().map(String::as_str).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The path element of an element in a list that is merged by its elements.
    pub fn path_element(self, value: &Value) -> String {
        let is_plain = |text: &&str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-./_".contains(&byte));
        if let TypeRef::Field(Field { list: ListKind::Map(keys), .. }) = self
            && let [key] = keys[..]
            && let Some(text) = value[key].as_str().filter(is_plain)
        {
            return ["k:{\"", key, "\":\"", text, "\"}"].concat();
        }
        let keys = self.keys();
        if keys.is_empty() {
            return format!("v:{}", go_json(value));
        }
        let found = |key: &str| value.get(key).cloned().or_else(|| self.element().default_key(key));
        let found: Map<String, Value> = keys.into_iter().filter_map(|key| Some((key.into(), found(key)?))).collect();
        format!("k:{}", go_json(&Value::Object(found)))
    }

    /// The type of the value at a path element, and whether the schema names it.
    pub fn below(self, element: &str) -> (TypeRef<'a>, bool) {
        element.strip_prefix("f:").map_or_else(|| (self.element(), false), |name| self.member(name))
    }
}

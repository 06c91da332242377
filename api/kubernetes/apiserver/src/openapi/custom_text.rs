//! Version 2 of the documents of custom resources, written from the texts of their schemas: as JSON, and in protobuf.
//!
//! Older clients request one document for everything, and operators bring hundreds of large schemas. The result is the
//! same as that of [`super::custom::content`], which has the reasons.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::custom::{COMBINATIONS, CustomResource, PRESERVE, object_properties};
use super::gnostic::{self, Message, field};
use super::{Format, PartText, Resource, Subresource, paths};

/// The members of every object, as text without braces.
static OBJECT_PROPERTIES: LazyLock<String> = LazyLock::new(|| {
    let members = object_properties(Format::V2).map(|(name, property)| format!("{name:?}:{property}"));
    members.join(",")
});

/// Paths and definitions of the resources of one group and version.
pub(crate) fn content(resources: &[CustomResource<'_>]) -> PartText {
    let mut paths = String::from("{");
    let mut definitions = String::from("{");
    for (at, custom) in resources.iter().enumerate() {
        if at > 0 {
            paths.push(',');
            definitions.push(',');
        }
        let object = custom.name(custom.resource.kind);
        let list = custom.name(custom.list_kind);
        template(&custom.resource).write(&custom.resource, &object, &list, &mut paths);
        definitions.push_str(&format!("{object:?}:"));
        write_object(custom, &mut definitions);
        let of_list = custom.list(&object, Format::V2);
        definitions.push_str(&format!(",{list:?}:{of_list}"));
    }
    paths.push('}');
    definitions.push('}');
    PartText { paths, definitions }
}

/// [`content`] in protobuf.
pub(crate) fn protobuf(resources: &[CustomResource<'_>]) -> Vec<u8> {
    let mut of_paths = Map::new();
    let mut definitions = Message::default();
    for custom in resources {
        let object = custom.name(custom.resource.kind);
        let list = custom.name(custom.list_kind);
        let names = paths::Names { object: Some(object.clone()), list: Some(list.clone()), is_custom: true };
        paths::add(&mut of_paths, &custom.resource, &names, Format::V2);
        let mut schema = match serde_json::from_slice::<Schema<'_>>(custom.schema) {
            Ok(schema) if !schema.is_open => schema.encode(true),
            _ => gnostic::schema(&serde_json::json!({"type": "object"})),
        };
        for (name, value) in custom.extensions(custom.resource.kind) {
            schema.named(field::EXTENSION, &name, gnostic::extension(&name, &value));
        }
        definitions.named(field::DEFINITION, &object, schema);
        let of_list = custom.list(&object, Format::V2);
        definitions.named(field::DEFINITION, &list, gnostic::schema(&of_list));
    }
    let mut document = Message(gnostic::encode_part(&serde_json::json!({ "paths": of_paths })));
    document.message(field::DEFINITIONS, definitions);
    document.0
}

fn write_object(custom: &CustomResource<'_>, to: &mut String) {
    let extensions = Value::Object(custom.extensions(custom.resource.kind)).to_string();
    let extensions = &extensions[1..extensions.len() - 1];
    match serde_json::from_slice::<Schema<'_>>(custom.schema) {
        Ok(schema) if !schema.is_open => {
            schema.write(true, to);
            to.pop();
            to.push_str(&format!(",{extensions}}}"));
        }
        // With any property, kubectl refuses all others.
        _ => to.push_str(&format!("{{\"type\":\"object\",{extensions}}}")),
    }
}

/// A name, which borrows from the text unless it has escapes.
#[derive(serde::Deserialize)]
#[serde(transparent)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

/// The properties of a schema in their order.
struct Properties<'a>(Vec<(Cow<'a, str>, Schema<'a>)>);

impl<'de> Deserialize<'de> for Properties<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct PropertiesVisitor;

        impl<'de> Visitor<'de> for PropertiesVisitor {
            type Value = Properties<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("properties")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Properties<'de>, A::Error> {
                let mut properties = Vec::new();
                while let Some((Name(name), schema)) = map.next_entry()? {
                    properties.push((name, schema));
                }
                Ok(Properties(properties))
            }
        }

        deserializer.deserialize_map(PropertiesVisitor)
    }
}

/// A schema, read as far as version 2 changes it. All other keywords stay as they are written.
#[derive(Default)]
struct Schema<'a> {
    /// `true` or `false` in place of a schema.
    flag: Option<bool>,
    is_nullable: bool,
    /// Whether unknown fields are kept.
    is_open: bool,
    is_embedded: bool,
    kind: Cow<'a, str>,
    required: Vec<Cow<'a, str>>,
    properties: Option<Properties<'a>>,
    items: Option<Box<Schema<'a>>>,
    additional: Option<Box<Schema<'a>>>,
    others: Vec<(Cow<'a, str>, &'a RawValue)>,
}

impl<'de> Deserialize<'de> for Schema<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct SchemaVisitor;

        impl<'de> Visitor<'de> for SchemaVisitor {
            type Value = Schema<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a schema")
            }

            fn visit_bool<E>(self, flag: bool) -> Result<Schema<'de>, E> {
                Ok(Schema { flag: Some(flag), ..Schema::default() })
            }

            fn visit_unit<E>(self) -> Result<Schema<'de>, E> {
                Ok(Schema::default())
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Schema<'de>, A::Error> {
                while list.next_element::<IgnoredAny>()?.is_some() {}
                Ok(Schema::default())
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Schema<'de>, A::Error> {
                let mut schema = Schema::default();
                while let Some(Name(name)) = map.next_key()? {
                    match &*name {
                        "nullable" => schema.is_nullable = map.next_value()?,
                        "type" => schema.kind = map.next_value::<Name<'_>>()?.0,
                        "required" => {
                            let names: Vec<Name<'_>> = map.next_value()?;
                            schema.required = names.into_iter().map(|name| name.0).collect();
                        }
                        "properties" => schema.properties = Some(map.next_value()?),
                        "items" => schema.items = Some(map.next_value()?),
                        "additionalProperties" => schema.additional = Some(map.next_value()?),
                        name if COMBINATIONS.contains(&name) => drop(map.next_value::<IgnoredAny>()?),
                        _ => {
                            let value: &RawValue = map.next_value()?;
                            let is_set = value.get() == "true";
                            schema.is_open |= is_set && name == PRESERVE;
                            schema.is_embedded |= is_set && name == "x-kubernetes-embedded-resource";
                            schema.others.push((name, value));
                        }
                    }
                }
                Ok(schema)
            }
        }

        deserializer.deserialize_any(SchemaVisitor)
    }
}

/// Writes the members of a JSON object.
struct Members<'t> {
    to: &'t mut String,
    is_first: bool,
}

impl Members<'_> {
    fn name(&mut self, name: &str) -> &mut String {
        if !std::mem::take(&mut self.is_first) {
            self.to.push(',');
        }
        push_text(name, self.to);
        self.to.push(':');
        self.to
    }
}

fn push_text(text: &str, to: &mut String) {
    if text.bytes().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\')) {
        to.push('"');
        to.push_str(text);
        to.push('"');
    } else {
        to.push_str(&Value::from(text).to_string());
    }
}

/// What version 2 can say about a schema.
struct Reduced<'s, 'a> {
    kind: Option<&'s str>,
    items: Option<&'s Schema<'a>>,
    /// `None` if the schema says nothing about them. The members of every object are not among them.
    properties: Option<Vec<(&'s str, &'s Schema<'a>)>>,
    /// Whether the values have the members of every object.
    has_metadata: bool,
    required: Vec<&'s str>,
}

impl<'a> Schema<'a> {
    /// `is_object`: the schema is that of whole objects.
    fn reduced(&self, is_object: bool) -> Reduced<'_, 'a> {
        let is_any = self.is_nullable || self.is_open;
        let has_metadata = is_object || self.is_embedded && !self.is_open;
        let items = self.items.as_deref().filter(|_| !is_any);
        let says_nothing = match &*self.kind {
            "" => true,
            "array" => items.is_none(),
            "object" => self.is_open,
            _ => false,
        };
        let own = self.properties.as_ref().filter(|_| !is_any).map(|properties| &*properties.0);
        // Older clients refuse null for required fields.
        let is_nullable =
            |name: &str| own.into_iter().flatten().any(|(property, schema)| property == name && schema.is_nullable);
        let may_be_null = self.additional.as_ref().is_some_and(|values| values.is_nullable);
        let mut required: Vec<&str> =
            self.required.iter().map(|name| &**name).filter(|name| !may_be_null && !is_nullable(name)).collect();
        if has_metadata && !is_object {
            let missing = ["kind", "apiVersion"].into_iter().filter(|name| !required.contains(name));
            required.extend(missing.collect::<Vec<_>>());
        }
        let is_own = |name: &str| !(has_metadata && matches!(name, "apiVersion" | "kind" | "metadata"));
        let properties = own
            .map(|own| own.iter().map(|(name, schema)| (&**name, schema)).filter(|(name, _)| is_own(name)).collect());
        Reduced {
            kind: (!self.is_nullable && !says_nothing).then_some(&*self.kind),
            items,
            properties: properties.or(has_metadata.then(Vec::new)),
            has_metadata,
            required,
        }
    }

    fn write(&self, is_object: bool, to: &mut String) {
        if let Some(flag) = self.flag {
            return to.push_str(if flag { "true" } else { "false" });
        }
        let reduced = self.reduced(is_object);
        to.push('{');
        let mut members = Members { to, is_first: true };
        for (name, value) in &self.others {
            members.name(name).push_str(value.get());
        }
        if let Some(kind) = reduced.kind {
            push_text(kind, members.name("type"));
        }
        if let Some(items) = reduced.items {
            items.write(false, members.name("items"));
        }
        if let Some(additional) = &self.additional {
            additional.write(false, members.name("additionalProperties"));
        }
        if let Some(properties) = reduced.properties {
            let to = members.name("properties");
            to.push('{');
            let mut inner = Members { to, is_first: !reduced.has_metadata };
            if reduced.has_metadata {
                inner.to.push_str(&OBJECT_PROPERTIES);
            }
            for (name, property) in properties {
                property.write(false, inner.name(name));
            }
            inner.to.push('}');
        }
        if !reduced.required.is_empty() {
            members.name("required").push_str(&Value::from(reduced.required).to_string());
        }
        to.push('}');
    }

    fn encode(&self, is_object: bool) -> Message {
        let mut message = Message::default();
        let reduced = self.reduced(is_object);
        for (name, value) in &self.others {
            let field = match &**name {
                "$ref" => field::REFERENCE,
                "format" => field::FORMAT,
                "description" => field::DESCRIPTION,
                "default" if value.get() != "null" => {
                    message.message(field::DEFAULT, gnostic::any_text(value.get()));
                    continue;
                }
                name if name.starts_with("x-") => {
                    message.named(field::EXTENSION, name, gnostic::any_text(value.get()));
                    continue;
                }
                _ => continue,
            };
            if let Ok(Name(text)) = serde_json::from_str(value.get()) {
                message.bytes(field, text.as_bytes());
            }
        }
        reduced.required.iter().for_each(|name| message.bytes(field::REQUIRED, name.as_bytes()));
        if let Some(additional) = &self.additional {
            let mut item = Message::default();
            match additional.flag {
                Some(flag) => item.flag(2, flag),
                None => item.message(1, additional.encode(false)),
            }
            message.message(field::ADDITIONAL, item);
        }
        if let Some(kind) = reduced.kind {
            message.message(field::TYPE, Message::of(1, kind.as_bytes()));
        }
        if let Some(items) = reduced.items {
            message.message(field::ITEMS, items.encode(false).inside(1));
        }
        if let Some(properties) = reduced.properties {
            let mut item = Message::default();
            if reduced.has_metadata {
                for (name, property) in object_properties(Format::V2) {
                    item.named(1, name, gnostic::schema(&property));
                }
            }
            properties.into_iter().for_each(|(name, property)| item.named(1, name, property.encode(false)));
            message.message(field::PROPERTIES, item);
        }
        message
    }
}

/// A part of a path's text that differs between resources.
#[derive(Clone, Copy)]
enum Variable {
    Group,
    /// First segment of the group, as a tag has it, and with a capital letter.
    Tag,
    TagWord,
    Version,
    VersionWord,
    Kind,
    Plural,
    Object,
    List,
}

/// The variables in the text of a template. The first one contains the second.
const VARIABLES: [(&str, Variable); 9] = [
    ("qqgroup.qqrest", Variable::Group),
    ("qqgroup", Variable::Tag),
    ("Qqgroup", Variable::TagWord),
    ("qqversion", Variable::Version),
    ("Qqversion", Variable::VersionWord),
    ("Qqkind", Variable::Kind),
    ("qqplural", Variable::Plural),
    ("qqobject", Variable::Object),
    ("qqlist", Variable::List),
];

/// The paths of a resource as text. They differ in names only.
struct Template {
    parts: Vec<(String, Variable)>,
    rest: String,
}

type Shape = (bool, Vec<&'static str>);

/// The template for resources with the same scope and subresources.
fn template(resource: &Resource<'_>) -> Arc<Template> {
    // Custom resources have at most `status` and `scale`.
    static TEMPLATES: LazyLock<Mutex<HashMap<Shape, Arc<Template>>>> = LazyLock::new(Mutex::default);

    let shape = (resource.namespaced, resource.subresources.iter().map(|subresource| subresource.name).collect());
    let make = || Arc::new(Template::new(resource.namespaced, resource.subresources.clone()));
    TEMPLATES.lock().entry(shape).or_insert_with(make).clone()
}

impl Template {
    fn new(namespaced: bool, subresources: Vec<Subresource>) -> Template {
        let group = "qqgroup.qqrest";
        let resource =
            Resource { group, version: "qqversion", kind: "Qqkind", plural: "qqplural", namespaced, subresources };
        let names = paths::Names { object: Some("qqobject".into()), list: Some("qqlist".into()), is_custom: true };
        let mut paths = Map::new();
        paths::add(&mut paths, &resource, &names, Format::V2);
        let text = Value::Object(paths).to_string();
        // Without the braces.
        let mut rest = &text[1..text.len() - 1];
        let mut parts = Vec::new();
        while let Some(at) = rest.find("qq").into_iter().chain(rest.find("Qq")).min() {
            let found = VARIABLES.iter().find(|(name, _)| rest[at..].starts_with(name));
            let Some((name, variable)) = found else { break };
            parts.push((rest[..at].to_owned(), *variable));
            rest = &rest[at + name.len()..];
        }
        Template { parts, rest: rest.to_owned() }
    }

    fn write(&self, resource: &Resource<'_>, object: &str, list: &str, to: &mut String) {
        let tag = resource.group.split('.').next().unwrap_or_default();
        let tag_word = paths::capitalized(tag);
        let version_word = paths::capitalized(resource.version);
        for (text, variable) in &self.parts {
            to.push_str(text);
            to.push_str(match variable {
                Variable::Group => resource.group,
                Variable::Tag => tag,
                Variable::TagWord => &tag_word,
                Variable::Version => resource.version,
                Variable::VersionWord => &version_word,
                Variable::Kind => resource.kind,
                Variable::Plural => resource.plural,
                Variable::Object => object,
                Variable::List => list,
            });
        }
        to.push_str(&self.rest);
    }
}

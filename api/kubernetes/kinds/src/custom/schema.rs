//! Structural schemas: the `openAPIV3Schema` of a CustomResourceDefinition, read for fast use. Their rules are in
//! `kinds/custom_resource_definition`.

use std::sync::OnceLock;

use kelson_tree::Value;

use super::formats::{self, FormatCheck};
use super::go_values::normalize_numbers;
use crate::cel::Expression;
use crate::patterns;
use crate::validate::Path;

/// Schemas within schemas at most. Deeper ones are refused, so that recursion over a schema is bounded.
pub const MAX_DEPTH: usize = 64;

/// The `type` of a schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// No type: any value, or an integer or string.
    #[default]
    Any,
    Object,
    Array,
    String,
    Integer,
    Number,
    Boolean,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Any => "",
            Kind::Object => "object",
            Kind::Array => "array",
            Kind::String => "string",
            Kind::Integer => "integer",
            Kind::Number => "number",
            Kind::Boolean => "boolean",
        }
    }

    fn parse(name: &str) -> Option<Kind> {
        [Kind::Object, Kind::Array, Kind::String, Kind::Integer, Kind::Number, Kind::Boolean]
            .into_iter()
            .find(|kind| kind.name() == name)
    }
}

/// `x-kubernetes-list-type`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ListType {
    #[default]
    Atomic,
    /// Scalars without duplicates.
    Set,
    /// Structures that these fields identify.
    Map(Box<[String]>),
}

/// The properties of an object in the order of their names. Most objects have few: a slice of the exact size takes a
/// small part of the memory of a tree.
#[derive(Debug, Default)]
pub struct Properties {
    all: Box<[(Box<str>, Schema)]>,
    /// The positions of those with a default.
    with_default: Box<[usize]>,
}

impl Properties {
    pub fn get(&self, name: &str) -> Option<&Schema> {
        self.all.binary_search_by(|(other, _)| (**other).cmp(name)).ok().map(|at| &self.all[at].1)
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &Schema)> {
        self.all.iter().map(|(name, schema)| (&**name, schema))
    }

    /// The names and defaults of the properties that have one.
    pub(crate) fn defaults(&self) -> impl Iterator<Item = (&str, &serde_json::Value)> {
        let properties = self.with_default.iter().map(|at| &self.all[*at]);
        properties.filter_map(|(name, schema)| Some((&**name, schema.default.as_deref()?)))
    }
}

impl FromIterator<(Box<str>, Schema)> for Properties {
    fn from_iter<T: IntoIterator<Item = (Box<str>, Schema)>>(properties: T) -> Properties {
        let mut properties: Box<[(Box<str>, Schema)]> = properties.into_iter().collect();
        properties.sort_by(|(left, _), (right, _)| left.cmp(right));
        let with_default = (0..properties.len()).filter(|at| properties[*at].1.default.is_some()).collect();
        Properties { all: properties, with_default }
    }
}

/// A schema node. Definitions have thousands of them: what few nodes have is in a box.
#[derive(Debug, Default)]
pub struct Schema {
    pub kind: Kind,
    pub nullable: bool,
    /// `x-kubernetes-int-or-string`.
    pub int_or_string: bool,
    /// `x-kubernetes-preserve-unknown-fields`.
    pub preserve_unknown: bool,
    /// `x-kubernetes-embedded-resource`.
    pub embedded: bool,
    pub properties: Properties,
    /// The schema of the values of a map; `None` if the object is no map.
    pub additional: Option<Box<Schema>>,
    /// `additionalProperties`, if it is a boolean.
    pub allows_additional: Option<bool>,
    pub items: Option<Box<Schema>>,
    pub list: ListType,
    /// `x-kubernetes-map-type: atomic`.
    pub atomic: bool,
    pub default: Option<Box<serde_json::Value>>,
    /// `None` if there are none.
    pub rules: Option<Box<Rules>>,
    /// `x-kubernetes-validations`.
    pub cel: Box<[Rule]>,
    /// Whether the schema or one below it has such rules.
    pub has_cel: bool,
    /// The same for defaults, embedded objects, and sets or map lists. Walks skip the values that have none.
    pub has_defaults: bool,
    pub has_embedded: bool,
    pub has_unique_lists: bool,
    /// At the root: whether objects lose unknown fields and misplaced nulls.
    pub prunes: bool,
}

/// A regular expression that is compiled at first use.
#[derive(Debug)]
pub struct Pattern {
    pub text: Box<str>,
}

impl Pattern {
    /// Whether the text matches. A pattern that this server cannot compile matches everything.
    pub fn matches(&self, text: &str) -> bool {
        patterns::compile(&self.text).regex.as_ref().ok().is_none_or(|regex| regex.is_match(text))
    }
}

/// Value validation: rules that do not shape the object.
#[derive(Debug, Default)]
pub struct Rules {
    pub required: Box<[String]>,
    pub values: Box<[Value]>,
    pub pattern: Option<Box<Pattern>>,
    pub format: Box<str>,
    /// Whether the format has an effect on values of the schema's type.
    pub is_format_known: bool,
    /// `None` if strings are not checked for the format.
    pub(crate) format_check: Option<FormatCheck>,
    /// Bound, and whether the bound itself is excluded.
    pub minimum: Option<(f64, bool)>,
    pub maximum: Option<(f64, bool)>,
    pub multiple_of: Option<f64>,
    pub min_length: usize,
    pub max_length: Option<usize>,
    pub min_items: usize,
    pub max_items: Option<usize>,
    pub min_properties: usize,
    pub max_properties: Option<usize>,
    pub combinations: Option<Box<Combinations>>,
}

/// Rules made of other schemas.
#[derive(Debug, Default)]
pub struct Combinations {
    pub all_of: Vec<Schema>,
    pub any_of: Vec<Schema>,
    pub one_of: Vec<Schema>,
    pub not: Option<Schema>,
}

/// The keywords of [`Combinations`].
const COMBINATIONS: [&str; 4] = ["allOf", "anyOf", "not", "oneOf"];
/// The keywords of [`Rules`].
const RULES: [&str; 15] = [
    "enum",
    "exclusiveMaximum",
    "exclusiveMinimum",
    "format",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minItems",
    "minLength",
    "minProperties",
    "minimum",
    "multipleOf",
    "pattern",
    "required",
];

impl Schema {
    /// `format`, empty if there is none.
    pub fn format(&self) -> &str {
        self.rules.as_ref().map_or("", |rules| &rules.format)
    }

    /// `format`, empty if it has no effect.
    pub(crate) fn checked_format(&self) -> &str {
        self.rules
            .as_ref()
            .filter(|rules| rules.is_format_known && formats::is_in_version(&rules.format))
            .map_or("", |rules| &rules.format)
    }

    /// The schema of a property, or of a value of a map. `additionalProperties: true` is none.
    pub fn field(&self, name: &str) -> Option<&Schema> {
        self.properties.get(name).or(self.additional.as_deref().filter(|_| self.allows_additional.is_none()))
    }

    /// The path of a field: `a.b` for a property, `a[b]` for a value of a map.
    pub(crate) fn path_of<'p>(&self, name: &'p str, path: &'p Path<'p>) -> Path<'p> {
        if self.properties.get(name).is_some() { path.field(name) } else { path.entry(name) }
    }

    /// Visits the fields or elements of a value that have a schema.
    pub(crate) fn for_each_child(
        &self,
        value: &Value,
        path: &Path<'_>,
        mut visit: impl FnMut(&Value, &Schema, &Path<'_>),
    ) {
        match (value, &self.items) {
            (Value::Object(fields), _) => {
                for (name, value) in fields {
                    if let Some(field) = self.field(name) {
                        visit(value, field, &self.path_of(name, path));
                    }
                }
            }
            (Value::Array(elements), Some(items)) => {
                elements.iter().enumerate().for_each(|(at, element)| visit(element, items, &path.index(at)));
            }
            _ => {}
        }
    }

    /// Whether a schema directly below this one has a property.
    fn any_child(&self, has: fn(&Schema) -> bool) -> bool {
        let inner = [&self.items, &self.additional].into_iter().filter_map(Option::as_deref);
        self.properties.iter().map(|(_, property)| property).chain(inner).any(has)
    }

    /// Whether any value is allowed, as `additionalProperties: true` says.
    pub fn is_open(&self) -> bool {
        self.kind == Kind::Any && self.preserve_unknown && !self.int_or_string && self.properties.is_empty()
    }

    /// Reads a schema. What makes it no structural one is left out.
    pub fn compile(value: &Value) -> Schema {
        Schema::read(value, MAX_DEPTH)
    }

    fn read(value: &Value, depth: usize) -> Schema {
        let flag = |name: &str| value.get(name) == Some(&Value::Bool(true));
        let text = |name: &str| value.get(name).and_then(Value::as_str).unwrap_or_default();
        let Some(depth) = depth.checked_sub(1) else { return Schema::default() };
        let inner = |value: &Value| Some(Box::new(Schema::read(value, depth)));
        let properties = value.get("properties").and_then(Value::as_object).into_iter().flatten();
        let cel = value.get("x-kubernetes-validations").and_then(Value::as_array).into_iter().flatten();
        let mut schema = Schema {
            kind: Kind::parse(text("type")).unwrap_or_default(),
            nullable: flag("nullable"),
            int_or_string: flag("x-kubernetes-int-or-string"),
            preserve_unknown: flag("x-kubernetes-preserve-unknown-fields"),
            embedded: flag("x-kubernetes-embedded-resource"),
            properties: properties
                .map(|(name, property)| (Box::<str>::from(name.as_str()), Schema::read(property, depth)))
                .collect(),
            additional: match value.get("additionalProperties") {
                Some(Value::Bool(true)) => Some(Box::new(Schema { preserve_unknown: true, ..Schema::default() })),
                Some(additional @ Value::Object(_)) => inner(additional),
                _ => None,
            },
            allows_additional: value.get("additionalProperties").and_then(Value::as_bool),
            items: value.get("items").filter(|items| items.is_object()).and_then(inner),
            list: match text("x-kubernetes-list-type") {
                "set" => ListType::Set,
                "map" => ListType::Map(strings(value.get("x-kubernetes-list-map-keys")).into()),
                _ => ListType::Atomic,
            },
            atomic: text("x-kubernetes-map-type") == "atomic",
            default: value.get("default").filter(|default| !default.is_null()).map(|default| {
                let mut default = default.clone();
                normalize_numbers(&mut default);
                Box::new(default.into())
            }),
            cel: cel.map(Rule::parse).collect(),
            prunes: true,
            ..Schema::default()
        };
        if RULES.iter().chain(&COMBINATIONS).any(|name| value.get(name).is_some()) {
            schema.rules =
                Some(Box::new(Rules::read(value, if schema.int_or_string { "" } else { text("type") }, depth)));
        }
        schema.has_cel = !schema.cel.is_empty() || schema.any_child(|child| child.has_cel);
        schema.has_defaults = schema.default.is_some() || schema.any_child(|child| child.has_defaults);
        schema.has_embedded = schema.embedded || schema.any_child(|child| child.has_embedded);
        schema.has_unique_lists = schema.list != ListType::Atomic || schema.any_child(|child| child.has_unique_lists);
        schema
    }
}

impl Rules {
    fn read(value: &Value, kind: &str, depth: usize) -> Rules {
        let number = |name: &str| value.get(name).and_then(Value::as_f64);
        let count = |name: &str| value.get(name).and_then(Value::as_u64).and_then(|count| usize::try_from(count).ok());
        let flag = |name: &str| value.get(name) == Some(&Value::Bool(true));
        let pattern = value.get("pattern").and_then(Value::as_str).filter(|pattern| !pattern.is_empty());
        let format = value.get("format").and_then(Value::as_str).unwrap_or_default();
        let is_format_known = formats::is_known(format, kind);
        let mut values = value.get("enum").and_then(Value::as_array).cloned().unwrap_or_default();
        values.iter_mut().for_each(normalize_numbers);
        Rules {
            required: strings(value.get("required")).into(),
            values: values.into(),
            pattern: pattern.map(|text| Box::new(Pattern { text: text.into() })),
            format: format.into(),
            is_format_known,
            format_check: formats::find(format).filter(|_| is_format_known),
            minimum: number("minimum").map(|bound| (bound, flag("exclusiveMinimum"))),
            maximum: number("maximum").map(|bound| (bound, flag("exclusiveMaximum"))),
            multiple_of: number("multipleOf"),
            min_length: count("minLength").unwrap_or(0),
            max_length: count("maxLength"),
            min_items: count("minItems").unwrap_or(0),
            max_items: count("maxItems"),
            min_properties: count("minProperties").unwrap_or(0),
            max_properties: count("maxProperties"),
            combinations: COMBINATIONS
                .iter()
                .any(|name| value.get(name).is_some())
                .then(|| Box::new(Combinations::read(value, depth))),
        }
    }
}

impl Combinations {
    fn read(value: &Value, depth: usize) -> Combinations {
        let schemas = |name: &str| -> Vec<Schema> {
            let list = value.get(name).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
            list.iter().map(|schema| Schema::read(schema, depth)).collect()
        };
        Combinations {
            all_of: schemas("allOf"),
            any_of: schemas("anyOf"),
            one_of: schemas("oneOf"),
            not: value.get("not").filter(|not| not.is_object()).map(|not| Schema::read(not, depth)),
        }
    }
}

/// The strings of a list.
pub fn strings(list: Option<&Value>) -> Vec<String> {
    list.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).map(String::from).collect()
}

/// A rule of `x-kubernetes-validations`. Its expressions are parsed at first use.
#[derive(Debug)]
pub struct Rule {
    pub(super) rule: String,
    pub(super) message: String,
    pub(super) message_expression: String,
    /// `FieldValueInvalid` and the like, empty for the default.
    pub(super) reason: String,
    /// The field below the value that errors name: `.spec.size`.
    pub(super) field: String,
    /// Whether `oldSelf` is an optional value.
    pub(super) is_old_optional: bool,
    pub(super) expression: OnceLock<Expression>,
    pub(super) message_of: OnceLock<Option<Expression>>,
}

impl Rule {
    /// Reads a rule.
    pub fn parse(value: &Value) -> Rule {
        let text = |name: &str| value.get(name).and_then(Value::as_str).unwrap_or_default().to_string();
        Rule {
            rule: text("rule"),
            message: text("message"),
            message_expression: text("messageExpression"),
            reason: text("reason"),
            field: text("fieldPath"),
            is_old_optional: value.get("optionalOldSelf") == Some(&Value::Bool(true)),
            expression: OnceLock::new(),
            message_of: OnceLock::new(),
        }
    }
}

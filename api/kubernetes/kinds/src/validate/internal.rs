//! Structures as the messages of kube-apiserver show them: the JSON of its internal Go types.
//!
//! Each line of `internal.txt` has a structure of the schema, and its fields in their order:
//!
//! | field | meaning |
//! |---|---|
//! | `Name` | the field of the schema with this name in any case; absent, it shows its zero value |
//! | `Name=json` | the same for a field whose name differs |
//! | `name` | a field with a JSON tag: it is left out if it is absent |
//! | `^Name` | a field that the schema has in the enclosing structure |
//! | `..name` | an embedded structure, whose fields are shown in its place |
//!
//! A structure without a line is shown as it is stored.

use std::collections::HashMap;
use std::sync::LazyLock;

use kelson_tree::Value;

use super::error::{Errors, Reason};
use super::meta::IMMUTABLE;
use super::path::Path;
use super::read::child;
use crate::schema::{self, Field, Shape, Type};
use crate::versions::{self, RELEASES};

const ORDER: &str = include_str!("internal.txt");

/// The fields of each line, by release and structure.
static LINES: LazyLock<[HashMap<&str, &str>; RELEASES.len()]> = LazyLock::new(|| {
    std::array::from_fn(|at| versions::lines(ORDER, RELEASES[at].0).filter_map(|line| line.split_once(' ')).collect())
});

/// A value with its structure.
#[derive(Clone, Copy)]
struct TypedValue<'a> {
    value: &'a Value,
    ty: &'a Type,
}

/// Most bytes of a structure that a message shows.
const MAX_SHOWN: usize = 16 << 10;

/// The text of a structure such as `core/Taint`, or of a list of them.
pub(crate) fn text(value: &Value, structure: &str) -> String {
    let ty = structure.split_once('/').and_then(|(alias, name)| schema::structure(alias, name));
    let mut shown = written(value, ty, None).replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026");
    if shown.len() > MAX_SHOWN {
        shown.truncate((0..=MAX_SHOWN).rev().find(|end| shown.is_char_boundary(*end)).unwrap_or_default());
        shown.push_str("...");
    }
    shown
}

fn written(value: &Value, ty: Option<&Type>, parent: Option<TypedValue<'_>>) -> String {
    match (value, ty) {
        (Value::Array(items), Some(_)) => {
            format!("[{}]", items.iter().map(|item| written(item, ty, None)).collect::<Vec<_>>().join(","))
        }
        (Value::Object(_), Some(ty)) => members(TypedValue { value, ty }, parent)
            .map_or_else(|| value.to_string(), |members| format!("{{{}}}", members.join(","))),
        _ => value.to_string(),
    }
}

fn members(own: TypedValue<'_>, parent: Option<TypedValue<'_>>) -> Option<Vec<String>> {
    let mut members = Vec::new();
    let lines = &LINES[versions::position(versions::current())];
    for entry in lines.get(format!("{}/{}", own.ty.package().alias, own.ty.name).as_str())?.split(' ') {
        let (entry, owner) = match entry.strip_prefix('^') {
            Some(entry) => (entry, parent?),
            None => (entry, own),
        };
        let Some(field) = field_of(owner.ty, entry) else { continue };
        let shown = entry.split('=').next().unwrap_or(entry);
        let member = child(owner.value, field.name);
        if entry.starts_with("..") {
            members.extend(self::members(TypedValue { value: member, ty: field.shape.structure()? }, None)?);
        } else if !member.is_null() || !entry.starts_with(char::is_lowercase) {
            members.push(format!("\"{shown}\":{}", member_text(member, field, owner)));
        }
    }
    Some(members)
}

fn field_of<'a>(ty: &'a Type, entry: &str) -> Option<&'a Field> {
    let name = entry.rsplit(['=', '.']).next()?;
    ty.fields_in(versions::current()).find(|field| field.name.eq_ignore_ascii_case(name))
}

fn member_text(value: &Value, field: &Field, parent: TypedValue<'_>) -> String {
    match &field.shape {
        Shape::List(item) => written(value, item.structure(), None),
        shape if !value.is_null() || field.optional => written(value, shape.structure(), Some(parent)),
        Shape::String(_) => "\"\"".to_owned(),
        Shape::Bool => "false".to_owned(),
        Shape::Int32 | Shape::Int64 | Shape::Float64 | Shape::IntOrString => "0".to_owned(),
        Shape::Quantity => "\"0\"".to_owned(),
        shape @ Shape::Struct(_) => written(&Value::Object(kelson_tree::Map::new()), shape.structure(), None),
        _ => "null".to_owned(),
    }
}

impl Errors {
    /// A structure such as `core/Taint`, or a list of them, breaks a rule.
    pub(crate) fn invalid_internal(&mut self, path: &Path<'_>, value: &Value, structure: &str, detail: &str) {
        self.push_internal(path, Reason::Invalid, value, structure, detail);
    }

    /// An earlier element is the same structure.
    pub(crate) fn duplicate_internal(&mut self, path: &Path<'_>, value: &Value, structure: &str) {
        self.push_internal(path, Reason::Duplicate, value, structure, "");
    }

    pub(crate) fn push_internal(&mut self, path: &Path<'_>, reason: Reason, value: &Value, of: &str, detail: &str) {
        if !self.is_full() {
            let separator = if detail.is_empty() { "" } else { ": " };
            self.push(path, reason, None, format!("{}{separator}{detail}", text(value, of)));
        }
    }
}

/// A field that holds a structure and keeps its value.
pub(crate) fn immutable(new: &Value, old: &Value, name: &str, structure: &str, path: &Path<'_>, errors: &mut Errors) {
    if child(new, name) != child(old, name) {
        errors.invalid_internal(&path.field(name), child(new, name), structure, IMMUTABLE);
    }
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;

    #[test]
    fn every_line_names_a_structure_and_its_fields() {
        for line in versions::lines(ORDER, versions::current()).filter(|line| !line.starts_with('#')) {
            let mut words = line.split(' ');
            let (alias, name) = words.next().and_then(|name| name.split_once('/')).unwrap();
            let ty = schema::structure(alias, name).unwrap_or_else(|| panic!("{line}"));
            for entry in words.filter(|entry| !entry.starts_with('^')) {
                assert!(field_of(ty, entry).is_some(), "{name}: {entry}");
            }
        }
    }

    #[test]
    fn absent_fields_show_their_zero_values() {
        let shown = text(&json!([{"key": "a<b"}]), "core/Taint");
        assert_eq!(shown, r#"[{"Key":"a\u003cb","Value":"","Effect":"","TimeAdded":null}]"#);
    }
}

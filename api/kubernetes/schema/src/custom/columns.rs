//! Printer columns of custom resources.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::SystemTime;

use kelson_wire::kube::timestamp;
use serde_json::{Value, json};

use super::go_values::go_text;
use super::json_path::JsonPath;
use crate::json_scan;
use crate::table::duration;

/// Bytes of text in a row after which its cells are empty. Each column can show the whole object.
const MAX_ROW_BYTES: usize = 1 << 20;

const NAME_DESCRIPTION: &str = "The name of the object, which is unique among those of its kind in its namespace.";
const AGE_DESCRIPTION: &str = "The time since the object was created.";
const AGE_PATH: &str = ".metadata.creationTimestamp";

/// A column beside the name.
#[derive(Debug)]
struct Column {
    path: JsonPath,
    /// Position in [`Columns::parts`] of the value that the leading fields of the path lead to.
    part: usize,
    /// `string`, `integer`, `number`, `boolean` or `date`.
    kind: String,
}

/// The columns of one version.
#[derive(Debug, Default)]
pub struct Columns {
    columns: Vec<Column>,
    /// The paths of the values that cells are made of: first the name's, then the distinct ones of the columns.
    parts: Vec<Vec<String>>,
    /// `columnDefinitions` of its tables.
    pub definitions: Value,
}

impl Columns {
    /// Reads `additionalPrinterColumns`. Without any there is a column for the age.
    pub fn parse(list: &[Value]) -> Columns {
        let age = [json!({"name": "Age", "type": "date", "jsonPath": AGE_PATH, "description": AGE_DESCRIPTION})];
        let list = if list.is_empty() { &age[..] } else { list };
        let name =
            json!({"name": "Name", "type": "string", "format": "name", "description": NAME_DESCRIPTION, "priority": 0});
        let mut definitions = vec![name];
        let mut columns = Vec::new();
        let mut parts = vec![vec!["metadata".to_string(), "name".to_string()]];
        let mut positions = BTreeMap::new();
        for column in list {
            let text = |name: &str| column.get(name).and_then(Value::as_str).unwrap_or_default();
            // As in kube-apiserver, the table ends before a column with a malformed path.
            let Some(path) = JsonPath::parse(text("jsonPath")) else { break };
            let description = match text("description") {
                "" => format!("Custom resource definition column (in JSONPath format): {}", text("jsonPath")),
                description => description.to_string(),
            };
            definitions.push(json!({
                "name": text("name"),
                "type": text("type"),
                "format": text("format"),
                "description": description,
                "priority": column.get("priority").and_then(Value::as_i64).unwrap_or(0),
            }));

            let fields: Vec<String> = path.leading_fields().map(String::from).collect();
            let part = *positions.entry(fields).or_insert_with_key(|fields| {
                parts.push(fields.clone());
                parts.len() - 1
            });
            columns.push(Column { path, part, kind: text("type").into() });
        }
        Columns { columns, parts, definitions: definitions.into() }
    }

    /// The cells of one object. Ages count from `now`.
    pub fn cells(&self, object: &Value, now: SystemTime) -> Vec<Value> {
        self.cells_of_text(object.to_string().as_bytes(), now)
    }

    /// [`Columns::cells`] for the JSON text of an object. One scan finds the values that the columns need, and only
    /// those are parsed.
    pub fn cells_of_text(&self, text: &[u8], now: SystemTime) -> Vec<Value> {
        let start = |fields: &Vec<String>| if fields.is_empty() { 0..text.len() } else { 0..0 };
        let mut found: Vec<_> = self.parts.iter().map(start).collect();
        json_scan::find_all(text, 0, &|part, depth| self.parts[part].get(depth).map(String::as_str), &mut found);
        let parse = |range: Range<usize>| serde_json::from_slice::<Value>(&text[range]).ok();
        let values: Vec<_> =
            found.into_iter().map(|range| if range.is_empty() { None } else { parse(range) }).collect();

        let name = values.first().cloned().flatten().unwrap_or_default();
        let mut bytes = 0;
        let cells = self.columns.iter().map(|column| {
            if bytes > MAX_ROW_BYTES {
                return Value::Null;
            }
            let found = column.path.find_after(self.parts[column.part].len(), values[column.part].as_ref());
            // A cell has only the first value that the path leads to.
            let cell = found.first().map_or(Value::Null, |first| column.cell(first, now));
            bytes += cell.as_str().map_or(0, str::len);
            cell
        });
        std::iter::once(name).chain(cells).collect()
    }
}

impl Column {
    fn cell(&self, first: &Value, now: SystemTime) -> Value {
        match (self.kind.as_str(), first) {
            ("integer", _) => first.as_i64().or_else(|| first.as_f64().map(|number| number as i64)).into(),
            ("number", Value::Number(_)) | ("boolean", Value::Bool(_)) => first.clone(),
            ("date", Value::String(text)) if matches!(text.as_str(), "" | "null" | "0001-01-01T00:00:00Z") => {
                "<unknown>".into()
            }
            ("date", Value::String(text)) if timestamp::parse(text).is_none() => "<invalid>".into(),
            ("date", Value::String(text)) => duration::since(Some(text), now).into(),
            ("string", Value::Null) => "<no value>".into(),
            ("string", Value::Array(_) | Value::Object(_)) => first.to_string().into(),
            ("string", _) => go_text(first).into(),
            _ => Value::Null,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const STEPS: [&str; 9] = [".a", ".b", ".c<", ".metadata", ".name", "[0]", ".*", "..a", "[?(@.a==1)]"];

    fn object() -> impl Strategy<Value = Value> {
        let name = || prop::sample::select(vec!["a", "b", "c<", "metadata", "name"]).prop_map(String::from);
        let leaf = prop::sample::select(vec![json!(null), json!(1), json!(true), json!("x\"}")]);
        let value = leaf.prop_recursive(3, 24, 4, move |inner| {
            prop_oneof![
                1 => prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                3 => prop::collection::btree_map(name(), inner, 0..5).prop_map(|map| json!(map)),
            ]
        });
        prop::collection::btree_map(name(), value, 0..6).prop_map(|map| json!(map))
    }

    proptest! {
        #[test]
        fn cells_from_the_text_equal_those_from_the_whole_object(
            object in object(),
            paths in prop::collection::vec(prop::collection::vec(prop::sample::select(&STEPS[..]), 0..4), 1..6),
        ) {
            let list: Vec<_> = paths.iter().map(|steps| json!({"type": "string", "jsonPath": steps.concat()})).collect();
            let columns = Columns::parse(&list);
            let now = SystemTime::UNIX_EPOCH;
            let plain = |column: &Column| column.path.find(&object).first().map(|first| column.cell(first, now));
            let mut wanted = vec![object["metadata"]["name"].clone()];
            wanted.extend(columns.columns.iter().map(|column| plain(column).unwrap_or_default()));

            // Go writes this escape.
            let text = object.to_string().replace('<', "\\u003c");
            prop_assert_eq!(columns.cells_of_text(text.as_bytes(), now), wanted);
        }
    }
}

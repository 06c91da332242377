//! Printer columns of custom resources.

use std::ops::Range;
use std::sync::LazyLock;
use std::time::SystemTime;

use kelson_wire::kube::timestamp;
use serde_json::{Value, json};

use super::go_values::go_text;
use super::json_path::JsonPath;
use crate::json_scan;
use crate::table::duration;

/// Bytes of text in a row after which its cells are empty. Each column can show the whole object.
const MAX_ROW_BYTES: usize = 1 << 20;
/// Values that one scan of an object looks for at most. The scan compares each member with each of their paths.
const MAX_PARTS: usize = 64;

static NAME: LazyLock<JsonPath> = LazyLock::new(|| JsonPath::parse(".metadata.name").unwrap_or_default());

const NAME_DESCRIPTION: &str = "The name of the object, which is unique among those of its kind in its namespace.";
const AGE_DESCRIPTION: &str = "The time since the object was created.";
const AGE_PATH: &str = ".metadata.creationTimestamp";

/// A column beside the name.
#[derive(Debug)]
struct Column {
    path: JsonPath,
    /// `string`, `integer`, `number`, `boolean` or `date`.
    kind: String,
}

/// The columns of one version.
#[derive(Debug, Default)]
pub struct Columns {
    columns: Vec<Column>,
    /// The paths of the values that cells are made of: see [`parts_of`]. Without any, the whole object is parsed.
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
            columns.push(Column { path, kind: text("type").into() });
        }
        Columns { parts: parts_of(&columns), columns, definitions: definitions.into() }
    }

    /// The cells of one object. Ages count from `now`.
    pub fn cells(&self, object: &Value, now: SystemTime) -> Vec<Value> {
        self.cells_of_text(object.to_string().as_bytes(), now)
    }

    /// [`Columns::cells`] for the JSON text of an object. One scan finds the values that the columns need, and only
    /// those are parsed.
    pub fn cells_of_text(&self, text: &[u8], now: SystemTime) -> Vec<Value> {
        let whole = [Vec::new()];
        let parts = if self.parts.is_empty() { &whole[..] } else { &self.parts };
        let mut found: Vec<_> = parts.iter().map(|part| if part.is_empty() { 0..text.len() } else { 0..0 }).collect();
        json_scan::find_all(text, 0, &|part, depth| parts[part].get(depth).map(String::as_str), &mut found);
        let parse = |range: Range<usize>| (!range.is_empty()).then(|| serde_json::from_slice(&text[range]).ok())?;
        let values: Vec<Option<Value>> = found.into_iter().map(parse).collect();

        let name = first_value(&NAME, parts, &values).cloned().unwrap_or_default();
        let mut bytes = 0;
        let cells = self.columns.iter().map(|column| {
            if bytes > MAX_ROW_BYTES {
                return Value::Null;
            }
            let cell = first_value(&column.path, parts, &values).map_or(Value::Null, |first| column.cell(first, now));
            bytes += cell.as_str().map_or(0, str::len);
            cell
        });
        std::iter::once(name).chain(cells).collect()
    }
}

/// The leading fields of the paths, without those that lie inside another. No byte of an object is then parsed twice.
fn parts_of(columns: &[Column]) -> Vec<Vec<String>> {
    let paths = columns.iter().map(|column| &column.path).chain([&*NAME]);
    let mut parts: Vec<Vec<String>> = paths.map(|path| path.leading_fields().map(String::from).collect()).collect();
    kelson_common::sort::by(&mut parts, Ord::cmp);
    parts.dedup_by(|later, kept| later.starts_with(kept));
    if parts.len() > MAX_PARTS { Vec::new() } else { parts }
}

/// A cell has only the first value that its path leads to. `values` are those of `parts`.
fn first_value<'a>(path: &'a JsonPath, parts: &[Vec<String>], values: &'a [Option<Value>]) -> Option<&'a Value> {
    let part =
        parts.iter().position(|part| path.leading_fields().take(part.len()).eq(part.iter().map(String::as_str)))?;
    path.find_after(parts[part].len(), values[part].as_ref()).first().copied()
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
            ("string", _) => go_text(&first.into()).into(),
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

    #[test]
    fn nested_or_many_columns_parse_no_value_twice() {
        let columns = |paths: &mut dyn Iterator<Item = String>| {
            Columns::parse(&paths.map(|path| json!({"type": "integer", "jsonPath": path})).collect::<Vec<_>>())
        };
        let nested = columns(&mut (0..100).rev().map(|depth| format!(".spec{}", ".a".repeat(depth))));
        assert_eq!(nested.parts, [vec!["metadata", "name"], vec!["spec"]]);

        let many = columns(&mut (0..MAX_PARTS).map(|number| format!(".spec.c{number}")));
        assert!(many.parts.is_empty());
        let cells = many.cells(&json!({"metadata": {"name": "n"}, "spec": {"c1": 7}}), SystemTime::UNIX_EPOCH);
        assert_eq!(cells[..3], [json!("n"), Value::Null, json!(7)]);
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

//! Printer columns of custom resources.

use std::time::SystemTime;

use kelson_wire::kube::timestamp;
use serde_json::{Value, json};

use super::go_values::go_text;
use super::json_path::JsonPath;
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
    /// `string`, `integer`, `number`, `boolean` or `date`.
    kind: String,
}

/// The columns of one version.
#[derive(Debug, Default)]
pub struct Columns {
    columns: Vec<Column>,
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
        Columns { columns, definitions: definitions.into() }
    }

    /// The cells of one object. Ages count from `now`.
    pub fn cells(&self, object: &Value, now: SystemTime) -> Vec<Value> {
        let name = object.pointer("/metadata/name").cloned().unwrap_or_default();
        let mut bytes = 0;
        let cells = self.columns.iter().map(|column| {
            let cell = if bytes > MAX_ROW_BYTES { Value::Null } else { column.cell(object, now) };
            bytes += cell.as_str().map_or(0, str::len);
            cell
        });
        std::iter::once(name).chain(cells).collect()
    }
}

impl Column {
    /// A cell has only the first value that the path leads to.
    fn cell(&self, object: &Value, now: SystemTime) -> Value {
        let Some(&first) = self.path.find(object).first() else { return Value::Null };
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

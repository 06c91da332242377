//! Objects as YAML, read and written as the API server does: `yes`, `on` and `0644` have their meaning of YAML 1.1.

use std::sync::Arc;

use kelson_common::yaml::{self, YamlNode};
use kelson_objects::Object;
use serde_json::Value;

use super::position::line_of;
use super::problem::Problem;
use crate::any_object::{AnyList, AnyObject};

/// Fields of `metadata` that only the API server writes.
const MACHINE_METADATA: &[&str] =
    &["managedFields", "resourceVersion", "uid", "creationTimestamp", "generation", "selfLink", "deletionTimestamp"];
/// Documents and objects of one text.
const MAX_OBJECTS: usize = 100;
/// Length of a text, in bytes: the API server's limit for a request.
const MAX_TEXT: usize = 3 << 20;

/// Prints an object.
pub fn print(object: &Value) -> String {
    yaml::from_json(object).map_or_else(|error| format!("# {error}\n"), |text| String::from_utf8_lossy(&text).into())
}

/// An object without what the API server and controllers write: what is left can be edited.
pub fn editable(object: &AnyObject) -> Value {
    let mut object = object.clone();
    remove_fields(object.json_mut(), &["status"]);
    if object.metadata().is_present() {
        remove_fields(object.metadata_mut().json_mut(), MACHINE_METADATA);
    }
    object.into()
}

/// Removes fields of a map. Any other value stays as it is.
pub fn remove_fields(value: &mut Value, names: &[&str]) {
    if let Value::Object(fields) = value {
        fields.retain(|name, _| !names.contains(&name.as_str()));
    }
}

/// One object of a text.
pub struct Manifest {
    /// A map whose `metadata` is a map.
    pub object: AnyObject,
    /// The document with its lines. `None` if it is too large for that.
    tree: Option<Arc<YamlNode>>,
    /// Path of the object in the document: empty, or that of an item of a `List`.
    prefix: String,
}

impl Manifest {
    /// A mistake in the field at `path`; an empty one means the whole object.
    pub fn problem(&self, path: &str, message: &str) -> Problem {
        let path = format!("{}.{}", self.prefix, path.trim_start_matches('.'));
        Problem::new(self.tree.as_ref().map(|tree| line_of(tree, &path)), message)
    }
}

/// Reads a text with exactly one object.
pub fn parse(text: &str) -> Result<Manifest, Problem> {
    let mut all = parse_all(text)?;
    match (all.pop(), all.is_empty()) {
        (Some(only), true) => Ok(only),
        _ => Err(Problem::new(None, "The text must have exactly one object.")),
    }
}

/// Reads the objects of all documents, and of the `List`s among them. As in kubectl, a line `---` ends a document.
pub fn parse_all(text: &str) -> Result<Vec<Manifest>, Problem> {
    let too_much = || Problem::new(None, &format!("The text may have at most {MAX_OBJECTS} objects and 3 MiB."));
    let is_separator = |line: &str| {
        line.strip_prefix("---").map(str::trim).is_some_and(|rest| rest.is_empty() || rest.starts_with('#'))
    };
    if text.len() > MAX_TEXT || text.lines().filter(|line| is_separator(line)).count() > MAX_OBJECTS {
        return Err(too_much());
    }
    let mut found = Vec::new();
    let mut document = String::new();
    let mut before = 0;
    for (number, line) in (1..).zip(text.split_inclusive('\n').chain(["---"])) {
        if is_separator(line) {
            read(&document, before, &mut found)?;
            (document, before) = (String::new(), number);
        } else if line.starts_with("--- ") {
            return Err(Problem::new(Some(number), "Only a comment may follow --- on its line."));
        } else {
            document.push_str(line);
        }
    }
    match found.len() {
        0 => Err(Problem::new(None, "The text has no object.")),
        1..=MAX_OBJECTS => Ok(found),
        _ => Err(too_much()),
    }
}

/// Reads a document that has `before` lines above it.
fn read(document: &str, before: usize, found: &mut Vec<Manifest>) -> Result<(), Problem> {
    let tree = yaml::parse(document, yaml::MAX_DEPTH);
    let converted = yaml::to_json(document.as_bytes()).map_err(|error| match &tree {
        Err(error) if error.line > 0 => {
            Problem::new(Some(before + error.line), &format!("This is not valid YAML: {}.", error.kind))
        }
        _ => Problem::new(Some(before + 1), &error.to_string()),
    })?;
    if let Some(duplicate) = converted.duplicates.first() {
        let (line, message) = duplicate.trim_start_matches("line ").split_once(": ").unwrap_or(("", duplicate));
        return Err(Problem::new(line.parse().ok().map(|line: usize| before + line), message));
    }
    let tree = tree.ok().map(|mut tree| {
        shift(&mut tree, before);
        Arc::new(tree)
    });

    let value = converted.value;
    let list = AnyList::of(&value);
    let objects = if list.kind().ends_with("List") && list.items().json().is_array() {
        let numbered = list.items().iter().enumerate().take(MAX_OBJECTS + 1);
        numbered.map(|(at, item)| (format!("items[{at}]"), with_type(list, item))).collect()
    } else if value.is_null() {
        Vec::new()
    } else {
        vec![(String::new(), AnyObject::from(value))]
    };
    for (prefix, object) in objects {
        let manifest = Manifest { object, tree: tree.clone(), prefix };
        let object = &manifest.object;
        let required = [
            ("apiVersion", !object.api_version().is_empty()),
            ("kind", !object.kind().is_empty()),
            ("metadata", object.metadata().json().is_object()),
        ];
        if let Some((field, _)) = required.into_iter().find(|(_, is_there)| !is_there) {
            return Err(manifest.problem(field, &format!("The object has no {field}.")));
        }
        found.push(manifest);
    }
    Ok(())
}

/// Copies an item. Those of a typed list, such as a PodList, may leave their type out.
fn with_type(list: &AnyList, item: &AnyObject) -> AnyObject {
    let mut item = item.clone();
    let kind = list.kind().strip_suffix("List").unwrap_or_default();
    if !kind.is_empty() && item.json().is_object() && item.kind().is_empty() && item.api_version().is_empty() {
        item.set_api_version(list.api_version());
        item.set_kind(kind);
    }
    item
}

fn shift(node: &mut YamlNode, lines: usize) {
    node.line += lines;
    match &mut node.value {
        yaml::YamlValue::Scalar(_) => {}
        yaml::YamlValue::List(items) => items.iter_mut().for_each(|item| shift(item, lines)),
        yaml::YamlValue::Map(entries) => {
            entries.iter_mut().flat_map(|(key, value)| [key, value]).for_each(|node| shift(node, lines))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const HEAD: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n";

    #[test]
    fn scalars_mean_what_they_mean_to_the_api_server() {
        let object = parse(&format!("{HEAD}data: {{a: yes, b: 0644, c: 'on'}}")).unwrap().object;
        assert_eq!(object.json()["data"], json!({"a": true, "b": 420, "c": "on"}));
        assert_eq!(parse(&print(object.json())).unwrap().object, object);
    }

    #[test]
    fn items_of_a_typed_list_get_its_type() {
        let all = parse_all("apiVersion: v1\nkind: PodList\nitems:\n- metadata: {name: a}\n").unwrap();
        assert_eq!((all[0].object.api_version(), all[0].object.kind()), ("v1", "Pod"));
    }

    #[test]
    fn mistakes_of_later_documents_have_the_line_of_the_whole_text() {
        let line = |second: &str| parse_all(&format!("{HEAD}--- # next\n{second}")).err().unwrap().line;
        assert_eq!(line("a: 1\nb: c: d\n"), Some(6));
        assert_eq!(line(&format!("{HEAD}kind: Secret\n")), Some(8));
        assert_eq!(line("kind: List\nitems:\n- {kind: Pod}\n"), Some(7));
        let all = parse_all(&format!("---\n{HEAD}---\n# nothing\n---\n{HEAD}")).unwrap();
        assert_eq!(all.iter().map(|one| one.problem("kind", "").line).collect::<Vec<_>>(), [Some(3), Some(9)]);
    }
}

//! A scenario that Kelson writes, and its text for a person to edit.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result};
use kelson_common::yaml;
use serde_json::{Map, Value};

/// The keys that come last, in this order.
const LISTS: [&str; 4] = ["setup", "steps", "cases", "ignore"];
/// Longest value that is written in one line.
const MAX_WIDTH: usize = 200;

#[derive(Clone, Default)]
pub(super) struct Draft {
    /// The comments at the top.
    pub remarks: Vec<String>,
    pub fields: Map<String, Value>,
}

impl Draft {
    pub fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.fields.insert(key.into(), value.into());
    }

    pub fn text(&self) -> Result<String> {
        let comment = |remark: &String| format!("# {}\n", remark.replace(|letter| !is_printable(letter), " "));
        let mut text = String::from_iter(self.remarks.iter().map(comment));
        for (key, value) in self.fields.iter().filter(|(key, _)| !LISTS.contains(&key.as_str())) {
            text += &member(key, value)?;
        }

        for key in LISTS {
            let Some(items) = self.fields.get(key).and_then(Value::as_array).filter(|items| !items.is_empty()) else {
                continue;
            };
            text += &format!("{key}:\n");
            for item in items {
                text += &list_item(item)?;
            }
        }
        Ok(text)
    }
}

/// Writes a new file. It is private if it may have the values of Secrets.
pub(super) fn save(file: &Path, text: &str, is_private: bool) -> Result<()> {
    let created =
        OpenOptions::new().write(true).create_new(true).mode(if is_private { 0o600 } else { 0o666 }).open(file);
    let written = created.and_then(|mut output| output.write_all(text.as_bytes()));
    written.with_context(|| format!("cannot write {}", file.display()))
}

/// The way from a folder to a path. Both must be absolute, and without links or `..`.
pub(super) fn relative(path: &Path, folder: &Path) -> String {
    let common = path.components().zip(folder.components()).take_while(|(one, other)| one == other).count();
    let upwards = folder.components().skip(common).map(|_| Component::ParentDir);
    PathBuf::from_iter(upwards.chain(path.components().skip(common))).to_string_lossy().into()
}

/// An item has one line for each key, with its name first. The steps of a case are a list again.
fn list_item(item: &Value) -> Result<String> {
    let Some(fields) = item.as_object().filter(|fields| !fields.is_empty()) else {
        return block(&Value::Array(vec![item.clone()]));
    };
    let name = fields.get_key_value("name");
    let mut text = String::new();
    for (key, value) in name.into_iter().chain(fields.iter().filter(|(key, _)| *key != "name")) {
        text += &match value.as_array().filter(|steps| key == "steps" && !steps.is_empty()) {
            Some(steps) => format!("steps:\n{}", steps.iter().map(list_item).collect::<Result<String>>()?),
            None => member(key, value)?,
        };
    }

    let indent = |(number, line): (usize, &str)| format!("{}{line}", if number == 0 { "- " } else { "  " });
    Ok(text.split_inclusive('\n').enumerate().map(indent).collect())
}

fn member(key: &str, value: &Value) -> Result<String> {
    match flow_text(key).zip(flow(value)).filter(|(_, value)| value.len() <= MAX_WIDTH) {
        Some((key, value)) => Ok(format!("{key}: {value}\n")),
        None => block(&Map::from_iter([(key.to_owned(), value.clone())]).into()),
    }
}

fn block(value: &Value) -> Result<String> {
    let text = String::from_utf8(yaml::from_json(value)?)?;
    // The emitter ends the document after a text that ends with an empty line.
    Ok(text.strip_suffix("\n...\n").map_or(text.clone(), |content| format!("{content}\n")))
}

/// A value in one line; `None` if one of its texts needs more than quotes.
fn flow(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => flow_text(text),
        Value::Array(items) => Some(format!("[{}]", items.iter().map(flow).collect::<Option<Vec<_>>>()?.join(", "))),
        Value::Object(fields) => {
            let pair = |(key, value): (&String, &Value)| Some(format!("{}: {}", flow_text(key)?, flow(value)?));
            Some(format!("{{{}}}", fields.iter().map(pair).collect::<Option<Vec<_>>>()?.join(", ")))
        }
        scalar => Some(scalar.to_string()),
    }
}

fn flow_text(text: &str) -> Option<String> {
    let is_simple = text.chars().all(|letter| letter.is_ascii_alphanumeric() || "./_- ".contains(letter));
    // Within brackets, as in its later place, the text must not be read as a number, a flag or a time.
    let reads_back = || yaml::decode::<Value>(format!("[{text}]").as_bytes()).is_ok_and(|read| read[0] == text);
    let is_plain = is_simple && !text.starts_with('-') && reads_back();
    text.chars().all(is_printable).then(|| if is_plain { text.into() } else { Value::from(text).to_string() })
}

fn is_printable(letter: char) -> bool {
    (' '..='~').contains(&letter)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn paths_lead_from_the_folder_of_the_scenario() {
        let from = |folder: &str| relative(Path::new("/shop/config/default"), Path::new(folder));
        assert_eq!([from("/shop"), from("/shop/test/e2e")], ["config/default", "../../config/default"]);
    }

    proptest! {
        #[test]
        fn the_text_has_the_values_of_the_draft(text in "[-:#{,\"'.a1é \n]{0,6}|yes|null|1e3|2026-01-02|a{250}") {
            let step = json!({"name": text, "apply": {"data": {format!("k{text}"): [text]}}, "run": text});
            let mut draft = Draft { remarks: vec![text.clone()], ..Draft::default() };
            draft.set("namespace", text.as_str());
            draft.set("steps", json!([step, step]));
            draft.set("cases", json!([{"name": "a", "steps": [step]}]));

            let written = draft.text().unwrap();
            let read: Value = yaml::decode(written.as_bytes()).unwrap();
            prop_assert_eq!(read, Value::Object(draft.fields), "{}", written);
        }
    }
}

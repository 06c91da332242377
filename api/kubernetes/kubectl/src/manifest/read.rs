//! Reads manifests as `kubectl apply -f` does: documents in YAML 1.1 or JSON, lists of objects, and folders.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use kelson_common::{text, yaml};
use kelson_objects::{List, Object, json_object};
use serde_json::Value;

use crate::input;

/// Endings of the files in a folder that are read.
const ENDINGS: [&str; 3] = ["json", "yaml", "yml"];

/// An object with an `apiVersion` and a `kind`, and where it is from.
#[derive(Debug)]
pub struct Manifest {
    pub file: PathBuf,
    pub object: Value,
}

/// An object or a list, before its type is checked.
#[json_object]
struct Document {
    api_version: Value,
    kind: Value,
    items: List<Document>,
}

/// Reads a file, standard input for `-`, or the files of a folder in the order of their names.
///
/// # Errors
/// If a file cannot be read, or a document is no object.
pub fn read(path: &Path) -> Result<Vec<Manifest>> {
    read_files(files(path)?)
}

/// [`read`] without the kustomization of a folder, which is no object of a cluster and often has no kind.
///
/// # Errors
/// As for [`read`].
pub fn read_without_kustomization(path: &Path) -> Result<Vec<Manifest>> {
    let mut files = files(path)?;
    files.retain(|file| file.file_stem().is_none_or(|stem| stem != "kustomization" && stem != "kustomizeconfig"));
    read_files(files)
}

fn read_files(files: Vec<PathBuf>) -> Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    for file in files {
        let objects = objects(&input::read(&file)?).with_context(|| file.display().to_string())?;
        manifests.extend(objects.into_iter().map(|object| Manifest { file: file.clone(), object }));
    }
    Ok(manifests)
}

fn files(path: &Path) -> Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.into()]);
    }
    let listed = std::fs::read_dir(path).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> = listed.with_context(|| format!("cannot read {}", path.display()))?;
    files
        .retain(|file| !file.is_dir() && file.extension().is_some_and(|found| ENDINGS.iter().any(|one| found == *one)));
    ensure!(!files.is_empty(), "{} has no file that ends in .json, .yaml or .yml", path.display());
    files.sort();
    Ok(files)
}

fn objects(content: &[u8]) -> Result<Vec<Value>> {
    let mut objects = Vec::new();
    for (number, document) in (1..).zip(documents(&text::decode(content)?)?) {
        if !document.is_null() {
            flatten(document.into(), &mut objects).with_context(|| format!("document {number}"))?;
        }
    }
    Ok(objects)
}

/// A text is a sequence of JSON objects, or YAML in which each line that starts with `---` ends a document.
fn documents(text: &str) -> Result<Vec<Value>> {
    if text.trim_start().starts_with('{')
        && let Ok(documents) = serde_json::Deserializer::from_str(text).into_iter().collect()
    {
        return Ok(documents);
    }
    let mut documents = Vec::new();
    let mut document = String::new();
    let mut first_line = 1;
    for (number, line) in (1..).zip(text.lines().chain(["---"])) {
        let Some(rest) = line.strip_prefix("---").map(str::trim) else {
            document.extend([line, "\n"]);
            continue;
        };
        ensure!(rest.is_empty() || rest.starts_with('#'), "line {number}: invalid Yaml document separator: {rest}");
        if !document.is_empty() {
            let converted = yaml::to_json(document.as_bytes());
            documents.push(converted.with_context(|| format!("the document from line {first_line} on"))?.value);
        }
        document = String::new();
        first_line = number + 1;
    }
    Ok(documents)
}

/// Adds an object, or the items of a list. The parsers bound the depth of lists.
fn flatten(mut object: Document, objects: &mut Vec<Value>) -> Result<()> {
    let (Some(version), Some(kind)) = (object.api_version().as_str(), object.kind().as_str()) else {
        bail!("apiVersion and kind must be set");
    };
    let Some(item_kind) = kind.strip_suffix("List").filter(|_| object.items().json().is_array()) else {
        objects.push(object.into());
        return Ok(());
    };
    let version = version.to_owned();
    let item_kind = item_kind.to_owned();
    for item in object.items_mut().iter_mut() {
        // The items of a typed list may leave their type out.
        if item.json().is_object() && item.kind().is_null() && item.api_version().is_null() && !item_kind.is_empty() {
            *item.api_version_mut() = version.as_str().into();
            *item.kind_mut() = item_kind.as_str().into();
        }
        flatten(std::mem::take(item), objects)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn kinds(text: &str) -> Vec<Value> {
        objects(text.as_bytes()).unwrap().iter().map(|object| object["kind"].clone()).collect()
    }

    #[test]
    fn documents_lists_and_json_streams_give_their_objects() {
        let text = "# nothing\n---\napiVersion: v1\nkind: A\n--- # next\n---\r\n\
                    {apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: B}]}\n---\n\
                    {apiVersion: v1, kind: PodList, items: [{}]}\n---\n{apiVersion: x/v1, kind: AllowList}";
        assert_eq!(kinds(text), ["A", "B", "Pod", "AllowList"]);
        assert_eq!(kinds(r#"{"apiVersion": "v1", "kind": "A"} {"apiVersion": "v1", "kind": "B"}"#), ["A", "B"]);
        assert!(kinds("").is_empty());
    }

    #[test]
    fn scalars_are_those_of_yaml_1_1() {
        let read = objects(b"{apiVersion: v1, kind: A, spec: {suspend: yes, mode: 0644, text: 'no'}}").unwrap();
        assert_eq!(read[0]["spec"], json!({"suspend": true, "mode": 420, "text": "no"}));
    }

    #[test]
    fn a_mistake_is_named_with_its_place() {
        for (text, expected) in [
            ("{apiVersion: v1, kind: A}\n---\nkind: B", "document 2: apiVersion and kind must be set"),
            ("a: 1\n---\nb: [", "the document from line 3 on"),
            ("a: 1\n--- b", "line 2: invalid Yaml document separator: b"),
            ("{apiVersion: v1, kind: List, items: [1]}", "apiVersion and kind must be set"),
        ] {
            let error = format!("{:#}", objects(text.as_bytes()).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}

//! Configs and secrets: files that Swarm puts into containers.

use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::ComposeError;
use crate::field::Field;
use crate::names::dns_label;

/// Largest content of a ConfigMap or Secret, in bytes.
pub const MAX_FILE: usize = 1 << 20;

const KEYS: &[&str] = &["file", "content", "environment", "external", "name", "labels", "driver", "template_driver"];

/// A file in a container: what it is mounted from, where, and its mode.
pub struct Mounted {
    pub volume: Json,
    pub mount: Json,
}

impl Converter<'_> {
    /// The objects of all `configs` or `secrets` of the file. The key in an object is the name of the entry.
    pub fn files(&self, kind: &str) -> Result<Vec<Json>, ComposeError> {
        let Some(all) = self.top.get(kind) else { return Ok(Vec::new()) };
        let mut objects = Vec::new();
        for (name, field) in all.entries()? {
            field.check_keys(KEYS)?;
            if is_external(&field)? {
                continue;
            }
            let content = self.content(&field)?;
            let metadata = self.metadata(&object_name(&field, name)?, None);
            objects.push(file_object(kind == "secrets", metadata, name, &content));
        }
        Ok(objects)
    }

    fn content(&self, field: &Field) -> Result<Vec<u8>, ComposeError> {
        if let Some(content) = field.get("content") {
            return Ok(content.text()?.as_bytes().to_vec());
        }
        if let Some(variable) = field.get("environment") {
            let name = variable.text()?;
            let value = (self.options.environment)(name);
            return value
                .map(String::into_bytes)
                .ok_or_else(|| variable.error(format!("the variable {name} is not set")));
        }
        let file = field.get("file").ok_or_else(|| field.error("needs file, content, environment or external"))?;
        let path = file.text()?;
        let content = (self.options.read)(Path::new(path)).map_err(|error| file.error(format!("{path}: {error}")))?;
        if content.len() > MAX_FILE {
            return Err(file.error(format!("{path} is longer than {} KiB", MAX_FILE >> 10)));
        }
        Ok(content)
    }

    /// The `configs` or `secrets` of a service.
    pub fn mounted_files(&self, service: &Field, kind: &str) -> Result<Vec<Mounted>, ComposeError> {
        let Some(list) = service.get(kind) else { return Ok(Vec::new()) };
        let mut mounted = Vec::new();
        for item in list.items()? {
            let is_long = !item.node.entries().is_empty();
            let source =
                if is_long { item.get("source").ok_or_else(|| item.error("needs a source"))? } else { item.clone() };
            let source = source.text()?;
            let declared = self.declared(kind, source);
            let declared = declared.ok_or_else(|| item.error(format!("{source} is not declared below {kind}")))?;
            let folder = if kind == "secrets" { "/run/secrets" } else { "" };
            let target = item.get("target").map_or(Ok(source), |target| target.text())?;
            let target = if target.starts_with('/') { target.to_owned() } else { format!("{folder}/{target}") };
            let mode = item.get("mode").map(|mode| octal(&mode)).transpose()?;
            let object = object_name(&declared, source)?;
            // Names of volumes differ even if one file is mounted twice.
            let volume = dns_label(&format!("{}{}-{object}", kind.trim_end_matches('s'), mounted.len()));
            let mut items = json!({"key": source, "path": "file"});
            if let Some(mode) = mode {
                items["mode"] = mode.into();
            }
            let source = if kind == "secrets" {
                json!({"name": volume, "secret": {"secretName": object, "items": [items]}})
            } else {
                json!({"name": volume, "configMap": {"name": object, "items": [items]}})
            };
            let mount = json!({"name": volume, "mountPath": target, "subPath": "file", "readOnly": true});
            mounted.push(Mounted { volume: source, mount });
        }
        Ok(mounted)
    }
}

/// `external: true`, or the older `external: {name: ...}`.
pub fn is_external(field: &Field) -> Result<bool, ComposeError> {
    match field.get("external") {
        Some(external) if !external.node.entries().is_empty() => Ok(true),
        Some(external) => external.flag(),
        None => Ok(false),
    }
}

/// The name of the object: that of the entry, or the one that it gives itself.
pub fn object_name(field: &Field, name: &str) -> Result<String, ComposeError> {
    let given = field.get("external").and_then(|external| external.get("name")).or_else(|| field.get("name"));
    let name = given.as_ref().map_or(Ok(name), Field::text)?;
    Ok(dns_label(name))
}

/// A ConfigMap or Secret with one key.
pub fn file_object(is_secret: bool, metadata: Json, key: &str, content: &[u8]) -> Json {
    let encoded = || BASE64_STANDARD.encode(content);
    if is_secret {
        return json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "Opaque", "data": {key: encoded()}});
    }
    let (field, value) = match std::str::from_utf8(content) {
        Ok(text) => ("data", text.to_owned()),
        Err(_) => ("binaryData", encoded()),
    };
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, field: {key: value}})
}

/// A ConfigMap with the files of a folder, and the items that give them their paths: a key cannot have a slash.
pub fn folder_object(metadata: Json, entries: &[(String, Vec<u8>)]) -> (Json, Vec<Json>) {
    let mut object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata});
    let mut items = Vec::new();
    for (at, (path, content)) in entries.iter().enumerate() {
        let key = format!("file{at}");
        match std::str::from_utf8(content) {
            Ok(text) => object["data"][&key] = text.into(),
            Err(_) => object["binaryData"][&key] = BASE64_STANDARD.encode(content).into(),
        }
        items.push(json!({"key": key, "path": path}));
    }
    (object, items)
}

/// File modes are octal, with or without a leading 0.
fn octal(field: &Field) -> Result<u32, ComposeError> {
    let text = field.text()?.trim();
    let digits = text.strip_prefix("0o").unwrap_or(text);
    let mode = u32::from_str_radix(digits, 8).ok().filter(|mode| *mode <= 0o777);
    mode.ok_or_else(|| field.error(format!("{text:?} is no file mode such as 0440")))
}

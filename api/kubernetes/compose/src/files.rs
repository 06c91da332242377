//! Configs and secrets: files that Swarm puts into containers.

use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kelson_objects::Object;
use kelson_objects::apps::Deployment;
use kelson_objects::core::{ConfigMap, KeyToPath, PodSpec};
use kelson_objects::documents::PartialObjectMetadata;
use kelson_objects::meta::ObjectMeta;
use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::Result;
use crate::field::Field;
use crate::names::{checksum, dns_label};
use crate::schema::{Declaration, FileObject, FileReference};

/// Largest content of a ConfigMap or Secret, in bytes.
pub const MAX_FILE: usize = 1 << 20;

/// Annotation of a pod template that changes with the files that it mounts.
const CHECKSUM_ANNOTATION: &str = "kelson.dev/files-checksum";

impl Converter<'_> {
    /// The objects of all `configs` or `secrets` of the file. The key in an object is the name of the entry.
    pub fn files(&self, declarations: &Field) -> Result<Vec<Json>> {
        let mut objects = Vec::new();
        for (name, field) in declarations.entries()? {
            let field = FileObject(field);
            field.check_keys(FileObject::KEYS)?;
            if is_external(&field.external())? {
                continue;
            }
            self.note_ignored(&field, &["driver", "template_driver"]);
            let content = self.content(&field)?;
            let metadata = self.metadata(&object_name(&field, name)?, None);
            objects.push(file_object(declarations.path == "secrets", metadata, &[(name.to_owned(), content)]));
        }
        Ok(objects)
    }

    fn content(&self, field: &FileObject) -> Result<Vec<u8>> {
        if let Some(content) = field.content().present() {
            return Ok(content.text()?.as_bytes().to_vec());
        }
        if let Some(variable) = field.environment().present() {
            let name = variable.text()?;
            let value = (self.options.environment)(name).map(String::into_bytes);
            return value.ok_or_else(|| variable.error(format!("the variable {name} is not set")));
        }
        let file = field.file().present().ok_or_else(|| field.error("needs file, content, environment or external"))?;
        let path = file.text()?;
        let content = (self.options.read)(Path::new(path)).map_err(|error| file.error(format!("{path}: {error}")))?;
        if content.len() > MAX_FILE {
            return Err(file.error(format!("{path} is longer than {} KiB", MAX_FILE >> 10)));
        }
        Ok(content)
    }

    /// The volume and the mount for each item in `list`, the `configs` or `secrets` of a service.
    pub fn mounted_files(&self, list: &Field, declarations: &Field, pod: &mut PodSpec) -> Result<Vec<(Json, Json)>> {
        let kind = &declarations.path;
        let mut mounted = Vec::new();
        for item in list.items()?.into_iter().map(FileReference) {
            let source = if item.has_entries() { item.source().present() } else { Some(item.0.clone()) };
            let source = source.ok_or_else(|| item.error("needs a source"))?.text()?;
            let declared = declarations.entry(source);
            let declared = declared.ok_or_else(|| item.error(format!("{source} is not declared below {kind}")))?;

            let folder = if kind == "secrets" { "/run/secrets" } else { "" };
            let target = item.target().text_or(source)?;
            let target = if target.starts_with('/') { target.to_owned() } else { format!("{folder}/{target}") };
            let mut items = KeyToPath::from(json!({"key": source, "path": "file"}));
            let file = FileObject(declared.clone()).file();
            let is_executable = file.text().is_ok_and(|path| self.file_mode(path, &[]) & 0o100 != 0);
            let mode = item.mode().present().map(|mode| octal(&mode)).transpose()?;
            items.set_mode(mode.or(is_executable.then_some(0o555)));
            // Files belong to root, so another owner needs the pod's group to read a private one.
            let owner = item.gid().optional_number::<u32>()?.max(item.uid().optional_number()?);
            if let Some(owner @ 1..) = owner.filter(|_| mode.is_some_and(|mode| mode & 0o004 == 0)) {
                self.note_at(&item, "the file belongs to root, and is readable through the pod's fsGroup");
                pod.security_context_mut().set_fs_group(owner);
            }

            let object = object_name(&declared, source)?;
            // Names of volumes differ even if one file is mounted twice.
            let volume = dns_label(&format!("{}{}-{object}", kind.trim_end_matches('s'), mounted.len()));
            let source = if kind == "secrets" {
                json!({"name": volume, "secret": {"secretName": object, "items": [items]}})
            } else {
                json!({"name": volume, "configMap": {"name": object, "items": [items]}})
            };
            let mount = json!({"name": volume, "mountPath": target, "subPath": "file", "readOnly": true});
            mounted.push((source, mount));
        }
        Ok(mounted)
    }
}

/// `external: true`, or the older `external: {name: ...}`.
pub fn is_external(external: &Field) -> Result<bool> {
    Ok(external.has_entries() || external.is_on()?)
}

/// The name of a volume, config or secret: its key, or the one that it gives itself.
pub fn given_name<'n>(field: &Field<'n>, key: &'n str) -> Result<&'n str> {
    let declaration = Declaration(field.clone());
    declaration.external().name().or(declaration.name()).text_or(key)
}

/// The name of its object.
pub fn object_name(field: &Field, key: &str) -> Result<String> {
    given_name(field, key).map(dns_label)
}

/// A ConfigMap or Secret with these keys and contents.
pub fn file_object(is_secret: bool, metadata: ObjectMeta, files: &[(String, Vec<u8>)]) -> Json {
    if is_secret {
        let data: Json = files.iter().map(|(key, content)| (key, BASE64_STANDARD.encode(content))).collect();
        return json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "Opaque", "data": data});
    }
    let mut object = ConfigMap::from(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}));
    for (key, content) in files {
        match std::str::from_utf8(content) {
            Ok(text) => object.data_mut().insert(key, text),
            Err(_) => object.binary_data_mut().insert(key, BASE64_STANDARD.encode(content)),
        }
    }
    object.into()
}

/// Makes a changed file among `objects` replace the pods that mount it. The kubelet never updates a `subPath` mount.
pub fn add_checksums(workloads: &mut [Json], objects: &[Json]) {
    for workload in workloads.iter_mut().map(Deployment::of_mut) {
        let volumes = workload.spec().template().spec().volumes();
        let mounted = PartialObjectMetadata::of_slice(objects).iter().filter(|object| {
            volumes.iter().any(|volume| {
                let sources = [("ConfigMap", volume.config_map().name()), ("Secret", volume.secret().secret_name())];
                sources.contains(&(object.kind(), object.metadata().name()))
            })
        });
        let content: String = mounted.map(|object| object.json().to_string()).collect();
        if !content.is_empty() {
            let metadata = workload.spec_mut().template_mut().metadata_mut();
            metadata.annotations_mut().insert(CHECKSUM_ANNOTATION, checksum(content.as_bytes()));
        }
    }
}

/// File modes are octal, with or without a leading 0.
fn octal(field: &Field) -> Result<u32> {
    let text = field.text()?.trim();
    let digits = text.strip_prefix("0o").unwrap_or(text);
    let mode = u32::from_str_radix(digits, 8).ok().filter(|mode| *mode <= 0o777);
    mode.ok_or_else(|| field.error(format!("{text:?} is not a file mode such as 0440")))
}

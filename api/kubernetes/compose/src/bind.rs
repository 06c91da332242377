//! Bind mounts of project paths, which the nodes do not have. Files are copied, and data folders become claims.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::{ComposeError, Result};
use crate::field::Field;
use crate::files::{MAX_FILE, file_object};
use crate::mount::{Kind, Mount};
use crate::names::{checksum, dns_label};

/// The permission of others to read a file.
const WORLD_READABLE: u32 = 0o004;

/// A copy of a project file or folder.
pub struct ProjectCopy {
    /// The ConfigMap or Secret.
    pub object: Json,
    /// The source of the pod's volume.
    pub source: Json,
    pub sub_path: &'static str,
}

pub fn normalized(path: &str) -> PathBuf {
    Path::new(path).components().filter(|part| *part != Component::CurDir).collect()
}

/// The name of the claim for a data folder. The checksum separates paths such as `a/b` and `a-b`.
pub fn claim_name(folder: &Path) -> String {
    let path = folder.to_string_lossy();
    dns_label(&format!("{:.48}-{:.6}", dns_label(&path), checksum(path.as_bytes())))
}

impl Converter<'_> {
    /// The outermost project folders that services write to, and that are empty, missing, or have a claim already.
    pub fn find_data_folders(&self) -> Result<Vec<PathBuf>> {
        let mut folders = BTreeSet::new();
        for (_, service) in self.all_services()? {
            for (_, mount) in self.mounts(&service)? {
                let Kind::Bind(path) = &mount.kind else { continue };
                if !path.starts_with('.') {
                    continue;
                }
                // Data stays in its claim when local files appear, or when only a subfolder is still mounted.
                let folder = normalized(path);
                let claimed = folder.ancestors().find(|outer| self.has_claim(outer)).map(Path::to_owned);
                folders.extend(claimed.or_else(|| self.is_data_folder(path, &mount).then_some(folder)));
            }
        }
        let is_outermost = |folder: &&PathBuf| !folder.ancestors().skip(1).any(|outer| folders.contains(outer));
        if let Some(inner) = folders.iter().find(|folder| !is_outermost(folder) && self.has_claim(folder)) {
            let why = format!(
                "./{} is stored in the claim {}, and mounting a folder above it would hide its data; mount the \
                 subfolders separately",
                inner.display(),
                claim_name(inner)
            );
            return Err(ComposeError { line: 0, why });
        }
        Ok(folders.iter().filter(is_outermost).cloned().collect())
    }

    fn has_claim(&self, folder: &Path) -> bool {
        self.context.claims.contains(&claim_name(folder))
    }

    fn is_data_folder(&self, path: &str, mount: &Mount) -> bool {
        let path = Path::new(path);
        if mount.is_read_only || (self.options.read)(path).is_ok() {
            return false;
        }
        match (self.options.list)(path) {
            Ok(files) => files.is_empty(),
            // A missing `nginx.conf` is a mistake.
            Err(error) => error.kind() == ErrorKind::NotFound && mount.creates_source && path.extension().is_none(),
        }
    }

    /// The permissions for the copy of a project file. If they are unknown, scripts are executable.
    pub fn file_mode(&self, path: &str, content: &[u8]) -> u32 {
        let mode = self.context.file_mode.and_then(|mode| mode(Path::new(path)).ok());
        mode.unwrap_or(if content.starts_with(b"#!") { 0o755 } else { 0o644 }) & 0o755
    }

    /// Copies `path` for the mount with the index `at` in a service.
    pub fn project_copy(&self, field: &Field, path: &str, service: &str, at: usize) -> Result<ProjectCopy> {
        let refused = |why: &dyn std::fmt::Display| {
            let remedy = "use a named volume, or configs for files";
            field.error(format!("{path} is on this machine, not on the nodes, and cannot be copied ({why}); {remedy}"))
        };
        if !path.starts_with('.') {
            return Err(refused(&"outside the project"));
        }
        let is_file = (self.options.read)(Path::new(path)).is_ok();
        let names = match is_file {
            true => vec!["file".to_owned()],
            false => (self.options.list)(Path::new(path)).map_err(|error| refused(&error))?,
        };

        let mut files = Vec::new();
        let mut items = Vec::new();
        let mut size = 0;
        let mut is_private = false;
        for (index, name) in names.iter().enumerate() {
            // A key cannot have a slash, so the items give the files their paths.
            let (key, local) = if is_file {
                (name.clone(), path.to_owned())
            } else {
                (format!("file{index}"), format!("{path}/{name}"))
            };
            let content = (self.options.read)(Path::new(&local)).map_err(|error| refused(&error))?;
            size += content.len();
            if size > MAX_FILE {
                return Err(refused(&format!("larger than {} KiB", MAX_FILE >> 10)));
            }
            let mode = self.file_mode(&local, &content);
            is_private |= mode & WORLD_READABLE == 0;
            items.push(json!({"key": key, "path": name, "mode": mode}));
            files.push((key, content));
        }

        let name = dns_label(&format!("{service}-{}{at}", if is_file { "file" } else { "folder" }));
        let source = if is_private {
            self.note_at(field, "private files are copied to a Secret; only root and a numeric user can read them");
            json!({"secret": {"secretName": name, "items": items}})
        } else {
            json!({"configMap": {"name": name, "items": items}})
        };
        let object = file_object(is_private, self.metadata(&name, Some(service)), &files);
        Ok(ProjectCopy { object, source, sub_path: if is_file { "file" } else { "" } })
    }
}

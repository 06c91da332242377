//! Builds a kustomization with kubectl, also one that was written for kustomize 3.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use kelson_common::yaml;
use kelson_kubectl::manifest::{self, Manifest};
use serde_json::{Map, Value};
use tokio::process::Command;

const FILE_NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
/// The programs that can build one, with their subcommands.
const BUILDERS: [(&str, &str); 2] = [("kubectl", "kustomize"), ("kustomize", "build")];
/// The folder of kubebuilder's manifests, within which kustomizations refer to each other.
pub(super) const CONFIG: &str = "config";
/// Most files that are read below one folder.
const MAX_FILES: usize = 10_000;

pub(super) fn is_kustomization(file: &Path) -> bool {
    FILE_NAMES.iter().any(|name| file.ends_with(name))
}

pub(super) fn has_kustomization(folder: &Path) -> bool {
    FILE_NAMES.iter().any(|name| folder.join(name).is_file())
}

/// The files at any depth, sorted. Links to folders are not followed.
pub(super) fn files_below(root: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).with_context(|| format!("cannot read {}", folder.display()))? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                folders.push(entry.path());
            } else if entry.path().is_file() {
                files.push(entry.path());
            }
        }
        ensure!(files.len() <= MAX_FILES, "{} has more than {MAX_FILES} files", root.display());
    }
    files.sort();
    Ok(files)
}

/// The objects of the kustomization in `folder`. Temporary files go below `scratch`.
pub(super) async fn build(folder: &Path, scratch: &Path) -> Result<Vec<Manifest>> {
    let scratch = tempfile::tempdir_in(scratch).context("cannot create a temporary folder; set TMPDIR")?;
    let built = match run_builder(folder).await {
        Ok(built) => built,
        Err(error) => match updated_copy(folder, &scratch.path().join(CONFIG))? {
            Some(copy) => run_builder(&copy).await.with_context(|| format!("a copy of {}", folder.display()))?,
            None => return Err(error),
        },
    };

    let file = scratch.path().join("built.yaml");
    fs::write(&file, built).with_context(|| format!("cannot write {}", file.display()))?;
    let objects = manifest::read(&file)?.into_iter().map(|manifest| manifest.object);
    Ok(objects.map(|object| Manifest { file: folder.into(), object }).collect())
}

async fn run_builder(folder: &Path) -> Result<Vec<u8>> {
    for (program, subcommand) in BUILDERS {
        let mut command = Command::new(program);
        command.arg(subcommand).arg(std::path::absolute(folder)?).stdin(Stdio::null()).kill_on_drop(true);
        let output = match command.output().await {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            output => output.with_context(|| format!("cannot start {program}"))?,
        };
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "`{program} {subcommand} {}` failed: {}", folder.display(), errors.trim());
        return Ok(output.stdout);
    }
    bail!("{} has a kustomization; put kubectl or kustomize on the PATH", folder.display())
}

/// Copies the `config` around a folder to `target`, in the syntax of kustomize 5. Returns the copy of the folder, or
/// `None` if no kustomization has the old syntax.
fn updated_copy(folder: &Path, target: &Path) -> Result<Option<PathBuf>> {
    let folder = folder.canonicalize()?;
    let root = folder.ancestors().find(|ancestor| ancestor.ends_with(CONFIG)).unwrap_or(&folder);
    let mut has_changed = false;
    for file in files_below(root)? {
        let content = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        let updated = if is_kustomization(&file) { with_current_patches(&content) } else { None };
        has_changed |= updated.is_some();

        let copy = target.join(file.strip_prefix(root)?);
        fs::create_dir_all(copy.parent().unwrap_or(target))?;
        fs::write(&copy, updated.unwrap_or(content)).with_context(|| format!("cannot write {}", copy.display()))?;
    }
    Ok(has_changed.then_some(target.join(folder.strip_prefix(root)?)))
}

/// Earlier versions took names of files under `patches` as those of `patchesStrategicMerge`.
fn with_current_patches(content: &[u8]) -> Option<Vec<u8>> {
    let mut fields: Map<String, Value> = yaml::decode(content).ok()?;
    let patches = fields.get_mut("patches")?.as_array_mut()?;
    let files = Vec::from_iter(patches.extract_if(.., |patch| patch.is_string()));
    if files.is_empty() {
        return None;
    }

    let mut strategic = fields.get("patchesStrategicMerge").and_then(Value::as_array).cloned().unwrap_or_default();
    strategic.extend(files);
    fields.insert("patchesStrategicMerge".into(), strategic.into());
    yaml::from_json(&fields.into()).ok()
}

//! What the conversion of a stack reads: the files of its project, a Swarm, and the nodes of the cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use kelson_common::shell_words::quote_path;
use kelson_compose::{ConversionContext, dns_label, interpolate_env_file};
use kelson_objects::core::PersistentVolumeClaim;
use kelson_wire::kube::{Client, Gvr, ListParams};
use serde_json::Value as Json;

/// Most files and folders in a mounted folder.
const MAX_ENTRIES: usize = 256;
/// Hidden files that mean nothing to a service.
const IGNORED_FILES: [&str; 4] = [".gitkeep", ".keep", ".gitignore", ".DS_Store"];

/// What the cluster has that decides about the volumes of a stack.
pub async fn cluster_context(client: &Client, stack: &str) -> Result<ConversionContext<'static>> {
    let mut context = ConversionContext::default();
    let two = ListParams { limit: 2, ..ListParams::default() };
    context.has_several_nodes = client.list::<Json>(&Gvr::NODES, "", &two).await?.items.len() > 1;
    let all = ListParams::default();
    for claim in client.list::<PersistentVolumeClaim>(&Gvr::VOLUME_CLAIMS, &dns_label(stack), &all).await?.items {
        let name = claim.metadata().name();
        context.claims.insert(name.to_owned());
        if claim.spec().access_modes().iter().any(|mode| mode.ends_with("Many")) {
            context.multi_node_claims.insert(name.to_owned());
        }
    }
    Ok(context)
}

/// The variables in environment files, of which the later ones win.
pub fn read_variables(files: &[PathBuf]) -> Result<BTreeMap<String, String>> {
    let mut variables: BTreeMap<String, String> = BTreeMap::new();
    for file in files {
        let content = kelson_kubectl::input::read(file)?;
        let named = || file.display().to_string();
        let text = kelson_common::text::decode(&content).with_context(named)?;
        let lookup = |name: &str| std::env::var(name).ok().or_else(|| variables.get(name).cloned());
        let mut unset = Vec::new();
        let pairs = interpolate_env_file(&text, &lookup, &mut unset).with_context(named)?;
        for name in unset {
            eprintln!("{}: the variable {name} is not set and has no default: it is empty", file.display());
        }
        variables.extend(pairs.into_iter().filter_map(|(name, value)| Some((name, value?))));
    }
    Ok(variables)
}

/// Whether the cluster has nodes that can stand for the managers of a Swarm.
pub async fn has_system_nodes(client: &Client) -> Result<bool> {
    let params =
        ListParams { label_selector: "kubernetes.azure.com/mode=system".into(), limit: 1, ..ListParams::default() };
    Ok(!client.list::<Json>(&Gvr::NODES, "", &params).await?.items.is_empty())
}

/// Resolves a path that must not leave the folder `base`, also through links.
pub fn inside(base: &Path, path: &Path) -> std::io::Result<PathBuf> {
    let base = Path::new(".").join(base).canonicalize()?;
    let resolved = base.join(path).canonicalize()?;
    if resolved.starts_with(&base) { Ok(resolved) } else { Err(std::io::Error::other("outside the project")) }
}

/// The files at any depth of a folder, sorted. Links are not followed. A folder with hidden entries is refused, because
/// `.env` and `.git` often hold secrets.
pub fn files_in(folder: &Path) -> std::io::Result<Vec<String>> {
    let mut files = Vec::new();
    let mut folders = vec![PathBuf::new()];
    let mut seen = 0;
    while let Some(inner) = folders.pop() {
        for entry in std::fs::read_dir(folder.join(&inner))? {
            let entry = entry?;
            seen += 1;
            match entry.file_type()? {
                _ if seen > MAX_ENTRIES => return Err(std::io::Error::other("too many files")),
                _ if IGNORED_FILES.iter().any(|name| entry.file_name() == *name) => {}
                _ if entry.file_name().as_encoded_bytes().starts_with(b".") => {
                    return Err(std::io::Error::other("a hidden file"));
                }
                kind if kind.is_dir() => folders.push(inner.join(entry.file_name())),
                kind if kind.is_file() => files.push(inner.join(entry.file_name()).display().to_string()),
                _ => return Err(std::io::Error::other("neither a file nor a folder")),
            }
        }
    }
    files.sort();
    Ok(files)
}

/// The `name` in the file, or the name of its folder.
pub fn default_name(content: &[u8], file: &Path) -> Result<String> {
    if let Some(name) = kelson_compose::name(content) {
        return Ok(name);
    }
    let folder = file.parent().and_then(|folder| folder.canonicalize().ok()).or_else(|| std::env::current_dir().ok());
    let name = folder.as_deref().and_then(Path::file_name).map(|name| dns_label(&name.to_string_lossy()));
    let name = name.filter(|name| !name.is_empty() && file != Path::new("-"));
    name.with_context(|| format!("name the stack: kelson stack deploy -c {} NAME", quote_path(file)))
}

/// All services of the Swarm that the `docker` command reaches.
pub fn inspect() -> Result<Vec<u8>> {
    let docker = |arguments: &[&str]| -> Result<Vec<u8>> {
        let output = Command::new("docker").args(arguments).output();
        let output =
            output.context("cannot run docker; hand over its output of `docker service inspect` with --from")?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "docker {}: {}", arguments.join(" "), error.trim());
        Ok(output.stdout)
    };
    let list = String::from_utf8(docker(&["service", "ls", "--quiet"])?)?;
    let ids: Vec<&str> = list.split_whitespace().collect();
    ensure!(!ids.is_empty(), "the Swarm has no services");
    docker(&[&["service", "inspect"], &ids[..]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_files_and_folders_outside_the_project_are_not_listed() {
        let root = tempfile::tempdir().unwrap();
        let project = root.path().join("project");
        std::fs::create_dir_all(project.join("html")).unwrap();
        std::fs::write(project.join("html/index.html"), "").unwrap();
        std::fs::write(project.join(".env"), "").unwrap();
        std::os::unix::fs::symlink(root.path(), project.join("link")).unwrap();
        assert_eq!(files_in(&inside(&project, Path::new("./html")).unwrap()).unwrap(), ["index.html"]);
        assert!(inside(&project, Path::new("..")).is_err() && inside(&project, Path::new("./link")).is_err());
        std::fs::remove_file(project.join("link")).unwrap();
        assert!(files_in(&project).is_err());
    }
}

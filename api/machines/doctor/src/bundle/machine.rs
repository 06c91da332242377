//! Versions and settings of this machine, and the secrets that other parts must not quote.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::json;

use super::redact::{Redactor, is_sensitive};
use super::{BundleSources, Content, Part, settings};

pub(super) fn collect(sources: &BundleSources, redactor: &mut Redactor) -> Vec<Part> {
    add_variables(&words(Path::new("/proc/self/environ")), redactor);
    for file in &sources.secret_files {
        let text = fs::read_to_string(file).unwrap_or_default();
        let lines: Vec<String> = text.lines().filter(|line| !line.starts_with('#')).map(String::from).collect();
        add_variables(&lines, redactor);
        lines.iter().filter(|line| !line.contains('=')).for_each(|line| redactor.add_secret(line));
    }

    let mut parts = vec![Part::new("versions.json", Ok(versions()))];
    if let Some(arguments) = &sources.server_arguments {
        let content = arguments.clone().map(|arguments| shown(&arguments, redactor));
        parts.push(Part::new("settings/file.txt", content));
    }
    if let Some(folder) = &sources.server_dir {
        let process = server_process(folder).ok_or_else(|| format!("no server runs in {}", folder.display()));
        let content = process.map(|process| {
            add_variables(&words(&process.join("environ")), redactor);
            shown(&words(&process.join("cmdline")), redactor)
        });
        parts.push(Part::new("settings/command-line.txt", content));
    }
    parts
}

fn shown(arguments: &[String], redactor: &mut Redactor) -> Content {
    let flags = settings::flags(arguments);
    flags.iter().filter_map(settings::Flag::secret).for_each(|secret| redactor.add_secret(secret));
    Content::Text(settings::render(&flags))
}

/// Adds the credentials among variables, each as `NAME=VALUE`. No variable is collected.
fn add_variables(variables: &[String], redactor: &mut Redactor) {
    for (name, value) in variables.iter().filter_map(|variable| variable.split_once('=')) {
        if is_sensitive(name) {
            redactor.add_secret(value.trim().trim_matches(['"', '\'']));
        }
    }
}

fn versions() -> Content {
    let line_of = |file: &str, start: &str| {
        let text = fs::read_to_string(file).ok()?;
        let value = text.lines().find_map(|line| line.strip_prefix(start))?;
        Some(value.trim().trim_matches('"').to_owned())
    };
    Content::Json(json!({
        "kelson": env!("CARGO_PKG_VERSION"),
        "architecture": std::env::consts::ARCH,
        "system": line_of("/etc/os-release", "PRETTY_NAME="),
        "kernel": line_of("/proc/sys/kernel/osrelease", ""),
        "cores": std::thread::available_parallelism().map(usize::from).ok(),
        "memory": line_of("/proc/meminfo", "MemTotal:"),
        "availableMemory": line_of("/proc/meminfo", "MemAvailable:"),
        "load": line_of("/proc/loadavg", ""),
    }))
}

/// The folder in `/proc` of the server that has files of this data directory open.
fn server_process(data_dir: &Path) -> Option<PathBuf> {
    let store = fs::canonicalize(data_dir.join("store")).ok()?;
    let has_store_open = |process: &Path| {
        let mut descriptors = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
        descriptors.any(|entry| fs::read_link(entry.path()).is_ok_and(|file| file.starts_with(&store)))
    };
    let mut processes = fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path());
    processes.find(|process| has_store_open(process) && words(&process.join("cmdline")).contains(&"server".into()))
}

/// The words of a file in which each ends with a zero byte.
fn words(file: &Path) -> Vec<String> {
    let content = fs::read(file).unwrap_or_default();
    String::from_utf8_lossy(&content).split_terminator('\0').map(String::from).collect()
}

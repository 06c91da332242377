//! The support bundle: an archive of what another person needs to find a fault.
//!
//! Only named files, paths, flags and fields are collected. All text then passes the [`Redactor`], because logs and
//! messages can quote anything.
//!
//! | module | content |
//! |---|---|
//! | `api`, `objects` | what the API server has; the fields of Nodes and Events |
//! | `machine`, `logs` | versions and settings of this machine; its recent logs |
//! | `settings` | the flags whose values are shown |
//! | `redact` | the removal of credentials from text |

mod api;
mod logs;
mod machine;
mod objects;
mod redact;
mod settings;

use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use flate2::Compression;
use flate2::write::GzEncoder;
use kelson_wire::kube::RestConfig;
use serde_json::Value;

use crate::Finding;
use redact::Redactor;

/// The folder of all files in the archive.
const FOLDER: &str = "kelson-bundle";

/// Where the parts of a bundle come from.
#[derive(Default)]
#[non_exhaustive]
pub struct BundleSources {
    /// Data directory of this machine's server.
    pub server_dir: Option<PathBuf>,
    /// The server's configuration file as arguments, or why it cannot be read.
    pub server_arguments: Option<Result<Vec<String>, String>>,
    /// Files with secrets as lines of `NAME=VALUE` or `VALUE`. They are only read to remove these from other text.
    pub secret_files: Vec<PathBuf>,
    /// Data directory of this machine's node.
    pub node_dir: Option<PathBuf>,
    /// Further logs.
    pub log_files: Vec<PathBuf>,
    /// The API server, or why there is no kubeconfig for it.
    pub cluster: Option<Result<RestConfig, String>>,
}

enum Content {
    Text(String),
    Json(Value),
    /// Has only the names of functions and threads.
    Profile(Vec<u8>),
}

/// A file of the archive, or why it is missing.
struct Part {
    name: String,
    content: Result<Content, String>,
}

impl Part {
    fn new(name: impl Into<String>, content: Result<Content, String>) -> Part {
        Part { name: name.into(), content }
    }
}

/// Writes a `.tar.gz` that only its owner can read. Returns a line for each part that could not be collected.
///
/// # Errors
/// If the file cannot be written.
pub async fn write(path: &Path, sources: &BundleSources, findings: &[Finding]) -> io::Result<Vec<String>> {
    let mut redactor = Redactor::new();
    let mut parts = vec![Part::new("doctor.json", Ok(Content::Json(serde_json::to_value(findings)?)))];
    parts.extend(machine::collect(sources, &mut redactor));
    match &sources.cluster {
        Some(Ok(context)) => {
            redactor.add_secret(&context.config.token);
            parts.extend(Box::pin(api::collect(context)).await);
        }
        Some(Err(why)) => parts.push(Part::new("cluster/", Err(why.clone()))),
        None => parts.push(Part::new("cluster/", Err("no cluster was checked: name one with --kubeconfig".into()))),
    }
    // The logs come last, so that they have the server's view of failed requests.
    parts.extend(logs::collect(sources).await);

    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    let mut missing = Vec::new();
    for Part { name, content } in parts {
        match content {
            Ok(Content::Text(text)) => append(&mut archive, &name, redactor.text(&text).as_bytes())?,
            Ok(Content::Json(mut document)) => {
                redactor.json(&mut document);
                append(&mut archive, &name, format!("{document:#}\n").as_bytes())?;
            }
            Ok(Content::Profile(profile)) => append(&mut archive, &name, &profile)?,
            Err(why) => missing.push(format!("{name}: {}", redactor.text(why.trim()))),
        }
    }
    let list: String = missing.iter().flat_map(|line| [line.as_str(), "\n"]).collect();
    append(&mut archive, "not-collected.txt", list.as_bytes())?;

    kelson_common::file::replace_private(path, archive.into_inner()?.finish()?)?;
    Ok(missing)
}

fn append(archive: &mut tar::Builder<impl io::Write>, name: &str, content: &[u8]) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
    archive.append_data(&mut header, format!("{FOLDER}/{name}"), content)
}

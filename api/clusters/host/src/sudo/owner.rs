//! Gives the files and clusters that a command creates under sudo to the calling user.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use kelson_programs::flags::tool::variable;
use serde_json::Value;

/// Variable with the caller's `UID:GID`.
pub(super) const VARIABLE: &str = "KELSON_KIND_OWNER";
/// Tag of a cluster in root's region with the UID of the user that created it.
const CREATOR_TAG: &str = "kelson-creator";

fn calling_user() -> Option<String> {
    Some(variable(VARIABLE)?.split_once(':')?.0.to_owned())
}

/// Records the caller in the document of a new cluster, if this process runs for one.
pub(crate) fn with_creator(mut cluster: Value) -> Value {
    if let Some(user) = calling_user() {
        cluster["tags"][CREATOR_TAG] = user.into();
    }
    cluster
}

/// Whether a cluster belongs to the user of this command. Root's region is shared by all users that call sudo.
pub fn is_of_caller(cluster: &Value) -> bool {
    calling_user().is_none_or(|user| cluster["tags"][CREATOR_TAG] == user)
}

/// Runs `write`, which creates `path` with its parents, or adds entries to it. Earlier files keep their owners.
pub async fn for_caller(path: &Path, write: impl Future<Output = Result<()>>) -> Result<()> {
    let Some(owner) = variable(VARIABLE) else { return write.await };
    let numbers = owner.split_once(':').and_then(|(user, group)| Some((user.parse().ok()?, group.parse().ok()?)));
    let (user, group) = numbers.with_context(|| format!("{VARIABLE} must be UID:GID"))?;
    let path = std::path::absolute(path)?;
    let outermost_new = path.ancestors().take_while(|folder| folder.symlink_metadata().is_err()).last();
    let before = entries(&path);

    let written = write.await;

    let mut new: Vec<PathBuf> = match outermost_new {
        Some(created) => vec![created.into()],
        None => entries(&path).difference(&before).cloned().collect(),
    };
    while let Some(path) = new.pop() {
        let Ok(metadata) = path.symlink_metadata() else { continue };
        if metadata.is_dir() {
            new.extend(entries(&path));
        }
        std::os::unix::fs::lchown(&path, Some(user), Some(group)).with_context(|| path.display().to_string())?;
    }
    written
}

fn entries(folder: &Path) -> BTreeSet<PathBuf> {
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

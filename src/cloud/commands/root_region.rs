//! The commands of a user whose clusters with real nodes are in root's region. A name means the user's own cluster if
//! there is one.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::Result;
use kelson_commands::region::group_of;
use kelson_host::sudo;
use kelson_kubectl::kubeconfig::SearchPath;
use serde_json::Value;

use super::{Command, DEFAULT_GROUP, Delete};
use crate::cloud::names::Named;

/// The arguments of this process, for its copy under sudo.
pub fn arguments() -> Vec<OsString> {
    std::env::args_os().skip(1).collect()
}

/// Whether root must carry out a command as a whole. `folder` is that of the user's own region.
pub async fn has_cluster_of(command: &Command, group: &str, folder: &Path) -> bool {
    match command {
        Command::Create(_) | Command::List | Command::Delete(_) => false,
        Command::Backup(command) if command.needs_no_cluster() => false,
        _ => match command.cluster() {
            Some(name) => !sudo::own_names(group).await.iter().any(|own| own.eq_ignore_ascii_case(name)),
            None => !folder.exists(),
        },
    }
}

/// Root's clusters, of one group or of all.
pub async fn list(group: Option<&str>) -> Result<Vec<Value>> {
    let mut clusters = sudo::clusters().await?;
    clusters.retain(|cluster| group.is_none_or(|group| group_of(cluster).eq_ignore_ascii_case(group)));
    Ok(clusters)
}

/// Deletes root's clusters, and returns them. The names of the user's own ones stay in `flags`.
pub async fn delete(flags: &mut Delete, group: Option<&str>) -> Result<Vec<Value>> {
    let own = sudo::own_names(group.unwrap_or(DEFAULT_GROUP)).await;
    let is_of_root = |name: &mut String| !own.iter().any(|own| own.eq_ignore_ascii_case(name.as_str()));
    let names: Vec<String> = flags.names.extract_if(.., is_of_root).collect();
    if names.is_empty() && !flags.all {
        return Ok(Vec::new());
    }

    let mut arguments = Vec::from(["cluster", "delete", "--output=json"].map(OsString::from));
    arguments.extend(group.map(|group| format!("--resource-group={group}").into()));
    if let Some(file) = &flags.kubeconfig {
        arguments.extend([OsString::from("--kubeconfig"), file.into()]);
    }
    // Only one of the two regions may have the group.
    flags.ignore_not_found |= flags.all;
    arguments.extend(flags.ignore_not_found.then(|| "--ignore-not-found".into()));
    arguments.push(if flags.all { "--all" } else { "--" }.into());
    arguments.extend(names.into_iter().map(OsString::from));
    let deleted = sudo::documents(&arguments).await?;

    // After the last cluster, commands no longer ask for root.
    sudo::clusters().await?;
    Ok(deleted)
}

impl Command {
    /// The existing cluster that it names.
    fn cluster(&self) -> Option<&str> {
        match self {
            Command::Show(Named { name })
            | Command::Health(Named { name })
            | Command::Abort(Named { name })
            | Command::Rollback(Named { name })
            | Command::Stop(Named { name })
            | Command::Start(Named { name })
            | Command::ExportLogs { cluster: Named { name }, .. }
            | Command::Scale { cluster: Named { name }, .. }
            | Command::Upgrade { cluster: Named { name }, .. }
            | Command::Tier { cluster: Named { name }, .. }
            | Command::Credentials { cluster: Named { name }, .. } => Some(name),
            Command::Load(flags) => Some(&flags.name),
            Command::Exec(flags) => Some(&flags.name),
            Command::Simulate(flags) => Some(&flags.name),
            Command::Advance(flags) => flags.name.as_deref(),
            Command::Backup(command) => Some(command.cluster()),
            Command::Create(_) | Command::List | Command::Delete(_) | Command::Cost { .. } | Command::Reserve(_) => {
                None
            }
        }
    }

    /// The file or folder of the user that it can create.
    pub(super) fn written_path(&self) -> Option<PathBuf> {
        let kubeconfig = match self {
            Command::ExportLogs { folder, .. } => return Some(folder.clone()),
            Command::Create(create) => create.kubeconfig.as_deref(),
            Command::Credentials { kubeconfig, .. } => kubeconfig.as_deref(),
            Command::Backup(super::BackupCommand::Fork(fork)) => fork.kubeconfig.as_deref(),
            _ => return None,
        };
        SearchPath::new(kubeconfig).destination().map(PathBuf::from)
    }
}

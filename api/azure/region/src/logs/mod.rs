//! The log stores in data directories, with the tables of Azure's Log Analytics.

pub mod local;

use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use kelson_host::files::LOG_STORE;
use kelson_host::logs::cluster_name;
use kelson_managed::kql::{self, Answer, Limits, Options, TimeRange};
use kelson_managed::logs::{CLUSTER_FILE, LogStore, collector};
use kelson_objects::json_object;
use kelson_process::folder;

/// Answers a query on the logs of a cluster in a data directory, by default in that of the region or of `kelson dev`.
///
/// # Errors
/// If there is no such cluster, or what is wrong with the query.
pub fn query(data_dir: Option<&Path>, cluster: Option<&str>, query: &str) -> Result<Answer> {
    query_in_group(data_dir, None, cluster, query)
}

/// As [`query`], among the clusters of a resource group.
///
/// # Errors
/// Those of [`query`].
pub fn query_in_group(
    data_dir: Option<&Path>,
    group: Option<&str>,
    cluster: Option<&str>,
    query: &str,
) -> Result<Answer> {
    let (id, folder) = find(data_dir, group, cluster)?;
    if local::reads_objects(query.as_bytes()) {
        local::demand_objects(&folder.join(".."));
    }
    let store = LogStore::read_only(&folder, &id)?;
    let options = Options { now: collector::now(), range: TimeRange::ALL, limits: Limits::default() };
    Ok(kql::run(&store, query, &options)?)
}

/// The id of the cluster and the folder of its store: the named folder itself, that of its cluster, or that of one of a
/// region's clusters.
fn find(data_dir: Option<&Path>, group: Option<&str>, cluster: Option<&str>) -> Result<(String, PathBuf)> {
    let folder = match data_dir {
        Some(folder) => folder.to_owned(),
        None => {
            let own = folder::default()?;
            let region = own.join("cloud");
            let is_of_dev = group.is_none() && cluster == Some(local::ID) && own.join(LOG_STORE).exists();
            let has_cluster =
                |name: &str| stores(&region).iter().any(|(id, _)| cluster_name(id).eq_ignore_ascii_case(name));
            if stores(&region).is_empty() || is_of_dev && !has_cluster(local::ID) { own } else { region }
        }
    };
    let mut found = stores(&folder);
    let names: Vec<String> = found.iter().map(|(id, _)| name_among(id, &found)).collect();
    ensure!(!found.is_empty(), "no cluster in {} has logs yet; --data-dir selects another folder", folder.display());
    if let Some(wanted) = cluster {
        found.retain(|(id, _)| cluster_name(id).eq_ignore_ascii_case(wanted));
    }
    if let Some(wanted) = group {
        found.retain(|(id, _)| group_name(id).eq_ignore_ascii_case(wanted));
    }
    match &found[..] {
        [(id, logs)] => Ok((id.clone(), logs.clone())),
        [] => {
            let place = group.map(|group| format!(" in the resource group {group}")).unwrap_or_default();
            bail!("no logs found for this cluster{place}; logs exist for {}", names.join(", "))
        }
        _ => bail!("name one of the clusters: {}", names.join(", ")),
    }
}

/// The resource group in the id of a cluster; empty for that of `kelson dev`.
fn group_name(id: &str) -> &str {
    id.split('/').nth(4).unwrap_or_default()
}

/// The arguments that select a cluster: its name, and its group if another one has that name too.
fn name_among(id: &str, all: &[(String, PathBuf)]) -> String {
    let name = cluster_name(id);
    let is_shared = all.iter().any(|(other, _)| other != id && cluster_name(other).eq_ignore_ascii_case(name));
    if is_shared { format!("{name} -g {}", group_name(id)) } else { name.into() }
}

/// The log stores in or below a folder, with the ids of their clusters.
fn stores(folder: &Path) -> Vec<(String, PathBuf)> {
    let clusters = std::fs::read_dir(folder.join("clusters")).into_iter().flatten().flatten();
    let candidates = [folder.to_path_buf(), folder.join(LOG_STORE)].into_iter();
    let candidates = candidates.chain(clusters.map(|cluster| cluster.path().join(LOG_STORE)));
    candidates.filter_map(|store| Some((cluster_id(&store)?, store))).collect()
}

#[json_object]
struct ClusterFile {
    id: Option<String>,
}

/// The id of the cluster that a log store belongs to; `None` if the folder is none.
fn cluster_id(folder: &Path) -> Option<String> {
    let cluster: ClusterFile = serde_json::from_slice(&std::fs::read(folder.join(CLUSTER_FILE)).ok()?).ok()?;
    cluster.id().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_group_selects_among_clusters_of_one_name() {
        let region = tempfile::tempdir().unwrap();
        for group in ["one", "two"] {
            let store = region.path().join("clusters").join(group).join(LOG_STORE);
            let id = format!("/subscriptions/s/resourceGroups/{group}/providers/P/managedClusters/shop");
            std::fs::create_dir_all(&store).unwrap();
            std::fs::write(store.join(CLUSTER_FILE), json!({"id": id}).to_string()).unwrap();
        }
        let found = |group, cluster| match find(Some(region.path()), group, cluster) {
            Ok((id, _)) => group_name(&id).to_owned(),
            Err(error) => error.to_string(),
        };
        assert_eq!(found(Some("TWO"), Some("shop")), "two");
        assert_eq!(found(Some("one"), None), "one");
        assert!(found(None, Some("shop")).contains("shop -g one"));
        assert!(found(Some("three"), Some("shop")).starts_with("no logs found"));
    }
}

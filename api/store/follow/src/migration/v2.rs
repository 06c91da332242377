//! Finds keys of etcd's API v2, which releases before 3.6 keep apart from the others. No snapshot has them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

use hyper::StatusCode;
use kelson_bolt::Wal;
use kelson_wire::pb::etcdserverpb::{StatusRequest, StatusResponse};
use kelson_wire::remote::Transfer;
use prost::Message;
use serde::Deserialize;

use crate::connection;
use crate::error::{Error, Result};
use crate::source::SourceOptions;

/// The first minor release of etcd 3 that refuses to start with such keys.
const REMOVED_IN_MINOR: u32 = 6;
/// The folder of the clients' keys in the store of v2. The others have members and users.
const KEYS: &str = "1";
/// Most keys that a refusal names.
const MAX_NAMED: usize = 5;

const UNLISTED: &str = "etcd lists no keys of the API v2, but it never lists hidden ones, and none without --enable-v2. \
                        Such keys are not copied: keep etcd's data directory if it has ever served v2";

/// The response to `GET /v2/keys`.
#[derive(Deserialize)]
struct Listing {
    node: ListedNode,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ListedNode {
    key: String,
    nodes: Vec<ListedNode>,
}

/// Checks the running etcd that `transfer` is connected to. Each member has its own `--enable-v2`, so all are asked.
/// Returns a note for the operator if etcd may have keys that it does not show.
///
/// # Errors
/// If it serves keys of v2, or does not show whether it has any.
pub async fn check_v2_keys(options: &SourceOptions, transfer: &Transfer) -> Result<Option<String>> {
    let status: StatusResponse = transfer.unary("/etcdserverpb.Maintenance/Status", StatusRequest {}).await?;
    let minor = status.version.split('.').nth(1).and_then(|minor| minor.parse::<u32>().ok());
    if minor.is_some_and(|minor| minor >= REMOVED_IN_MINOR) {
        return Ok(None);
    }
    for endpoint in options.endpoints() {
        match connection::get_from_etcd(&options.remote, endpoint, "/v2/keys?quorum=true").await {
            Ok(page) if page.status() == StatusCode::NOT_FOUND => {}
            Ok(page) => {
                let listing: Listing =
                    serde_json::from_slice(page.body()).map_err(|_| unknown(endpoint, &page.status()))?;
                expect_none(listing.node.nodes.into_iter().map(|node| node.key).collect())?;
                break;
            }
            Err(error) if endpoint == transfer.endpoint() => return Err(unknown(endpoint, &error)),
            // Another member may be down.
            Err(_) => {}
        }
    }
    Ok(Some(UNLISTED.into()))
}

/// A file `*.snap`, with the fields of `snappb.Snapshot` and `raftpb.Snapshot` that are needed.
#[derive(Message)]
struct SnapshotFile {
    #[prost(message, required, tag = "2")]
    snapshot: RaftSnapshot,
}

#[derive(Message)]
struct RaftSnapshot {
    #[prost(bytes = "vec", tag = "1")]
    store: Vec<u8>,
    #[prost(message, required, tag = "2")]
    metadata: SnapshotMetadata,
}

#[derive(Message)]
struct SnapshotMetadata {
    #[prost(uint64, tag = "2")]
    index: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Store {
    root: StoredNode,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StoredNode {
    children: Option<BTreeMap<String, StoredNode>>,
}

/// `etcdserverpb.Request`. An entry of v3 has no method.
#[derive(Message)]
struct LoggedRequest {
    #[prost(string, tag = "2")]
    method: String,
    #[prost(string, tag = "3")]
    path: String,
    #[prost(string, tag = "6")]
    previous_value: String,
    #[prost(uint64, tag = "7")]
    previous_index: u64,
    #[prost(bool, tag = "12")]
    is_recursive: bool,
}

/// Checks the data directory of a stopped etcd. A key that may have expired since the last snapshot counts. Blocks.
///
/// # Errors
/// If it has keys of v2, or its files cannot be read.
pub fn check_stored_v2_keys(data_dir: &Path, wal_dir: Option<&Path>) -> Result<()> {
    let folder = data_dir.join("member/snap");
    let (snapshot_index, mut keys) =
        newest_snapshot(&folder).map_err(|error| unknown(&folder.to_string_lossy(), &error))?;
    Wal::read_entries(wal_dir.unwrap_or(&data_dir.join("member/wal")), &mut |index, data| {
        if index > snapshot_index
            && let Ok(request) = LoggedRequest::decode(data)
        {
            replay(&request, &mut keys);
        }
    })?;
    expect_none(keys)
}

/// The index and the keys of the newest snapshot. The names of the files start with the term and the index.
fn newest_snapshot(folder: &Path) -> io::Result<(u64, BTreeSet<String>)> {
    let paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    let newest = paths.iter().filter(|path| path.extension().is_some_and(|extension| extension == "snap")).max();
    let mut keys = BTreeSet::new();
    let Some(path) = newest else { return Ok((0, keys)) };

    let RaftSnapshot { store, metadata } = SnapshotFile::decode(&fs::read(path)?[..])?.snapshot;
    if !store.is_empty() {
        let Store { root } = serde_json::from_slice(&store)?;
        if let Some(folder) = root.children.unwrap_or_default().get(KEYS) {
            collect_keys(folder, "", &mut keys);
        }
    }
    Ok((metadata.index, keys))
}

fn collect_keys(node: &StoredNode, path: &str, keys: &mut BTreeSet<String>) {
    match &node.children {
        Some(children) => {
            children.iter().for_each(|(name, child)| collect_keys(child, &format!("{path}/{name}"), keys))
        }
        None => _ = keys.insert(path.to_owned()),
    }
}

fn replay(request: &LoggedRequest, keys: &mut BTreeSet<String>) {
    let Some(key) = request.path.strip_prefix('/').and_then(|path| path.strip_prefix(KEYS)) else { return };
    match request.method.as_str() {
        "PUT" => _ = keys.insert(key.to_owned()),
        "POST" => _ = keys.insert(format!("{key}/")),
        // A deletion with a condition may have failed, and one of the root always does.
        "DELETE" if request.previous_value.is_empty() && request.previous_index == 0 && !key.is_empty() => {
            keys.remove(key);
            if request.is_recursive {
                let folder = format!("{key}/");
                keys.retain(|other| !other.starts_with(&folder));
            }
        }
        _ => {}
    }
}

fn expect_none(keys: BTreeSet<String>) -> Result<()> {
    if keys.is_empty() {
        return Ok(());
    }
    let named: Vec<_> = keys.iter().take(MAX_NAMED).map(|key| format!("{key:?}")).collect();
    Err(Error::Failed(format!(
        "etcd has keys of the API v2, such as {}, which Kelson neither copies nor serves: move their clients to v3 and \
         delete the keys, or leave them behind with --discard-v2-keys",
        named.join(", ")
    )))
}

fn unknown(place: &str, cause: &dyn std::fmt::Display) -> Error {
    Error::Failed(format!(
        "cannot find out whether {place} has keys of the API v2, which Kelson does not copy ({cause}): if no client \
         needs any, add --discard-v2-keys"
    ))
}

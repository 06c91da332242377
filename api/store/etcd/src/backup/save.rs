//! Writes a consistent copy of the store to an unnamed temporary file, which disappears when it is closed, or to a
//! stream.

use std::fs::File;
use std::path::{Path, PathBuf};

use kelson_bolt::schema::{self, At, KeyValue, Parts, Saver};
use kelson_bolt::{Error as BoltError, Writer};
use kelson_engine::auth::{Role, User};
use kelson_engine::{AlarmKind, Error as EngineError, Export, LeaseTime, Reader, Write};
use kelson_raft::{Member, Node};
use rustix::fs::{fstatvfs, statvfs};
use serde_json::json;

use crate::version::CLUSTER_VERSION;

/// Free disk space that a snapshot leaves to the store, in bytes. A full disk would stop the raft log.
const RESERVED_BYTES: u64 = 64 << 20;
/// Bytes written between two checks of the free space and of whether the client still waits.
const CHECK_INTERVAL_BYTES: u64 = 4 << 20;

/// Errors of writing a snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SaveError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Bolt(#[from] BoltError),
    #[error("cannot write a snapshot in {}: {source}", .folder.display())]
    Folder { folder: PathBuf, source: std::io::Error },
    #[error("a snapshot does not fit in {}: {free} bytes are free, and {RESERVED_BYTES} of them are left to the store", .folder.display())]
    Full { folder: PathBuf, free: u64 },
    #[error("the store has changed between the two passes of a snapshot")]
    Changed,
    /// The client cancelled the request.
    #[error("the snapshot was given up")]
    GivenUp,
}

/// Writes the content of `node` to a file in `folder` and returns it with its size. `is_wanted` is called repeatedly;
/// `false` cancels the snapshot.
pub(crate) fn save(node: &Node, folder: &Path, is_wanted: &dyn Fn() -> bool) -> Result<(File, u64), SaveError> {
    save_state(node.reader(), &node.members(), folder, is_wanted)
}

fn save_state(
    state: &Reader,
    members: &[Member],
    folder: &Path,
    is_wanted: &dyn Fn() -> bool,
) -> Result<(File, u64), SaveError> {
    let failed = |source| SaveError::Folder { folder: folder.to_owned(), source };
    let file = tempfile::tempfile_in(folder).map_err(failed)?;
    let look = file.try_clone().map_err(failed)?;
    let check = || {
        let space = fstatvfs(&look).map_err(|error| failed(error.into()))?;
        let free = space.f_bavail.saturating_mul(space.f_frsize);
        match (is_wanted(), free > RESERVED_BYTES) {
            (false, _) => Err(SaveError::GivenUp),
            (true, false) => Err(SaveError::Full { folder: folder.to_owned(), free }),
            (true, true) => Ok(()),
        }
    };
    check()?;
    let writer = Writer::new(file, folder.join("snapshot"))?;
    state.export(|export| Ok(fill(writer, export, members, &check)?.finish()?))
}

/// Whether a snapshot is likely to fit into `folder`. Its pages can be half empty.
pub(crate) fn fits(state: &Reader, folder: &Path) -> bool {
    let needed = state.uncompressed_bytes().saturating_mul(2).saturating_add(RESERVED_BYTES);
    statvfs(folder).map_or(true, |space| space.f_bavail.saturating_mul(space.f_frsize) > needed)
}

/// Writes the bytes of [`save`] without a file, to the stream that `open` returns for their number. The file begins
/// with the place of its last page, so this reads the store twice. The store is pinned until the stream has all bytes.
pub(crate) fn save_to_stream(
    state: &Reader,
    members: &[Member],
    is_wanted: &dyn Fn() -> bool,
    open: &dyn Fn(u64) -> Box<dyn std::io::Write + Send + Sync>,
) -> Result<(), SaveError> {
    let check = || if is_wanted() { Ok(()) } else { Err(SaveError::GivenUp) };
    let saved = state.export(|export| {
        let front = fill(Writer::measuring("snapshot")?, export, members, &check)?.finish_pass()?;
        let writer = Writer::streaming(open(front.file_size()), &front, "snapshot")?;
        let written = fill(writer, export, members, &check)?.finish_pass()?;
        if written == front { Ok(()) } else { Err(SaveError::Changed) }
    });
    // A stream that fails because of a cancellation is no fault.
    saved.or_else(|error| check().and(Err(error)))
}

/// Adds all buckets to `writer`, and calls `check` repeatedly.
fn fill(
    writer: Writer,
    export: &Export,
    members: &[Member],
    check: &dyn Fn() -> Result<(), SaveError>,
) -> Result<Writer, SaveError> {
    let mut saver = Saver::new(writer, parts(export, members)?)?;
    let mut looked = 0;
    export.writes::<SaveError>(|write| {
        if saver.size() - looked > CHECK_INTERVAL_BYTES {
            looked = saver.size();
            check()?;
        }
        Ok(saver.write(at(write), &key_value(write))?)
    })?;
    export.leases::<SaveError>(|LeaseTime { id, ttl, remaining }| {
        Ok(saver.lease(&schema::Lease { id, ttl, remaining })?)
    })?;
    Ok(saver.into_writer()?)
}

/// Writes a snapshot without its checksum to an unnamed file in `folder`, for a caller in this process. It blocks, and
/// calls `is_wanted` repeatedly; `false` cancels it.
///
/// # Errors
/// If it is cancelled, does not fit on the disk, or the store cannot be read.
pub fn snapshot(node: &Node, folder: &Path, is_wanted: &dyn Fn() -> bool) -> std::io::Result<File> {
    save(node, folder, is_wanted).map(|(file, _)| file).map_err(|error| std::io::Error::other(error.to_string()))
}

/// Like [`snapshot`], for a state without a member.
///
/// # Errors
/// If it does not fit on the disk, or the state cannot be read.
pub fn snapshot_of(state: &Reader, folder: &Path) -> std::io::Result<File> {
    save_state(state, &[], folder, &|| true).map(|(file, _)| file).map_err(std::io::Error::other)
}

fn at(write: &Write) -> At {
    At { main: write.at.main, sub: write.at.sub.into(), tombstone: write.tombstone }
}

fn key_value<'a>(write: &Write<'a>) -> KeyValue<'a> {
    let Write { at, tombstone, key, value, create_revision, version, lease } = *write;
    if tombstone {
        return KeyValue { key, ..KeyValue::default() };
    }
    KeyValue { key, create_revision, mod_revision: at.main, version, value, lease }
}

fn parts(export: &Export, members: &[Member]) -> Result<Parts, SaveError> {
    let auth = export.auth()?;
    let kind = |kind| match kind {
        AlarmKind::NoSpace => 1,
        AlarmKind::Corrupt => 2,
    };
    let alarms = export.alarms()?;
    let applied = export.applied();
    let voters: Vec<u64> = members.iter().filter(|member| !member.is_learner).map(|member| member.id).collect();
    Ok(Parts {
        alarms: alarms.iter().map(|alarm| schema::Alarm { member: alarm.member, kind: kind(alarm.kind) }).collect(),
        auth_enabled: auth.enabled(),
        auth_revision: auth.revision(),
        users: auth.users().map(|(name, user)| self::user(name, user)).collect(),
        roles: auth.roles().map(|(name, role)| self::role(name, role)).collect(),
        cluster_version: CLUSTER_VERSION.to_owned(),
        members: members.iter().map(|member| (member.id, member_json(member))).collect(),
        consistent_index: applied.map_or(0, |applied| applied.index),
        term: applied.map_or(0, |applied| applied.term),
        conf_state: json!({ "voters": voters, "auto_leave": false }).to_string(),
        scheduled_compact: export.compacted_revision(),
        finished_compact: export.compacted_revision(),
        storage_version: CLUSTER_VERSION.to_owned(),
    })
}

fn member_json(member: &Member) -> String {
    let mut json = json!({ "id": member.id, "peerURLs": member.peer_urls });
    if member.is_learner {
        json["isLearner"] = true.into();
    }
    if !member.name.is_empty() {
        json["name"] = member.name.as_str().into();
    }
    if !member.client_urls.is_empty() {
        json["clientURLs"] = member.client_urls.clone().into();
    }
    json.to_string()
}

fn user(name: &str, user: &User) -> schema::User {
    schema::User {
        name: name.to_owned(),
        password: user.hash.to_vec(),
        roles: user.roles.iter().map(ToString::to_string).collect(),
        no_password: user.no_password,
    }
}

fn role(name: &str, role: &Role) -> schema::Role {
    let permission = |permission: &kelson_engine::auth::Permission| schema::Permission {
        // Protobuf encodes enumerations with sign extension.
        kind: i64::from(permission.kind) as u64,
        key: permission.range.start.to_vec(),
        range_end: permission.range.end.to_vec(),
    };
    schema::Role { name: name.to_owned(), permissions: role.permissions.iter().map(permission).collect() }
}

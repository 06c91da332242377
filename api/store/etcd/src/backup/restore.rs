//! Creates a data directory from a backend file of etcd or Kelson.

use std::sync::Arc;

use bytes::Bytes;
use kelson_bolt::Db;
use kelson_bolt::schema::{self, At, KeyValue, Parts};
use kelson_common::failpoint;
use kelson_engine::auth::{Auth, Permission, Role, User};
use kelson_engine::{Alarm, AlarmKind, Error as EngineError, Importer, KeyRange, LeaseTime, Revision, Write};
use kelson_raft::{DataImport, Error as RaftError};

use crate::Error;

/// Newest minor release of etcd 3 with a known storage format.
const NEWEST_MINOR: u32 = 7;

/// Content that was restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// The store's revision.
    pub revision: i64,
    /// Oldest revision that can be read; 0 if nothing was compacted.
    pub compacted: i64,
    /// Number of writes in the retained history.
    pub writes: u64,
    pub leases: u64,
    pub users: u64,
    pub roles: u64,
    pub alarms: u64,
}

/// Creates the directory with the content of `db`: keys, revisions, history since the last compaction, leases, alarms,
/// users and roles. The members come from `founding`.
///
/// `bump` is added to the store's revision, and everything before is compacted. Clients that saw revisions after the
/// snapshot then never meet the same revision twice. `progress` receives the bytes of keys and values read so far.
///
/// # Errors
/// [`Error::Snapshot`] if the file is damaged or has another format. [`Error::Node`] if the history is inconsistent,
/// with the record, or if the directory cannot be written. The directory is left unchanged.
pub fn restore(db: &Db, founding: DataImport, bump: u64, mut progress: impl FnMut(u64)) -> Result<Restored, Error> {
    let parts = schema::parts(db)?;
    check_version(&parts.storage_version)?;
    let compacted = parts.compacted();
    failpoint::check("store-import/keys").map_err(storage_error)?;
    let mut importer = founding.importer(compacted)?;
    let mut restored = Restored { compacted, ..Restored::default() };
    let mut newest = 1;
    let mut bytes = 0;
    schema::writes::<Error>(db, |at, kv| {
        newest = at.main;
        // etcd's restore writes an empty key for each revision that it skips.
        if kv.key.is_empty() && at.main <= compacted {
            return Ok(());
        }
        importer.write(&write(at, &kv)?).map_err(RaftError::from)?;
        restored.writes += 1;
        bytes += (kv.key.len() + kv.value.len()) as u64;
        if restored.writes.is_multiple_of(1024) {
            progress(bytes);
        }
        Ok(())
    })?;
    schema::leases::<Error>(db, |lease| {
        restored.leases += 1;
        let schema::Lease { id, ttl, remaining } = lease;
        Ok(importer.lease(LeaseTime { id, ttl, remaining }).map_err(RaftError::from)?)
    })?;
    (restored.users, restored.roles) = (parts.users.len() as u64, parts.roles.len() as u64);
    restored.alarms = parts.alarms.len() as u64;
    import_metadata(&mut importer, &parts)?;
    restored.revision = newest.max(compacted);
    if bump > 0 {
        let bumped = i64::try_from(bump).ok().and_then(|bump| restored.revision.checked_add(bump));
        restored.revision =
            bumped.ok_or_else(|| import_error(format!("revision {} and {bump} more is too large", newest)))?;
        restored.compacted = restored.revision;
    }
    failpoint::check("store-import/finish").map_err(storage_error)?;
    founding.finish(importer, restored.revision, restored.compacted)?;
    Ok(restored)
}

fn storage_error(error: std::io::Error) -> Error {
    Error::Node(RaftError::Storage(error.to_string()))
}

fn import_error(text: String) -> Error {
    Error::Node(RaftError::Engine(EngineError::Import(text)))
}

fn check_version(version: &str) -> Result<(), Error> {
    let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
    match (numbers.next().flatten(), numbers.next().flatten()) {
        (Some(3), Some(minor)) if minor <= NEWEST_MINOR => Ok(()),
        // etcd before 3.6 stores no version.
        _ if version.is_empty() => Ok(()),
        _ => Err(import_error(format!(
            "the snapshot's storage version is {version}; known are those up to 3.{NEWEST_MINOR}"
        ))),
    }
}

fn write<'a>(at: At, kv: &KeyValue<'a>) -> Result<Write<'a>, Error> {
    let At { main, sub, tombstone } = at;
    let sub = u32::try_from(sub)
        .map_err(|_| import_error(format!("revision {main}, write {sub}: no transaction has so many")))?;
    if !tombstone && kv.mod_revision != main {
        return Err(import_error(format!(
            "revision {main}, write {sub}: it says that it is of revision {}",
            kv.mod_revision
        )));
    }
    let KeyValue { key, value, create_revision, version, lease, .. } = *kv;
    Ok(Write { at: Revision { main, sub }, tombstone, key, value, create_revision, version, lease })
}

fn import_metadata(importer: &mut Importer, parts: &Parts) -> Result<(), Error> {
    for &schema::Alarm { member, kind } in &parts.alarms {
        let kind = match kind {
            1 => AlarmKind::NoSpace,
            2 => AlarmKind::Corrupt,
            other => return Err(import_error(format!("alarm {other} of member {member:x} is unknown"))),
        };
        importer.alarm(Alarm { kind, member });
    }
    let users = parts.users.iter().map(|user| {
        let mut found = User::default();
        found.hash = Bytes::copy_from_slice(&user.password);
        found.no_password = user.no_password;
        found.roles = user.roles.iter().map(|role| Arc::from(role.as_str())).collect();
        (Arc::from(user.name.as_str()), found)
    });
    let permission = |permission: &schema::Permission| Permission {
        kind: permission.kind as i32,
        range: KeyRange { start: permission.key.clone().into(), end: permission.range_end.clone().into() },
    };
    let roles = parts.roles.iter().map(|role| {
        let permissions = role.permissions.iter().map(permission).collect();
        (Arc::from(role.name.as_str()), Role { permissions })
    });
    // An etcd that never used auth stores no auth revision.
    importer.auth(&Auth::from_parts(parts.auth_enabled, parts.auth_revision.max(1), users, roles));
    Ok(())
}

//! The changes of a store. Backups contain their protobuf encoding, so the numbers of the fields are fixed.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelson_bolt::Db;
use kelson_bolt::schema::{self, Parts};
use kelson_wire::pb::authpb::{Permission, Role, User, UserAddOptions};
use kelson_wire::pb::mvccpb::KeyValue;
use prost::{Message, Oneof};
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Change {
    #[prost(message, tag = "1")]
    Transaction(Transaction),
    /// Precedes the first key of the lease. An existing lease was granted again with another time.
    #[prost(message, tag = "2")]
    Grant(Lease),
    /// Follows the deletion of the keys of the lease.
    #[prost(int64, tag = "3")]
    Revoke(i64),
    #[prost(message, tag = "4")]
    Auth(AuthState),
    #[prost(int64, tag = "5")]
    Compact(i64),
    /// Ends a round. All earlier changes were made before this time, in milliseconds since 1970.
    #[prost(int64, tag = "6")]
    Timestamp(i64),
}

/// The writes of one revision, in their order. A deletion has the version 0.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Transaction {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    #[prost(message, repeated, tag = "2")]
    pub writes: Vec<KeyValue>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Lease {
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Granted seconds.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
}

/// Identifies a state of users and roles. Enabling auth does not raise the revision.
#[derive(Clone, Copy, PartialEq, Message, Serialize, Deserialize)]
pub(crate) struct AuthVersion {
    #[prost(bool, tag = "1")]
    pub enabled: bool,
    #[prost(uint64, tag = "2")]
    pub revision: u64,
}

/// All users with the hashes of their passwords, and all roles.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AuthState {
    #[prost(message, required, tag = "1")]
    pub version: AuthVersion,
    #[prost(message, repeated, tag = "2")]
    pub users: Vec<User>,
    #[prost(message, repeated, tag = "3")]
    pub roles: Vec<Role>,
}

impl AuthState {
    pub fn of(parts: Parts) -> AuthState {
        let user = |user: schema::User| User {
            name: user.name.into(),
            password: user.password.into(),
            roles: user.roles,
            options: Some(UserAddOptions { no_password: user.no_password }),
        };
        let permission = |permission: schema::Permission| Permission {
            perm_type: permission.kind as i32,
            key: permission.key.into(),
            range_end: permission.range_end.into(),
        };
        let role = |role: schema::Role| Role {
            name: role.name.into(),
            key_permission: role.permissions.into_iter().map(permission).collect(),
        };
        AuthState {
            version: AuthVersion { enabled: parts.auth_enabled, revision: parts.auth_revision.max(1) },
            users: parts.users.into_iter().map(user).collect(),
            roles: parts.roles.into_iter().map(role).collect(),
        }
    }

    /// Replaces the users and roles of a snapshot.
    pub fn store_in(self, parts: &mut Parts) {
        let user = |user: User| schema::User {
            name: String::from_utf8_lossy(&user.name).into(),
            password: user.password.into(),
            roles: user.roles,
            no_password: user.options.is_some_and(|options| options.no_password),
        };
        let permission = |permission: Permission| schema::Permission {
            kind: permission.perm_type as u64,
            key: permission.key.into(),
            range_end: permission.range_end.into(),
        };
        let role = |role: Role| schema::Role {
            name: String::from_utf8_lossy(&role.name).into(),
            permissions: role.key_permission.into_iter().map(permission).collect(),
        };
        parts.auth_enabled = self.version.enabled;
        parts.auth_revision = self.version.revision;
        parts.users = self.users.into_iter().map(user).collect();
        parts.roles = self.roles.into_iter().map(role).collect();
    }
}

/// What a copy contains, as far as the next changes depend on it.
#[derive(Clone, Default)]
pub(crate) struct Position {
    pub revision: i64,
    /// The oldest readable revision; 1 before the first compaction.
    pub oldest: i64,
    /// Granted seconds by ID.
    pub leases: BTreeMap<i64, i64>,
    pub auth: AuthVersion,
    /// The newest put that ended a transaction. A source without it has another history.
    pub last_put: Option<KeyValue>,
}

impl Position {
    /// The position of a snapshot. Reads the whole file.
    pub fn of(db: &Db) -> Result<Position> {
        let parts = schema::parts(db)?;
        let oldest = parts.compacted().max(1);
        let mut position =
            Position { revision: oldest, oldest, auth: AuthState::of(parts).version, ..Position::default() };
        schema::writes::<Error>(db, |at, kv| {
            position.revision = position.revision.max(at.main);
            position.last_put = (kv.version > 0).then(|| KeyValue {
                key: Bytes::copy_from_slice(kv.key),
                value: Bytes::copy_from_slice(kv.value),
                create_revision: kv.create_revision,
                mod_revision: kv.mod_revision,
                version: kv.version,
                lease: kv.lease,
            });
            Ok(())
        })?;
        schema::leases::<Error>(db, |lease| {
            position.leases.insert(lease.id, lease.ttl);
            Ok(())
        })?;
        Ok(position)
    }

    /// Moves behind `change`. Refuses a gap in the revisions.
    pub fn advance(&mut self, change: &Change) -> Result<()> {
        match change {
            Change::Transaction(Transaction { revision, writes }) => {
                if *revision != self.revision + 1 {
                    return Err(Error::Diverged(format!("revision {revision} follows revision {}", self.revision)));
                }
                self.revision = *revision;
                if let Some(put) = writes.last().filter(|write| write.version > 0) {
                    self.last_put = Some(put.clone());
                }
            }
            Change::Grant(lease) => _ = self.leases.insert(lease.id, lease.ttl),
            Change::Revoke(id) => _ = self.leases.remove(id),
            Change::Auth(auth) => self.auth = auth.version,
            Change::Compact(revision) => self.oldest = *revision,
            Change::Timestamp(_) => {}
        }
        Ok(())
    }
}

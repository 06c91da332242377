//! The content of etcd's database file (`server/storage/schema` of etcd): buckets, keys and encodings.

mod load;
mod save;

pub(crate) use load::wrong;
pub use load::{leases, parts, writes};
pub use save::Saver;

use crate::proto::{Fields, Message};

/// Names of the buckets in the order of the file.
pub mod bucket {
    pub const ALARM: &str = "alarm";
    pub const AUTH: &str = "auth";
    pub const AUTH_ROLES: &str = "authRoles";
    pub const AUTH_USERS: &str = "authUsers";
    pub const CLUSTER: &str = "cluster";
    pub const KEY: &str = "key";
    pub const LEASE: &str = "lease";
    pub const MEMBERS: &str = "members";
    pub const MEMBERS_REMOVED: &str = "members_removed";
    pub const META: &str = "meta";
}

pub(crate) const AUTH_ENABLED: &[u8] = b"authEnabled";
pub(crate) const AUTH_REVISION: &[u8] = b"authRevision";
pub(crate) const CLUSTER_VERSION: &[u8] = b"clusterVersion";
pub(crate) const CONF_STATE: &[u8] = b"confState";
pub(crate) const CONSISTENT_INDEX: &[u8] = b"consistent_index";
pub(crate) const FINISHED_COMPACT: &[u8] = b"finishedCompactRev";
pub(crate) const SCHEDULED_COMPACT: &[u8] = b"scheduledCompactRev";
pub(crate) const STORAGE_VERSION: &[u8] = b"storageVersion";
pub(crate) const TERM: &[u8] = b"term";

/// The key of a write in the bucket `key`: its revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct At {
    /// Revision of the transaction.
    pub main: i64,
    /// Index of the write in its transaction.
    pub sub: i64,
    /// Whether the write deleted the key.
    pub tombstone: bool,
}

const SEPARATOR: u8 = b'_';
const MARK: u8 = b't';
const PLAIN_BYTES: usize = 17;

impl At {
    /// Encodes 17 bytes, or 18 for a tombstone.
    pub fn encode(&self) -> ([u8; PLAIN_BYTES + 1], usize) {
        let mut out = [MARK; PLAIN_BYTES + 1];
        out[..8].copy_from_slice(&self.main.to_be_bytes());
        out[8] = SEPARATOR;
        out[9..PLAIN_BYTES].copy_from_slice(&self.sub.to_be_bytes());
        (out, PLAIN_BYTES + usize::from(self.tombstone))
    }

    /// Decodes a revision.
    ///
    /// # Errors
    /// The reason why `bytes` are invalid.
    pub fn decode(bytes: &[u8]) -> Result<At, &'static str> {
        let (plain, mark) = bytes.split_first_chunk::<PLAIN_BYTES>().ok_or("the revision is cut short")?;
        let (main, rest) = plain.split_first_chunk::<8>().ok_or("the revision is cut short")?;
        let (sub, rest) = rest.split_last_chunk::<8>().map(|(rest, sub)| (sub, rest)).ok_or("cut short")?;
        let tombstone = match mark {
            [] => false,
            [MARK] => true,
            _ => return Err("the revision has an unknown mark"),
        };
        let at = At { main: i64::from_be_bytes(*main), sub: i64::from_be_bytes(*sub), tombstone };
        match rest == [SEPARATOR] && at.main >= 0 && at.sub >= 0 {
            true => Ok(at),
            false => Err("the revision is malformed"),
        }
    }
}

/// A write as `mvccpb.KeyValue`. A tombstone only has its key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyValue<'a> {
    pub key: &'a [u8],
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub value: &'a [u8],
    /// Id of the lease; 0 for none.
    pub lease: i64,
}

impl<'a> KeyValue<'a> {
    /// Appends the encoding. It is identical to etcd's.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut message = Message(out);
        message.bytes(1, self.key);
        message.number(2, self.create_revision as u64);
        message.number(3, self.mod_revision as u64);
        message.number(4, self.version as u64);
        message.bytes(5, self.value);
        message.number(6, self.lease as u64);
    }

    /// Decodes a write.
    ///
    /// # Errors
    /// The reason why `bytes` are invalid.
    pub fn decode(bytes: &'a [u8]) -> Result<KeyValue<'a>, &'static str> {
        let mut found = KeyValue::default();
        let mut fields = Fields(bytes);
        while let Some((number, value)) = fields.next()? {
            match number {
                1 => found.key = value.bytes()?,
                2 => found.create_revision = value.number()? as i64,
                3 => found.mod_revision = value.number()? as i64,
                4 => found.version = value.number()? as i64,
                5 => found.value = value.bytes()?,
                6 => found.lease = value.number()? as i64,
                _ => {}
            }
        }
        Ok(found)
    }
}

/// A lease as `leasepb.Lease`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    pub id: i64,
    /// Granted TTL in seconds.
    pub ttl: i64,
    /// Remaining seconds at the last checkpoint; 0 without one.
    pub remaining: i64,
}

impl Lease {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let mut message = Message(&mut out);
        message.number(1, self.id as u64);
        message.number(2, self.ttl as u64);
        message.number(3, self.remaining as u64);
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Lease, &'static str> {
        let mut found = Lease::default();
        let mut fields = Fields(bytes);
        while let Some((number, value)) = fields.next()? {
            match number {
                1 => found.id = value.number()? as i64,
                2 => found.ttl = value.number()? as i64,
                3 => found.remaining = value.number()? as i64,
                _ => {}
            }
        }
        Ok(found)
    }
}

/// An active alarm as `etcdserverpb.AlarmMember`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    pub member: u64,
    /// 1: no space. 2: corrupt.
    pub kind: u64,
}

impl Alarm {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let mut message = Message(&mut out);
        message.number(1, self.member);
        message.number(2, self.kind);
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Alarm, &'static str> {
        let mut found = Alarm::default();
        let mut fields = Fields(bytes);
        while let Some((number, value)) = fields.next()? {
            match number {
                1 => found.member = value.number()?,
                2 => found.kind = value.number()?,
                _ => {}
            }
        }
        Ok(found)
    }
}

/// A user as `authpb.User`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    pub name: String,
    /// The bcrypt hash as text; empty for none.
    pub password: Vec<u8>,
    /// Sorted by name.
    pub roles: Vec<String>,
    /// The user can only authenticate with a client certificate.
    pub no_password: bool,
}

impl User {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut options = Vec::new();
        Message(&mut options).number(1, u64::from(self.no_password));
        let mut out = Vec::new();
        let mut message = Message(&mut out);
        message.bytes(1, self.name.as_bytes());
        message.bytes(2, &self.password);
        self.roles.iter().for_each(|role| message.element(3, role.as_bytes()));
        message.element(4, &options);
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<User, &'static str> {
        let mut found = User::default();
        let mut fields = Fields(bytes);
        while let Some((number, value)) = fields.next()? {
            match number {
                1 => found.name = value.text()?,
                2 => found.password = value.bytes()?.to_vec(),
                3 => found.roles.push(value.text()?),
                4 => {
                    let mut options = Fields(value.bytes()?);
                    while let Some((number, value)) = options.next()? {
                        if number == 1 {
                            found.no_password = value.number()? != 0;
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(found)
    }
}

/// A role as `authpb.Role`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    pub name: String,
    pub permissions: Vec<Permission>,
}

/// A permission for a range of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Permission {
    /// 0: read. 1: write. 2: both.
    pub kind: u64,
    pub key: Vec<u8>,
    /// As in a range request.
    pub range_end: Vec<u8>,
}

impl Role {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        Message(&mut out).bytes(1, self.name.as_bytes());
        for permission in &self.permissions {
            let mut inner = Vec::new();
            let mut message = Message(&mut inner);
            message.number(1, permission.kind);
            message.bytes(2, &permission.key);
            message.bytes(3, &permission.range_end);
            Message(&mut out).element(2, &inner);
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Role, &'static str> {
        let mut found = Role::default();
        let mut fields = Fields(bytes);
        while let Some((number, value)) = fields.next()? {
            match number {
                1 => found.name = value.text()?,
                2 => {
                    let mut permission = Permission::default();
                    let mut inner = Fields(value.bytes()?);
                    while let Some((number, value)) = inner.next()? {
                        match number {
                            1 => permission.kind = value.number()?,
                            2 => permission.key = value.bytes()?.to_vec(),
                            3 => permission.range_end = value.bytes()?.to_vec(),
                            _ => {}
                        }
                    }
                    found.permissions.push(permission);
                }
                _ => {}
            }
        }
        Ok(found)
    }
}

/// The content of a file except its writes and leases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parts {
    pub alarms: Vec<Alarm>,
    pub auth_enabled: bool,
    pub auth_revision: u64,
    pub users: Vec<User>,
    pub roles: Vec<Role>,
    /// `major.minor.0`; empty if unknown.
    pub cluster_version: String,
    /// Members by id, as etcd's JSON.
    pub members: Vec<(u64, String)>,
    /// Position in the raft log of this state.
    pub consistent_index: u64,
    pub term: u64,
    /// Voters and learners of raft, as etcd's JSON; empty if unknown.
    pub conf_state: String,
    /// Revision of the last requested compaction; 0 for none.
    pub scheduled_compact: i64,
    /// Revision of the last completed compaction; 0 for none.
    pub finished_compact: i64,
    /// `major.minor.0`; empty before etcd 3.6.
    pub storage_version: String,
}

impl Parts {
    /// The oldest readable revision; 0 if all are readable.
    pub fn compacted(&self) -> i64 {
        self.scheduled_compact.max(self.finished_compact)
    }
}

//! Execution of commands. As in etcd, all checks precede the first change.

use std::sync::Arc;

use bytes::Bytes;

use crate::alarm::{Alarm, AlarmAction};
use crate::auth::{Auth, AuthCommand};
use crate::backend::Space;
use crate::command::key::KeyValue;
use crate::command::range::{RangeRequest, RangeResponse};
use crate::command::{
    Command, Compare, CompareResult, CompareTarget, DeleteRange, Op, OpResponse, Outcome, Put, Txn, TxnResponse,
};
use crate::engine::Engine;
use crate::history::{Change, Entry};
use crate::read::range;
use crate::record::Record;
use crate::snapshot::RecordSource;
use crate::tree::Span;
use crate::watch::event::Event;
use crate::{Error, Revision, auth, lease, record};

impl Engine {
    /// Executes a command. Without `reads` nothing is loaded that only the outcome needs.
    pub(crate) fn execute(&mut self, command: &Command, reads: bool) -> Result<Outcome, Error> {
        let (auth_info, command) = command.split_auth();
        if self.alarms.any() {
            self.alarms.check(command)?;
        }
        if self.auth.enabled() {
            self.auth.check_command(auth_info, command, &self.shared.leases)?;
        }
        match command {
            Command::Put(put) => {
                self.check_put(put)?;
                let prev_kv = self.put(put, reads)?;
                Ok(Outcome::Put { revision: self.finish_txn(), prev_kv })
            }
            Command::DeleteRange(delete) => {
                let (deleted, prev_kvs) = self.delete_range(delete, reads)?;
                Ok(Outcome::DeleteRange { revision: self.finish_txn(), deleted, prev_kvs })
            }
            Command::Txn(txn) => {
                let mut path = Vec::new();
                self.evaluate_compares(txn, &mut path)?;
                self.check_txn(txn, &mut path.iter())?;
                let response = self.run_ops(txn, &mut path.iter(), reads)?;
                Ok(Outcome::Txn { revision: self.finish_txn(), response })
            }
            Command::Compact { revision } => {
                if *revision <= self.compacted {
                    return Err(Error::Compacted);
                }
                if *revision > self.revision {
                    return Err(Error::FutureRevision);
                }
                self.compacted = *revision;
                Ok(Outcome::Compact { revision: self.revision })
            }
            &Command::LeaseGrant { id, ttl } => {
                self.shared.leases.grant(id, ttl)?;
                self.batch.put(Space::Leases, &id.to_be_bytes(), lease::encode(ttl, 0));
                Ok(Outcome::LeaseGrant { revision: self.revision, id, ttl })
            }
            &Command::LeaseRevoke { id } => {
                for key in self.shared.leases.revoke(id)? {
                    self.delete(&key)?;
                }
                self.batch.delete(Space::Leases, &id.to_be_bytes());
                Ok(Outcome::LeaseRevoke { revision: self.finish_txn() })
            }
            &Command::Alarm { action, member, alarm } => Ok(self.change_alarm(action, Alarm { kind: alarm, member })),
            Command::LeaseCheckpoint { leases } => {
                for &(id, remaining) in leases {
                    if let Some(ttl) = self.shared.leases.checkpoint(id, remaining) {
                        self.batch.put(Space::Leases, &id.to_be_bytes(), lease::encode(ttl, remaining));
                    }
                }
                Ok(Outcome::LeaseCheckpoint { revision: self.revision })
            }
            Command::Auth(change) => self.change_auth(change),
            Command::Authorized(_) => Err(Error::Malformed("a command asked for twice")),
        }
    }

    /// Raises or clears an alarm. The result contains the alarm, unless it was cleared without being active.
    fn change_alarm(&mut self, action: AlarmAction, alarm: Alarm) -> Outcome {
        let known = self.alarms.change(action, alarm, &mut self.batch);
        Outcome::Alarm { revision: self.revision, alarms: known.then_some(alarm).into_iter().collect() }
    }

    fn change_auth(&mut self, change: &AuthCommand) -> Result<Outcome, Error> {
        if let AuthCommand::Authenticate { user, prefix, revision } = change {
            self.auth.check_authenticate(user, *revision)?;
            let token: Arc<str> = format!("{prefix}.{}", self.index).into();
            self.shared.tokens.issue(&token, user.as_str().into());
            return Ok(Outcome::Auth { revision: self.revision, token: Some(token) });
        }
        // Readers use the published state. A copy shares its users and roles.
        let mut next = Auth::clone(&self.auth);
        let changed = next.apply(change)?;
        match change {
            AuthCommand::UserDelete { name } | AuthCommand::UserSetPassword { name, .. } => {
                self.shared.tokens.revoke(name);
            }
            AuthCommand::Disable => self.shared.tokens.clear(),
            _ => {}
        }
        if changed.any {
            auth::store(&next, &changed, &mut self.batch);
            self.auth = Arc::new(next);
        }
        Ok(Outcome::Auth { revision: self.revision, token: None })
    }

    /// Finishes the transaction and returns the store's revision. A transaction with writes increases it by one.
    fn finish_txn(&mut self) -> i64 {
        self.revision += i64::from(std::mem::take(&mut self.sub) > 0);
        self.revision
    }

    /// The revision that reads in the transaction see.
    fn txn_revision(&self) -> i64 {
        self.revision + i64::from(self.sub > 0)
    }

    /// Returns the newest version of the key with its value.
    fn load(&self, key: &[u8]) -> Result<Option<KeyValue>, Error> {
        match self.tree.get(key).filter(|entry| entry.is_live()) {
            Some(entry) => self.load_at(entry.newest().at).map(Some),
            None => Ok(None),
        }
    }

    fn load_at(&self, at: Revision) -> Result<KeyValue, Error> {
        record::key_value(at, &self.record(at)?.ok_or_else(|| missing_record(at.main))?)
    }

    fn load_all(&self, at: &[Revision]) -> Result<Vec<KeyValue>, Error> {
        let records = at.iter().zip(self.records(at)?);
        records.map(|(&at, bytes)| record::key_value(at, &bytes.ok_or_else(|| missing_record(at.main))?)).collect()
    }

    /// Takes the result of a read that only the response needs. If it has failed, the command continues as on the
    /// members that do not read, and only its response fails.
    fn for_response<T: Default>(&mut self, read: Result<T, Error>) -> Result<T, Error> {
        let Err(Error::Storage(what)) = read else { return read };
        if let Error::Storage(why) = self.shared.failed_read(what) {
            self.unread = Some(why);
        }
        Ok(T::default())
    }

    fn check_put(&self, put: &Put) -> Result<(), Error> {
        if put.lease != 0 && !self.shared.leases.exists(put.lease) {
            return Err(Error::LeaseNotFound);
        }
        let exists = || self.tree.get(&put.key).is_some_and(Entry::is_live);
        if (put.ignore_value || put.ignore_lease) && !exists() { Err(Error::KeyNotFound) } else { Ok(()) }
    }

    fn put(&mut self, put: &Put, reads: bool) -> Result<Option<KeyValue>, Error> {
        let returns_old = put.prev_kv && reads;
        let old = if put.ignore_value {
            self.load(&put.key)?
        } else if returns_old {
            self.for_response(self.load(&put.key))?
        } else {
            None
        };
        let lease = match put.ignore_lease {
            true => self.tree.get(&put.key).map_or(0, |entry| entry.lease),
            false => put.lease,
        };
        // The value is only missing if the same transaction deleted the key, which the API refuses.
        let kept = old.as_ref().filter(|_| put.ignore_value).map(|old| old.value.clone());
        let value = if put.ignore_value { kept.unwrap_or_default() } else { put.value.clone() };

        let at = self.next_write();
        let written = self.tree.write(&put.key, Change::Put { at, lease, length: value.len() as u32 });
        let before = written.before.map_or(0, |before| before.lease);
        if before != lease {
            if before != 0 {
                self.shared.leases.detach(before, &put.key);
            }
            if lease != 0 {
                self.shared.leases.attach(lease, &put.key);
            }
        }
        // As in etcd, the events of a key that this transaction creates have no previous version, even if it writes the
        // key several times.
        let before = written.before.filter(|_| written.create != at.main);
        let previous = self.previous_revision(&put.key, at, before.map(|before| before.at));
        self.add_record(
            at,
            Record { create: written.create, version: written.version, lease, previous, key: &put.key, value: &value },
        )?;
        Ok(old.filter(|_| returns_old))
    }

    /// Deletes a key if it exists. Returns whether it did.
    fn delete(&mut self, key: &[u8]) -> Result<bool, Error> {
        if !self.tree.get(key).is_some_and(Entry::is_live) {
            return Ok(false);
        }
        let at = self.next_write();
        let written = self.tree.write(key, Change::Delete { at });
        if let Some(before) = written.before.filter(|before| before.lease != 0) {
            self.shared.leases.detach(before.lease, key);
        }
        let previous = self.previous_revision(key, at, written.before.map(|before| before.at));
        self.add_record(at, Record { create: 0, version: 0, lease: 0, previous, key, value: b"" })?;
        Ok(true)
    }

    fn next_write(&self) -> Revision {
        Revision { main: self.revision + 1, sub: self.sub }
    }

    /// The previous version of an event: as in etcd, the version before the transaction, not an earlier write of the
    /// same transaction.
    fn previous_revision(&self, key: &[u8], at: Revision, previous: Option<Revision>) -> Option<Revision> {
        let own = previous?.main == at.main;
        if own { self.tree.get(key)?.visible(at.main - 1) } else { previous }
    }

    /// Adds a write to the batch and to the events.
    fn add_record(&mut self, at: Revision, record: Record) -> Result<(), Error> {
        let bytes = record.encode();
        self.events.push(Arc::new(Event::of(at, &bytes)?));
        if let Some(entry) = &mut self.logged {
            entry.note_value(self.pending.len(), record.value);
        }
        self.pending.push((at, bytes));
        self.sub += 1;
        Ok(())
    }

    fn delete_range(&mut self, delete: &DeleteRange, reads: bool) -> Result<(i64, Vec<KeyValue>), Error> {
        let mut found: Vec<(Bytes, Revision)> = Vec::new();
        self.tree.visit(Span::from(&delete.range), &mut |key, entry| {
            if entry.is_live() {
                found.push((Bytes::copy_from_slice(key), entry.newest().at));
            }
            true
        });
        let mut prev_kvs = Vec::new();
        if delete.prev_kv && reads {
            let at: Vec<Revision> = found.iter().map(|(_, at)| *at).collect();
            prev_kvs = self.for_response(self.load_all(&at))?;
        }
        for (key, _) in &found {
            self.delete(key)?;
        }
        Ok((found.len() as i64, prev_kvs))
    }

    /// Evaluates the comparisons of a transaction and of the nested ones in the chosen branches. As in etcd, all use
    /// the state before the transaction. `path` receives the chosen branches.
    fn evaluate_compares(&self, txn: &Txn, path: &mut Vec<bool>) -> Result<(), Error> {
        let mut holds = true;
        for compare in &txn.compares {
            if !self.compare(compare)? {
                holds = false;
                break;
            }
        }
        path.push(holds);
        for op in if holds { &txn.success } else { &txn.failure } {
            if let Op::Txn(nested) = op {
                self.evaluate_compares(nested, path)?;
            }
        }
        Ok(())
    }

    fn check_txn(&self, txn: &Txn, path: &mut std::slice::Iter<bool>) -> Result<(), Error> {
        for op in branch(txn, path) {
            match op {
                Op::Put(put) => self.check_put(put)?,
                // In a transaction, a negative revision is not the newest one, unlike in a separate read.
                Op::Range(request) if request.revision < 0 && request.revision < self.compacted => {
                    return Err(Error::Compacted);
                }
                Op::Range(request) => _ = range::read_revision(request, self.revision, self.compacted)?,
                Op::Txn(nested) => self.check_txn(nested, path)?,
                Op::DeleteRange(_) => {}
            }
        }
        Ok(())
    }

    fn run_ops(&mut self, txn: &Txn, path: &mut std::slice::Iter<bool>, reads: bool) -> Result<TxnResponse, Error> {
        let succeeded = path.as_slice().first() == Some(&true);
        let ops = branch(txn, path);
        let mut responses = Vec::with_capacity(ops.len());
        for op in ops {
            responses.push(match op {
                Op::Range(request) => OpResponse::Range(self.for_response(self.range(request, reads))?),
                Op::Put(put) => OpResponse::Put { prev_kv: self.put(put, reads)? },
                Op::DeleteRange(delete) => {
                    let (deleted, prev_kvs) = self.delete_range(delete, reads)?;
                    OpResponse::DeleteRange { deleted, prev_kvs }
                }
                Op::Txn(nested) => OpResponse::Txn(self.run_ops(nested, path, reads)?),
            });
        }
        Ok(TxnResponse { succeeded, responses })
    }

    fn range(&self, request: &RangeRequest, reads: bool) -> Result<RangeResponse, Error> {
        let at = range::read_revision(request, self.txn_revision(), self.compacted)?;
        if !reads {
            return Ok(RangeResponse::default());
        }
        match range::execute(&self.tree, at, request, self) {
            Err(Error::Compacted) => Err(missing_record(at)),
            answer => answer,
        }
    }

    /// Whether the comparison is true for all keys of its range.
    fn compare(&self, compare: &Compare) -> Result<bool, Error> {
        let mut empty = true;
        let mut holds = true;
        let mut value_revisions = Vec::new();
        self.tree.visit(Span::from(&compare.range), &mut |_, entry| {
            if entry.is_live() {
                empty = false;
                match &compare.target {
                    CompareTarget::Value(_) => value_revisions.push(entry.newest().at),
                    target => holds = matches(target, entry, compare.result),
                }
            }
            holds
        });
        match &compare.target {
            // A missing key has no value, so every comparison with a value is false.
            CompareTarget::Value(_) if empty => Ok(false),
            CompareTarget::Value(value) => {
                for at in value_revisions {
                    if !compare.result.holds(self.load_at(at)?.value.cmp(value)) {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            target if empty => Ok(matches(target, Entry::default(), compare.result)),
            _ => Ok(holds),
        }
    }
}

fn missing_record(revision: i64) -> Error {
    Error::Storage(format!("the record of revision {revision} is missing"))
}

fn branch<'t>(txn: &'t Txn, path: &mut std::slice::Iter<bool>) -> &'t [Op] {
    if path.next() == Some(&true) { &txn.success } else { &txn.failure }
}

fn matches(target: &CompareTarget, entry: Entry, result: CompareResult) -> bool {
    let ordering = match target {
        CompareTarget::Version(version) => entry.version.cmp(version),
        CompareTarget::CreateRevision(revision) => entry.create.cmp(revision),
        CompareTarget::ModRevision(revision) => entry.newest().at.main.cmp(revision),
        CompareTarget::Lease(lease) => entry.lease.cmp(lease),
        CompareTarget::Value(_) => return false,
    };
    result.holds(ordering)
}

impl CompareResult {
    /// Whether a stored value with this order relative to the given value satisfies the comparison.
    fn holds(self, ordering: std::cmp::Ordering) -> bool {
        match self {
            CompareResult::Equal => ordering.is_eq(),
            CompareResult::Greater => ordering.is_gt(),
            CompareResult::Less => ordering.is_lt(),
            CompareResult::NotEqual => ordering.is_ne(),
        }
    }
}

//! Reads the changes of a store in order.
//!
//! A watch has the writes. Leases, users and compactions have no events, so the feed works in rounds: it asks for
//! their state and for the newest revision, delivers the writes up to that revision, and then the differences.
//!
//! - Each revision is delivered once, whole and in order.
//! - The lease of a key exists before the key, and ends after it.
//! - After a round in which the source did not change, the copy equals the source.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use kelson_bolt::{Db, schema};
use kelson_wire::pb::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchResponse};
use kelson_wire::remote::TransferError;
use prost::Message;
use tokio::time::timeout;

use crate::change::{AuthState, AuthVersion, Change, Lease, Position, Transaction};
use crate::error::{Error, Result};
use crate::source::{Source, ZERO};

/// A batch ends when it reaches one of these sizes.
const BATCH_REVISIONS: usize = 512;
const BATCH_BYTES: usize = 4 << 20;
/// Longest wait for a revision that the source already has.
const WATCH_TIMEOUT: Duration = Duration::from_secs(60);
/// Seconds of a lease that was revoked before its time could be read.
pub(crate) const UNKNOWN_TTL: i64 = 60;

pub(crate) struct Feed {
    source: Source,
    scratch: PathBuf,
    position: Position,
    watch: BoxStream<'static, std::result::Result<WatchResponse, TransferError>>,
    /// The rest of the last response of the watch.
    received: VecDeque<Transaction>,
    round: Option<Round>,
    rereads_leases: bool,
    skips_auth: bool,
}

/// The state of the source that a round leads to.
struct Round {
    /// A revision from before the leases were listed. Later writes can have leases that the list lacks.
    listed_after: i64,
    leases: BTreeSet<i64>,
    auth: AuthVersion,
    /// A revision from after the leases were listed. The keys of revoked leases are deleted up to it.
    revision: i64,
    oldest: i64,
    time_ms: i64,
}

/// Milliseconds since 1970.
pub(crate) fn unix_ms(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64
}

/// Whether a batch of [`Feed::next`] is the last one of its round.
pub(crate) fn ends_round(batch: &[Change]) -> bool {
    matches!(batch.last(), Some(Change::Timestamp(_)))
}

impl Feed {
    /// Continues at `position`. After a change of users a snapshot is fetched into `scratch`: no other call has the
    /// hashes of passwords.
    pub async fn open(source: Source, position: Position, scratch: &Path) -> Result<Feed> {
        check_history(&source, &position).await?;
        let start_revision = position.revision + 1;
        let all = WatchCreateRequest { key: ZERO, range_end: ZERO, start_revision, ..WatchCreateRequest::default() };
        let watch =
            timeout(WATCH_TIMEOUT, source.transfer.watch(all)).await.map_err(|_| watch_ended("no response"))??;
        let scratch = scratch.to_owned();
        let received = VecDeque::new();
        Ok(Feed { source, scratch, position, watch, received, round: None, rereads_leases: false, skips_auth: false })
    }

    /// The position behind all delivered changes.
    pub fn position(&self) -> &Position {
        &self.position
    }

    /// Makes the next round read the time of every lease. Otherwise a lease without keys that is revoked and granted
    /// again within a round keeps its former time.
    pub fn reread_leases(&mut self) {
        self.rereads_leases = true;
    }

    /// Makes the next round leave changes of users to a later one. etcd writes each request for them to its log.
    pub fn skip_auth(&mut self) {
        self.skips_auth = true;
    }

    /// The next batch of the present round, or the first one of a new round. The feed is unusable after an error or
    /// a cancelled call.
    pub async fn next(&mut self) -> Result<Vec<Change>> {
        let mut round = match self.round.take() {
            Some(round) => round,
            None => {
                let auth = std::mem::take(&mut self.skips_auth).then_some(self.position.auth);
                Round::read(&self.source, self.position.oldest, auth).await?
            }
        };
        let batch = if self.position.revision < round.revision {
            let batch = self.writes(&mut round).await?;
            self.round = Some(round);
            batch
        } else {
            self.differences(round).await?
        };
        batch.iter().try_for_each(|change| self.position.advance(change))?;
        Ok(batch)
    }

    async fn writes(&mut self, round: &mut Round) -> Result<Vec<Change>> {
        let mut transactions = Vec::new();
        let mut leases = BTreeSet::new();
        let mut bytes = 0;
        let mut revision = self.position.revision;
        while revision < round.revision && transactions.len() < BATCH_REVISIONS && bytes < BATCH_BYTES {
            let transaction = self.receive().await?;
            revision = transaction.revision;
            bytes += transaction.encoded_len();
            for write in transaction.writes.iter().filter(|write| write.lease != 0) {
                leases.insert(write.lease);
                if revision > round.listed_after {
                    round.leases.insert(write.lease);
                }
            }
            transactions.push(Change::Transaction(transaction));
        }

        let mut batch = self.grants(leases.into_iter().collect()).await?;
        batch.append(&mut transactions);
        Ok(batch)
    }

    async fn receive(&mut self) -> Result<Transaction> {
        loop {
            if let Some(transaction) = self.received.pop_front() {
                return Ok(transaction);
            }
            let response = timeout(WATCH_TIMEOUT, self.watch.next()).await.ok().flatten();
            let response = response.ok_or_else(|| watch_ended("no response"))??;
            if response.compact_revision > 0 {
                return Err(Error::Diverged(format!(
                    "the source has compacted up to revision {}, and the copy ends at {}",
                    response.compact_revision, self.position.revision
                )));
            }
            if response.canceled {
                return Err(watch_ended(&response.cancel_reason));
            }
            // A watch without fragments never splits a revision.
            for write in response.events.into_iter().filter_map(|event| event.kv) {
                match self.received.back_mut() {
                    Some(last) if last.revision == write.mod_revision => last.writes.push(write),
                    _ => self.received.push_back(Transaction { revision: write.mod_revision, writes: vec![write] }),
                }
            }
        }
    }

    /// The grants for those of `ids` that are new or have another time.
    async fn grants(&mut self, ids: Vec<i64>) -> Result<Vec<Change>> {
        let found = self.source.lease_ttls(ids).await?;
        let grant = |(id, ttl): (i64, Option<i64>)| {
            let known = self.position.leases.get(&id).copied();
            let ttl = ttl.or(known).unwrap_or(UNKNOWN_TTL);
            (known != Some(ttl)).then_some(Change::Grant(Lease { id, ttl }))
        };
        Ok(found.into_iter().filter_map(grant).collect())
    }

    async fn differences(&mut self, round: Round) -> Result<Vec<Change>> {
        if round.revision < self.position.revision {
            return Err(went_back(round.revision, &self.position));
        }
        let rereads = std::mem::take(&mut self.rereads_leases);
        let unknown =
            round.leases.iter().copied().filter(|id| rereads || !self.position.leases.contains_key(id)).collect();
        let mut batch = self.grants(unknown).await?;
        batch.extend(self.position.leases.keys().copied().filter(|id| !round.leases.contains(id)).map(Change::Revoke));

        if round.oldest > self.position.oldest {
            batch.push(Change::Compact(round.oldest));
        }
        let mut time_ms = round.time_ms;
        if round.auth != self.position.auth {
            let db = Db::of(self.source.snapshot(&self.scratch).await?, "the fetched snapshot")?;
            let auth = AuthState::of(schema::parts(&db)?);
            if auth.version != round.auth {
                time_ms = unix_ms(SystemTime::now());
            }
            batch.push(Change::Auth(auth));
        }
        batch.push(Change::Timestamp(time_ms));
        Ok(batch)
    }
}

impl Round {
    async fn read(source: &Source, oldest: i64, auth: Option<AuthVersion>) -> Result<Round> {
        let listed_after = source.revision().await?;
        let leases = source.transfer.leases().await?.into_iter().collect();
        let auth = match auth {
            Some(assumed) => assumed,
            None => source.auth_version().await?,
        };
        let revision = source.revision().await?;
        let oldest = source.oldest_revision(oldest, revision).await?;
        Ok(Round { listed_after, leases, auth, revision, oldest, time_ms: unix_ms(SystemTime::now()) })
    }
}

/// Notices a source that was restored from an older snapshot. It can have the same cluster ID.
pub(crate) async fn check_history(source: &Source, position: &Position) -> Result<()> {
    let newest = source.revision().await?;
    if newest < position.revision {
        return Err(went_back(newest, position));
    }
    let Some(put) = &position.last_put else { return Ok(()) };
    let revision = put.mod_revision;
    match source.range(RangeRequest { key: put.key.clone(), revision, ..RangeRequest::default() }).await {
        Ok(found) if found.kvs.first() != Some(put) => {
            Err(Error::Diverged(format!("the source has another revision {revision} than the copy")))
        }
        Err(error) if !error.is_compacted() => Err(error),
        _ => Ok(()),
    }
}

fn went_back(newest: i64, position: &Position) -> Error {
    Error::Diverged(format!("the source went back from revision {} to {newest}", position.revision))
}

fn watch_ended(reason: &str) -> Error {
    Error::Failed(format!("the watch of the source has ended: {reason}"))
}

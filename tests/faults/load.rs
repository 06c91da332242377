//! Clients that use all features of the store and record every response.
//!
//! Each client draws its operations from its own seed. A client that loses its connection records the last operation as
//! unknown and continues with the next life of the server.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream;
use kelson_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use kelson_wire::pb::etcdserverpb::kv_client::KvClient;
use kelson_wire::pb::etcdserverpb::lease_client::LeaseClient;
use kelson_wire::pb::etcdserverpb::request_op::Request;
use kelson_wire::pb::etcdserverpb::response_op::Response;
use kelson_wire::pb::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::linear::{Action, Call, Swapped, Value};
use super::order::Answer;
use crate::poll;

/// Number of keys that are read, put, swapped and deleted.
pub const REGISTERS: usize = 8;
/// Time to live of leases in seconds: the shortest that the store grants.
pub const TTL: i64 = 2;
/// Timeout of a request on a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);
/// Pause before a client that has lost its member continues at another one.
const AGAIN: Duration = Duration::from_millis(10);
/// Number of revisions between the compacted revision and the slowest watcher.
const KEPT: i64 = 100;

/// One life of the server: the time between its start and its end.
#[derive(Clone, Copy, Debug, Default)]
pub struct Life {
    pub number: u64,
    /// Start of the life in nanoseconds of the oracle's clock.
    pub began: u64,
    /// Whether this is the last life. Clients then end after their current operation.
    pub over: bool,
    /// Whether watchers end too.
    pub closed: bool,
}

/// A write that was sent, identified by its unique value or the lease of its key.
#[derive(Clone, Debug)]
pub struct Sent {
    pub key: String,
    /// `None` for a deletion.
    pub value: Value,
    /// 0 without a response.
    pub revision: i64,
}

/// What the client knows of a lease.
#[derive(Clone, Debug, Default)]
pub struct Lease {
    /// When the last acknowledged grant or renewal was sent, in nanoseconds.
    pub renewed: u64,
    /// When its revocation was requested.
    pub revoked: Option<u64>,
}

/// All responses to all clients.
#[derive(Default)]
pub struct Observations {
    pub registers: [Vec<Call>; REGISTERS],
    pub answers: Vec<Answer>,
    pub sent: Vec<Sent>,
    pub leases: BTreeMap<i64, Lease>,
    /// Number of operations without a response.
    pub unknown: usize,
    pub revoked: usize,
    /// Revisions before this one may be compacted.
    pub compacted: i64,
    pub compactions: usize,
    next_value: u64,
}

/// State that all clients share.
pub struct Oracle {
    clock: Instant,
    /// Client URL of each member.
    urls: Vec<String>,
    life: watch::Receiver<Life>,
    observations: Mutex<Observations>,
    /// Last revision that each watcher has received.
    watched: Mutex<[i64; 2]>,
}

/// The server is gone.
pub struct Lost;

impl Oracle {
    pub fn new(urls: Vec<String>, life: watch::Receiver<Life>) -> Arc<Oracle> {
        let clock = Instant::now();
        let observations = Mutex::default();
        let watched = Mutex::default();
        Arc::new(Oracle { clock, urls, life, observations, watched })
    }

    /// Whether there are several members. A client that loses one continues at another, and its last operation can take
    /// effect at any later time.
    fn has_others(&self) -> bool {
        self.urls.len() > 1
    }

    /// Nanoseconds since the oracle was created.
    pub fn now(&self) -> u64 {
        self.clock.elapsed().as_nanos() as u64
    }

    pub fn observations(&self) -> MutexGuard<'_, Observations> {
        self.observations.lock().expect("a client has panicked")
    }

    /// Records that a watcher has received all events up to `revision`.
    pub fn watched(&self, watcher: usize, revision: i64) {
        self.watched.lock().expect("a client has panicked")[watcher] = revision;
    }

    /// The current life.
    pub fn life(&self) -> Life {
        *self.life.borrow()
    }

    /// Waits for a life after number `after`. `None` if there is none.
    pub async fn next_life(&self, after: u64) -> Option<Life> {
        let mut life = self.life.clone();
        let next = life.wait_for(|life| life.over || life.number > after).await.expect("the test holds the sender");
        Some(*next).filter(|life| life.number > after)
    }

    /// Waits until watchers must end.
    pub async fn closed(&self) {
        let _ = self.life.clone().wait_for(|life| life.closed).await;
    }

    fn value(&self) -> u64 {
        let mut observations = self.observations();
        observations.next_value += 1;
        observations.next_value
    }

    fn answered(&self, start: u64, header: Option<ResponseHeader>, wrote: bool) -> (u64, i64) {
        let end = self.now();
        let revision = header.expect("every answer has a header").revision;
        self.observations().answers.push(Answer { start, end, revision, wrote });
        (end, revision)
    }
}

/// Waits for a response. Fails the test on an error that a correct client cannot get.
pub async fn ask<T>(call: impl Future<Output = Result<tonic::Response<T>, Status>>) -> Result<T, Lost> {
    let answer = tokio::time::timeout(PATIENCE, call).await.unwrap_or_else(|_| panic!("no answer within {PATIENCE:?}"));
    match answer {
        Ok(answer) => Ok(answer.into_inner()),
        Err(status)
            if matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal) =>
        {
            Err(Lost)
        }
        Err(status) => panic!("refused: {status}"),
    }
}

pub fn number(value: &[u8]) -> u64 {
    std::str::from_utf8(value).ok().and_then(|text| text.parse().ok()).expect("values are numbers")
}

/// Earliest end of a lease whose grant or renewal was sent at `renewed`.
pub fn promised(renewed: u64) -> u64 {
    renewed + TTL as u64 * 1_000_000_000
}

fn text(value: u64) -> Bytes {
    value.to_string().into()
}

fn operation(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn read(key: &str) -> RangeRequest {
    RangeRequest { key: key.to_owned().into(), ..Default::default() }
}

fn put(key: &str, value: u64, lease: i64) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: text(value), lease, ..Default::default() }
}

fn delete(key: &str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key.to_owned().into(), ..Default::default() }
}

/// A comparison that holds if the key has this value, or does not exist for `None`.
fn guard(key: &str, from: Value) -> Compare {
    let (target, union) = match from {
        Some(from) => (CompareTarget::Value, TargetUnion::Value(text(from))),
        None => (CompareTarget::Create, TargetUnion::CreateRevision(0)),
    };
    let result = CompareResult::Equal.into();
    Compare {
        result,
        target: target.into(),
        key: key.to_owned().into(),
        target_union: Some(union),
        range_end: Bytes::new(),
    }
}

fn seen(answer: &TxnResponse) -> Value {
    match answer.responses.first().and_then(|op| op.response.as_ref()) {
        Some(Response::ResponseRange(range)) => range.kvs.first().map(|kv| number(&kv.value)),
        other => panic!("a read answered with {other:?}"),
    }
}

/// Runs one client through all lives of the server until `ends`.
pub async fn live<F>(oracle: Arc<Oracle>, seed: u64, ends: fn(Life) -> bool, client: F)
where
    F: AsyncFn(&Oracle, &mut StdRng, Channel) -> Lost,
{
    let mut random = StdRng::seed_from_u64(seed);
    let mut number = 0;
    while let Some(life) = oracle.next_life(number).await {
        number = life.number;
        loop {
            let url = oracle.urls[random.random_range(0..oracle.urls.len())].clone();
            let channel = Channel::from_shared(url).expect("a URL").connect_lazy();
            let Lost = client(&oracle, &mut random, channel).await;
            if !oracle.has_others() || ends(oracle.life()) {
                break;
            }
            poll::pause(AGAIN).await;
        }
    }
}

/// Reads, puts, guarded puts and deletions of a few keys that several clients share.
pub async fn registers(oracle: &Oracle, random: &mut StdRng, channel: Channel) -> Lost {
    let life = oracle.life();
    let mut client = KvClient::new(channel);
    let mut last: [Value; REGISTERS] = [None; REGISTERS];
    while !oracle.life().over {
        let at = random.random_range(0..REGISTERS);
        let key = format!("register/{at}");
        let to = oracle.value();
        let kind = random.random_range(0..10);
        let start = oracle.now();
        let outcome = match kind {
            0..3 => ask(client.range(read(&key))).await.map(|answer| {
                let seen = answer.kvs.first().map(|kv| number(&kv.value));
                (answer.header, false, Action::Read { seen }, None)
            }),
            3..6 => ask(client.put(put(&key, to, 0)))
                .await
                .map(|answer| (answer.header, true, Action::Put { to }, Some(Some(to)))),
            6 => ask(client.delete_range(delete(&key))).await.map(|answer| {
                let found = answer.deleted > 0;
                (answer.header, found, Action::Delete { found }, found.then_some(None))
            }),
            _ => {
                let request = TxnRequest {
                    compare: vec![guard(&key, last[at])],
                    success: vec![operation(Request::RequestPut(put(&key, to, 0)))],
                    failure: vec![operation(Request::RequestRange(read(&key)))],
                };
                ask(client.txn(request)).await.map(|answer| {
                    let done = answer.succeeded;
                    let result = if done { Swapped::Done } else { Swapped::Refused(seen(&answer)) };
                    let action = Action::Swap { from: last[at], to: Some(to), result };
                    (answer.header, done, action, done.then_some(Some(to)))
                })
            }
        };
        match outcome {
            Ok((header, wrote, action, written)) => {
                let (end, revision) = oracle.answered(start, header, wrote);
                last[at] = match action {
                    Action::Read { seen } => seen,
                    Action::Put { to } => Some(to),
                    Action::Swap { to, result: Swapped::Done, .. } => to,
                    Action::Swap { result: Swapped::Refused(seen), .. } => seen,
                    _ => None,
                };
                let mut observations = oracle.observations();
                observations.registers[at].push(Call { start, end, action });
                if let Some(value) = written {
                    observations.sent.push(Sent { key, value, revision });
                }
            }
            Err(Lost) => {
                // A single server applies the operation before its next life begins at the latest. In a cluster it can
                // take effect at any time, see `audit::settle`.
                let end = match oracle.has_others() {
                    true => u64::MAX,
                    false => oracle.next_life(life.number).await.map_or(u64::MAX, |next| next.began),
                };
                let (action, value) = match kind {
                    0..3 => return Lost,
                    3..6 => (Action::MaybeWrite { to: Some(to) }, Some(to)),
                    6 => (Action::MaybeWrite { to: None }, None),
                    _ => (Action::MaybeSwap { from: last[at], to: Some(to) }, Some(to)),
                };
                let mut observations = oracle.observations();
                observations.unknown += 1;
                observations.registers[at].push(Call { start, end, action });
                observations.sent.push(Sent { key, value, revision: 0 });
                return Lost;
            }
        }
    }
    Lost
}

/// Writes two keys in one transaction, guarded by the revision of the last one.
pub async fn pairs(oracle: &Oracle, random: &mut StdRng, channel: Channel) -> Lost {
    let mut client = KvClient::new(channel);
    while !oracle.life().over {
        let value = oracle.value();
        let keys = ["pair/left", "pair/right"];
        let deletes = random.random_range(0..8) == 0;
        let write = |key: &str| match deletes {
            true => operation(Request::RequestDeleteRange(delete(key))),
            false => operation(Request::RequestPut(put(key, value, 0))),
        };
        let start = oracle.now();
        let Ok(found) = ask(client.range(read(keys[0]))).await else { return Lost };
        oracle.answered(start, found.header, false);
        let at = found.kvs.first().map_or(0, |kv| kv.mod_revision);
        let compare = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: keys[0].into(),
            target_union: Some(TargetUnion::ModRevision(at)),
            range_end: Bytes::new(),
        };
        let request = TxnRequest { compare: vec![compare], success: keys.map(write).to_vec(), failure: vec![] };
        let start = oracle.now();
        let value = (!deletes).then_some(value);
        let answer = ask(client.txn(request)).await;
        let wrote = at != 0 || !deletes;
        let revision = match &answer {
            Ok(answer) => {
                if !answer.succeeded {
                    assert!(oracle.has_others() && oracle.observations().unknown > 0, "nobody else writes the pair");
                    // An earlier write of this client, whose response was lost, has taken effect.
                    oracle.answered(start, answer.header, false);
                    continue;
                }
                oracle.answered(start, answer.header, wrote).1
            }
            Err(Lost) => 0,
        };
        if wrote {
            let mut observations = oracle.observations();
            observations.unknown += usize::from(answer.is_err());
            observations.sent.extend(keys.map(|key| Sent { key: key.into(), value, revision }));
        }
        if answer.is_err() {
            return Lost;
        }
    }
    Lost
}

/// Grants leases and attaches keys to them. Renews some for a while, revokes some, and lets the others expire.
pub async fn leases(oracle: &Oracle, random: &mut StdRng, channel: Channel) -> Lost {
    let mut kv = KvClient::new(channel.clone());
    let mut client = LeaseClient::new(channel);
    while !oracle.life().over {
        let start = oracle.now();
        let Ok(granted) = ask(client.lease_grant(LeaseGrantRequest { ttl: TTL, id: 0 })).await else { return Lost };
        assert_eq!(granted.ttl, TTL);
        let id = granted.id;
        oracle.observations().leases.insert(id, Lease { renewed: start, ..Lease::default() });
        // On a busy machine the lease may expire before it is used.
        let early = || oracle.now() < promised(oracle.observations().leases[&id].renewed);
        let key = format!("lease/{id:016x}");
        let value = oracle.value();
        let sent = oracle.now();
        let answer = match kv.put(put(&key, value, id)).await {
            Err(status) if status.code() == Code::NotFound => {
                assert!(!early(), "lease {id:x} ended before its time: {status}");
                continue;
            }
            answer => ask(async { answer }).await,
        };
        let revision = answer.as_ref().map_or(0, |answer| oracle.answered(sent, answer.header, true).1);
        oracle.observations().unknown += usize::from(answer.is_err());
        oracle.observations().sent.push(Sent { key, value: Some(value), revision });
        if answer.is_err() {
            return Lost;
        }
        for _ in 0..random.random_range(0..6) {
            poll::pause(Duration::from_millis(random.random_range(5..60))).await;
            let start = oracle.now();
            let request = stream::once(async move { LeaseKeepAliveRequest { id } });
            let Ok(mut answers) = ask(client.lease_keep_alive(request)).await else { return Lost };
            match answers.message().await {
                Ok(Some(answer)) if answer.ttl == TTL => {
                    oracle.observations().leases.entry(id).or_default().renewed = start;
                }
                Ok(Some(answer)) => {
                    assert!(answer.ttl <= 0 && !early(), "lease {id:x} ended before its time: {answer:?}");
                    break;
                }
                _ => return Lost,
            }
        }
        if random.random_range(0..3) == 0 {
            oracle.observations().leases.entry(id).or_default().revoked = Some(oracle.now());
            match client.lease_revoke(LeaseRevokeRequest { id }).await {
                Ok(_) => oracle.observations().revoked += 1,
                Err(status) if status.code() == Code::NotFound => assert!(!early(), "lease {id:x} is gone: {status}"),
                Err(_) => return Lost,
            }
        }
    }
    Lost
}

/// Compacts revisions that no watcher needs any more.
pub async fn compactor(oracle: &Oracle, random: &mut StdRng, channel: Channel) -> Lost {
    let mut client = KvClient::new(channel);
    // The revision before the compacted one is read below. 0 would mean the newest revision.
    let mut compacted = 1;
    while !oracle.life().over {
        poll::pause(Duration::from_millis(random.random_range(5..80))).await;
        let slowest = *oracle.watched.lock().expect("a client has panicked").iter().min().expect("two watchers");
        let revision = slowest - KEPT;
        if revision <= compacted {
            continue;
        }
        let physical = random.random_range(0..4) == 0;
        oracle.observations().compacted = revision;
        let call = client.compact(CompactionRequest { revision, physical });
        match tokio::time::timeout(PATIENCE, call).await.expect("a compaction ends") {
            Ok(_) => oracle.observations().compactions += 1,
            // An earlier compaction, whose response was lost, has taken effect.
            Err(status) if status.code() == Code::OutOfRange => {}
            Err(_) => return Lost,
        }
        compacted = revision;
        let old = RangeRequest { revision: revision - 1, ..read("register/0") };
        match client.range(old).await {
            Ok(answer) => panic!("revision {} is compacted and answers {answer:?}", revision - 1),
            Err(status) if status.code() == Code::OutOfRange => {}
            Err(_) => return Lost,
        }
    }
    Lost
}

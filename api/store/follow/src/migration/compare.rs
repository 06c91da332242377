//! Compares the copy with etcd, and the members with each other.
//!
//! etcd's `HashKV` is not used: it blocks the writes of a member while it reads the whole store.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kelson_engine::{KeyRange, KeyValue, RangeRequest, Reader};
use kelson_raft::{Dial, Node};
use kelson_wire::pb::etcdserverpb::request_op::Request;
use kelson_wire::pb::etcdserverpb::response_op::Response;
use kelson_wire::pb::etcdserverpb::{self as pb, RequestOp, TxnRequest, TxnResponse};
use kelson_wire::pb::mvccpb;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::replica::single_key;
use crate::change::Position;
use crate::error::{Error, Result};
use crate::source::{Source, ZERO};

/// Keys in one range, and in one transaction. etcd allows 128 operations by default.
const PAGE_KEYS: i64 = 256;
const TXN_KEYS: usize = 64;
/// Attempts of a comparison that a compaction or a lagging member has prevented, and the pause between them.
const ATTEMPTS: usize = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Time in which a member must have hashed its store.
const HASH_TIMEOUT: Duration = Duration::from_secs(600);

/// Compares all keys and returns their number. Each page has the revision that `at` returns then, 0 for the newest one
/// of `reader`. So the caller must also check the keys that change meanwhile.
pub(super) async fn all_keys(source: &Source, reader: &Reader, at: &(dyn Fn() -> i64 + Sync)) -> Result<u64> {
    let mut start = ZERO;
    let mut compared = 0;
    let mut attempts = 0;
    loop {
        let rest = KeyRange { start: start.clone(), end: ZERO };
        let wanted = at();
        let request = RangeRequest { limit: PAGE_KEYS, ..RangeRequest::whole(rest, wanted) };
        let reader = reader.clone();
        let (newest, page) = match spawn_blocking(move || reader.range(&request)).await? {
            Err(kelson_engine::Error::Compacted) if attempts < ATTEMPTS => {
                attempts += 1;
                sleep(RETRY_PAUSE).await;
                continue;
            }
            read => read?,
        };
        let revision = if wanted == 0 { newest } else { wanted };
        // etcd counts all keys of a range, so each range ends with its page.
        let next = page.kvs.last().filter(|_| page.more).map(|last| Bytes::from([&last.key[..], &[0]].concat()));
        let range_end = next.clone().unwrap_or(ZERO);
        let limit = PAGE_KEYS + 1;
        let request = pb::RangeRequest { key: start.clone(), range_end, revision, limit, ..Default::default() };
        let theirs = match source.range(request).await {
            Err(error) if error.is_compacted() && attempts < ATTEMPTS => {
                attempts += 1;
                sleep(RETRY_PAUSE).await;
                continue;
            }
            response => response?.kvs,
        };

        attempts = 0;
        compared += page.kvs.len() as u64;
        expect_equal(page.kvs, &theirs, revision)?;
        let Some(next) = next else { return Ok(compared) };
        start = next;
    }
}

/// Compares some keys at the newest revision of the copy.
pub(super) async fn keys(source: &Source, reader: &Reader, keys: &[Bytes]) -> Result<()> {
    let revision = reader.revision();
    for chunk in keys.chunks(TXN_KEYS) {
        let mut ours = Vec::new();
        let mut txn = TxnRequest::default();
        for key in chunk {
            ours.extend(reader.range(&RangeRequest::whole(single_key(key), revision))?.1.kvs);
            let range = pb::RangeRequest { key: key.clone(), revision, serializable: true, ..Default::default() };
            txn.success.push(RequestOp { request: Some(Request::RequestRange(range)) });
        }
        let response: TxnResponse = source.transfer.unary("/etcdserverpb.KV/Txn", txn).await?;
        let theirs = response.responses.into_iter().flat_map(|op| match op.response {
            Some(Response::ResponseRange(range)) => range.kvs,
            _ => Vec::new(),
        });
        expect_equal(ours, &theirs.collect::<Vec<_>>(), revision)?;
    }
    Ok(())
}

fn expect_equal(ours: Vec<KeyValue>, theirs: &[mvccpb::KeyValue], revision: i64) -> Result<()> {
    let convert = |kv: KeyValue| {
        let KeyValue { key, value, create_revision, mod_revision, version, lease } = kv;
        mvccpb::KeyValue { key, value, create_revision, mod_revision, version, lease }
    };
    let ours: Vec<_> = ours.into_iter().map(convert).collect();
    let equal = ours.iter().zip(theirs).take_while(|(ours, theirs)| ours == theirs).count();
    let Some(key) = ours.get(equal).into_iter().chain(theirs.get(equal)).map(|kv| &kv.key).min() else { return Ok(()) };
    Err(Error::Diverged(format!("the key \"{}\" differs from etcd's at revision {revision}", key.escape_ascii())))
}

/// Compares all but the keys.
pub(super) fn positions(ours: &Position, theirs: &Position) -> Result<()> {
    let differences = [
        (ours.revision != theirs.revision, "revisions"),
        (ours.oldest != theirs.oldest, "compactions"),
        (ours.leases != theirs.leases, "leases"),
        (ours.auth != theirs.auth, "users"),
    ];
    match differences.iter().find(|(differs, _)| *differs) {
        Some((_, what)) => Err(Error::Failed(format!("the {what} of the copy differ from etcd's: try again"))),
        None => Ok(()),
    }
}

/// Compares the hashes of the keys and their history on all members.
pub(super) async fn members(node: &Node, dial: &dyn Dial) -> Result<()> {
    for _ in 1..ATTEMPTS {
        match hashes(node, dial).await {
            Err(Error::Failed(_) | Error::Engine(_)) => sleep(RETRY_PAUSE).await,
            compared => return compared,
        }
    }
    hashes(node, dial).await
}

async fn hashes(node: &Node, dial: &dyn Dial) -> Result<()> {
    let status = node.status();
    let others = node.members().into_iter().filter(|member| member.id != status.member_id);
    let urls: Vec<String> = others.filter_map(|member| member.peer_urls.into_iter().next()).collect();
    if urls.is_empty() {
        return Ok(());
    }
    let reader = node.reader().clone();
    let revision = reader.revision();
    // The others learn of a commit a little later.
    sleep(RETRY_PAUSE).await;

    let own = spawn_blocking(move || reader.hash_kv(revision));
    let ask = |url| timeout(HASH_TIMEOUT, kelson_etcd::peer_hash(dial, url, status.cluster_id, revision));
    let requests: Vec<_> = urls.iter().map(String::as_str).map(ask).collect();
    let answers = join_all(requests).await;
    let own = own.await??;
    for (url, answer) in urls.iter().zip(answers) {
        let failed = |why: &str| Error::Failed(format!("the member at {url} must run and keep up: {why}"));
        let theirs = answer.map_err(|_| failed("no response"))?.map_err(|why| failed(&why))?;
        if theirs.compact_revision != own.compact_revision {
            return Err(failed("it has another compaction"));
        }
        if theirs.hash != own.hash {
            return Err(Error::Diverged(format!("the member at {url} has other keys at revision {revision}")));
        }
    }
    Ok(())
}

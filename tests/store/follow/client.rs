//! A blocking client of either store.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use kelson_bolt::{Db, schema};
use kelson_wire::pb::etcdserverpb::{self as pb, PutRequest, PutResponse};
use kelson_wire::pb::mvccpb::KeyValue;
use kelson_wire::remote::{RemoteOptions, Transfer, TransferError};
use prost::Message;
use tokio::runtime::{Builder, Runtime};

use crate::cluster::START;
use crate::poll;

pub struct Client {
    transfer: Transfer,
    runtime: Runtime,
}

/// All that a copy must have.
#[derive(Debug, PartialEq)]
pub struct Content {
    pub revision: i64,
    compacted: i64,
    /// The hash of the keys and their history.
    hash: u32,
    keys: Vec<KeyValue>,
    leases: BTreeMap<i64, i64>,
    auth_enabled: bool,
    users: Vec<schema::User>,
    roles: Vec<schema::Role>,
}

impl Content {
    /// Leaves out the hash of the history. etcd's releases keep different records at the compacted revision.
    pub fn without_hash(self) -> Content {
        Content { hash: 0, ..self }
    }
}

impl Client {
    pub fn new(url: &str) -> Client {
        Client::with(url, None, START)
    }

    /// Each request may take `seconds`.
    pub fn with(url: &str, user: Option<(&str, &str)>, seconds: u64) -> Client {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let options = RemoteOptions { request_timeout: Duration::from_secs(seconds), ..RemoteOptions::new([url]) };
        let transfer = poll::until("a connection", START, || runtime.block_on(Transfer::connect(&options, user))).0;
        Client { transfer, runtime }
    }

    /// Calls a method such as `KV/Put`.
    pub fn call<R: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<R, TransferError> {
        self.runtime.block_on(self.transfer.unary(format!("/etcdserverpb.{method}").leak(), request))
    }

    pub fn send(&self, method: &str, request: impl Message + 'static) -> Result<(), TransferError> {
        self.call(method, request)
    }

    /// Returns the revision.
    pub fn put(&self, key: &str, value: &str) -> Result<i64, TransferError> {
        let request = PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() };
        self.call("KV/Put", request).map(|response: PutResponse| response.header.unwrap().revision)
    }

    /// All keys at a revision (0: the newest), and the newest revision.
    pub fn keys(&self, revision: i64) -> Result<(Vec<KeyValue>, i64), TransferError> {
        self.runtime.block_on(self.transfer.page("\0".into(), revision, 0)).map(|page| (page.kvs, page.revision))
    }

    pub fn revision(&self) -> i64 {
        self.keys(0).unwrap().1
    }

    /// The revisions of the first `count` events from `start_revision` on.
    pub fn watched(&self, start_revision: i64, count: usize) -> Vec<i64> {
        let all =
            pb::WatchCreateRequest { key: "\0".into(), range_end: "\0".into(), start_revision, ..Default::default() };
        self.runtime.block_on(async {
            let responses = self.transfer.watch(all).await.unwrap();
            let events = responses.flat_map(|response| futures_util::stream::iter(response.unwrap().events));
            let revisions = events.map(|event| event.kv.unwrap().mod_revision).take(count).collect();
            tokio::time::timeout(Duration::from_secs(START), revisions).await.unwrap()
        })
    }

    /// Checks that one watch lasts through `work`, and delivers the revision that this returns.
    pub fn watch_through(&self, work: impl FnOnce() -> i64) {
        let all = pb::WatchCreateRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let mut responses = self.runtime.block_on(self.transfer.watch(all)).unwrap();
        assert!(self.runtime.block_on(responses.next()).unwrap().unwrap().created);
        let wanted = work();
        let events = responses.flat_map(|response| futures_util::stream::iter(response.unwrap().events));
        let found = events.any(|event| std::future::ready(event.kv.unwrap().mod_revision == wanted));
        assert!(
            self.runtime.block_on(async { tokio::time::timeout(Duration::from_secs(START), found).await.unwrap() })
        );
    }

    pub fn compact(&self, revision: i64) -> Result<(), TransferError> {
        self.send("KV/Compact", pb::CompactionRequest { revision, physical: true })
    }

    pub fn alarms(&self) -> Vec<pb::AlarmMember> {
        self.call::<pb::AlarmResponse>("Maintenance/Alarm", pb::AlarmRequest::default()).unwrap().alarms
    }

    pub fn set_alarm(&self, member_id: u64, action: pb::alarm_request::AlarmAction) {
        let request = pb::AlarmRequest { action: action.into(), member_id, alarm: pb::AlarmType::Corrupt.into() };
        self.send("Maintenance/Alarm", request).unwrap();
    }

    pub fn content(&self) -> Content {
        let (keys, revision) = self.keys(0).unwrap();
        let hash: pb::HashKvResponse = self.call("Maintenance/HashKV", pb::HashKvRequest::default()).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        let stream = self.runtime.block_on(self.transfer.snapshot()).unwrap();
        self.runtime.block_on(kelson_follow::download(stream, file.as_file(), file.path(), &mut |_, _| {})).unwrap();

        let db = Db::open(file.path()).unwrap();
        let schema::Parts { auth_enabled, users, roles, .. } = schema::parts(&db).unwrap();
        let mut leases = BTreeMap::new();
        let add = |lease: schema::Lease| {
            leases.insert(lease.id, lease.ttl);
            Ok(())
        };
        schema::leases::<kelson_bolt::Error>(&db, add).unwrap();
        Content {
            revision,
            compacted: hash.compact_revision,
            hash: hash.hash,
            keys,
            leases,
            auth_enabled,
            users,
            roles,
        }
    }
}

//! A watch stream of a scenario with its watches and their output.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kelson_wire::pb::etcdserverpb::kv_client::KvClient;
use kelson_wire::pb::etcdserverpb::watch_client::WatchClient;
use kelson_wire::pb::etcdserverpb::watch_request::RequestUnion;
use kelson_wire::pb::etcdserverpb::{
    DeleteRangeRequest, PutRequest, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
    WatchResponse,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::parse;
use super::render;
use super::users::Wire;
use crate::harness::within;

/// Timeout for the expected output of a watch.
const PATIENCE: Duration = Duration::from_secs(10);

/// The value of a settling put.
pub const MARK: &str = "mark";

/// Printed when the expected output does not arrive.
const TIMED_OUT: &str = "nothing more came";

pub struct WatchStream {
    requests: mpsc::Sender<WatchRequest>,
    answers: Streaming<WatchResponse>,
    /// Received output that the scenario has not read yet.
    output: Vec<(i64, String)>,
    /// Create requests without a response, in order.
    pending: VecDeque<WatchCreateRequest>,
    open: BTreeMap<i64, WatchCreateRequest>,
    /// Watches whose end the scenario has not read yet.
    listed: BTreeMap<i64, WatchCreateRequest>,
    /// Watches that ended because their start was compacted. Their ids stay in use.
    compacted: BTreeSet<i64>,
    /// Revision of the last event of each watch.
    last_revisions: BTreeMap<i64, i64>,
}

impl WatchStream {
    /// Opens a stream. A real etcd responds only after the first request.
    pub async fn open(client: &mut WatchClient<Wire>, first: WatchRequest) -> Self {
        let (requests, receiver) = mpsc::channel(64);
        let mut pending = VecDeque::new();
        if let Some(RequestUnion::CreateRequest(create)) = &first.request_union {
            pending.push_back(create.clone());
        }
        requests.try_send(first).unwrap();
        let answers = within("a stream", client.watch(ReceiverStream::new(receiver))).await.unwrap().into_inner();
        Self {
            requests,
            answers,
            output: Vec::new(),
            pending,
            open: BTreeMap::new(),
            listed: BTreeMap::new(),
            compacted: BTreeSet::new(),
            last_revisions: BTreeMap::new(),
        }
    }

    pub async fn send(&mut self, request: WatchRequest) {
        if let Some(RequestUnion::CreateRequest(create)) = &request.request_union {
            self.pending.push_back(create.clone());
        }
        self.requests.send(request).await.unwrap();
    }

    /// Reads the next response.
    async fn next(&mut self) -> Vec<(i64, String)> {
        let answer = within("an answer of a watch", self.answers.message()).await.unwrap();
        let answer = answer.expect("the stream goes on");
        if answer.created {
            let pending = self.pending.pop_front().expect("a watch is announced once");
            if !answer.canceled {
                self.open.insert(answer.watch_id, pending.clone());
                self.listed.insert(answer.watch_id, pending);
                self.last_revisions.remove(&answer.watch_id);
            }
        } else if answer.canceled {
            self.open.remove(&answer.watch_id);
            if answer.compact_revision != 0 {
                self.compacted.insert(answer.watch_id);
            } else {
                self.compacted.remove(&answer.watch_id);
                self.listed.remove(&answer.watch_id);
            }
        }
        if let Some(last) = answer.events.last() {
            self.last_revisions.insert(answer.watch_id, last.kv.as_ref().unwrap().mod_revision);
        }
        render::watch(&answer)
    }

    /// Reads responses until `done` returns `true`. Returns `false` after the timeout.
    async fn read_until(&mut self, done: impl Fn(&Self) -> bool) -> bool {
        while !done(self) {
            let Ok(more) = tokio::time::timeout(PATIENCE, self.next()).await else { return false };
            self.output.extend(more);
        }
        true
    }

    /// Waits for the response to the last create request and returns only that.
    pub async fn created(&mut self) -> Vec<String> {
        if !self.read_until(|stream| stream.pending.is_empty()).await {
            return vec![TIMED_OUT.to_owned()];
        }
        let at = self.output.iter().rposition(|(_, line)| line.contains(" created")).expect("it was output");
        vec![self.output.remove(at).1]
    }

    /// Cancels a watch. An open watch sends a response.
    pub async fn cancel(&mut self, id: i64) -> Vec<String> {
        let known = self.open.contains_key(&id) || self.compacted.contains(&id);
        self.send(cancel(id)).await;
        if !known {
            return Vec::new();
        }
        if !self.read_until(|stream| !stream.open.contains_key(&id) && !stream.compacted.contains(&id)).await {
            return vec![TIMED_OUT.to_owned()];
        }
        let at = self.output.iter().rposition(|(_, line)| line.contains(": canceled")).expect("it was output");
        vec![self.output.remove(at).1]
    }

    /// Waits for `count` lines of output, ordered by watch: the protocol has no order between watches.
    pub async fn read(&mut self, count: usize) -> Vec<String> {
        while self.output.len() < count {
            // A wrong expectation shows as a difference in the scenario.
            let Ok(more) = tokio::time::timeout(PATIENCE, self.next()).await else {
                let mut output: Vec<_> = self.output.drain(..).map(|(_, line)| line).collect();
                output.push(TIMED_OUT.to_owned());
                return output;
            };
            // These are responses to repeated progress requests.
            self.output.extend(more.into_iter().filter(|(id, line)| *id >= 0 || !line.contains("progress")));
        }
        let mut output: Vec<_> = self.output.drain(..count).collect();
        output.sort_by_key(|(id, _)| *id);
        output.into_iter().map(|(_, line)| line).collect()
    }

    /// Requests progress until there is a response: etcd drops the request while a watch catches up.
    pub async fn progress(&mut self) -> Vec<String> {
        let repeat = Duration::from_millis(300);
        within("progress", async {
            loop {
                let request = RequestUnion::ProgressRequest(WatchProgressRequest {});
                self.send(WatchRequest { request_union: Some(request) }).await;
                while let Ok(more) = tokio::time::timeout(repeat, self.next()).await {
                    for (id, line) in more {
                        if id == -1 && line.contains("progress") {
                            return vec![line];
                        }
                        self.output.push((id, line));
                    }
                }
            }
        })
        .await
    }

    /// Watches whose end the scenario has not read yet.
    pub fn listed(&self) -> impl Iterator<Item = &WatchCreateRequest> {
        self.listed.values()
    }

    /// Returns all output until each watch has delivered its marks.
    pub async fn read_marks(&mut self, marks: &[Mark]) -> Vec<String> {
        let mut actual = BTreeMap::new();
        for (id, create) in &self.listed {
            let delivers = marks.iter().rev().find(|mark| {
                mark.revision >= create.start_revision && parse::delivers(create, &mark.key, mark.deleted)
            });
            actual.extend(delivers.map(|mark| (*id, mark.revision)));
        }
        let settled = |stream: &Self| {
            actual.iter().all(|(id, revision)| {
                !stream.open.contains_key(id)
                    || stream.last_revisions.get(id).is_some_and(|last_revisions| last_revisions >= revision)
            })
        };
        let complete = self.read_until(settled).await;
        self.listed = self.open.clone();
        let mut output = std::mem::take(&mut self.output);
        output.sort_by_key(|(id, _)| *id);
        let mut output: Vec<_> = output.into_iter().map(|(_, line)| line).collect();
        if !complete {
            output.push(TIMED_OUT.to_owned());
        }
        output
    }
}

/// A change that marks a point in the output of watches.
pub struct Mark {
    key: Bytes,
    revision: i64,
    deleted: bool,
}

/// Writes and deletes the first key of each watch until all watches have started.
pub async fn mark(kv: &mut KvClient<Wire>, keys: BTreeMap<Bytes, i64>) -> Vec<Mark> {
    let mut marks = Vec::new();
    for (key, start) in keys {
        loop {
            let put = PutRequest { key: key.clone(), value: MARK.into(), ..Default::default() };
            let put = kv.put(put).await.unwrap().into_inner().header.unwrap().revision;
            let delete = DeleteRangeRequest { key: key.clone(), ..Default::default() };
            let delete = kv.delete_range(delete).await.unwrap().into_inner().header.unwrap().revision;
            marks.push(Mark { key: key.clone(), revision: put, deleted: false });
            marks.push(Mark { key: key.clone(), revision: delete, deleted: true });
            if put >= start {
                break;
            }
        }
    }
    marks
}

/// The first keys of the watches, and the revision from which all watches with that first key are active.
pub fn first_keys<'a>(open: impl Iterator<Item = &'a WatchCreateRequest>) -> BTreeMap<Bytes, i64> {
    let mut keys = BTreeMap::new();
    for create in open {
        let start = keys.entry(parse::first_key(create)).or_insert(0);
        *start = create.start_revision.max(*start);
    }
    keys
}

fn cancel(watch_id: i64) -> WatchRequest {
    WatchRequest { request_union: Some(RequestUnion::CancelRequest(WatchCancelRequest { watch_id })) }
}

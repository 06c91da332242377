//! One stream of the Watch service.

use std::borrow::Cow;
use std::collections::HashSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context as Task, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use http::HeaderMap;
use http_body::Frame;
use kelson_engine::auth::AuthListener;
use kelson_engine::command::KeyRange;
use kelson_engine::{Encoded, Events, WatchPoll, WatchSpec};
use kelson_wire::pb::etcdserverpb::watch_create_request::FilterType;
use kelson_wire::pb::etcdserverpb::watch_request::RequestUnion;
use kelson_wire::pb::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use prost::Message;
use tokio::time::{Instant, Sleep};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::{Status, Streaming};

use super::answers::{self, ResponseBuffer, TooLarge};
use super::ready::{ControlWaker, ReadyQueue};
use super::sources::{Source, Sources, Watch};
use crate::auth::{Caller, WatchIdentity};
use crate::context::Context;
use crate::leader_monitor::LeaderLost;
use crate::rpc_errors;

/// Watch id of responses that concern the whole stream.
const NO_WATCH: i64 = -1;

/// Maximum number of requests per poll of the stream.
const REQUESTS: usize = 16;
/// Maximum number of polled sources per poll of the stream.
const POLLS: usize = 256;

pub(super) struct WatchSession {
    context: Arc<Context>,
    caller: Caller,
    /// Notifies the stream when users or roles change.
    listener: AuthListener,
    /// Waker that `listener` has registered.
    listening: Option<Waker>,
    /// Auth state at the last permission check.
    auth: u64,
    /// `None` after the client closed its side. The watches continue.
    requests: Option<Streaming<WatchRequest>>,
    sources: Sources,
    /// Ids of watches that ended because their start revision was compacted. As in etcd, an id is free only after the
    /// client cancels the watch. They count for the limit of watches.
    compacted: HashSet<i64>,
    next_id: i64,
    ready: Arc<ReadyQueue>,
    control: Arc<ControlWaker>,
    /// Responses to send. New requests are handled only when it is empty, which bounds it.
    out: ResponseBuffer,
    /// A message that exceeds the size limit and ends the stream.
    too_large: Option<TooLarge>,
    /// Revision that all watches must reach to answer a progress request.
    progress_wanted: Option<i64>,
    /// Number of polled sources since the last progress check.
    polls: usize,
    progress_clock: Option<Pin<Box<Sleep>>>,
    stopping: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Completes when the leader is lost, if the client requires one.
    lost: LeaderLost,
    /// Status of the stream, which is sent after all responses.
    end: Option<Status>,
    ended: bool,
}

impl WatchSession {
    pub(super) fn new(
        context: Arc<Context>,
        caller: Caller,
        requests: Streaming<WatchRequest>,
        lost: LeaderLost,
    ) -> Self {
        let counters = context.metrics.counters();
        counters.watch_streams.fetch_add(1, Relaxed);
        let stopping = Box::pin(context.shutdown.clone().cancelled_owned());
        let reader = context.node.reader();
        let listener = reader.auth_listener();
        let auth = reader.auth_stamp();
        let ready = Arc::<ReadyQueue>::default();
        Self {
            context,
            caller,
            listener,
            listening: None,
            auth,
            requests: Some(requests),
            sources: Sources::default(),
            compacted: HashSet::new(),
            next_id: 0,
            control: ControlWaker::new(ready.clone()),
            ready,
            out: ResponseBuffer::default(),
            too_large: None,
            progress_wanted: None,
            polls: 0,
            progress_clock: None,
            stopping,
            lost,
            end: None,
            ended: false,
        }
    }

    fn revision(&self) -> i64 {
        self.context.node.reader().revision()
    }

    fn push_response(&mut self, revision: i64, watch_id: i64, response: WatchResponse) {
        let response = WatchResponse { header: self.context.header(revision), watch_id, ..response };
        let pushed = self.out.push(&response);
        self.too_large = pushed.err().or(self.too_large.take());
    }

    fn handle_request(&mut self, request: WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => match self.create(create) {
                Ok((id, revision)) => {
                    self.push_response(revision, id, WatchResponse { created: true, ..Default::default() })
                }
                Err(reason) => {
                    let refused = WatchResponse { created: true, ..canceled(reason.into_owned()) };
                    self.push_response(self.revision(), NO_WATCH, refused);
                }
            },
            Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel.watch_id),
            Some(RequestUnion::ProgressRequest(_)) => {
                // One response answers several requests.
                self.progress_wanted = Some(self.revision());
            }
            // Unknown requests are ignored, as in etcd.
            None => {}
        }
    }

    /// Cancels a watch. An unknown id gets no response.
    fn cancel(&mut self, id: i64) {
        if self.remove(id) || self.compacted.remove(&id) {
            self.push_response(self.revision(), id, WatchResponse { canceled: true, ..Default::default() });
        }
    }

    /// Creates a watch. Returns its id and the revision after which its events start.
    fn create(&mut self, request: WatchCreateRequest) -> Result<(i64, i64), Cow<'static, str>> {
        if request.start_revision < 0 {
            return Err(rpc_errors::COMPACTED.into());
        }
        let start = if request.key.is_empty() { Bytes::from_static(b"\0") } else { request.key };
        let range = KeyRange { start, end: request.range_end };
        let identity = self.permitted(&range)?;
        let KeyRange { start, end } = range;
        if !end.is_empty() && end != b"\0"[..] && start >= end {
            return Err(rpc_errors::EMPTY_RANGE.into());
        }
        if self.sources.watches() + self.compacted.len() >= self.context.options.max_watches_per_stream {
            return Err(rpc_errors::TOO_MANY_REQUESTS.into());
        }
        let id = self.choose_id(request.watch_id)?;
        let filtered = |filter: FilterType| request.filters.contains(&filter.into());
        let spec = WatchSpec {
            range: KeyRange { start, end },
            start_revision: request.start_revision,
            no_put: filtered(FilterType::Noput),
            no_delete: filtered(FilterType::Nodelete),
            prev_kv: request.prev_kv,
        };
        let watch = Watch { id, identity, fragment: request.fragment, progress_notify: request.progress_notify };
        let delivered = self.sources.add(watch, spec, self.context.node.reader(), &self.ready);
        // Clients resume after this revision, so it must not be later than the start of the watch.
        let revision = if request.start_revision == 0 { delivered } else { self.revision() };
        self.context.metrics.counters().watchers.fetch_add(1, Relaxed);
        if request.progress_notify && self.progress_clock.is_none() {
            self.progress_clock = Some(Box::pin(tokio::time::sleep(self.progress_interval())));
        }
        Ok((id, revision))
    }

    /// Checks the permission of the caller for the range.
    fn permitted(&self, range: &KeyRange) -> Result<WatchIdentity, String> {
        let auth_info = self.context.identify_now(&self.caller).map_err(|status| go_error(&status))?;
        let checked = self.context.node.reader().auth().check_read(&auth_info, range);
        checked.map_err(|refusal| go_error(&rpc_errors::from_auth(refusal)))?;
        Ok(self.context.identity(self.caller.clone()))
    }

    /// Cancels watches without permission, if the auth state has changed since the last check.
    fn check_auth(&mut self) {
        let stamp = self.context.node.reader().auth_stamp();
        if stamp == self.auth {
            return;
        }
        self.auth = stamp;
        let check = |(source, watch): (&Source, &Watch)| {
            let refused = watch.identity.check_read(&self.context, &source.watcher.spec().range).err()?;
            Some((watch.id, go_error(&refused)))
        };
        let watches = self.sources.iter().flat_map(|source| source.watches.iter().map(move |watch| (source, watch)));
        let refused: Vec<_> = watches.filter_map(check).collect();
        for (id, cancel_reason) in refused {
            self.remove(id);
            self.push_response(self.revision(), id, canceled(cancel_reason));
        }
    }

    fn choose_id(&mut self, asked: i64) -> Result<i64, Cow<'static, str>> {
        if asked != 0 {
            return if self.is_taken(asked) { Err(rpc_errors::DUPLICATE_WATCH.into()) } else { Ok(asked) };
        }
        while self.is_taken(self.next_id) {
            self.next_id = self.next_id.wrapping_add(1);
        }
        let id = self.next_id;
        self.next_id = self.next_id.wrapping_add(1);
        Ok(id)
    }

    fn is_taken(&self, id: i64) -> bool {
        self.sources.has(id) || self.compacted.contains(&id)
    }

    fn remove(&mut self, id: i64) -> bool {
        let Some(behind) = self.sources.remove(id) else { return false };
        let counters = self.context.metrics.counters();
        counters.watchers.fetch_sub(1, Relaxed);
        counters.slow_watchers.fetch_sub(behind.into(), Relaxed);
        true
    }

    /// The interval plus up to 10 %, so that streams that started together send at different times.
    fn progress_interval(&self) -> Duration {
        let interval = self.context.options.progress_notify_interval;
        interval + interval.mul_f64(rand::random_range(0.0..0.1))
    }

    /// Sends progress notifications to idle watches that requested them.
    fn send_progress(&mut self) {
        let mut quiet = Vec::new();
        for source in self.sources.iter_mut() {
            let delivered = source.watcher.progress();
            // A watch that starts at a later revision has no progress: the client would resume too early.
            if !source.sent && source.watcher.spec().start_revision <= delivered {
                let notified = source.watches.iter().filter(|watch| watch.progress_notify);
                quiet.extend(notified.map(|watch| (watch.id, delivered)));
            }
            source.sent = false;
        }
        for (id, delivered) in quiet {
            self.push_response(delivered, id, WatchResponse::default());
        }
    }

    /// Polls a source that was woken, and again if it had events. Most sources then have no more events and need no
    /// second turn.
    fn poll_source(&mut self, number: u64) {
        // The watches of this source may have been cancelled.
        let Some(source) = self.sources.get_mut(number) else { return };
        source.wake_handle.clear_queued();
        let behind = self.poll_once(number) && (self.out.is_full() || self.poll_once(number));
        let Some(source) = self.sources.get_mut(number) else { return };
        if behind {
            // The source may have more events. Other sources come first.
            source.wake_handle.enqueue();
        }
        if source.behind != behind {
            source.behind = behind;
            let slow = &self.context.metrics.counters().slow_watchers;
            let watches = source.watches.len() as u64;
            if behind {
                slow.fetch_add(watches, Relaxed)
            } else {
                slow.fetch_sub(watches, Relaxed)
            };
        }
    }

    /// Polls a source once; returns whether it had events.
    fn poll_once(&mut self, number: u64) -> bool {
        let Some(source) = self.sources.get_mut(number) else { return false };
        let mut task = Task::from_waker(&source.waker);
        match source.watcher.poll(&mut task, source.size.max_events()) {
            WatchPoll::Events { events, revision } => {
                // Permissions that were revoked before these events are checked now.
                if self.context.node.reader().auth_stamp() != self.auth {
                    self.check_auth();
                }
                self.send_events(number, revision, &events);
                return true;
            }
            WatchPoll::Idle { .. } => {}
            WatchPoll::Compacted { compact_revision } => {
                for id in self.remove_all(number) {
                    self.compacted.insert(id);
                    let canceled = WatchResponse { canceled: true, compact_revision, ..Default::default() };
                    // etcd sets no revision here.
                    self.push_response(0, id, canceled);
                }
            }
            WatchPoll::Failed(error) => {
                tracing::error!("a watch has failed: {error}");
                for id in self.remove_all(number) {
                    self.push_response(self.revision(), id, canceled(error.to_string()));
                }
            }
        }
        false
    }

    /// Cancels all watches of a source and returns their ids.
    fn remove_all(&mut self, number: u64) -> Vec<i64> {
        let watches = self.sources.get_mut(number).map_or(&[][..], |source| &source.watches);
        let ids: Vec<i64> = watches.iter().map(|watch| watch.id).collect();
        ids.iter().for_each(|id| _ = self.remove(*id));
        ids
    }

    /// Sends events to all watches of a source.
    fn send_events(&mut self, number: u64, revision: i64, events: &Events) {
        let Some(source) = self.sources.get_mut(number) else { return };
        source.size.update(events);
        source.sent = true;
        let count = events.len() * source.watches.len();
        self.context.metrics.counters().events.fetch_add(count as u64, Relaxed);
        // Compacted values are never sent, even if they still exist.
        let prev_kv = source.watcher.spec().prev_kv;
        let previous_after = prev_kv.then(|| self.context.node.reader().compacted_revision());
        let most = self.context.options.max_message_bytes();
        let header = WatchResponse { header: self.context.header(revision), ..Default::default() }.encode_to_vec();
        let out = &mut self.out;
        let push = |events: &Encoded| {
            source.watches.iter().try_for_each(|watch| {
                if !watch.fragment {
                    return out.push_events(&header, watch.id, false, &events.bytes);
                }
                // Messages above the size limit are split. All parts except the last announce that more follow.
                let mut parts = answers::parts(events, most).peekable();
                while let Some(part) = parts.next() {
                    out.push_events(&header, watch.id, parts.peek().is_some(), &part)?;
                }
                Ok(())
            })
        };
        let pushed = events.encoded(previous_after, |events| answers::encode(events, previous_after), push);
        self.too_large = pushed.err().or(self.too_large.take());
    }

    /// Answers a progress request if all watches have reached its revision.
    fn check_progress(&mut self) {
        self.polls = 0;
        let Some(wanted) = self.progress_wanted else { return };
        if self.sources.watches() == 0 {
            // A stream without watches has no progress; like etcd, it sends no response.
            self.progress_wanted = None;
            return;
        }
        let mut reached = self.revision();
        if self.sources.iter().any(|source| source.watcher.spec().start_revision > reached) {
            // A progress notification would mislead this watch; like etcd, the stream sends none.
            self.progress_wanted = None;
            return;
        }
        for source in self.sources.iter() {
            let delivered = source.watcher.progress();
            if delivered < wanted {
                source.wake_handle.enqueue();
            }
            reached = reached.min(delivered);
        }
        if reached >= wanted {
            self.progress_wanted = None;
            self.push_response(reached, NO_WATCH, WatchResponse::default());
        }
    }

    /// Handles requests; an error ends the stream.
    fn poll_requests(&mut self, task: &mut Task<'_>) -> Result<(), Status> {
        for _ in 0..REQUESTS {
            let Some(requests) = &mut self.requests else { return Ok(()) };
            match Pin::new(requests).poll_next(task) {
                Poll::Ready(Some(Ok(request))) => self.handle_request(request),
                Poll::Ready(Some(Err(status))) => return Err(rpc_errors::from_decoding(status)),
                Poll::Ready(None) => self.requests = None,
                Poll::Pending => return Ok(()),
            }
        }
        // More requests may be available after these responses are sent.
        task.waker().wake_by_ref();
        Ok(())
    }

    fn poll_clock(&mut self, task: &mut Task<'_>) {
        if self.progress_clock.as_mut().is_none_or(|clock| clock.as_mut().poll(task).is_pending()) {
            return;
        }
        let next = Instant::now() + self.progress_interval();
        if let Some(clock) = &mut self.progress_clock {
            clock.as_mut().reset(next);
            // A timer that was not polled after its reset wakes no task.
            if clock.as_mut().poll(task).is_ready() {
                task.waker().wake_by_ref();
            }
        }
        self.send_progress();
    }

    /// Registers for changes of users and roles, and checks permissions.
    fn watch_auth_changes(&mut self, waker: &Waker) {
        if self.listening.as_ref().is_none_or(|known| !known.will_wake(waker)) {
            self.listener.register(waker);
            self.listening = Some(waker.clone());
        }
        self.check_auth();
    }

    /// Handles everything but events.
    ///
    /// # Errors
    /// The status of the stream.
    fn poll_control(&mut self, task: &mut Task<'_>) -> Result<(), Status> {
        if self.stopping.as_mut().poll(task).is_ready() {
            return Err(Status::unavailable(rpc_errors::STOPPED));
        }
        if self.lost.as_mut().poll(task).is_ready() {
            return Err(Status::unavailable(rpc_errors::NO_LEADER));
        }
        self.poll_requests(task)?;
        self.poll_clock(task);
        Ok(())
    }

    /// Works until there is enough to send or nothing left to do.
    ///
    /// # Errors
    /// The status of the stream.
    fn poll_work(&mut self, task: &mut Task<'_>) -> Result<(), Status> {
        if let Some(waker) = self.control.take() {
            self.poll_control(&mut Task::from_waker(&waker))?;
        }
        for _ in 0..POLLS {
            if let Some(TooLarge(length)) = self.too_large.take() {
                let text = format!("trying to send message larger than max ({length} vs. {})", i32::MAX);
                return Err(Status::resource_exhausted(text));
            }
            if self.out.is_full() {
                return Ok(());
            }
            match self.ready.pop() {
                Some(source) => {
                    self.poll_source(source);
                    self.polls += 1;
                    // Progress is also checked while sources always have events.
                    if self.polls > self.sources.iter().len() {
                        self.check_progress();
                    }
                }
                None => {
                    self.check_progress();
                    if self.progress_wanted.is_none() {
                        return Ok(());
                    }
                }
            }
        }
        task.waker().wake_by_ref();
        Ok(())
    }
}

impl http_body::Body for WatchSession {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Task<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if this.out.is_empty() && this.end.is_none() && !this.ended {
            this.ready.register(task.waker());
            this.watch_auth_changes(task.waker());
            this.end = this.poll_work(task).err();
        }
        if let Some(piece) = this.out.take() {
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        if this.ended {
            return Poll::Ready(None);
        }
        let Some(end) = this.end.take() else { return Poll::Pending };
        this.ended = true;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(end.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }
}

impl Drop for WatchSession {
    fn drop(&mut self) {
        let counters = self.context.metrics.counters();
        counters.watch_streams.fetch_sub(1, Relaxed);
        counters.watchers.fetch_sub(self.sources.watches() as u64, Relaxed);
        let behind: usize = self.sources.iter().filter(|source| source.behind).map(|source| source.watches.len()).sum();
        counters.slow_watchers.fetch_sub(behind as u64, Relaxed);
    }
}

/// Formats a status like Go's gRPC library. etcd includes this text in watch responses, and clients match on it.
fn go_error(status: &Status) -> String {
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}

fn canceled(cancel_reason: String) -> WatchResponse {
    WatchResponse { canceled: true, cancel_reason, ..Default::default() }
}

//! Large range responses. They are encoded, and usually also read, while they are sent. Values are not copied twice,
//! and the memory for slow clients is bounded.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use crossbeam_queue::ArrayQueue;
use http_body::Frame;
use kelson_engine::Listing;
use kelson_wire::pb::etcdserverpb::{RangeResponse, ResponseHeader};
use kelson_wire::pb::mvccpb::KeyValue;
use prost::Message;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tonic::Status;

use super::range_entry;
use crate::cpu_scheduling::yield_core;
use crate::grpc::body::{PREFIX_LEN, put_prefix};
use crate::grpc::encoded_body::ok_trailers;
use crate::grpc::send_budget::{SendBudget, SendPermit};
use crate::rpc_errors;

/// Minimum size of keys and values in a large response, in bytes.
pub(crate) const LARGE: usize = 1 << 20;
/// Number of bytes that are encoded at once.
const CHUNK: usize = 256 << 10;
/// Maximum number of buffers that one response keeps for reuse.
const MAX_SPARE_BUFFERS: usize = 4;
/// Number of response bytes per unit of the send budget.
pub(crate) const SEND_UNIT: usize = 1 << 10;
/// Maximum message size in Go's gRPC library, in bytes.
const MOST: usize = i32::MAX as usize;

/// Field number of `kvs` in [`RangeResponse`].
const KVS: u32 = 2;

/// Result of a range request.
pub(crate) enum RangeResult {
    Small(RangeResponse),
    Streamed(StreamedRange),
}

/// Body of a large range response.
pub(crate) struct StreamedRange {
    /// Encoded response header. The keys follow, then `back`.
    front: Bytes,
    kvs: EntrySource,
    back: Bytes,
    /// Held until the trailers are sent. Data that was read and not sent never exceeds it.
    permit: Option<Arc<SendPermit>>,
}

/// Keys and values of a large response.
enum EntrySource {
    /// Entries that are in memory and not yet encoded.
    Loaded(VecDeque<KeyValue>),
    /// Entries that another thread reads and encodes.
    Streamed {
        pieces: UnboundedReceiver<Result<Bytes, Status>>,
        /// Missing bytes.
        left: usize,
    },
}

impl StreamedRange {
    /// Creates a response that is read while it is sent. Returns it with the function that reads the entries.
    ///
    /// # Errors
    /// Those of [`StreamedRange::of`].
    pub(crate) async fn read(
        listing: Listing,
        header: Option<ResponseHeader>,
        send_budget: &SendBudget,
    ) -> Result<(Self, impl FnOnce() -> bool + Send + 'static), Status> {
        let rest = RangeResponse { header, more: listing.more, count: listing.count, kvs: Vec::new() };
        let (sender, pieces) = unbounded_channel();
        let kvs = EntrySource::Streamed { pieces, left: listing.size };
        let large = Self::new(rest, kvs, listing.size, send_budget).await?;
        Ok((large, move || encode(&listing, &sender)))
    }

    /// `bytes`: encoded size of the entries.
    async fn new(
        mut rest: RangeResponse,
        kvs: EntrySource,
        bytes: usize,
        send_budget: &SendBudget,
    ) -> Result<Self, Status> {
        let head = RangeResponse { header: rest.header.take(), ..Default::default() };
        let back = rest.encode_to_vec();
        let length = head.encoded_len() + bytes + back.len();
        if length > MOST {
            let text = format!("trying to send message larger than max ({length} vs. {MOST})");
            return Err(Status::resource_exhausted(text));
        }
        let mut front = BytesMut::with_capacity(PREFIX_LEN + head.encoded_len());
        put_prefix(&mut front, length);
        front.extend_from_slice(&head.encode_to_vec());
        let permit = match kvs {
            EntrySource::Loaded(_) => send_budget.acquire_for_buffered(length / SEND_UNIT).await?,
            EntrySource::Streamed { .. } => send_budget.acquire(length / SEND_UNIT).await?,
        };
        Ok(Self { front: front.freeze(), kvs, back: back.into(), permit: Some(permit) })
    }

    /// The send permit, until the response is sent.
    pub(crate) fn permit(&self) -> Option<&Arc<SendPermit>> {
        self.permit.as_ref()
    }

    /// Selects the form of a response that was read completely.
    ///
    /// # Errors
    /// `etcdserver: too many requests` if the send budget is exhausted, and gRPC's error for messages above 2 GiB.
    pub(crate) async fn of(mut answer: RangeResponse, send_budget: &SendBudget) -> Result<RangeResult, Status> {
        let bytes: usize = answer.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        if bytes < LARGE {
            return Ok(RangeResult::Small(answer));
        }
        let kvs = std::mem::take(&mut answer.kvs);
        let bytes = kvs.iter().map(|kv| prost::encoding::message::encoded_len(KVS, kv)).sum();
        Self::new(answer, EntrySource::Loaded(kvs.into()), bytes, send_budget).await.map(RangeResult::Streamed)
    }
}

/// Reads and encodes the entries until the client disconnects. Returns whether all could be read.
fn encode(listing: &Listing, pieces: &UnboundedSender<Result<Bytes, Status>>) -> bool {
    let spares = Arc::new(ArrayQueue::new(MAX_SPARE_BUFFERS));
    let mut piece = ReusedBuffer::new(&spares);
    let read = listing.read(&mut |head, value| {
        range_entry::encode(KVS, head, value, &mut piece.bytes);
        if piece.bytes.len() < CHUNK {
            return true;
        }
        yield_core();
        let full = std::mem::replace(&mut piece, ReusedBuffer::new(&spares));
        pieces.send(Ok(Bytes::from_owner(full))).is_ok()
    });
    let done = read.is_ok();
    // The client may have disconnected.
    let _ = match read {
        Ok(()) => pieces.send(Ok(Bytes::from_owner(piece))),
        Err(error) => pieces.send(Err(rpc_errors::from_engine(&error))),
    };
    done
}

/// A buffer that is reused after it was sent: allocating new memory costs more than filling it.
struct ReusedBuffer {
    bytes: Vec<u8>,
    spares: Arc<ArrayQueue<Vec<u8>>>,
}

impl ReusedBuffer {
    fn new(spares: &Arc<ArrayQueue<Vec<u8>>>) -> Self {
        let bytes = spares.pop().unwrap_or_else(|| Vec::with_capacity(CHUNK + (CHUNK >> 2)));
        Self { bytes, spares: spares.clone() }
    }
}

impl AsRef<[u8]> for ReusedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for ReusedBuffer {
    fn drop(&mut self) {
        self.bytes.clear();
        // If the queue is full, the buffer is freed.
        let _ = self.spares.push(std::mem::take(&mut self.bytes));
    }
}

/// Error for fewer entries than announced.
fn cut_off() -> Status {
    Status::internal("the answer could not be read to its end")
}

impl http_body::Body for StreamedRange {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if let Some(permit) = &this.permit {
            permit.count_piece();
        }
        if !this.front.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut this.front)))));
        }
        match &mut this.kvs {
            EntrySource::Loaded(kvs) if kvs.is_empty() => {}
            EntrySource::Loaded(kvs) => {
                let mut chunk = BytesMut::with_capacity(CHUNK + (CHUNK >> 2));
                while chunk.len() < CHUNK
                    && let Some(kv) = kvs.pop_front()
                {
                    prost::encoding::message::encode(KVS, &kv, &mut chunk);
                }
                return Poll::Ready(Some(Ok(Frame::data(chunk.freeze()))));
            }
            EntrySource::Streamed { left: 0, .. } => {}
            EntrySource::Streamed { pieces, left } => {
                let piece = ready!(pieces.poll_recv(task)).unwrap_or_else(|| Err(cut_off()));
                let fits = piece.and_then(|piece| {
                    *left = left.checked_sub(piece.len()).filter(|_| !piece.is_empty()).ok_or_else(cut_off)?;
                    Ok(Frame::data(piece))
                });
                return Poll::Ready(Some(fits));
            }
        }
        if !this.back.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut this.back)))));
        }
        let end = this.permit.take().map(|_| Ok(Frame::trailers(ok_trailers())));
        Poll::Ready(end)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use kelson_engine::backend::{Backend, Batch, Space};
    use kelson_engine::command::{Command, KeyRange, Put};
    use kelson_engine::{Applied, Engine, EngineOptions, MemoryBackend, Revision};
    use kelson_wire::pb::etcdserverpb::ResponseHeader;
    use std::time::Duration;

    use super::*;

    fn answer(count: usize, size: usize) -> RangeResponse {
        let kv = |i: usize| KeyValue {
            key: format!("k{i}").into(),
            value: vec![b'x'; size].into(),
            mod_revision: i as i64,
            ..Default::default()
        };
        RangeResponse {
            header: Some(ResponseHeader { revision: 7, ..Default::default() }),
            kvs: (0..count).map(kv).collect(),
            more: true,
            count: 99,
        }
    }

    fn send_budget(bytes: usize) -> SendBudget {
        SendBudget::new(bytes / SEND_UNIT, Duration::MAX, Duration::MAX)
    }

    async fn large(answer: RangeResponse, send_budget: &SendBudget) -> StreamedRange {
        match StreamedRange::of(answer, send_budget).await {
            Ok(RangeResult::Streamed(large)) => large,
            _ => panic!("it is large"),
        }
    }

    /// Reads a body. Returns the size of its largest piece, and the message.
    async fn read_body(mut body: StreamedRange) -> Result<(usize, RangeResponse), Status> {
        let mut sent = BytesMut::new();
        let mut largest = 0;
        let mut ended = false;
        while let Some(frame) = body.frame().await {
            assert!(!ended);
            match frame?.into_data() {
                Ok(data) => {
                    largest = largest.max(data.len());
                    sent.extend_from_slice(&data);
                }
                Err(trailers) => {
                    assert_eq!(trailers.into_trailers().unwrap()["grpc-status"], "0");
                    ended = true;
                }
            }
        }
        assert!(ended);
        assert_eq!(sent[..PREFIX_LEN], [&[0][..], &(sent.len() as u32 - 5).to_be_bytes()].concat());
        Ok((largest, RangeResponse::decode(&sent[PREFIX_LEN..]).unwrap()))
    }

    /// A listing of a store with `count` keys, and the expected response.
    fn listing(backend: &Arc<MemoryBackend>, count: usize, size: usize) -> (Listing, RangeResponse) {
        let options = EngineOptions { cache_bytes: 0, ..EngineOptions::default() };
        let mut engine = Engine::open_with(backend.clone(), options).unwrap();
        let mut whole = RangeResponse { header: answer(0, 0).header, count: count as i64, ..Default::default() };
        for i in 0..count {
            let key = Bytes::from(format!("k{i:05}"));
            let value = Bytes::from(vec![i as u8; size + i % 3]);
            let put = Put { key: key.clone(), value: value.clone(), ..Default::default() };
            let applied = Applied { term: 1, node: 1, index: i as u64 + 1 };
            engine.apply(applied, &[Command::Put(put)], &[]).unwrap();
            let create_revision = i as i64 + 2;
            let mod_revision = i as i64 + 2;
            whole.kvs.push(KeyValue { key, value, create_revision, mod_revision, version: 1, lease: 0 });
        }
        let range = KeyRange { start: "k".into(), end: "l".into() };
        let request = kelson_engine::RangeRequest::whole(range, 0);
        (engine.reader().listing(&request, 0, &super::range_entry::length).unwrap().unwrap(), whole)
    }

    #[tokio::test]
    async fn a_range_read_while_it_is_sent_is_complete() {
        let send_budget = send_budget(1 << 30);
        for (count, size) in [(1, 2 << 20), (3000, 1000), (20, 100_000), (10, 0), (256, 1000)] {
            let (listing, whole) = listing(&Arc::default(), count, size);
            let (body, read) = StreamedRange::read(listing, whole.header, &send_budget).await.unwrap();
            let reading = tokio::task::spawn_blocking(read);
            let (largest, sent) = read_body(body).await.unwrap();
            assert!(largest <= CHUNK + size + 64, "pieces of {largest} bytes");
            assert_eq!(sent, whole);
            assert!(reading.await.unwrap());
        }
    }

    #[tokio::test]
    async fn an_incomplete_read_ends_with_an_error() {
        let send_budget = send_budget(1 << 30);
        let backend = Arc::<MemoryBackend>::default();
        let (listing, whole) = listing(&backend, 1000, 1000);
        let mut batch = Batch::default();
        batch.delete(Space::Revisions, &Revision { main: 900, sub: 0 }.to_bytes());
        backend.write(batch).unwrap();
        let (body, read) = StreamedRange::read(listing, whole.header, &send_budget).await.unwrap();
        assert!(!read());
        let error = read_body(body).await.err().unwrap();
        assert_eq!(error.code(), tonic::Code::DataLoss, "{error}");
        // A listing that is never read must not look complete.
        let (listing, whole) = self::listing(&Arc::default(), 1000, 1000);
        let (body, read) = StreamedRange::read(listing, whole.header, &send_budget).await.unwrap();
        drop(read);
        assert_eq!(read_body(body).await.err().unwrap().message(), cut_off().message());
    }

    #[tokio::test]
    async fn a_range_sent_in_pieces_is_complete() {
        let send_budget = send_budget(1 << 30);
        for (count, size) in [(1, 2 << 20), (3000, 1000), (20, 100_000)] {
            let whole = answer(count, size);
            let (largest, sent) = read_body(large(whole.clone(), &send_budget).await).await.unwrap();
            assert!(largest <= CHUNK + size + 64, "pieces of {largest} bytes");
            assert_eq!(sent, whole);
        }
        assert!(
            matches!(StreamedRange::of(answer(10, 10), &send_budget).await, Ok(RangeResult::Small(_))),
            "small ones are sent at once"
        );
    }

    #[tokio::test]
    async fn large_responses_wait_for_earlier_ones() {
        let send_budget = Arc::new(send_budget(3 << 20));
        let first = large(answer(2, 1 << 20), &send_budget).await;
        let second = tokio::spawn({
            let send_budget = send_budget.clone();
            async move { large(answer(2, 1 << 20), &send_budget).await.permit.is_some() }
        });
        // The other task had enough turns to complete.
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert!(!second.is_finished());
        drop(first);
        assert!(second.await.unwrap());
    }
}

//! A connection with its streams.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};

use super::frame::{CANCEL, Frame, FrameEncoder, FrameReader, REFUSED};
use super::headers::Headers;
use crate::proxy::ByteStream;

/// Maximum number of open streams of a connection. Further ones are refused.
const MAX_STREAMS: usize = 512;
/// Maximum number of received chunks per stream that wait for their reader. Then the connection stops reading.
const RECEIVED_CHUNKS: usize = 8;
/// Maximum number of frames that wait to be written. Then writers wait.
const QUEUED_FRAMES: usize = 32;
/// Maximum size of a sent data frame in bytes.
const MAX_FRAME: usize = 32 << 10;
/// Maximum duration until the other side accepts a new stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// Duration for which received data is still read after the last frame was sent. A connection that is closed with
/// unread data is reset, and the other side may lose what was sent.
const LINGER: Duration = Duration::from_secs(2);

/// The stream or the connection is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stream is closed")]
pub struct Closed;

/// A stream as the connection knows it.
struct Entry {
    /// Absent after the last frame of the other side.
    data: Option<mpsc::Sender<Bytes>>,
    /// Notified when the other side accepts the stream.
    reply: Option<oneshot::Sender<()>>,
}

type Streams = Arc<Mutex<HashMap<u32, Entry>>>;

/// A connection. It is closed when this handle and all streams are dropped.
#[derive(Clone)]
pub struct Session {
    frames: mpsc::Sender<Frame>,
    streams: Streams,
    next: Arc<AtomicU32>,
}

impl Session {
    /// Starts a connection as its client.
    pub fn client<IO: AsyncRead + AsyncWrite + Send + 'static>(io: IO) -> Session {
        // A client gets no streams that it did not open.
        Session::start(Box::new(Box::pin(io)), 1).0
    }

    /// Starts a connection as its server. The receiver yields the client's streams.
    pub fn server<IO: AsyncRead + AsyncWrite + Send + 'static>(io: IO) -> (Session, mpsc::Receiver<Stream>) {
        Session::start(Box::new(Box::pin(io)), 2)
    }

    fn start(io: Box<dyn ByteStream>, first: u32) -> (Session, mpsc::Receiver<Stream>) {
        let (frames, queue) = mpsc::channel(QUEUED_FRAMES);
        let (accepted, incoming) = mpsc::channel(RECEIVED_CHUNKS);
        let streams = Streams::default();
        let receiver = Receiver { streams: streams.clone(), frames: frames.downgrade(), accepted };
        tokio::spawn(async move {
            let (input, output) = tokio::io::split(io);
            let streams = receiver.streams.clone();
            let receive = receiver.run(FrameReader::new(BufReader::new(input)));
            tokio::pin!(receive);
            let ended = tokio::select! {
                ended = &mut receive => ended,
                sent = send(output, queue) => {
                    let _ = tokio::time::timeout(LINGER, receive).await;
                    sent
                }
            };
            if let Err(error) = ended {
                tracing::debug!(%error, "a SPDY connection ended early");
            }
            streams.lock().clear();
        });
        (Session { frames, streams, next: Arc::new(AtomicU32::new(first)) }, incoming)
    }

    /// Opens a stream and waits until the other side accepts it.
    ///
    /// # Errors
    /// The stream is refused, the connection is closed, or no response comes within 30 seconds.
    pub async fn open(&self, headers: &[(&str, &str)]) -> Result<Stream, Closed> {
        let id = self.next.fetch_add(2, Ordering::Relaxed);
        let headers: Headers =
            headers.iter().map(|(name, value)| ((*name).to_string(), (*value).to_string())).collect();
        let (data, received) = mpsc::channel(RECEIVED_CHUNKS);
        let (reply, accepted) = oneshot::channel();
        self.streams.lock().insert(id, Entry { data: Some(data), reply: Some(reply) });
        let open = Frame::Open { stream: id, headers: headers.clone(), is_last: false };
        self.frames.send(open).await.map_err(|_| Closed)?;
        match tokio::time::timeout(OPEN_TIMEOUT, accepted).await {
            Ok(Ok(())) => Ok(Stream::new(id, headers, received, self.frames.clone())),
            _ => {
                self.streams.lock().remove(&id);
                Err(Closed)
            }
        }
    }

    /// Waits until the other side has closed the connection.
    pub async fn closed(&self) {
        self.frames.closed().await;
    }
}

/// Writes frames until all senders are dropped.
async fn send<W: AsyncWrite + Unpin>(mut output: W, mut queue: mpsc::Receiver<Frame>) -> io::Result<()> {
    let mut encoder = FrameEncoder::default();
    while let Some(frame) = queue.recv().await {
        let (head, data) = encoder.encode(frame)?;
        output.write_all(&head).await?;
        output.write_all(&data).await?;
        if queue.is_empty() {
            output.flush().await?;
        }
    }
    let (bytes, _) = encoder.encode(Frame::GoAway { last: 0 })?;
    output.write_all(&bytes).await?;
    output.shutdown().await
}

/// The receiving side of a connection.
struct Receiver {
    streams: Streams,
    /// Weak: the connection ends when all other senders are dropped.
    frames: mpsc::WeakSender<Frame>,
    accepted: mpsc::Sender<Stream>,
}

impl Receiver {
    async fn run<R: AsyncRead + Unpin>(self, mut input: FrameReader<R>) -> io::Result<()> {
        while let Some(frame) = input.next().await? {
            match frame {
                Frame::Open { stream, headers, is_last } => self.accept(stream, headers, is_last).await,
                Frame::Reply { stream, is_last } => {
                    let reply = self.streams.lock().get_mut(&stream).and_then(|entry| entry.reply.take());
                    if let Some(reply) = reply {
                        let _ = reply.send(());
                    }
                    self.finish(stream, is_last);
                }
                Frame::Data { stream, data, is_last } => {
                    let target = self.streams.lock().get(&stream).and_then(|entry| entry.data.clone());
                    if let Some(target) = target.filter(|_| !data.is_empty()) {
                        // Fails if the reader is dropped: then the data has no use.
                        let _ = target.send(data).await;
                    }
                    self.finish(stream, is_last);
                }
                Frame::Reset { stream, .. } => self.finish(stream, true),
                Frame::Ping(id) => self.send(Frame::Ping(id)).await,
                // The other side closes the connection when all streams are done.
                Frame::GoAway { .. } => {}
            }
        }
        Ok(())
    }

    async fn send(&self, frame: Frame) {
        if let Some(frames) = self.frames.upgrade() {
            let _ = frames.send(frame).await;
        }
    }

    fn finish(&self, stream: u32, is_last: bool) {
        if is_last {
            self.streams.lock().remove(&stream);
        }
    }

    async fn accept(&self, id: u32, headers: Headers, is_last: bool) {
        let Some(frames) = self.frames.upgrade() else { return };
        let (data, received) = mpsc::channel(RECEIVED_CHUNKS);
        let is_refused = {
            let mut streams = self.streams.lock();
            let is_refused = streams.len() >= MAX_STREAMS || streams.contains_key(&id) || self.accepted.is_closed();
            if !is_refused && !is_last {
                streams.insert(id, Entry { data: Some(data), reply: None });
            }
            is_refused
        };
        if is_refused {
            let _ = frames.send(Frame::Reset { stream: id, status: REFUSED }).await;
            return;
        }
        // Data before the reply would be ignored.
        let _ = frames.send(Frame::Reply { stream: id, is_last: false }).await;
        let _ = self.accepted.send(Stream::new(id, headers, received, frames)).await;
    }
}

/// An open stream.
pub struct Stream {
    headers: Headers,
    pub reader: StreamReader,
    pub writer: StreamWriter,
}

impl Stream {
    fn new(id: u32, headers: Headers, received: mpsc::Receiver<Bytes>, frames: mpsc::Sender<Frame>) -> Stream {
        Stream { headers, reader: StreamReader(received), writer: StreamWriter { id, frames, is_finished: false } }
    }

    /// A header with which the stream was opened; empty if it is absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers.iter().find(|(other, _)| other == name).map_or("", |(_, value)| value)
    }
}

/// The receiving side of a stream.
pub struct StreamReader(mpsc::Receiver<Bytes>);

impl StreamReader {
    /// The next data; `None` at the end of the stream or of the connection.
    pub async fn next(&mut self) -> Option<Bytes> {
        self.0.recv().await
    }

    /// Everything up to the end, at most `limit` bytes.
    pub async fn read_all(&mut self, limit: usize) -> Vec<u8> {
        let mut all = Vec::new();
        while let Some(data) = self.next().await {
            let free = limit - all.len();
            all.extend_from_slice(&data[..data.len().min(free)]);
        }
        all
    }
}

/// The sending side of a stream. It is reset if it is dropped before [`StreamWriter::finish`].
pub struct StreamWriter {
    id: u32,
    frames: mpsc::Sender<Frame>,
    is_finished: bool,
}

impl StreamWriter {
    /// Sends data. Waits while the connection is busy.
    ///
    /// # Errors
    /// The connection is closed.
    pub async fn write(&self, mut data: Bytes) -> Result<(), Closed> {
        while !data.is_empty() {
            let chunk = data.split_to(data.len().min(MAX_FRAME));
            let frame = Frame::Data { stream: self.id, data: chunk, is_last: false };
            self.frames.send(frame).await.map_err(|_| Closed)?;
        }
        Ok(())
    }

    /// Ends this direction of the stream.
    pub async fn finish(mut self) {
        self.is_finished = true;
        let _ = self.frames.send(Frame::Data { stream: self.id, data: Bytes::new(), is_last: true }).await;
    }
}

impl Drop for StreamWriter {
    fn drop(&mut self) {
        if !self.is_finished {
            // If the queue is full, the end of the connection resets the stream.
            let _ = self.frames.try_send(Frame::Reset { stream: self.id, status: CANCEL });
        }
    }
}

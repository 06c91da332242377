//! The Snapshot method: the file in chunks, then its SHA-256, as in etcd.
//!
//! The store is pinned only while the file is written. A slow client keeps only the file. Compressed data can be far
//! larger than the disk, and is then sent without a file.

use std::io::{self, BufReader, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream;
use kelson_raft::Node;
use kelson_wire::pb::etcdserverpb::SnapshotResponse;
use parking_lot::Mutex;
use ring::digest::{Context, SHA256};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::save::{SaveError, fits, save, save_to_stream};
use crate::grpc::send_budget::{SendBudget, SendPermit};
use crate::options::ServerOptions;
use crate::rpc_errors;
use crate::version::CLUSTER_VERSION;

/// Size of one message, in bytes.
const CHUNK_BYTES: usize = 256 << 10;
/// Messages that are read ahead of the client.
const CHUNKS_AHEAD: usize = 4;

/// Response stream of the Snapshot method.
pub(crate) type Stream = Pin<Box<dyn futures_util::Stream<Item = Result<SnapshotResponse, Status>> + Send>>;

/// Sends snapshots, a bounded number at a time.
pub(crate) struct SnapshotSender {
    budget: SendBudget,
    /// Maximum time to write a snapshot.
    timeout: Duration,
}

impl SnapshotSender {
    pub(crate) fn new(options: &ServerOptions) -> Self {
        let budget = SendBudget::new(options.max_snapshots, options.unsent_patience, options.unsent_stall);
        Self { budget, timeout: options.snapshot_timeout }
    }

    /// Starts a snapshot after waiting for a free slot. Dropping the stream cancels it and removes the file.
    pub(crate) async fn begin(
        &self,
        node: &Node,
        shutdown: &CancellationToken,
    ) -> Result<(Stream, Arc<SendPermit>), Status> {
        let permit = self.budget.acquire(1).await?;
        let (pieces, receiver) = mpsc::channel(CHUNKS_AHEAD);
        let client = Client { pieces, shutdown: shutdown.clone(), until: Instant::now() + self.timeout };
        let sending = SnapshotTask { node: node.clone(), client, _permit: permit.clone() };
        tokio::task::spawn_blocking(move || sending.run());
        let next = |(mut receiver, permit): (mpsc::Receiver<_>, Arc<SendPermit>)| async {
            let piece = receiver.recv().await?;
            permit.count_piece();
            Some((piece, (receiver, permit)))
        };
        Ok((stream::unfold((receiver, permit.clone()), next).boxed(), permit))
    }
}

/// One snapshot on its own thread.
struct SnapshotTask {
    node: Node,
    client: Client,
    _permit: Arc<SendPermit>,
}

impl SnapshotTask {
    fn run(self) {
        let SnapshotTask { node, client, .. } = &self;
        // A node in memory has no data directory.
        let folder = node.data_dir().map_or_else(std::env::temp_dir, PathBuf::from);
        let sent = crate::panics::catch(|| client.send(node, fits(node.reader(), &folder).then_some(folder.as_path())));
        if let Err(status) | Ok(Err(status)) = sent
            && !client.pieces.is_closed()
        {
            tracing::warn!("a snapshot failed: {}", status.message());
            // The client may have disconnected.
            let _ = client.pieces.blocking_send(Err(status));
        }
    }
}

/// The receiver of a snapshot. Its methods block.
#[derive(Clone)]
struct Client {
    pieces: mpsc::Sender<Result<SnapshotResponse, Status>>,
    shutdown: CancellationToken,
    /// End of the time for which the store may be pinned.
    until: Instant,
}

impl Client {
    /// Sends a snapshot by way of a file in `folder`, or directly if there is none or the file does not fit.
    fn send(&self, node: &Node, folder: Option<&Path>) -> Result<(), Status> {
        let is_wanted = || !self.pieces.is_closed() && !self.shutdown.is_cancelled() && Instant::now() < self.until;
        let hash = Arc::new(Mutex::new(Context::new(&SHA256)));
        let chunks = |remaining, is_pinned| Chunks { client: self.clone(), remaining, is_pinned, hash: hash.clone() };
        match folder.map(|folder| save(node, folder, &is_wanted)) {
            Some(Ok((mut file, size))) => {
                let copied = file.rewind().and_then(|()| {
                    io::copy(&mut BufReader::with_capacity(CHUNK_BYTES, file.take(size)), &mut chunks(size, false))
                });
                let status = |error: io::Error| {
                    error.downcast::<Status>().unwrap_or_else(|error| Status::internal(format!("snapshot: {error}")))
                };
                copied.map_err(status)?;
            }
            None | Some(Err(SaveError::Full { .. })) => {
                let open = |size| Box::new(chunks(size, true)) as Box<dyn Write + Send + Sync>;
                let sent = save_to_stream(node.reader(), &node.members(), &is_wanted, &open);
                sent.map_err(|error| self.status(&error))?;
            }
            Some(Err(error)) => return Err(self.status(&error)),
        }
        let sum = hash.lock().clone().finish();
        self.piece(0, Bytes::copy_from_slice(sum.as_ref()), false)
    }

    fn piece(&self, remaining_bytes: u64, blob: Bytes, is_pinned: bool) -> Result<(), Status> {
        let piece = SnapshotResponse { header: None, remaining_bytes, blob, version: CLUSTER_VERSION.into() };
        let sent = Handle::current().block_on(async {
            // A timer panics if its runtime ends, so there is none unless it is needed.
            let too_late = async { tokio::time::sleep_until(self.until.into()).await };
            tokio::select! {
                biased;
                () = self.shutdown.cancelled() => false,
                () = too_late, if is_pinned => false,
                sent = self.pieces.send(Ok(piece)) => sent.is_ok(),
            }
        });
        if sent { Ok(()) } else { Err(self.status(&SaveError::GivenUp)) }
    }

    fn status(&self, error: &SaveError) -> Status {
        match error {
            SaveError::Engine(error) => rpc_errors::from_engine(error),
            SaveError::Full { .. } => Status::resource_exhausted(error.to_string()),
            SaveError::GivenUp if self.shutdown.is_cancelled() => Status::unavailable(rpc_errors::STOPPED),
            SaveError::GivenUp if Instant::now() >= self.until => {
                Status::deadline_exceeded("the snapshot took too long to write: the store may not be held for longer")
            }
            SaveError::GivenUp => Status::cancelled(error.to_string()),
            SaveError::Bolt(_) | SaveError::Folder { .. } | SaveError::Changed => Status::internal(error.to_string()),
        }
    }
}

/// Sends the bytes of the file as messages.
struct Chunks {
    client: Client,
    /// Bytes of the file that are not sent yet.
    remaining: u64,
    is_pinned: bool,
    hash: Arc<Mutex<Context>>,
}

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        let remaining = self.remaining.saturating_sub(chunk.len() as u64);
        self.client.piece(remaining, Bytes::copy_from_slice(chunk), self.is_pinned).map_err(io::Error::other)?;
        self.remaining = remaining;
        self.hash.lock().update(chunk);
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kelson_engine::{Command, command::Put};
    use kelson_raft::{Config, Data};

    use super::*;

    async fn node() -> Node {
        let node = Node::open(Config::new("test", Data::Memory)).await.unwrap();
        node.joined().await.unwrap();
        for number in 0..100_u8 {
            let put = Put { key: vec![number + 1].into(), value: vec![number; 23_000].into(), ..Put::default() };
            node.propose(Command::Put(put)).await.unwrap();
        }
        node
    }

    fn client(patience: Duration) -> (Client, mpsc::Receiver<Result<SnapshotResponse, Status>>) {
        let (pieces, receiver) = mpsc::channel(CHUNKS_AHEAD);
        (Client { pieces, shutdown: CancellationToken::new(), until: Instant::now() + patience }, receiver)
    }

    #[tokio::test]
    async fn a_snapshot_without_room_for_a_file_has_the_same_bytes() {
        let node = node().await;
        let mut snapshots = Vec::new();
        for folder in [Some(std::env::temp_dir()), None] {
            let (client, mut receiver) = client(Duration::from_secs(600));
            let node = node.clone();
            let sending = tokio::task::spawn_blocking(move || client.send(&node, folder.as_deref()));
            let (mut bytes, mut size) = (Vec::new(), None);
            while let Some(piece) = receiver.recv().await.transpose().unwrap() {
                bytes.extend(piece.blob);
                size.get_or_insert(bytes.len() + piece.remaining_bytes as usize);
            }
            sending.await.unwrap().unwrap();
            let (file, sum) = bytes.split_at(size.unwrap());
            assert!(file.len() > 2_300_000 && ring::digest::digest(&SHA256, file).as_ref() == sum);
            snapshots.push(bytes);
        }
        assert!(snapshots[0] == snapshots[1]);
        node.shutdown().await.unwrap();
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_pins_the_store_only_until_the_timeout() {
        let node = node().await;
        let (client, _unread) = client(Duration::from_millis(300));
        let own = node.clone();
        let sent = tokio::task::spawn_blocking(move || client.send(&own, None)).await.unwrap();
        assert_eq!(sent.unwrap_err().code(), tonic::Code::DeadlineExceeded);
        node.shutdown().await.unwrap();
    }
}

//! The Snapshot method: the file in chunks, then its SHA-256, as in etcd.
//!
//! The store is pinned only while the file is written. A slow client keeps only the file.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream;
use kelson_raft::Node;
use kelson_wire::pb::etcdserverpb::SnapshotResponse;
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::save::{SaveError, save};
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
        let sending = SnapshotTask {
            node: node.clone(),
            pieces,
            shutdown: shutdown.clone(),
            until: Instant::now() + self.timeout,
            _permit: permit.clone(),
        };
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
    pieces: mpsc::Sender<Result<SnapshotResponse, Status>>,
    shutdown: CancellationToken,
    until: Instant,
    _permit: Arc<SendPermit>,
}

impl SnapshotTask {
    fn run(self) {
        // A node in memory has no data directory.
        let folder = self.node.data_dir().map_or_else(std::env::temp_dir, PathBuf::from);
        let is_wanted = || !self.pieces.is_closed() && !self.shutdown.is_cancelled() && Instant::now() < self.until;
        let sent = crate::panics::catch(|| match save(&self.node, &folder, &is_wanted) {
            Ok((file, size)) => self.send(&file, size),
            Err(error) => Err(self.status(&error)),
        });
        if let Err(status) | Ok(Err(status)) = sent
            && !self.pieces.is_closed()
        {
            tracing::warn!("a snapshot failed: {}", status.message());
            // The client may have disconnected.
            let _ = self.pieces.blocking_send(Err(status));
        }
    }

    fn send(&self, file: &File, size: u64) -> Result<(), Status> {
        let mut hash = Sha256::new();
        let mut at = 0;
        while at < size {
            let length = usize::try_from(size - at).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
            let mut piece = vec![0; length];
            file.read_exact_at(&mut piece, at).map_err(|error| Status::internal(format!("snapshot: {error}")))?;
            hash.update(&piece);
            at += length as u64;
            self.piece(size - at, piece.into())?;
        }
        self.piece(0, Bytes::copy_from_slice(&hash.finalize()))
    }

    fn piece(&self, remaining_bytes: u64, blob: Bytes) -> Result<(), Status> {
        let piece = SnapshotResponse { header: None, remaining_bytes, blob, version: CLUSTER_VERSION.into() };
        if self.shutdown.is_cancelled() {
            return Err(Status::unavailable(rpc_errors::STOPPED));
        }
        self.pieces.blocking_send(Ok(piece)).map_err(|_| Status::cancelled("the client is gone"))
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
            SaveError::Bolt(_) | SaveError::Folder { .. } => Status::internal(error.to_string()),
        }
    }
}

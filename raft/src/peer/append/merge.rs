//! Merges the appends that have arrived at a follower during its last sync, so that they share the next one.
//!
//! Invariant: the merged append has the effect of its parts in their order. Merging never waits for data.

use std::io;

use futures_util::FutureExt;
use tokio::io::AsyncRead;

use super::{APPEND, DIGEST};
use crate::{
    log::digest::EntryDigest,
    peer::{
        frame::Frames,
        message::{self, Append},
        stream::broken,
    },
    types::LogId,
};

/// Bytes from which no further append is added. The node's thread is blocked while it writes them.
const MAX_BYTES: usize = 1 << 20;

/// One or more consecutive appends of one leader.
pub(super) struct Merged {
    pub(super) append: Append,
    /// The leader's digest of the entry before the append.
    pub(super) previous: Option<EntryDigest>,
    /// Last log ID of each part. The leader expects a response to each.
    pub(super) ends: Vec<Option<LogId>>,
    bytes: usize,
}

impl Merged {
    fn is_continued_by(&self, next: &Merged) -> bool {
        let is_adjacent = self.ends.last() == Some(&next.append.prev_log_id);
        is_adjacent && next.append.vote == self.append.vote && next.previous.is_none()
    }
}

/// Reads the appends of a stream.
pub(super) struct AppendReader<R> {
    frames: Frames<R>,
    /// A digest whose append has not arrived.
    digest: Option<EntryDigest>,
    /// A result that was read but could not be merged.
    ahead: Option<io::Result<Option<Merged>>>,
}

impl<R: AsyncRead + Unpin> AppendReader<R> {
    pub(super) fn new(frames: Frames<R>) -> Self {
        AppendReader { frames, digest: None, ahead: None }
    }

    /// Waits for an append, and adds those that have arrived with it. `None` at the end of the stream.
    pub(super) async fn next(&mut self) -> io::Result<Option<Merged>> {
        let first = match self.ahead.take() {
            Some(ahead) => ahead,
            None => self.read().await,
        };
        let Some(mut merged) = first? else { return Ok(None) };

        while merged.bytes < MAX_BYTES {
            match self.read().now_or_never() {
                Some(Ok(Some(next))) if merged.is_continued_by(&next) => {
                    merged.append.entries.extend(next.append.entries);
                    merged.append.leader_commit = merged.append.leader_commit.max(next.append.leader_commit);
                    merged.ends.extend(next.ends);
                    merged.bytes += next.bytes;
                }
                other => {
                    self.ahead = other;
                    break;
                }
            }
        }
        Ok(Some(merged))
    }

    /// Reads a single append. Cancel safe.
    async fn read(&mut self) -> io::Result<Option<Merged>> {
        loop {
            match self.frames.next().await? {
                Some((DIGEST, body)) => self.digest = Some(message::digest(body).map_err(broken)?),
                Some((APPEND, body)) => {
                    let bytes = body.len();
                    let append = message::append(body).map_err(broken)?;
                    let ends = vec![message::last_id(&append)];
                    return Ok(Some(Merged { append, previous: self.digest.take(), ends, bytes }));
                }
                Some((kind, _)) => return Err(broken(format!("kind {kind} among appends"))),
                None => return Ok(None),
            }
        }
    }
}

//! Replaces the responses of `Cluster/MemberList` in the frames of HTTP/2. Pings, flow control and errors stay between
//! the client and etcd.
//!
//! Dropping the frames of a membership change would corrupt header compression and flow control. Its message is
//! overwritten instead, so that etcd rejects it as too large, and the reason is appended to etcd's trailers.

use std::collections::{HashMap, HashSet};
use std::future::pending;
use std::io;

use bytes::{Buf, BytesMut};
use kelson_wire::http2::frame::{HEAD, flag, kind};
use kelson_wire::http2::hpack::{Indexing, literal};
use kelson_wire::http2::{DEFAULT_FRAME, Decoder, Head, MAX_WINDOW, PREFACE};
use kelson_wire::pb::etcdserverpb::MemberListResponse;
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, split};

use super::{ClientUrls, FAILED_PRECONDITION, REFUSAL, distribute};

const METHOD: &[u8] = b"/etcdserverpb.Cluster/MemberList";
/// All other methods of this service change members.
const SERVICE: &[u8] = b"/etcdserverpb.Cluster/";
/// Largest frame or header block of a client, and largest list. A larger one ends the connection.
const MAX_BYTES: usize = 1 << 20;
/// Most unanswered requests for the list. A further one ends the connection.
const MAX_PENDING: usize = 4096;
/// A message of gRPC follows a flag for compression and its length.
const PREFIX_BYTES: usize = 5;
const PRIORITY_BYTES: usize = 5;
/// An empty field `header`. A decoder merges it into the earlier one, so it is padding.
const EMPTY_HEADER: [u8; 2] = [0x0a, 0];

#[derive(Default)]
struct Rewriter {
    decoder: Decoder,
    header_block: Vec<u8>,
    /// The received part of each requested list, by stream.
    pending: HashMap<u32, Vec<u8>>,
    /// The streams of unanswered membership changes.
    refused: HashSet<u32>,
    /// Bytes that the client has received and etcd has not sent. etcd must get no credit for them.
    added_bytes: u32,
}

pub(super) async fn filter(
    mut from_client: impl AsyncRead + Unpin,
    to_client: impl AsyncWrite + Unpin,
    etcd: DuplexStream,
    urls: ClientUrls<'_>,
) -> io::Result<()> {
    let (from_etcd, mut to_etcd) = split(etcd);
    let mut preface = [0; PREFACE.len()];
    from_client.read_exact(&mut preface).await?;
    to_etcd.write_all(&preface).await?;

    let rewriter = Mutex::new(Rewriter::default());
    let requests = async {
        copy_frames(from_client, to_etcd, MAX_BYTES, |head, payload, out| rewriter.lock().request(head, payload, out))
            .await?;
        pending().await
    };
    let responses = copy_frames(from_etcd, to_client, usize::MAX, |head, payload, out| {
        rewriter.lock().response(head, payload, urls, out)
    });
    tokio::select! {
        ended = requests => ended,
        ended = responses => ended,
    }
}

async fn copy_frames(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    max_frame_bytes: usize,
    rewrite: impl Fn(Head, &[u8], &mut Vec<u8>) -> io::Result<()>,
) -> io::Result<()> {
    let mut received = BytesMut::new();
    loop {
        received.reserve(DEFAULT_FRAME);
        if from.read_buf(&mut received).await? == 0 {
            return to.shutdown().await;
        }
        let mut out = Vec::with_capacity(received.len());
        while let Some(head) = Head::read(&received) {
            check_bound(head.length, max_frame_bytes)?;
            let Some(payload) = received.get(HEAD..HEAD + head.length) else { break };
            rewrite(head, payload, &mut out)?;
            received.advance(HEAD + head.length);
        }
        to.write_all(&out).await?;
    }
}

impl Rewriter {
    fn request(&mut self, head: Head, payload: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        match head.kind {
            kind::HEADERS | kind::CONTINUATION => self.read_headers(head, payload)?,
            kind::DATA if self.refused.contains(&head.stream) => {
                write_frame(Head { flags: head.flags & !flag::PADDED, ..head }, &vec![0xff; payload.len()], out);
                return Ok(());
            }
            kind::RST_STREAM => {
                self.refused.remove(&head.stream);
                // The client returns credit only for what it has received.
                if let Some(part) = self.pending.remove(&head.stream).filter(|part| !part.is_empty()) {
                    let update = Head { kind: kind::WINDOW_UPDATE, flags: 0, stream: 0, ..head };
                    write_frame(update, &(part.len() as u32).to_be_bytes(), out);
                }
            }
            kind::WINDOW_UPDATE if head.stream == 0 => {
                let increment = u32::from_be_bytes(payload.try_into().map_err(io::Error::other)?) & MAX_WINDOW;
                // An increment of 0 is an error.
                let withheld = self.added_bytes.min(increment.saturating_sub(1));
                self.added_bytes -= withheld;
                write_frame(head, &(increment - withheld).to_be_bytes(), out);
                return Ok(());
            }
            _ => {}
        }
        write_frame(head, payload, out);
        Ok(())
    }

    fn read_headers(&mut self, head: Head, payload: &[u8]) -> io::Result<()> {
        self.header_block.extend_from_slice(fragment(head, payload).ok_or(io::ErrorKind::InvalidData)?);
        check_bound(self.header_block.len(), MAX_BYTES)?;
        if !head.has(flag::END_HEADERS) {
            return Ok(());
        }
        let decoded = self.decoder.decode(&std::mem::take(&mut self.header_block), |name, value| {
            if name == b":path" && value == METHOD {
                self.pending.insert(head.stream, Vec::new());
            } else if name == b":path" && value.starts_with(SERVICE) {
                self.refused.insert(head.stream);
            }
        });
        decoded.map_err(io::Error::other)?;
        check_bound(self.pending.len() + self.refused.len(), MAX_PENDING)
    }

    fn response(&mut self, head: Head, payload: &[u8], urls: ClientUrls, out: &mut Vec<u8>) -> io::Result<()> {
        let has_trailers = head.kind == kind::HEADERS && head.flags == flag::END_STREAM | flag::END_HEADERS;
        let was_refused = (has_trailers || head.kind == kind::RST_STREAM) && self.refused.remove(&head.stream);
        if was_refused && has_trailers {
            let mut trailers = payload.to_vec();
            literal(Indexing::None, b"grpc-status", FAILED_PRECONDITION.to_string().as_bytes(), &mut trailers);
            literal(Indexing::None, b"grpc-message", REFUSAL.as_bytes(), &mut trailers);
            write_frame(head, &trailers, out);
            return Ok(());
        }
        // etcd does not pad, and trailers follow its list.
        let has_list = head.kind == kind::DATA && head.flags == 0;
        let Some(list) = self.pending.get_mut(&head.stream).filter(|_| has_list) else {
            if head.kind == kind::RST_STREAM || head.has(flag::END_STREAM) {
                self.pending.remove(&head.stream);
            }
            write_frame(head, payload, out);
            return Ok(());
        };
        list.extend_from_slice(payload);
        check_bound(list.len(), MAX_BYTES)?;
        let Some(([_, length @ ..], message)) = list.split_first_chunk::<PREFIX_BYTES>() else { return Ok(()) };
        if message.len() < u32::from_be_bytes(*length) as usize {
            return Ok(());
        }

        let rewritten = rewrite(list, &urls()).unwrap_or_else(|| list.clone());
        self.added_bytes = self.added_bytes.saturating_add((rewritten.len() - list.len()) as u32);
        self.pending.remove(&head.stream);
        rewritten.chunks(DEFAULT_FRAME).for_each(|chunk| write_frame(head, chunk, out));
        Ok(())
    }
}

/// The result is never shorter than `list`, so etcd gets all its credit back. `None` for a compressed list.
fn rewrite(list: &[u8], urls: &[String]) -> Option<Vec<u8>> {
    let ([0, ..], original) = list.split_first_chunk::<PREFIX_BYTES>()? else { return None };
    let mut response = MemberListResponse::decode(original).ok()?;
    let started = response.members.iter_mut().filter(|member| !member.client_ur_ls.is_empty());
    let (learners, voters): (Vec<_>, Vec<_>) = started.partition(|member| member.is_learner);
    for members in [learners, voters] {
        for (urls, member) in distribute(urls, members.len()).into_iter().zip(members) {
            member.client_ur_ls = urls;
        }
    }

    let mut message = response.encode_to_vec();
    while message.len() < original.len() {
        message.extend(EMPTY_HEADER);
    }
    Some([&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat())
}

/// The part of a header block in a frame (RFC 9113, section 6.2).
fn fragment(head: Head, mut payload: &[u8]) -> Option<&[u8]> {
    if head.kind == kind::CONTINUATION {
        return Some(payload);
    }
    if head.has(flag::PADDED) {
        let (padding, rest) = payload.split_first()?;
        payload = &rest[..rest.len().checked_sub(usize::from(*padding))?];
    }
    if head.has(flag::PRIORITY) { payload.get(PRIORITY_BYTES..) } else { Some(payload) }
}

fn write_frame(head: Head, payload: &[u8], out: &mut Vec<u8>) {
    out.extend(Head { length: payload.len(), ..head }.bytes());
    out.extend_from_slice(payload);
}

fn check_bound(size: usize, bound: usize) -> io::Result<()> {
    if size > bound { Err(io::ErrorKind::InvalidData.into()) } else { Ok(()) }
}

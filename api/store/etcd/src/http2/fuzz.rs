//! Properties of gRPC request bodies, for the fuzz target.

use bytes::Bytes;
use kelson_wire::http2::frame::{self, flag, kind};
use kelson_wire::http2::session::Event;
use kelson_wire::http2::{Head, PREFACE};
use kelson_wire::pb::etcdserverpb::RangeResponse;
use prost::Message;
use rustc_hash::FxHashMap;
use tonic::Status;

use crate::grpc::body::PREFIX_LEN;
use crate::grpc::deadline;
use crate::http2::call_headers::{CallHeaders, KvMethod};
use crate::http2::limits;
use crate::http2::message_reader::MessageReader;
use crate::http2::request_headers::HeaderFields;
use crate::http2::response::{self, EncodedResponse};
use crate::http2::stream::Stream;

/// Maximum message size, in bytes.
const MOST: usize = 1 << 10;

/// Checks a request body; the first byte sets the size of its pieces. The pieces must not matter, at most the received
/// data is buffered, and a response built from the message must be encoded as prost encodes it. The data also serves as
/// a timeout and as a header block.
pub(crate) fn check(data: &[u8]) {
    let Some((&piece, body)) = data.split_first() else { return };
    // Any timeout is parsed or refused.
    let _ = deadline::parse(&body[..body.len().min(12)]).map(deadline::after);
    read_as_headers(body);
    let whole = gather(body, body.len().max(1));
    let pieces = gather(body, usize::from(piece) + 1);
    assert_eq!(outcome(&pieces), outcome(&whole));
    assert_eq!(whole.as_ref().ok(), first(body).as_ref());
    if let Some(answer) = whole.ok().and_then(|message| RangeResponse::decode(message).ok()) {
        let sent = match response::range(answer.clone()) {
            EncodedResponse::Whole(bytes) => bytes,
            EncodedResponse::Pieces(pieces) => pieces.concat().into(),
            EncodedResponse::Body(..) => panic!("made at once"),
        };
        assert_eq!(first(&sent), Some(answer.encode_to_vec().into()));
    }
}

/// A header block is decoded or refused within its size limit.
fn read_as_headers(block: &[u8]) {
    let mut input = PREFACE.to_vec();
    frame::settings(&[], &mut input);
    input.extend(Head { length: block.len(), kind: kind::HEADERS, flags: flag::END_HEADERS, stream: 1 }.bytes());
    input.extend(block);

    let mut output = Vec::new();
    let mut session = limits::start_session(1, &mut output);
    let mut streams = FxHashMap::<u32, Stream>::default();
    let mut fields = HeaderFields::default();
    let mut rest = &input[..];
    while let Ok(Some((size, event))) = session.receive(rest, &mut streams, &mut fields, &mut output) {
        rest = &rest[size..];
        if let Event::Request(_) = event {
            let _ = KvMethod::of(fields.get(b":method"), fields.get(b":path"));
            let _ = CallHeaders::read(&fields, None);
            let _ = fields.convert().map(|converted| converted.into_request());
        }
    }
}

fn gather(body: &[u8], size: usize) -> Result<Bytes, Status> {
    let mut gather = MessageReader::default();
    let mut received = 0;
    for piece in body.chunks(size) {
        gather.push(Bytes::copy_from_slice(piece), MOST)?;
        received += piece.len();
        assert!(gather.buffered_bytes() <= received);
    }
    let (messages, bytes) = gather.message_counts();
    let message = gather.end()?;
    assert_eq!(messages * PREFIX_LEN as u64 + bytes, body.len() as u64);
    Ok(message)
}

fn outcome(read: &Result<Bytes, Status>) -> Result<&Bytes, (tonic::Code, &str)> {
    read.as_ref().map_err(|status| (status.code(), status.message()))
}

/// Returns the first message of a valid body.
fn first(body: &[u8]) -> Option<Bytes> {
    let mut first = None;
    let mut rest = body;
    while !rest.is_empty() {
        let (prefix, behind) = rest.split_first_chunk::<PREFIX_LEN>()?;
        let [0, length @ ..] = prefix else { return None };
        let length = u32::from_be_bytes(*length) as usize;
        if length > MOST {
            return None;
        }
        let (message, behind) = behind.split_at_checked(length)?;
        first.get_or_insert_with(|| Bytes::copy_from_slice(message));
        rest = behind;
    }
    first
}

//! Encodes responses once, without copying large values.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::stream;
use http_body::Frame;
use http_body_util::StreamBody;
use kelson_wire::pb::etcdserverpb::RangeResponse;
use kelson_wire::pb::mvccpb::KeyValue;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use tonic::Status;
use tonic::body::Body;

use super::output::ZERO_COPY_MIN;
use crate::grpc::body::{PREFIX_LEN, put_prefix};
use crate::grpc::encoded_body::ok_trailers;
use crate::grpc::send_budget::SendPermit;
use crate::kv::reserved::Reserved;

/// Field number of `kvs` in [`RangeResponse`].
const KVS: u32 = 2;
/// Field number of `value` in [`KeyValue`].
const VALUE: u32 = 5;

/// An encoded response.
pub(super) enum EncodedResponse {
    /// A message with its prefix.
    Whole(Bytes),
    /// A message with its prefix, in several pieces.
    Pieces(Vec<Bytes>),
    /// A message that is too large to be encoded at once, as a body with trailers, and its send permit.
    Body(Body, Option<Arc<SendPermit>>),
}

/// Encodes a message with its prefix.
pub(super) fn whole(message: &impl Message) -> EncodedResponse {
    EncodedResponse::Whole(encode(message, message.encoded_len()))
}

/// [`whole`] for a response that may have a send permit. The permit is held until the client has taken the message.
pub(super) fn reserved(response: Reserved<impl Message>) -> EncodedResponse {
    let message = encode(&response.message, response.length);
    let Some(permit) = response.permit else { return EncodedResponse::Whole(message) };

    let frames = [Frame::data(message), Frame::trailers(ok_trailers())].map(Ok::<_, Status>);
    let body = Body::new(StreamBody::new(stream::iter(frames)));
    EncodedResponse::Body(permit.clone().hold_with(body), Some(permit))
}

fn encode(message: &impl Message, length: usize) -> Bytes {
    let mut out = BytesMut::with_capacity(PREFIX_LEN + length);
    put_prefix(&mut out, length);
    message.encode_raw(&mut out);
    out.freeze()
}

/// Encodes a range response. Values from [`ZERO_COPY_MIN`] on are not copied.
pub(super) fn range(mut answer: RangeResponse) -> EncodedResponse {
    if answer.kvs.iter().all(|kv| kv.value.len() < ZERO_COPY_MIN) {
        return whole(&answer);
    }
    let length = answer.encoded_len();
    let kvs = std::mem::take(&mut answer.kvs);
    let rest = RangeResponse { header: answer.header.take(), ..Default::default() };
    let mut out = BytesMut::with_capacity(IN_FRONT);
    put_prefix(&mut out, length);
    rest.encode_raw(&mut out);
    let mut pieces = Vec::new();
    for mut kv in kvs {
        if kv.value.len() < ZERO_COPY_MIN {
            prost::encoding::message::encode(KVS, &kv, &mut out);
            continue;
        }
        encode_key(KVS, WireType::LengthDelimited, &mut out);
        encode_varint(kv.encoded_len() as u64, &mut out);
        let value = std::mem::take(&mut kv.value);
        let lease = KeyValue { lease: std::mem::take(&mut kv.lease), ..Default::default() };
        kv.encode_raw(&mut out);
        encode_key(VALUE, WireType::LengthDelimited, &mut out);
        encode_varint(value.len() as u64, &mut out);
        pieces.extend([out.split().freeze(), value]);
        lease.encode_raw(&mut out);
    }
    answer.encode_raw(&mut out);
    pieces.push(out.freeze());
    EncodedResponse::Pieces(pieces)
}

/// Estimated size of the data in front of a large value, in bytes.
const IN_FRONT: usize = 512;

#[cfg(test)]
mod tests {
    use kelson_wire::pb::etcdserverpb::ResponseHeader;

    use super::*;

    fn answer(sizes: &[usize]) -> RangeResponse {
        let kv = |(i, size): (usize, &usize)| KeyValue {
            key: format!("key-{i}").into(),
            create_revision: 3 + i as i64,
            mod_revision: 300 + i as i64,
            version: i as i64,
            value: vec![i as u8; *size].into(),
            lease: if i % 2 == 0 { 0 } else { 7 },
        };
        RangeResponse {
            header: Some(ResponseHeader { cluster_id: 1, member_id: 2, revision: 300, raft_term: 4 }),
            kvs: sizes.iter().enumerate().map(kv).collect(),
            more: true,
            count: 12_345,
        }
    }

    #[test]
    fn ranges_in_pieces_are_the_same_message() {
        for sizes in [
            &[][..],
            &[0],
            &[1024],
            &[ZERO_COPY_MIN],
            &[10, ZERO_COPY_MIN, 20, 3 * ZERO_COPY_MIN, ZERO_COPY_MIN + 1],
            &[ZERO_COPY_MIN, ZERO_COPY_MIN, 5],
        ] {
            let expected = answer(sizes);
            let large = sizes.iter().filter(|size| **size >= ZERO_COPY_MIN).count();
            let sent = match range(expected.clone()) {
                EncodedResponse::Whole(bytes) if large == 0 => bytes,
                EncodedResponse::Pieces(pieces) if large > 0 => {
                    assert_eq!(pieces.len(), 2 * large + 1);
                    let apart = expected.kvs.iter().filter(|kv| kv.value.len() >= ZERO_COPY_MIN);
                    assert!(apart.zip(pieces.iter().skip(1).step_by(2)).all(|(kv, piece)| kv.value == piece));
                    pieces.concat().into()
                }
                _ => panic!("{sizes:?}"),
            };
            assert_eq!(sent[..PREFIX_LEN], [&[0][..], &((sent.len() - PREFIX_LEN) as u32).to_be_bytes()].concat());
            assert_eq!(RangeResponse::decode(sent.slice(PREFIX_LEN..)).unwrap(), expected);
        }
    }

    #[test]
    fn values_apart_are_not_copied() {
        let whole = answer(&[ZERO_COPY_MIN]);
        let lies = whole.kvs[0].value.as_ptr();
        let EncodedResponse::Pieces(pieces) = range(whole) else { panic!("pieces") };
        assert_eq!(pieces[1].as_ptr(), lies);
    }

    #[test]
    fn failures_have_no_body() {
        let refused = Status::not_found("no such thing").into_http::<()>();
        assert_eq!(
            (&refused.headers()["grpc-status"], &refused.headers()["grpc-message"]),
            (&"5".parse().unwrap(), &"no%20such%20thing".parse().unwrap())
        );
        assert_eq!(refused.headers()["content-type"], "application/grpc");
    }
}

//! A list of built-in objects in protobuf.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Response, StatusCode};
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use kelson_kinds::schema::{self, Type};
use kelson_tree::{Value, json};
use kelson_wire::kube::{Body, BoxError};

use crate::cache::Entry;
use crate::protobuf::encode;
use crate::registry::Resource;
use crate::request::negotiation::PROTOBUF;
use crate::status::{ApiResult, StatusError, response_with};

/// Bytes of a list that are put together at a time; a shorter list goes out in one piece.
pub(super) const CHUNK: usize = 256 << 10;
/// Number of `items` in every list.
const ITEMS: u32 = 2;

/// Objects that changed recently are encoded once, whatever the number of clients.
pub(super) fn respond(
    resource: &Resource,
    ty: &'static Type,
    entries: &[Arc<Entry>],
    metadata: &Value,
) -> ApiResult<Response<Body>> {
    let list_type = schema::kind(&resource.group, &resource.version, &resource.list_kind)
        .ok_or_else(|| StatusError::internal(format!("no schema for {}", resource.list_kind)))?;
    let metadata = encode::message(&json!({ "metadata": metadata }), list_type);
    let items: Vec<_> = entries.iter().map(|entry| entry.protobuf(ty)).collect();
    let item_bytes: usize = items.iter().map(|item| field_length(item.len())).sum();

    let mut head = encode::head(&resource.api_version(), &resource.list_kind, metadata.len() + item_bytes);
    head.extend(metadata);
    let body = Chunks { left: head.len() + item_bytes, head, items: items.into_iter() };
    Ok(response_with(StatusCode::OK, PROTOBUF, body.boxed_unsync()))
}

/// Bytes of an item with its key and its length.
fn field_length(item: usize) -> usize {
    2 + item.max(1).ilog2() as usize / 7 + item
}

/// The list in pieces, which stay in the processor's cache until they are sent.
struct Chunks {
    /// Bytes that are not yet in a piece.
    left: usize,
    /// Empty after the first piece.
    head: Vec<u8>,
    items: std::vec::IntoIter<Arc<[u8]>>,
}

impl http_body::Body for Chunks {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        let mut chunk = std::mem::take(&mut this.head);
        chunk.reserve(this.left.min(CHUNK + CHUNK / 8));
        for item in this.items.by_ref() {
            encode::bytes(ITEMS, &item, &mut chunk);
            if chunk.len() >= CHUNK {
                break;
            }
        }
        this.left -= chunk.len();
        Poll::Ready((!chunk.is_empty()).then(|| Ok(Frame::data(chunk.into()))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left as u64)
    }
}

#[cfg(test)]
mod tests {
    use http_body::Body as _;

    use super::*;

    #[tokio::test]
    async fn the_pieces_have_all_items_and_the_announced_length() {
        let items = [0, 1, 127, 128, 16_383, 16_384, CHUNK, 5, 1 << 21, 7].map(|length| Arc::from(vec![9; length]));
        let mut expected = b"head".to_vec();
        items.iter().for_each(|item: &Arc<[u8]>| encode::bytes(ITEMS, item, &mut expected));
        let left = 4 + items.iter().map(|item| field_length(item.len())).sum::<usize>();
        let mut body = Chunks { left, head: b"head".to_vec(), items: Vec::from(items).into_iter() };
        assert_eq!(body.size_hint().exact(), Some(expected.len() as u64));
        assert!((&mut body).collect().await.unwrap().to_bytes() == expected && body.is_end_stream());
    }
}

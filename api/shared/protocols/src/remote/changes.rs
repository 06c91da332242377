//! One watch of a remote store: one gRPC stream with one watch on it.

use bytes::Bytes;
use futures_util::stream;

use super::grpc::{Answers, GrpcChannel, Method};
use crate::grpc::frame;
use crate::http2::connection::client::RequestSender;
use crate::pb::etcdserverpb::watch_request::RequestUnion;
use crate::pb::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use crate::pb::mvccpb::Event;
use crate::pb::mvccpb::event::EventType;
use crate::store::{Change, Changes, StoreError};

/// Opens a watch and waits until the server has it. The sender takes further requests for it.
pub(super) async fn open(
    channel: &GrpcChannel,
    (key, range_end): (Bytes, Bytes),
    start_revision: i64,
    prev_kv: bool,
) -> Result<(RequestSender, Changes), StoreError> {
    let create =
        WatchCreateRequest { key, range_end, start_revision, prev_kv, progress_notify: true, ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let opened = channel.open(Method::Watch, frame(&create)).await;
    let mut answers = opened.map_err(|error| super::store_error(&error.status))?;
    let first = next(&mut answers).await?;
    if first.canceled {
        return Err(canceled(first));
    }
    let requests = answers.sender();
    let changes = stream::unfold(Some(answers), |open| async move {
        let mut answers = open?;
        loop {
            match next(&mut answers).await.and_then(changes) {
                Ok(batch) if batch.is_empty() => {}
                Ok(batch) => return Some((Ok(batch), Some(answers))),
                Err(error) => return Some((Err(error), None)),
            }
        }
    });
    Ok((requests, Box::pin(changes)))
}

async fn next(answers: &mut Answers) -> Result<WatchResponse, StoreError> {
    match answers.next().await {
        Ok(Some(answer)) => Ok(answer),
        Ok(None) => Err(lost()),
        Err(status) => Err(super::store_error(&status)),
    }
}

fn lost() -> StoreError {
    StoreError::Unavailable("the watch was closed by the server".into())
}

fn canceled(answer: WatchResponse) -> StoreError {
    if answer.compact_revision > 0 || answer.cancel_reason.contains("compacted") {
        StoreError::Compacted { compacted: answer.compact_revision }
    } else {
        StoreError::Unavailable(format!("the watch was canceled by the server: {}", answer.cancel_reason))
    }
}

fn changes(answer: WatchResponse) -> Result<Vec<Change>, StoreError> {
    if answer.canceled {
        return Err(canceled(answer));
    }
    if answer.events.is_empty() && !answer.created {
        let revision = answer.header.map_or(0, |header| header.revision);
        return Ok(vec![Change::Progress { revision }]);
    }
    Ok(answer.events.into_iter().filter_map(change).collect())
}

fn change(event: Event) -> Option<Change> {
    let previous = event.prev_kv.map(super::object);
    let deleted = event.r#type == EventType::Delete as i32;
    let kv = event.kv?;
    Some(if deleted {
        Change::Delete { key: kv.key, revision: kv.mod_revision, previous }
    } else {
        Change::Put { object: super::object(kv), previous }
    })
}

//! Send permits for responses that are complete in memory.

use std::sync::Arc;

use prost::Message;
use tonic::{Response, Status};

use super::streamed_range::SEND_UNIT;
use crate::grpc::send_budget::{SendBudget, SendPermit};

/// Size in bytes from which on a response needs a permit if no [`ReadGate`](crate::grpc::backlog::ReadGate) has
/// admitted its call: with JSON, with compression, and over HTTP/1.
pub(super) const LARGE_WITHOUT_GATE: usize = 64 << 10;

/// A response with its send permit, if it needs one.
pub(crate) struct Reserved<T> {
    pub(crate) message: T,
    /// Encoded size of the message in bytes.
    pub(crate) length: usize,
    pub(crate) permit: Option<Arc<SendPermit>>,
}

impl<T: Message> Reserved<T> {
    /// Waits for a permit if the response has at least `large` bytes.
    ///
    /// # Errors
    /// `etcdserver: too many requests` if the budget is exhausted.
    pub(super) async fn for_read(message: T, large: usize, budget: &SendBudget) -> Result<Self, Status> {
        let length = message.encoded_len();
        let permit = if length < large { None } else { Some(budget.acquire_for_buffered(length / SEND_UNIT).await?) };
        Ok(Self { message, length, permit })
    }

    /// [`Reserved::for_read`] for a write that has taken effect. Its error must not invite a repetition.
    pub(super) async fn for_write(message: T, large: usize, budget: &SendBudget) -> Result<Self, Status> {
        let text = "etcdserver: the request was applied, but its response was dropped: too many responses are unread";
        Self::for_read(message, large, budget).await.map_err(|_| Status::resource_exhausted(text))
    }

    /// The router keeps the permit until the response is sent.
    pub(crate) fn into_response(self) -> Response<T> {
        let mut response = Response::new(self.message);
        if let Some(permit) = self.permit {
            response.extensions_mut().insert(permit);
        }
        response
    }
}

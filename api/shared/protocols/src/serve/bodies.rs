//! Bodies whose frames keep their charge while they wait in the buffers of a connection.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body::{Frame, SizeHint};
use tokio::time::Instant;

use super::budget::{Account, SMALL};
use crate::kube::{Body, BoxError};
use crate::send_limit::{SendLimit, SendTimer};

type NextFrame = Poll<Option<Result<Frame<Bytes>, BoxError>>>;

struct Owner<T> {
    data: Bytes,
    _held: T,
}

impl<T> AsRef<[u8]> for Owner<T> {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// The same bytes. `held` is dropped with the last part of them.
fn holding(data: Bytes, held: impl Send + 'static) -> Bytes {
    Bytes::from_owner(Owner { data, _held: held })
}

/// The body of [`Charge::hold`](super::Charge::hold).
pub(super) struct HeldBody {
    body: Body,
    /// `None` if the length is known, and so charged already.
    frame_account: Option<Account>,
    held: Arc<dyn Send + Sync>,
    deadline: Instant,
    timer: SendTimer,
}

impl HeldBody {
    pub fn new(body: Body, account: Account, held: Arc<dyn Send + Sync>, deadline: Instant) -> HeldBody {
        let frame_account = http_body::Body::size_hint(&body).exact().is_none().then_some(account);
        HeldBody { body, frame_account, held, deadline, timer: SendTimer::default() }
    }
}

impl http_body::Body for HeldBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> NextFrame {
        let this = self.get_mut();
        let Poll::Ready(next) = Pin::new(&mut this.body).poll_frame(context) else {
            // The body comes from another server, which has stopped sending.
            ready!(this.timer.poll_expired(context, SendLimit::Deadline(this.deadline)));
            return Poll::Ready(Some(Err("the response was not complete within the request timeout".into())));
        };

        let hold = |data: Bytes| {
            let charge = this.frame_account.as_ref().map(|account| account.charge_bytes(data.len()));
            holding(data, (charge, this.held.clone()))
        };
        Poll::Ready(next.map(|frame| Ok(frame?.map_data(hold))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The body of [`Account::pace`]. A small frame costs one atomic read.
pub(super) struct PacedBody {
    body: Body,
    account: Account,
    waiting: Option<BoxFuture<'static, ()>>,
}

impl PacedBody {
    pub fn new(body: Body, account: Account) -> PacedBody {
        PacedBody { body, account, waiting: None }
    }
}

impl http_body::Body for PacedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> NextFrame {
        let this = self.get_mut();
        if this.waiting.is_none() && !this.account.has_room() {
            let account = this.account.clone();
            this.waiting = Some(Box::pin(async move { drop(account.wait().await) }));
        }
        if let Some(waiting) = &mut this.waiting {
            ready!(waiting.as_mut().poll(context));
            this.waiting = None;
        }

        let next = ready!(Pin::new(&mut this.body).poll_frame(context));
        let charge = |data: Bytes| match data.len() {
            ..=SMALL => data,
            length => holding(data, this.account.charge_bytes(length)),
        };
        Poll::Ready(next.map(|frame| Ok(frame?.map_data(charge))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

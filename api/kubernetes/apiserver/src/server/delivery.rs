//! The limits of a request last until its response is sent: its seats, its deadline, and its share of the memory.

use std::time::Duration;

use http::{Response, StatusCode};
use kelson_generic::flow::Seat;
use kelson_wire::kube::Body;
use kelson_wire::serve::{Charge, ResponseBudget, STREAM_STALL, SendLimit, Turn, is_small};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::request::info::Span;
use crate::request::waits::Wait;
use crate::status::{ApiResult, StatusError};

/// The memory for unsent responses. Each kind has its own, so that a user's lists or paused logs do not hold up its
/// watches.
#[derive(Default)]
pub struct ResponseBudgets {
    documents: ResponseBudget,
    /// One such list can fill a share, and must not hold up the user's writes and smaller reads.
    bulk_lists: ResponseBudget,
    watches: ResponseBudget,
    streams: ResponseBudget,
}

impl ResponseBudgets {
    pub fn of(&self, span: Span) -> &ResponseBudget {
        match span {
            Span::Document => &self.documents,
            Span::Watch => &self.watches,
            Span::Stream => &self.streams,
        }
    }
}

/// What a request holds of the server's limits.
pub(super) struct Delivery<'a> {
    /// `None` for a caller in this process, which takes its response as it is.
    budgets: Option<&'a ResponseBudgets>,
    request_timeout: Duration,
    pub span: Span,
    /// Whether the response may be a list of many megabytes.
    pub is_bulk: bool,
    pub seat: Option<Seat>,
    /// In place of the seat, where Priority and Fairness does not apply.
    pub permit: Option<OwnedSemaphorePermit>,
    turn: Option<Turn>,
    charge: Option<Charge>,
}

impl<'a> Delivery<'a> {
    pub fn new(budgets: Option<&'a ResponseBudgets>, request_timeout: Duration, span: Span) -> Delivery<'a> {
        Delivery { budgets, request_timeout, span, is_bulk: false, seat: None, permit: None, turn: None, charge: None }
    }

    fn budget(&self) -> Option<&'a ResponseBudget> {
        self.budgets.map(|budgets| if self.is_bulk { &budgets.bulk_lists } else { budgets.of(self.span) })
    }

    /// Waits until the user's earlier responses leave room for a large one.
    ///
    /// # Errors
    /// 429 after a quarter of the request timeout.
    pub async fn wait_for_room(&mut self, user: &str) -> ApiResult<()> {
        let Some(budget) = self.budget() else { return Ok(()) };
        let account = budget.account(user);

        let _wait = Wait::begin();
        let turn = account.turn_within(self.request_timeout / 4).await.ok_or_else(StatusError::too_many_requests)?;

        // The frames of a watch or a stream wait for room themselves.
        self.turn = (self.span == Span::Document).then_some(turn);
        Ok(())
    }

    /// Counts a large document against the user's share. Other responses free their seats here: a watch needs them
    /// only to begin.
    ///
    /// # Errors
    /// 429 if the user is far beyond its share, and the request `is_repeatable`.
    pub fn charge(&mut self, user: &str, body: &Body, is_repeatable: bool) -> ApiResult<()> {
        let _turn = self.turn.take();
        let budget = self.budget().filter(|_| self.span == Span::Document && !is_small(body));
        let account = budget.map(|budget| budget.account(user));
        let is_refused = is_repeatable && account.as_ref().is_some_and(|account| account.is_overdrawn());

        self.charge = account.filter(|_| !is_refused).map(|account| account.charge(body));
        if self.charge.is_none() {
            self.seat = None;
            self.permit = None;
        }

        if is_refused { Err(StatusError::too_many_requests()) } else { Ok(()) }
    }

    /// The response with its limits. A document is given up at `deadline`, the others when their client stalls.
    pub fn attach(self, user: &str, mut response: Response<Body>, deadline: Instant) -> Response<Body> {
        if let Some(charge) = self.charge {
            return charge.hold(response, (self.seat, self.permit), deadline);
        }

        let Some(budgets) = self.budgets else { return response };
        let limit = match self.span {
            Span::Document => return response,
            Span::Watch => SendLimit::Stall(self.request_timeout),
            Span::Stream if response.status() == StatusCode::SWITCHING_PROTOCOLS => return response,
            Span::Stream => STREAM_STALL,
        };

        response.extensions_mut().insert(limit);
        response.map(|body| budgets.of(self.span).account(user).pace(body))
    }
}

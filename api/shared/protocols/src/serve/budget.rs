//! The memory for responses that are not sent yet. Small responses do not count, and never take a lock here.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use http::Response;
use http_body::Body as _;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::time::{Instant, timeout};

use super::bodies::{HeldBody, PacedBody};
use crate::kube::Body;
use crate::send_limit::SendLimit;

/// Bytes up to which a response, or a frame of a stream, does not count. An open stream needs about as much.
pub(super) const SMALL: usize = 16 << 10;
/// Bytes of one user from which its further responses wait.
const SHARE: usize = 64 << 20;
/// With so many shares in use, each user gets one response at a time.
const TOTAL_SHARES: usize = 4;
/// Bytes that a response of unknown length counts for besides its frames: the piece that it has prepared.
const STREAMED: usize = 256 << 10;
/// Time after which the first in a user's queue looks for room that other users have freed.
const RECHECK: Duration = Duration::from_secs(1);

/// Whether a body is too small to count.
pub fn is_small(body: &Body) -> bool {
    body.size_hint().exact().is_some_and(|length| length <= SMALL as u64)
}

/// The unsent responses of a server. Clones share them.
#[derive(Clone)]
pub struct ResponseBudget(Arc<Ledger>);

struct Ledger {
    share: usize,
    total: AtomicUsize,
    /// Only users with a request or a response have an entry.
    by_user: Mutex<HashMap<Arc<str>, Weak<Usage>>>,
}

impl Default for ResponseBudget {
    fn default() -> ResponseBudget {
        ResponseBudget::new(SHARE)
    }
}

impl ResponseBudget {
    /// A budget with `share` bytes for each user.
    pub fn new(share: usize) -> ResponseBudget {
        ResponseBudget(Arc::new(Ledger { share, total: AtomicUsize::new(0), by_user: Mutex::default() }))
    }

    /// Bytes that all users hold.
    pub fn total(&self) -> usize {
        self.0.total.load(Ordering::Relaxed)
    }

    pub fn account(&self, user: &str) -> Account {
        let mut by_user = self.0.by_user.lock();
        if let Some(usage) = by_user.get(user).and_then(Weak::upgrade) {
            return Account(usage);
        }

        let usage = Arc::new(Usage {
            ledger: self.0.clone(),
            user: user.into(),
            bytes: AtomicUsize::new(0),
            queue: Arc::default(),
            released: Notify::new(),
        });
        by_user.insert(usage.user.clone(), Arc::downgrade(&usage));
        Account(usage)
    }

    /// Runs `work` when the user has room, and gives its response `send_timeout` to be sent; one of unknown length is
    /// [paced](Account::pace). `None` stands for 429: the wait has taken a quarter of that time, or the request
    /// `is_read` and concurrent ones have overdrawn the account.
    pub async fn respond(
        &self,
        user: &str,
        is_read: bool,
        send_timeout: Duration,
        work: impl Future<Output = Response<Body>>,
    ) -> Option<Response<Body>> {
        let account = self.account(user);
        let _turn = account.turn_within(send_timeout / 4).await?;
        let response = work.await;

        if is_small(response.body()) {
            Some(response)
        } else if response.body().size_hint().exact().is_none() {
            Some(response.map(|body| account.pace(body)))
        } else if is_read && account.is_overdrawn() {
            None
        } else {
            Some(account.charge(response.body()).hold(response, (), Instant::now() + send_timeout))
        }
    }
}

/// The unsent responses of one user.
#[derive(Clone)]
pub struct Account(Arc<Usage>);

struct Usage {
    ledger: Arc<Ledger>,
    user: Arc<str>,
    bytes: AtomicUsize,
    /// Requests that found no room, in the order of their arrival.
    queue: Arc<tokio::sync::Mutex<()>>,
    released: Notify,
}

impl Drop for Usage {
    fn drop(&mut self) {
        let mut by_user = self.ledger.by_user.lock();
        if by_user.get(&self.user).is_some_and(|usage| usage.strong_count() == 0) {
            by_user.remove(&self.user);
        }
    }
}

/// Keeps the next waiting request of a user back until it is dropped, which should be after the charge.
pub struct Turn {
    _first: Option<OwnedMutexGuard<()>>,
}

impl Account {
    pub(super) fn has_room(&self) -> bool {
        self.is_below(self.0.ledger.share)
    }

    /// Whether requests that began together have passed the share by half. A further read is then refused.
    pub fn is_overdrawn(&self) -> bool {
        let share = self.0.ledger.share;
        !self.is_below(share + share / 2)
    }

    fn is_below(&self, share: usize) -> bool {
        let own = self.0.bytes.load(Ordering::Relaxed);
        own == 0 || (own < share && self.0.ledger.total.load(Ordering::Relaxed) < TOTAL_SHARES * share)
    }

    /// Waits until the user has room for another response. `None` if that takes longer than `patience`.
    pub async fn turn_within(&self, patience: Duration) -> Option<Turn> {
        if self.has_room() {
            return Some(Turn { _first: None });
        }

        Box::pin(timeout(patience, self.wait())).await.ok()
    }

    pub(super) async fn wait(&self) -> Turn {
        let first = self.0.queue.clone().lock_owned().await;
        while !self.has_room() {
            let _ = timeout(RECHECK, self.0.released.notified()).await;
        }

        Turn { _first: Some(first) }
    }

    /// Counts a response until the charge is dropped.
    pub fn charge(&self, body: &Body) -> Charge {
        self.charge_bytes(size_of_body(body))
    }

    pub(super) fn charge_bytes(&self, bytes: usize) -> Charge {
        let mut charge = Charge { account: self.clone(), bytes: 0 };
        charge.grow_to(bytes);
        charge
    }

    /// Counts the unsent frames of a stream, and takes the next one only while the user has room.
    pub fn pace(&self, body: Body) -> Body {
        PacedBody::new(body, self.clone()).boxed_unsync()
    }
}

fn size_of_body(body: &Body) -> usize {
    body.size_hint().exact().map_or(STREAMED, |length| usize::try_from(length).unwrap_or(usize::MAX))
}

/// Bytes in an account, until this is dropped.
pub struct Charge {
    account: Account,
    bytes: usize,
}

impl Charge {
    /// One response counts for a share at most, so that it does not overdraw the account by itself.
    fn grow_to(&mut self, bytes: usize) {
        let usage = &self.account.0;
        let more = bytes.min(usage.ledger.share).saturating_sub(self.bytes);

        usage.bytes.fetch_add(more, Ordering::Relaxed);
        usage.ledger.total.fetch_add(more, Ordering::Relaxed);
        self.bytes += more;
    }

    /// Keeps this charge and `limits` until the last byte of the response is sent, or it is given up at `deadline`.
    pub fn hold(
        mut self,
        mut response: Response<Body>,
        limits: impl Send + Sync + 'static,
        deadline: Instant,
    ) -> Response<Body> {
        self.grow_to(size_of_body(response.body()));
        response.extensions_mut().insert(SendLimit::Deadline(deadline));

        let account = self.account.clone();
        response.map(|body| HeldBody::new(body, account, Arc::new((self, limits)), deadline).boxed_unsync())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let usage = &self.account.0;
        usage.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        usage.ledger.total.fetch_sub(self.bytes, Ordering::Relaxed);
        usage.released.notify_one();
    }
}

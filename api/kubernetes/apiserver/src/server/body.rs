//! Bodies of requests. They are read after authorization, within a time limit and a budget of memory.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use http_body::Body as _;
use http_body_util::BodyExt;
use kelson_wire::kube::Body;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::status::{ApiResult, StatusError};

/// Memory for the bodies of all requests, and for those of one user, as multiples of the largest body.
const TOTAL_BODIES: usize = 128;
const USER_BODIES: usize = 32;
/// A user with at most this fraction of the largest body in use (64 KiB) may use as much memory again. So a few users
/// cannot keep the others from renewing leases or from removing them.
const SMALL_SHARE: usize = 48;
/// Longest time for which the rest of an unwanted body is discarded.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

/// The body of a request.
pub enum RequestBody {
    /// From a caller in this process.
    Whole(Bytes),
    Incoming(Upload),
}

/// A body that is still on its way; `None` once it has ended.
pub struct Upload(Option<Body>);

impl From<Body> for RequestBody {
    fn from(body: Body) -> RequestBody {
        RequestBody::Incoming(Upload(Some(body)))
    }
}

impl RequestBody {
    /// Reads the body, and charges its buffer to `reservation`. Bytes count when they arrive, not when they are
    /// announced.
    ///
    /// # Errors
    /// 413 if it is too large, 429 if the budget is used up, 504 at the deadline, 400 if the transfer fails.
    pub async fn read(self, reservation: &mut Reservation<'_>, deadline: Instant) -> ApiResult<Bytes> {
        let limit = reservation.budget.max_body;
        match self {
            RequestBody::Whole(body) if body.len() > limit => Err(StatusError::too_large_body(limit)),
            RequestBody::Whole(body) => Ok(body),
            RequestBody::Incoming(mut upload) => {
                let read = tokio::time::timeout_at(deadline, upload.read(reservation)).await;
                read.unwrap_or_else(|_| Err(StatusError::timeout()))
            }
        }
    }
}

impl Upload {
    async fn read(&mut self, reservation: &mut Reservation<'_>) -> ApiResult<Bytes> {
        let Some(body) = &mut self.0 else { return Ok(Bytes::new()) };
        let limit = reservation.budget.max_body;
        let announced = body.size_hint().exact().map(|length| usize::try_from(length).unwrap_or(usize::MAX));
        let longest = announced.unwrap_or(limit);
        if longest > limit {
            return Err(StatusError::too_large_body(limit));
        }
        // Frames are copied unless there is only one, because a short one may keep a large buffer of hyper alive.
        let mut whole = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame =
                frame.map_err(|error| StatusError::bad_request(format!("the body could not be read: {error}")))?;
            let Ok(data) = frame.into_data() else { continue };
            let length = whole.len() + data.len();
            if length > limit {
                return Err(StatusError::too_large_body(limit));
            }
            if length > reservation.bytes {
                reservation.grow_to(length.max(longest.min(2 * reservation.bytes)))?;
            }
            if whole.is_empty() && body.is_end_stream() {
                self.0 = None;
                return Ok(data);
            }
            whole.reserve_exact(reservation.bytes - whole.len());
            whole.extend_from_slice(&data);
        }
        self.0 = None;
        Ok(whole.into())
    }
}

impl Drop for Upload {
    /// Discards the rest. Closing the connection with unread bytes would reset it, and the client could miss the
    /// refusal.
    fn drop(&mut self) {
        if let Some(mut body) = self.0.take().filter(|body| !body.is_end_stream())
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move {
                let discard = async { while let Some(Ok(_)) = body.frame().await {} };
                let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard).await;
            });
        }
    }
}

/// The memory for the bodies of requests that are being received or handled.
pub struct BodyBudget {
    /// Largest body, in bytes.
    max_body: usize,
    usage: Mutex<Usage>,
}

/// Bytes in use. Users without any are absent.
#[derive(Default)]
struct Usage {
    total: usize,
    by_user: HashMap<String, usize>,
}

impl BodyBudget {
    pub fn new(max_body: usize) -> BodyBudget {
        BodyBudget { max_body, usage: Mutex::default() }
    }

    /// An empty share of the budget for one request.
    pub fn reservation<'a>(&'a self, user: &'a str) -> Reservation<'a> {
        Reservation { budget: self, user, bytes: 0 }
    }
}

/// The share of one request, until it is dropped.
pub struct Reservation<'a> {
    budget: &'a BodyBudget,
    user: &'a str,
    bytes: usize,
}

impl Reservation<'_> {
    /// Never waits: requests that each hold a part of their body would wait for each other.
    fn grow_to(&mut self, bytes: usize) -> ApiResult<()> {
        let more = bytes - self.bytes;
        let max_body = self.budget.max_body;
        let mut usage = self.budget.usage.lock();
        let own = usage.by_user.get(self.user).copied().unwrap_or(0) + more;
        let bodies = if own <= max_body / SMALL_SHARE { 2 * TOTAL_BODIES } else { TOTAL_BODIES };
        if own > max_body.saturating_mul(USER_BODIES) || usage.total + more > max_body.saturating_mul(bodies) {
            return Err(StatusError::too_many_requests());
        }
        usage.total += more;
        usage.by_user.insert(self.user.to_string(), own);
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        if self.bytes == 0 {
            return;
        }
        let mut usage = self.budget.usage.lock();
        usage.total -= self.bytes;
        match usage.by_user.get_mut(self.user) {
            Some(own) if *own > self.bytes => *own -= self.bytes,
            _ => drop(usage.by_user.remove(self.user)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_users_together_have_a_bound_with_room_for_small_bodies() {
        let budget = BodyBudget::new(SMALL_SHARE);
        let take = |user: &'static str, bytes| {
            let mut reservation = budget.reservation(user);
            reservation.grow_to(bytes).map(|()| reservation)
        };
        let all = ["a", "b", "c", "d"].map(|user| take(user, SMALL_SHARE * USER_BODIES).unwrap());
        assert_eq!(take("e", 2).err().unwrap().code(), 429);
        drop(take("e", 1).unwrap());
        drop(all);
        drop(take("e", 2).unwrap());
        let usage = budget.usage.lock();
        assert_eq!((usage.total, usage.by_user.len()), (0, 0));
    }
}

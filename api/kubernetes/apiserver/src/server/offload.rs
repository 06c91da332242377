//! Keeps long computations from blocking the threads of the runtime, which serve all other requests.

use std::collections::HashMap;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::ready;
use std::time::Duration;

use http_body_util::BodyExt;
use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Semaphore, oneshot};
use tokio_util::sync::PollSemaphore;

use crate::cache::Scope;
use crate::request::selector::Selector;
use crate::request::{ApiRequest, negotiation};
use crate::status::Answer;

/// Size in bytes from which a body or a stored object takes about a millisecond to decode, check and encode.
pub const LARGE_OBJECT: usize = 32 << 10;
/// The same for a request of a component in this process. Most of them change a few fields without decoding the rest.
const LARGE_INTERNAL_OBJECT: usize = 256 << 10;
/// The same for a body in YAML, whose parser is slower.
const LARGE_YAML: usize = 4 << 10;
/// The same for the objects of a list together, which are mostly copied.
const LARGE_LIST: usize = 256 << 10;
/// Size in bytes from which a list is a bulk transfer.
const BULK_LIST: usize = 8 << 20;
/// Least number of long computations at a time. It exceeds the cores of small machines, so that a few very long ones do
/// not hold up the rest.
const MIN_THREADS: usize = 16;
/// Least number of hand-overs that may wait for their threads to wake up.
const MIN_HAND_OVERS: usize = 4;
/// Least number of long requests of one user that have begun. Each holds parsed objects or the buffers of a response.
const MIN_TURNS: usize = 32;
/// Longest time for which a list keeps its turn while it is sent. The client sets that pace.
const SENDING: Duration = Duration::from_secs(1);

/// Permits for threads that compute for long.
pub struct Offload {
    all: Arc<Semaphore>,
    /// The runtime starts a thread for each hand-over that finds none asleep, and short polls are faster than threads
    /// wake up. Without this bound there are hundreds, each with megabytes of the allocator's pages.
    hand_overs: Arc<Semaphore>,
    /// Only users with a long request have a share.
    by_user: Mutex<HashMap<String, Weak<Share>>>,
    cores: usize,
}

/// The limits of one user's long requests.
struct Share {
    /// A permit for each core. More threads would finish no more work, and would take the cores from the runtime, which
    /// then cannot even refuse requests in time.
    threads: Arc<Semaphore>,
    /// Held from the first poll of a request to its end.
    turns: Arc<Semaphore>,
}

impl Default for Offload {
    fn default() -> Offload {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let [all, hand_overs] = [MIN_THREADS, MIN_HAND_OVERS].map(|least| Arc::new(Semaphore::new(cores.max(least))));
        Offload { all, hand_overs, by_user: Mutex::default(), cores }
    }
}

impl Offload {
    /// Runs `work`. If it `is_long`, another thread takes over the runtime's tasks during each of its polls. A permit
    /// is held for one poll only, so waiting for the store or a webhook costs none. Calls must not be nested.
    pub async fn run<F: Future>(&self, is_long: bool, work: Pin<&mut F>) -> F::Output {
        if is_long { self.compute(None, work).await } else { work.await }
    }

    /// Like [`Offload::run`] for a long request, within the share of its user.
    pub async fn respond<F>(&self, user: &str, is_list: bool, work: Pin<&mut F>) -> F::Output
    where
        F: Future<Output = Answer>,
    {
        let share = self.share(user);
        let turn = share.turns.clone().acquire_owned().await;
        let response = self.compute(Some(&share), work).await?;
        if !is_list {
            return Ok(response);
        }
        let (sending, sent) = oneshot::channel::<()>();
        tokio::spawn(async move {
            let _held = (share, turn);
            let _ = tokio::time::timeout(SENDING, sent).await;
        });
        // The channel closes when the body is dropped.
        let keep = move |error| {
            let _ = &sending;
            error
        };
        Ok(response.map(|body| body.map_err(keep).boxed_unsync()))
    }

    async fn compute<F: Future>(&self, share: Option<&Share>, mut work: Pin<&mut F>) -> F::Output {
        if Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
            return work.await;
        }
        let mut threads = share.map(|share| PollSemaphore::new(share.threads.clone()));
        let mut permits = PollSemaphore::new(self.all.clone());
        let mut hand_overs = PollSemaphore::new(self.hand_overs.clone());
        let (mut own, mut hand_over) = (None, None);
        poll_fn(|context| {
            if let Some(threads) = threads.as_mut().filter(|_| own.is_none()) {
                own = ready!(threads.poll_acquire(context));
            }
            if hand_over.is_none() {
                hand_over = ready!(hand_overs.poll_acquire(context));
            }
            let _permits = (ready!(permits.poll_acquire(context)), own.take());
            let hand_over = hand_over.take();
            tokio::task::block_in_place(|| {
                // This task is behind the hand-over in the same queue.
                tokio::task::spawn_blocking(move || drop(hand_over));
                work.as_mut().poll(context)
            })
        })
        .await
    }

    fn share(&self, user: &str) -> Arc<Share> {
        let mut by_user = self.by_user.lock();
        by_user.get(user).and_then(Weak::upgrade).unwrap_or_else(|| {
            let [threads, turns] = [self.cores, MIN_TURNS.max(4 * self.cores)].map(Semaphore::new).map(Arc::new);
            let share = Arc::new(Share { threads, turns });
            by_user.retain(|_, share| share.strong_count() > 0);
            by_user.insert(user.to_owned(), Arc::downgrade(&share));
            share
        })
    }
}

/// Like [`Offload::run`] without a permit, for work that blocks on a conversion webhook within a poll. A webhook that
/// hangs would take all permits. The limits of requests in flight bound these threads.
pub async fn run_with_webhook<F: Future>(is_long: bool, mut work: Pin<&mut F>) -> F::Output {
    if !is_long || Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
        return work.await;
    }
    poll_fn(|context| tokio::task::block_in_place(|| work.as_mut().poll(context))).await
}

/// Most objects that a list or the start of a watch reads.
fn most_objects(request: &ApiRequest<'_>) -> usize {
    let query = &request.query;
    let all = request.cache().len();
    let selector = Selector::of(&request.target.served, query).unwrap_or_default();
    if selector.name().is_some() {
        return 1;
    }
    // Pages and past states are filtered from all objects.
    let is_present = !query.has("continue") && matches!(query.get("resourceVersion"), "" | "0");
    if let scope @ Scope::Field(_) = selector.scope(request.resource(), &request.target.namespace)
        && (is_present || request.verb == "watch")
    {
        return request.cache().snapshot_of(&scope, b"").entries.len();
    }
    let is_page = request.verb == "list" && !query.has("labelSelector") && !query.has("fieldSelector");
    // A list at the resource version 0 ignores its limit.
    let limit = query.get("limit").parse().ok().filter(|limit| *limit > 0 && query.get("resourceVersion") != "0");
    limit.filter(|_| is_page).map_or(all, |limit: usize| limit.min(all))
}

/// Whether the response may be a list of many megabytes.
pub fn is_bulk(request: &ApiRequest<'_>) -> bool {
    let cache = request.cache();
    let is_large = |objects: usize| objects.saturating_mul(cache.largest()) >= BULK_LIST;

    matches!(request.verb, "list" | "deletecollection") && is_large(cache.len()) && is_large(most_objects(request))
}

/// Whether handling a request may take long. Handing a thread over costs more than most requests do.
pub fn is_long(request: &ApiRequest<'_>) -> bool {
    let cache = request.cache();
    let length = request.body.len();
    let is_yaml = || negotiation::content_type(&request.parts.headers).ends_with("yaml");
    let large = if request.internal { LARGE_INTERNAL_OBJECT } else { LARGE_OBJECT };
    if length >= large || (length >= LARGE_YAML && is_yaml()) {
        return true;
    }
    // Objects of these groups have schemas and expressions to compile.
    let group = request.resource().group.as_str();
    if length > 0 && matches!(group, "apiextensions.k8s.io" | "admissionregistration.k8s.io") {
        return true;
    }
    match request.verb {
        "list" | "watch" | "deletecollection" => {
            let is_large = |objects: usize| objects.saturating_mul(cache.largest()) >= LARGE_LIST;
            is_large(cache.len()) && is_large(most_objects(request))
        }
        _ if request.target.name.is_empty() || cache.largest() < large => false,
        _ => cache.get(&request.target.key()).is_some_and(|entry| entry.size() >= large),
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;
    use http::Response;
    use kelson_wire::kube::{Body, full};

    use super::*;

    /// Returns the response if it needs no wait.
    fn at_once(offload: &Offload, user: &str, is_list: bool) -> Option<Response<Body>> {
        let work = pin!(async { Ok(Response::new(full("{}"))) });
        tokio::task::unconstrained(offload.respond(user, is_list, work)).now_or_never()?.ok()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_user_that_has_all_cores_waits_and_others_do_not() {
        let offload = Offload { cores: 1, ..Offload::default() };
        let runs = |user| at_once(&offload, user, false).is_some();
        let share = offload.share("flood");
        let computing = share.threads.try_acquire().unwrap();
        assert_eq!(["flood", "other"].map(runs), [false, true]);
        drop(computing);
        assert!(runs("flood"));
        drop(share);
        assert!(runs("third"));
        assert_eq!(offload.by_user.lock().len(), 1, "users without a request are forgotten");
    }

    #[test]
    fn hand_overs_that_no_thread_has_taken_up_are_bounded() {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).max_blocking_threads(1).enable_time().build().unwrap();
        let (resume, paused) = std::sync::mpsc::channel::<()>();
        runtime.spawn_blocking(move || paused.recv());
        runtime.block_on(async {
            let offload = Offload::default();
            let bound = offload.hand_overs.available_permits();
            assert!((0..bound).all(|_| at_once(&offload, "a", false).is_some()));
            assert!(at_once(&offload, "a", false).is_none());
            drop(resume);
            let all = offload.hand_overs.acquire_many(bound as u32);
            assert!(tokio::time::timeout(Duration::from_secs(60), all).await.is_ok());
        });
    }

    #[tokio::test]
    async fn lists_keep_their_turns_until_they_are_sent_or_their_client_stalls() {
        let offload = Offload { cores: 1, ..Offload::default() };
        let mut unsent: Vec<_> = (0..MIN_TURNS).map(|_| at_once(&offload, "flood", true).unwrap()).collect();
        assert!(at_once(&offload, "flood", true).is_none());
        let share = offload.share("flood");
        let began = tokio::time::Instant::now();
        unsent.pop();
        let _of_the_sent_list = share.turns.acquire().await;
        let _of_a_stalled_list = share.turns.acquire().await;
        assert!(began.elapsed() >= SENDING);
    }
}

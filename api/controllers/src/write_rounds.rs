//! Lets the statuses and endpoints of a busy cluster share the round trip of a write that cannot wait.
//!
//! A lone write wakes the API server and the store, and needs a sync of its own. In a cluster that keeps starting
//! workloads, the next creation or scaling follows soon, and further writes at that moment cost much less. Nothing
//! waits in a quiet cluster, and nothing on the way to a new pod ever does.

use std::sync::Arc;
use std::time::Duration;

use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::pacer::Pacer;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use tokio::time::Instant;

/// Writes per second above which the cluster is busy, after the burst of a [`Pacer`].
const QUIET_RATE: u16 = 5;
/// A round without an urgent write starts at a multiple of this, together with the batches of busy watches.
const TICK: Duration = Duration::from_millis(50);
/// Longest wait for a round, a multiple of [`TICK`].
const MAX_WAIT: Duration = Duration::from_millis(150);
/// Time from the start of a round in which writes do not wait: its requests and their events are under way.
const ROUND_LENGTH: Duration = Duration::from_millis(10);
/// Most keys that wait. Further ones do not.
const MAX_WAITING: usize = 256;
/// Least share of the waits that an urgent write must end. A client that waits for each status before its next change
/// sends no such write, and would only be slowed down.
const USEFUL_SHARE: f32 = 0.6;
/// The average of that share covers about so many rounds.
const AVERAGED_ROUNDS: f32 = 16.0;

/// The rounds of all controllers.
pub(crate) struct WriteRounds(Mutex<Rounds>);

struct Rounds {
    pacer: Pacer,
    /// Moving average of the share of waits that an urgent write has ended.
    shared: f32,
    /// Number of the next round.
    next: u64,
    /// Latest start of the next round. `None` if no key waits.
    due: Option<Instant>,
    /// End of the last round.
    open_until: Instant,
    waiting: Vec<(Arc<WorkQueue>, Key)>,
}

impl WriteRounds {
    pub(crate) fn new() -> Arc<WriteRounds> {
        let now = Instant::now();
        let (pacer, shared) = (Pacer::new(QUIET_RATE, now), (1.0 + USEFUL_SHARE) / 2.0);
        let rounds = Rounds { pacer, shared, next: 0, due: None, open_until: now, waiting: Vec::new() };
        Arc::new(WriteRounds(Mutex::new(rounds)))
    }

    /// Starts a round. Call this before a write that cannot wait.
    pub(crate) fn start(&self) {
        self.start_at(Instant::now());
    }

    fn start_at(&self, now: Instant) {
        let mut rounds = self.0.lock();
        rounds.pacer.count(1, now);
        rounds.start(now);
    }
}

impl Rounds {
    fn start(&mut self, now: Instant) {
        self.open_until = now + ROUND_LENGTH;
        let Some(due) = self.due.take() else { return };
        self.next += 1;
        self.shared += (if now < due { 1.0 } else { 0.0 } - self.shared) / AVERAGED_ROUNDS;
        if self.shared < USEFUL_SHARE {
            // The cluster counts as quiet for another burst, and then tries a round again.
            (self.pacer, self.shared) = (Pacer::new(QUIET_RATE, now), USEFUL_SHARE);
        }
        self.waiting.drain(..).for_each(|(queue, key)| queue.add_now(key));
    }
}

/// The keys of one controller that wait for a round, with at most one entry for each existing object.
pub(crate) struct DeferredKeys {
    rounds: Arc<WriteRounds>,
    queue: Arc<WorkQueue>,
    /// Number of the round for which a key has waited.
    joined: Mutex<FxHashMap<Key, u64>>,
}

impl DeferredKeys {
    pub(crate) fn new(rounds: &Arc<WriteRounds>, queue: &Arc<WorkQueue>) -> DeferredKeys {
        DeferredKeys { rounds: rounds.clone(), queue: queue.clone(), joined: Mutex::default() }
    }

    /// Returns the time after which the key must run again, or `None` if it writes now. A round queues it earlier.
    /// `may_wait`: whether there is a write that can wait.
    pub(crate) fn remaining(&self, key: &Key, may_wait: bool) -> Option<Duration> {
        self.remaining_at(key, may_wait, Instant::now())
    }

    fn remaining_at(&self, key: &Key, may_wait: bool, now: Instant) -> Option<Duration> {
        let joined = self.joined.lock().remove(key);
        if !may_wait {
            return None;
        }
        let mut rounds = self.rounds.0.lock();
        if rounds.due.is_some_and(|due| due <= now) {
            rounds.start(now);
        }
        match joined {
            Some(round) if round < rounds.next => return None,
            Some(_) => {}
            None => {
                rounds.pacer.count(1, now);
                let tick = rounds.pacer.next_tick(TICK, now)?;
                if now < rounds.open_until || rounds.waiting.len() >= MAX_WAITING {
                    return None;
                }
                rounds.waiting.push((self.queue.clone(), key.clone()));
                rounds.due.get_or_insert(tick + (MAX_WAIT - TICK));
            }
        }
        self.joined.lock().insert(key.clone(), rounds.next);
        rounds.due.map(|due| due - now)
    }

    /// Removes a deleted object.
    pub(crate) fn forget(&self, key: &str) {
        self.joined.lock().remove(key);
    }
}

#[cfg(test)]
mod tests {
    use kelson_wire::pacer::BURST;

    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    fn keys() -> DeferredKeys {
        DeferredKeys::new(&WriteRounds::new(), &Arc::new(WorkQueue::new(Duration::ZERO)))
    }

    /// Returns the keys of a busy cluster, and the end of its last round.
    fn busy() -> (DeferredKeys, Instant) {
        let (keys, now) = (keys(), Instant::now());
        (0..2 * BURST).for_each(|_| keys.rounds.start_at(now));
        (keys, now + ROUND_LENGTH)
    }

    #[test]
    fn nothing_waits_in_a_quiet_cluster_or_during_a_round() {
        assert_eq!(keys().remaining(&"a".into(), true), None);
        let (keys, now) = busy();
        assert_eq!(keys.remaining_at(&"a".into(), true, now - MILLISECOND), None);
        assert_eq!(keys.remaining_at(&"a".into(), false, now), None);
        assert_eq!(keys.remaining_at(&"a".into(), true, now + Duration::from_secs(2)), None);
    }

    #[test]
    fn an_urgent_write_queues_the_waiting_keys_and_they_do_not_wait_again() {
        let ((keys, now), a, b) = (busy(), Key::from("a"), Key::from("b"));
        let wait = keys.remaining_at(&a, true, now).unwrap();
        assert!((MAX_WAIT - TICK..=MAX_WAIT).contains(&wait), "{wait:?}");
        for key in [&a, &b] {
            assert_eq!(keys.remaining_at(key, true, now + MILLISECOND), Some(wait - MILLISECOND));
        }
        assert_eq!((keys.rounds.0.lock().waiting.len(), keys.queue.statistics().depth), (2, 0));
        keys.rounds.start_at(now + MILLISECOND);
        assert_eq!(keys.queue.statistics().depth, 2);
        for key in [&a, &b] {
            assert_eq!(keys.remaining_at(key, true, now + 2 * ROUND_LENGTH), None);
        }
        assert!(keys.joined.lock().is_empty());
    }

    #[test]
    fn a_client_that_waits_for_each_status_is_hardly_slowed_down() {
        let ((keys, mut now), key, mut waits) = (busy(), Key::from("a"), 0);
        for _ in 0..1000 {
            keys.rounds.start_at(now);
            now += 2 * ROUND_LENGTH;
            if let Some(wait) = keys.remaining_at(&key, true, now) {
                (now, waits) = (now + wait, waits + 1);
                assert_eq!(keys.remaining_at(&key, true, now), None, "the wait has an end");
            }
        }
        assert!((1..20).contains(&waits), "{waits}");
    }
}

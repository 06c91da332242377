//! Queue of API calls: FIFO per kind, with the kinds in turn unless leases are late.

use std::collections::VecDeque;

use crate::Millis;

/// Late leases that go before one call of another kind.
const LATE_LEASES: usize = 7;

/// Slot and generation of an object. The generation distinguishes objects that use the same slot one after another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Slot {
    pub index: u32,
    pub generation: u32,
}

/// Queued call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Job {
    Lease(Slot),
    Node(Slot),
    Pod(Slot),
    /// A call for the claim to a Node for KWOK.
    Kwok(Slot),
}

/// Queue of calls. The owner adds each object at most once per kind, which bounds the size.
#[derive(Default)]
pub(crate) struct Queue {
    kinds: [VecDeque<Job>; 3],
    turn: usize,
    /// For each waiting lease, the time of the first [`Queue::pop`] that has found it.
    lease_times: VecDeque<Millis>,
    leases_in_a_row: usize,
}

impl Queue {
    pub fn push(&mut self, job: Job) {
        let kind = match job {
            Job::Lease(_) => 0,
            Job::Node(_) | Job::Kwok(_) => 1,
            Job::Pod(_) => 2,
        };
        self.kinds[kind].push_back(job);
    }

    /// Returns the next call. Each kind waits for at most one call of each other kind. Leases that have waited for
    /// their whole `interval` go first: a node that counts as lost causes far more writes.
    pub fn pop(&mut self, now: Millis, interval: Millis) -> Option<Job> {
        self.lease_times.resize(self.kinds[0].len(), now);
        let is_late = self.lease_times.front().is_some_and(|queued| now.saturating_sub(*queued) > interval);
        let job = if is_late && self.leases_in_a_row < LATE_LEASES { self.kinds[0].pop_front() } else { None };
        let job = job.or_else(|| {
            (0..self.kinds.len()).find_map(|_| {
                self.turn = (self.turn + 1) % self.kinds.len();
                self.kinds[self.turn].pop_front()
            })
        })?;

        if matches!(job, Job::Lease(_)) {
            self.lease_times.pop_front();
            self.leases_in_a_row += 1;
        } else {
            self.leases_in_a_row = 0;
        }
        Some(job)
    }

    pub fn len(&self) -> usize {
        self.kinds.iter().map(VecDeque::len).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_take_turns() {
        let slot = |index| Slot { index, generation: 0 };
        let mut queue = Queue::default();
        for index in 0..100 {
            queue.push(Job::Pod(slot(index)));
        }
        queue.push(Job::Lease(slot(0)));
        queue.push(Job::Node(slot(0)));
        let first: Vec<Job> = (0..3).filter_map(|_| queue.pop(0, 10)).collect();
        assert!(first.contains(&Job::Lease(slot(0))) && first.contains(&Job::Node(slot(0))));
        assert_eq!(queue.len(), 99);
        assert_eq!(std::iter::from_fn(|| queue.pop(0, 10)).count(), 99);
    }

    #[test]
    fn late_leases_get_most_turns_until_they_have_caught_up() {
        let mut queue = Queue::default();
        let push =
            |queue: &mut Queue, job: fn(Slot) -> Job, count| (0..count).for_each(|_| queue.push(job(Slot::default())));
        let leases_among = |queue: &mut Queue, calls, now| {
            (0..calls).filter(|_| matches!(queue.pop(now, 10), Some(Job::Lease(_)))).count()
        };
        push(&mut queue, Job::Lease, 100);
        push(&mut queue, Job::Node, 1_000);
        push(&mut queue, Job::Pod, 1_000);
        assert_eq!(leases_among(&mut queue, 30, 0), 10);
        assert!((70..80).contains(&leases_among(&mut queue, 80, 11)));
        leases_among(&mut queue, 30, 11);
        push(&mut queue, Job::Lease, 100);
        assert_eq!(leases_among(&mut queue, 30, 12), 10);
    }
}

//! Queue of API calls: FIFO per kind, with the kinds in turn.

use std::collections::VecDeque;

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
}

/// Queue of calls. The owner adds each object at most once per kind, which bounds the size.
#[derive(Default)]
pub(crate) struct Queue {
    kinds: [VecDeque<Job>; 3],
    turn: usize,
}

impl Queue {
    pub fn push(&mut self, job: Job) {
        let kind = match job {
            Job::Lease(_) => 0,
            Job::Node(_) => 1,
            Job::Pod(_) => 2,
        };
        self.kinds[kind].push_back(job);
    }

    /// Returns the next call. Each kind waits for at most one call of each other kind.
    pub fn pop(&mut self) -> Option<Job> {
        (0..self.kinds.len()).find_map(|_| {
            self.turn = (self.turn + 1) % self.kinds.len();
            self.kinds[self.turn].pop_front()
        })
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
        let first: Vec<Job> = (0..3).filter_map(|_| queue.pop()).collect();
        assert!(first.contains(&Job::Lease(slot(0))) && first.contains(&Job::Node(slot(0))));
        assert_eq!(queue.len(), 99);
        assert_eq!(std::iter::from_fn(|| queue.pop()).count(), 99);
    }
}

//! Schedule of automatic compactions. It has no clock: callers pass the time.

use std::collections::VecDeque;
use std::time::Duration;

use crate::options::AutoCompaction;

const HOUR: Duration = Duration::from_secs(3600);
/// Checks per compaction interval. A failed compaction is repeated at the next check.
const CHECKS_PER_PERIOD: u32 = 10;
/// Time between two checks of [`AutoCompaction::Revision`].
const REVISION_INTERVAL: Duration = Duration::from_secs(300);

/// Decides when to compact, and to which revision. Call it once per [`CompactionSchedule::interval`].
#[derive(Debug)]
pub(crate) enum CompactionSchedule {
    Periodic(Periodic),
    Revision { keep: i64, last: i64 },
}

/// Revisions seen at previous checks. The oldest one is a period old; etcd keeps one check more.
#[derive(Debug)]
pub(crate) struct Periodic {
    period: Duration,
    revisions: VecDeque<i64>,
    /// Revision and time of the last compaction; before the first, the time of the start.
    last: (i64, Duration),
    compacted: bool,
}

impl CompactionSchedule {
    /// Returns `None` where automatic compaction is off. `revision`: the store's revision at the start.
    pub(crate) fn new(kept: AutoCompaction, revision: i64) -> Option<Self> {
        match kept {
            AutoCompaction::Off | AutoCompaction::Periodic(Duration::ZERO) => None,
            AutoCompaction::Revision(keep) if keep <= 0 => None,
            AutoCompaction::Revision(keep) => Some(CompactionSchedule::Revision { keep, last: 0 }),
            AutoCompaction::Periodic(period) => Some(CompactionSchedule::Periodic(Periodic {
                period,
                revisions: VecDeque::from([revision]),
                last: (0, Duration::ZERO),
                compacted: false,
            })),
        }
    }

    /// Time between two checks.
    pub(crate) fn interval(&self) -> Duration {
        match self {
            CompactionSchedule::Periodic(periodic) => periodic.interval(),
            CompactionSchedule::Revision { .. } => REVISION_INTERVAL,
        }
    }

    /// The revision to compact to, if a compaction is due. `now`: time since the start.
    pub(crate) fn due(&mut self, now: Duration, revision: i64) -> Option<i64> {
        match self {
            CompactionSchedule::Periodic(periodic) => periodic.due(now),
            CompactionSchedule::Revision { keep, last } => {
                let target = revision.saturating_sub(*keep);
                (target > 0 && target != *last).then_some(target)
            }
        }
    }

    /// Records the result of a check: the revision that was compacted to, if any, and the store's revision.
    pub(crate) fn record_check(&mut self, now: Duration, revision: i64, compacted: Option<i64>) {
        match self {
            CompactionSchedule::Periodic(periodic) => periodic.record_check(now, revision, compacted),
            CompactionSchedule::Revision { last, .. } => *last = compacted.unwrap_or(*last),
        }
    }
}

impl Periodic {
    /// Compactions are one hour apart, or one period if that is shorter.
    fn interval(&self) -> Duration {
        // The lower bound applies only to periods below 10 ms.
        (self.period.min(HOUR) / CHECKS_PER_PERIOD).max(Duration::from_millis(1))
    }

    fn due(&mut self, now: Duration) -> Option<i64> {
        let oldest = *self.revisions.front()?;
        let pause = if self.compacted { self.period.min(HOUR) } else { self.period };
        (now.saturating_sub(self.last.1) >= pause && oldest != self.last.0).then_some(oldest)
    }

    fn record_check(&mut self, now: Duration, revision: i64, compacted: Option<i64>) {
        if let Some(compacted) = compacted {
            self.last = (compacted, now);
            self.compacted = true;
        }
        self.revisions.push_back(revision);
        let most = (self.period.as_nanos() / self.interval().as_nanos()) as usize + 1;
        if self.revisions.len() > most {
            self.revisions.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Runs a schedule while one revision per minute is written. Returns the minute and revision of each compaction.
    fn run(kept: AutoCompaction, until: Duration) -> Vec<(u64, i64)> {
        let mut schedule = CompactionSchedule::new(kept, 1).unwrap();
        let mut now = Duration::ZERO;
        let mut done = Vec::new();
        while now < until {
            now += schedule.interval();
            let revision = 1 + (now.as_secs() / 60) as i64;
            let due = schedule.due(now, revision);
            done.extend(due.map(|target| (now.as_secs() / 60, target)));
            schedule.record_check(now, revision, due);
        }
        done
    }

    #[test]
    fn a_short_period_is_kept_and_compacted_once_per_period() {
        let done = run(AutoCompaction::Periodic(10 * MINUTE), 40 * MINUTE);
        assert_eq!(done, [(10, 1), (20, 10), (30, 20), (40, 30)]);
    }

    #[test]
    fn a_long_period_is_kept_and_compacted_every_hour() {
        let done = run(AutoCompaction::Periodic(3 * HOUR), 6 * HOUR);
        assert_eq!(done, [(180, 1), (240, 55), (300, 115), (360, 175)]);
    }

    #[test]
    fn revisions_are_counted_every_five_minutes() {
        assert_eq!(run(AutoCompaction::Revision(7), 20 * MINUTE), [(10, 4), (15, 9), (20, 14)]);
    }

    #[test]
    fn a_compaction_that_failed_is_tried_again_at_the_next_look() {
        let mut schedule = CompactionSchedule::new(AutoCompaction::Periodic(HOUR), 5).unwrap();
        let at = |look: u32| schedule_interval() * look;
        for look in 1..10 {
            assert_eq!(schedule.due(at(look), 9), None, "{look}");
            schedule.record_check(at(look), 9, None);
        }
        assert_eq!(schedule.due(at(10), 9), Some(5));
        schedule.record_check(at(10), 9, None);
        assert_eq!(schedule.due(at(11), 9), Some(5));
        schedule.record_check(at(11), 9, Some(5));
        assert_eq!(schedule.due(at(12), 9), None);
    }

    fn schedule_interval() -> Duration {
        6 * MINUTE
    }

    #[test]
    fn an_idle_store_is_not_compacted_again() {
        let mut schedule = CompactionSchedule::new(AutoCompaction::Periodic(MINUTE), 5).unwrap();
        let mut done = 0;
        for look in 1..100 {
            let now = schedule.interval() * look;
            let due = schedule.due(now, 5);
            done += usize::from(due.is_some());
            schedule.record_check(now, 5, due);
        }
        assert_eq!(done, 1);
    }
}

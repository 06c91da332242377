//! A stored lifetime. A time from a clock that is in doubt has an estimate beside it, until the doubt ends.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::clock::{RegionClock, now};
use crate::billing::{Lifetime, Timestamp};

/// A time in milliseconds as one of invoices.
pub(super) fn seconds(milliseconds: u64) -> Timestamp {
    Timestamp::try_from(milliseconds / 1000).unwrap_or(Timestamp::MAX)
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct UsageRecord {
    #[serde(flatten)]
    pub lifetime: Lifetime,
    /// The earlier times, if the wall clock and the region's running time were far apart. The lifetime has the later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    estimated_begin: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    estimated_end: Option<Timestamp>,
    /// Only in a cluster whose clock was advanced. The other fields always have the machine's time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shift: Option<Shift>,
}

/// The part of a use that is billed by the clock of its cluster. Offsets of that clock are in seconds.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Shift {
    /// The part begins at this time of the machine, or with the use if that is later.
    pub since: Timestamp,
    pub begin_offset: Timestamp,
    /// It counts when the use has ended.
    pub end_offset: Timestamp,
    /// The machine's time at the deletion of the cluster. Later times are not billed.
    pub deleted: Option<Timestamp>,
}

/// An offset in seconds. It is rounded up, so that a use lasts at least until the cluster's present second.
pub(super) fn offset_seconds(offset: Duration) -> Timestamp {
    Timestamp::try_from(offset.as_millis().div_ceil(1000)).unwrap_or(0)
}

/// The time to record for an event that has just happened at `time` by the wall clock, and its estimate.
fn checked(time: Timestamp, clock: &RegionClock) -> (Timestamp, Option<Timestamp>) {
    let wall = seconds(now());
    if clock.is_trusted() {
        return (time.min(wall), None);
    }

    let estimate = seconds(clock.earliest());
    let is_ahead = estimate < wall;
    if is_ahead { (time, Some(estimate.min(time))) } else { (seconds(clock.latest()), Some(time.min(wall))) }
}

impl UsageRecord {
    /// The record of a use that has just begun.
    pub fn begun(lifetime: Lifetime, clock: &RegionClock) -> UsageRecord {
        let (begin, estimated_begin) = checked(lifetime.begin, clock);
        UsageRecord { lifetime: Lifetime { begin, ..lifetime }, estimated_begin, estimated_end: None, shift: None }
    }

    /// Ends the use, unless it has ended.
    pub fn end(&mut self, time: Timestamp, clock: &RegionClock) {
        self.settle(clock);
        if self.lifetime.end.is_none() {
            let (end, estimated_end) = checked(time, clock);
            self.lifetime.end = Some(end.max(self.lifetime.begin));
            self.estimated_end = estimated_end;
        }
    }

    /// The part of the use before the first advance of its cluster.
    pub fn unshifted(&self) -> Lifetime {
        let end = self.lifetime.end.into_iter().chain(self.shift.map(|shift| shift.since)).min();
        Lifetime { end, ..self.lifetime.clone() }
    }

    /// The rest of it, in the time of its cluster.
    pub fn shifted(&self) -> Option<Lifetime> {
        let shift = self.shift?;
        let begin = self.lifetime.begin.max(shift.since) + shift.begin_offset;
        let end = self.lifetime.end.map(|end| (end + shift.end_offset).min(shift.deleted.unwrap_or(Timestamp::MAX)));
        Some(Lifetime { begin, end, ..self.lifetime.clone() })
    }

    pub fn is_in_doubt(&self) -> bool {
        self.estimated_begin.is_some() || self.estimated_end.is_some()
    }

    /// Ends the doubt if the clock is trusted. A time that is in the future then was wrong, and its estimate replaces
    /// it if that is nearer. Any other time was right: the region had been stopped for long, or the clock was behind.
    pub fn settle(&mut self, clock: &RegionClock) {
        if !self.is_in_doubt() || !clock.is_trusted() {
            return;
        }

        let now = seconds(now());
        let choose = |time: Timestamp, estimate: Option<Timestamp>| match estimate {
            Some(estimate) if time > now && estimate.abs_diff(now) < time.abs_diff(now) => estimate,
            Some(_) => time.min(now),
            None => time,
        };
        let begin = choose(self.lifetime.begin, self.estimated_begin.take());
        let estimated_end = self.estimated_end.take();

        self.lifetime.begin = begin;
        self.lifetime.end = self.lifetime.end.map(|end| choose(end, estimated_end).max(begin));
    }

    /// The last of its times, in milliseconds since 1970.
    pub fn last_change(&self) -> u64 {
        u64::try_from(self.lifetime.end.unwrap_or(self.lifetime.begin)).unwrap_or(0).saturating_mul(1000)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kelson_wire::model::ModelStore;

    use super::*;
    use crate::billing::{Owner, Resource};
    use crate::region::clock::FIXED;

    /// These are in milliseconds. The first is 2026-11-02.
    const START: u64 = 1_793_577_600_000;
    const DAY: u64 = 24 * 3600 * 1000;

    /// A clock that shows `wall`, and has last trusted the time `trusted`.
    async fn clock(trusted: u64, wall: u64) -> RegionClock {
        FIXED.set(Some(wall));
        RegionClock::open(Arc::new(ModelStore::new()), Some(trusted)).await.unwrap()
    }

    /// The times of a use that begins and ends on the days 30 and 31 under a clock in doubt, once that is over.
    async fn settled(last_trusted: u64) -> (Timestamp, Option<Timestamp>) {
        let [begin, end, later] = [30, 31, 32].map(|days| START + days * DAY);
        let owner = Owner::default();
        let resource = Resource::Service { name: "control-plane-free".into() };
        let lifetime =
            Lifetime { id: "a".into(), region: "r".into(), resource, owner, begin: seconds(begin), end: None };

        let mut record = UsageRecord::begun(lifetime, &clock(last_trusted, begin).await);
        record.end(seconds(end), &clock(last_trusted, end).await);
        record.settle(&clock(later, later).await);
        (record.lifetime.begin, record.lifetime.end)
    }

    #[tokio::test]
    async fn a_right_clock_in_doubt_bills_the_right_times() {
        let expected = (seconds(START + 30 * DAY), Some(seconds(START + 31 * DAY)));
        assert_eq!(settled(START).await, expected, "the region was off for a month");
        assert_eq!(settled(START + 300 * DAY).await, expected, "a wrong clock had become trusted");
    }
}

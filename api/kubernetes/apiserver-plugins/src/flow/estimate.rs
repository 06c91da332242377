//! The seats that a request takes.

use std::time::Duration;

/// Bytes of a list for each seat.
const BYTES_PER_SEAT: usize = 100_000;
/// A list from the cache is streamed, and holds no more than this many bytes at a time.
const MAX_STREAMED: usize = 1_000_000;
const MAX_LIST_SEATS: u32 = 100;
/// Watches that one seat notifies of a write, in [`NOTIFICATION`].
const WATCHES_PER_SEAT: usize = 10;
const NOTIFICATION: Duration = Duration::from_millis(5);
const MAX_WRITE_SEATS: u32 = 10;
/// The duration that is assumed for a request until it has ended, in seconds.
pub(super) const ASSUMED_SECONDS: f64 = 0.003;

/// What the work of a request depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// One seat.
    Single,
    /// A list, or a watch that begins with one: the size of its objects together.
    List { bytes: usize, is_cached: bool },
    /// A write, with the number of watches that get its event.
    Write { watches: usize },
}

/// Seats of a request while its handler runs, and for some time after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Work {
    pub initial_seats: u32,
    pub final_seats: u32,
    pub linger: Duration,
}

impl Cost {
    /// The work at a level that gives one request at most `widest` seats.
    pub(super) fn work(self, widest: u32) -> Work {
        let single = Work { initial_seats: 1, final_seats: 0, linger: Duration::ZERO };
        let seats = |amount: usize, each: usize| u32::try_from(amount.div_ceil(each)).unwrap_or(u32::MAX);
        match self {
            Cost::List { bytes, is_cached } => {
                let held = if is_cached { bytes.min(MAX_STREAMED) } else { bytes };
                Work { initial_seats: seats(held, BYTES_PER_SEAT).min(widest).clamp(1, MAX_LIST_SEATS), ..single }
            }
            Cost::Write { watches } if watches >= WATCHES_PER_SEAT => {
                let needed = seats(watches, WATCHES_PER_SEAT);
                let final_seats = needed.min(widest).clamp(1, MAX_WRITE_SEATS);
                Work { final_seats, linger: NOTIFICATION * needed / final_seats, ..single }
            }
            _ => single,
        }
    }
}

impl Work {
    /// The seats that are reserved from the start to the end.
    pub fn seats(&self) -> u32 {
        self.initial_seats.max(self.final_seats)
    }

    /// The expected product of seats and seconds.
    pub fn total(&self) -> f64 {
        f64::from(self.initial_seats) * ASSUMED_SECONDS + f64::from(self.final_seats) * self.linger.as_secs_f64()
    }
}

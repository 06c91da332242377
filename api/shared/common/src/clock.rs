//! A wall clock that is checked against the running time, for steps that cannot be undone.
//!
//! The estimate is the last trusted time plus the monotonic time since. It does not include the time for which the
//! program was stopped, so a wrong clock and a long stop look alike: both are trusted after a day of running.
//!
//! Until then [`ClockReading::earliest`] is at most a day ahead of the true time, and [`ClockReading::latest`] is at
//! most a day behind the last trusted time.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// Time between two saves of a [`ClockState`]. A restart loses up to this much running time.
pub const SAVE_INTERVAL: Duration = Duration::from_secs(600);

/// These are in milliseconds.
const DAY: u64 = 24 * 3600 * 1000;
const YEAR: u64 = 365 * DAY;
/// Largest difference between the wall clock and the estimate that is trusted at once.
const TOLERANCE: u64 = DAY;
/// Running time after which a larger difference is trusted.
const CONFIRMATION: u64 = DAY;
/// 2026-01-01. An earlier clock is wrong, however long it runs.
const EARLIEST: u64 = 1_767_225_600_000;

/// What a [`CheckedClock`] keeps across restarts. Times are in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClockState {
    /// Since 1970.
    estimate: u64,
    /// The wall clock at the last reading, since 1970.
    wall: u64,
    /// Running time for which the wall clock has differed from the estimate.
    doubted_for: u64,
    /// Running time since the first reading.
    age: u64,
}

/// One look at the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    wall: SystemTime,
    estimate: SystemTime,
}

/// Compares each reading of the wall clock with the earlier ones.
pub struct CheckedClock(Mutex<(ClockState, Instant)>);

/// A [`CheckedClock`] whose state is in a file.
pub struct ClockFile {
    clock: CheckedClock,
    path: PathBuf,
    saved: Mutex<Option<Instant>>,
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn since_1970(time: SystemTime) -> u64 {
    milliseconds(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

impl ClockState {
    /// The state of a clock without a history. `time` is the latest one that the caller's data shows.
    pub fn at(time: SystemTime) -> ClockState {
        let time = since_1970(time);
        ClockState { estimate: time, wall: time, ..ClockState::default() }
    }

    /// Takes a reading that comes `elapsed` after the last one. Returns whether the wall clock is trusted.
    fn advance(&mut self, wall: u64, elapsed: u64) -> bool {
        let is_same_error = wall.abs_diff(self.wall) < YEAR;
        self.doubted_for = if is_same_error { self.doubted_for.saturating_add(elapsed) } else { 0 };
        self.estimate = self.estimate.saturating_add(elapsed);
        self.age = self.age.saturating_add(elapsed);
        self.wall = wall;

        let is_near = wall.abs_diff(self.estimate) <= TOLERANCE;
        let is_confirmed = self.doubted_for >= CONFIRMATION;
        // Nothing has checked the first reading, so it gives way when the clock is set back by years.
        let has_begun_ahead = self.age < CONFIRMATION && self.estimate.saturating_sub(wall) > YEAR;
        let is_trusted = is_near || (wall >= EARLIEST && (is_confirmed || has_begun_ahead));

        if is_trusted {
            self.estimate = wall;
            self.doubted_for = 0;
        }
        is_trusted
    }
}

impl ClockReading {
    /// Whether the wall clock agrees with the running time.
    pub fn is_trusted(self) -> bool {
        self.wall == self.estimate
    }

    /// The time for the question whether something has ended.
    pub fn earliest(self) -> SystemTime {
        self.wall.min(self.estimate)
    }

    /// The time for a new record whose age counts later.
    pub fn latest(self) -> SystemTime {
        self.wall.max(self.estimate)
    }
}

impl CheckedClock {
    /// Continues from a saved state.
    pub fn new(state: ClockState) -> CheckedClock {
        CheckedClock(Mutex::new((state, Instant::now())))
    }

    /// Checks `wall`, which is what the wall clock shows now.
    pub fn read(&self, wall: SystemTime) -> ClockReading {
        let mut guard = self.0.lock();
        let (state, read_at) = &mut *guard;

        // The rest of a millisecond counts at the next reading.
        let elapsed = milliseconds(read_at.elapsed());
        *read_at += Duration::from_millis(elapsed);

        let is_trusted = state.advance(since_1970(wall), elapsed);
        let estimate = if is_trusted { wall } else { UNIX_EPOCH + Duration::from_millis(state.estimate) };
        ClockReading { wall, estimate }
    }

    /// The state after the last reading.
    pub fn state(&self) -> ClockState {
        self.0.lock().0
    }
}

impl ClockFile {
    /// Reads the state. Without a readable file it is [`ClockState::at`] the time of `fallback`.
    pub fn open(path: PathBuf, fallback: impl FnOnce() -> SystemTime) -> ClockFile {
        let saved = std::fs::read(&path).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let state = saved.unwrap_or_else(|| ClockState::at(fallback()));
        ClockFile { clock: CheckedClock::new(state), path, saved: Mutex::new(None) }
    }

    /// Checks the wall clock, without I/O.
    pub fn read(&self) -> ClockReading {
        self.clock.read(SystemTime::now())
    }

    /// Like [`ClockFile::read`], and writes the file every [`SAVE_INTERVAL`]. A failed write only makes the next
    /// process more careful, so it is no error.
    pub fn read_and_save(&self) -> ClockReading {
        let reading = self.read();
        let mut saved = self.saved.lock();
        if saved.is_some_and(|saved| saved.elapsed() < SAVE_INTERVAL) {
            return reading;
        }

        let text = serde_json::to_vec(&self.clock.state()).unwrap_or_default();
        match crate::file::replace_private(&self.path, text) {
            // The folder does not exist yet.
            Err(error) if error.kind() == ErrorKind::NotFound => return reading,
            Err(error) => tracing::debug!(%error, file = %self.path.display(), "the time is not recorded"),
            Ok(()) => {}
        }
        *saved = Some(Instant::now());
        reading
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = EARLIEST + 20 * YEAR;
    const HOUR: u64 = DAY / 24;

    /// A clock that has run for a week, up to [`START`].
    fn established() -> ClockState {
        ClockState { estimate: START, wall: START, doubted_for: 0, age: 7 * DAY }
    }

    #[test]
    fn an_error_that_lasts_less_than_a_day_never_moves_the_estimate() {
        let mut seed = 0x9e37_79b9_7f4a_7c15_u64;
        let mut below = |bound: u64| {
            seed ^= seed << 13;
            seed ^= seed >> 7;
            seed ^= seed << 17;
            seed % bound
        };
        let mut state = established();
        let mut truth = START;

        for _ in 0..1000 {
            let error = 2 * DAY + below(19 * YEAR);
            let kind = below(3);
            for _ in 0..below(24) {
                truth += HOUR;
                let wall = [truth + error, truth - error, HOUR][kind as usize];
                assert!(!state.advance(wall, HOUR));
                assert_eq!(state.estimate, truth);
            }
            assert!(state.advance(truth, 0), "the right clock is trusted at once");
        }
    }

    #[test]
    fn a_long_stop_is_trusted_after_a_day_of_running_and_1970_never() {
        let hours_until_trusted = |wall: u64| {
            let mut state = established();
            state.advance(wall, 0);
            (1..1000).find(|hours| state.advance(wall + hours * HOUR, HOUR))
        };
        assert_eq!([START + 30 * DAY, START + 10 * YEAR, 0].map(hours_until_trusted), [Some(24), Some(24), None]);
    }

    #[test]
    fn a_new_error_does_not_inherit_the_running_time_of_a_stop() {
        let mut state = established();
        assert!(!state.advance(START + 30 * DAY, 23 * HOUR));
        assert!(!state.advance(START + 10 * YEAR, 2 * HOUR));
    }

    #[test]
    fn a_first_start_in_the_future_is_corrected_at_once() {
        let mut state = ClockState::at(UNIX_EPOCH + Duration::from_millis(START + 10 * YEAR));
        assert!(!state.advance(0, HOUR));
        assert!(state.advance(START, HOUR));
    }

    #[test]
    fn the_file_has_priority_over_the_fallback() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("clock.json");
        let long_ago = || SystemTime::now() - Duration::from_millis(30 * DAY);

        assert!(!ClockFile::open(path.clone(), long_ago).read_and_save().is_trusted());
        let reading = ClockFile::open(path, SystemTime::now).read();
        assert!(reading.earliest() + Duration::from_millis(29 * DAY) < reading.latest());
    }
}

//! The names of the files, and what they show without a key: the covered points, and the series that may be deleted.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kelson_wire::kube::timestamp;
use serde::Serialize;

use crate::error::{Error, Result};
use crate::feed::unix_ms;

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Point {
    Latest,
    Revision(i64),
    Time(SystemTime),
}

/// `CLUSTER_SERIES_NUMBER_REVISION_TIME_RECORDED.changes`. The file with the number 0 ends with `.snapshot`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileName {
    pub cluster: u64,
    pub series: u32,
    pub number: u32,
    /// The revision at the end of the file.
    pub revision: i64,
    /// The last timestamp up to the end of the file. It never decreases within a series.
    pub time_ms: i64,
    /// Time for which the series has followed the store up to the end of the file, by the monotonic clock.
    pub recorded_ms: u64,
}

impl FileName {
    /// `None` for the names of other files.
    fn parse(text: &str) -> Option<FileName> {
        let mut fields = text.split(['_', '.']);
        let name = FileName {
            cluster: u64::from_str_radix(fields.next()?, 16).ok()?,
            series: fields.next()?.parse().ok()?,
            number: fields.next()?.parse().ok()?,
            revision: fields.next()?.parse().ok()?,
            time_ms: fields.next()?.parse().ok()?,
            recorded_ms: fields.next()?.parse().ok()?,
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FileName { cluster, series, number, revision, time_ms, recorded_ms } = self;
        let kind = if *number == 0 { "snapshot" } else { "changes" };
        write!(formatter, "{cluster:016x}_{series:06}_{number:06}_{revision}_{time_ms}_{recorded_ms}.{kind}")
    }
}

/// The files of one series in order. There is at least one.
pub(super) struct Series {
    pub files: Vec<FileName>,
    bytes: u64,
}

/// The points that the files of one series cover.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Coverage {
    pub series: u32,
    pub first_revision: i64,
    pub last_revision: i64,
    pub first_time: String,
    pub last_time: String,
    pub files: usize,
    pub bytes: u64,
    /// The first missing or duplicate file. No point behind it can be restored.
    pub gap: Option<String>,
}

impl Series {
    pub fn last(&self) -> FileName {
        self.files[self.files.len() - 1]
    }

    /// The files before the first missing or duplicate number.
    pub fn usable(&self) -> &[FileName] {
        let number_at = |index: usize| self.files.get(index).map(|file| file.number as usize);
        let is_usable = |index: &usize| number_at(*index) == Some(*index) && number_at(index + 1) != Some(*index);
        &self.files[..(0..self.files.len()).take_while(is_usable).count()]
    }

    /// Describes what ends the usable files early.
    pub fn gap(&self) -> Option<String> {
        let number = self.usable().len();
        let next = self.files.get(number)?;
        let fault = if next.number as usize == number { "was written by two recorders" } else { "is missing" };
        let after = self.usable().last().map(|file| format!(" after revision {}", file.revision)).unwrap_or_default();
        Some(format!("series {} has a gap{after}: file {number} {fault}", next.series))
    }

    fn contains(&self, point: Point) -> bool {
        match point {
            Point::Latest => true,
            Point::Revision(revision) => (self.files[0].revision..=self.last().revision).contains(&revision),
            Point::Time(time) => (self.files[0].time_ms..=self.last().time_ms).contains(&unix_ms(time)),
        }
    }

    pub fn coverage(&self) -> Coverage {
        Coverage {
            series: self.last().series,
            first_revision: self.files[0].revision,
            last_revision: self.last().revision,
            first_time: format_time(self.files[0].time_ms),
            last_time: format_time(self.last().time_ms),
            files: self.files.len(),
            bytes: self.bytes,
            gap: self.gap(),
        }
    }
}

/// All series at a location, the oldest first.
pub(super) struct Catalog(pub Vec<Series>);

impl Catalog {
    /// Takes names and sizes. Refuses the files of several clusters.
    pub fn new(files: &[(String, u64)]) -> Result<Catalog> {
        let mut files: Vec<_> =
            files.iter().filter_map(|(name, bytes)| Some((FileName::parse(name)?, *bytes))).collect();
        files.sort_unstable();
        let groups = files.chunk_by(|(one, _), (other, _)| (one.cluster, one.series) == (other.cluster, other.series));
        let series = groups.map(|group| Series {
            files: group.iter().map(|(name, _)| *name).collect(),
            bytes: group.iter().map(|(_, bytes)| bytes).sum(),
        });
        let catalog = Catalog(series.collect());
        if let Some((first, _)) = files.first() {
            catalog.check_cluster(first.cluster)?;
        }
        Ok(catalog)
    }

    pub fn check_cluster(&self, cluster: u64) -> Result<()> {
        let Some(other) = self.0.iter().map(Series::last).find(|file| file.cluster != cluster) else { return Ok(()) };
        Err(Error::Failed(format!(
            "{other} belongs to another cluster than {cluster:016x}: give each cluster a location of its own"
        )))
    }

    /// The newest series that contains the point.
    pub fn find(&self, point: Point) -> Result<&Series> {
        if self.0.is_empty() {
            return Err(Error::Failed(
                "the location has no continuous backup: `kelson snapshot record` makes one".into(),
            ));
        }
        self.0.iter().rfind(|series| series.contains(point)).ok_or_else(|| {
            let describe = |series: &Series| {
                let Coverage { first_revision, last_revision, first_time, last_time, .. } = series.coverage();
                format!("revisions {first_revision} to {last_revision} ({first_time} to {last_time})")
            };
            let covered: Vec<_> = self.0.iter().map(describe).collect();
            Error::Failed(format!("the backup does not cover this point: choose one of {}", covered.join(", ")))
        })
    }

    /// The oldest series, whose successors hold at least `retention` of recorded time without them.
    pub fn expired(&self, retention: Duration) -> &[Series] {
        let mut held = Duration::ZERO;
        let oldest_needed = self.0.iter().rposition(|series| {
            held =
                held.saturating_add(Duration::from_millis(series.usable().last().map_or(0, |file| file.recorded_ms)));
            held >= retention
        });
        &self.0[..oldest_needed.unwrap_or(0)]
    }
}

pub(super) fn format_time(time_ms: i64) -> String {
    /// The end of the year 9999, and of RFC 3339.
    const MAX_MS: i64 = 253_402_300_799_999;
    timestamp::format_micro(UNIX_EPOCH + Duration::from_millis(time_ms.clamp(0, MAX_MS).unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn retention_keeps_the_recorded_time_with_any_clock_and_any_lost_files() {
        for seed in 0..1000 {
            let mut random = StdRng::seed_from_u64(seed);
            let mut files = Vec::new();
            let mut restorable_ms = Vec::new();
            for series in 0..random.random_range(1..8) {
                let count = random.random_range(2..6);
                let lost = random.random_range(0..12);
                for number in (0..count).filter(|number| *number != lost) {
                    let recorded_ms = number.into();
                    let name =
                        FileName { series, number, time_ms: random.random(), recorded_ms, ..FileName::default() };
                    files.push((name.to_string(), 1));
                }
                restorable_ms.push(u64::from(count.min(lost).saturating_sub(1)));
            }

            let retention = random.random_range(1..12);
            let catalog = Catalog::new(&files).unwrap();
            let deleted = catalog.expired(Duration::from_millis(retention)).len();
            let held = |from: usize| restorable_ms[from..].iter().sum::<u64>();
            assert!(deleted == 0 || held(deleted) >= retention, "seed {seed}: too much is deleted");
            assert!(held(deleted + 1) < retention, "seed {seed}: too little is deleted");
            assert!(catalog.find(Point::Revision(1)).is_err_and(|error| error.to_string().contains("does not cover")));
        }
    }

    #[test]
    fn other_files_are_ignored_and_a_second_recorder_is_noticed() {
        let name = |number, revision| FileName { cluster: 10, series: 1, number, revision, time_ms: 5, recorded_ms: 6 };
        assert_eq!(name(0, 4).to_string(), "000000000000000a_000001_000000_4_5_6.snapshot");
        let files = [name(0, 4), name(1, 5), name(1, 6)].map(|name| name.to_string());
        let others = [String::new(), format!("{}.part", name(0, 4)), "a_1_0_4_5_6.snapshot".into()];
        let listed: Vec<_> = files.into_iter().chain(others).map(|name| (name, 1)).collect();
        let gap = Catalog::new(&listed).unwrap().0[0].gap().unwrap();
        assert_eq!(gap, "series 1 has a gap after revision 4: file 1 was written by two recorders");
    }
}

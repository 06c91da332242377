//! Makes the snapshot of a point from the files of a series.

use std::fs::File;
use std::io::{self, BufReader, Seek};

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use kelson_bolt::Db;
use tokio::task::spawn_blocking;

use super::catalog::{FileName, Point, Series, format_time};
use super::change_file::decode;
use super::files::Archive;
use crate::change::{Change, Position};
use crate::error::{Error, Result, unnamed_file};
use crate::feed::unix_ms;
use crate::merge::merge;

/// Most files that are downloaded at the same time.
const CONCURRENT_DOWNLOADS: usize = 8;
/// A restore to a time may lack the changes of this many milliseconds before it. Usually it lacks one round at most.
const MAX_UNCERTAIN_MS: i64 = 10_000;

/// The state of a store at one point.
#[non_exhaustive]
pub struct Extracted {
    /// A snapshot in etcd's format without the checksum. The file has no name.
    pub file: File,
    pub series: u32,
    pub revision: i64,
}

/// Makes the snapshot of `point`. `progress` gets the number of the downloaded files and of all needed ones.
///
/// # Errors
/// If the point is not covered, or a needed file is missing, damaged or foreign.
#[inline(never)]
pub fn extract<'a>(
    archive: &'a Archive,
    point: Point,
    progress: &'a mut (dyn FnMut(u64, u64) + Send),
) -> BoxFuture<'a, Result<Extracted>> {
    Box::pin(async move {
        let catalog = archive.catalog().await?;
        let fetched = Fetched::new(archive, catalog.find(point)?, point, progress).await?;
        let scratch = archive.scratch.clone();
        spawn_blocking(move || {
            let end = locate(fetched.first, fetched.changes()?, point)?;
            let replay = |visit: &mut dyn FnMut(Change) -> Result<()>| {
                fetched.changes()?.take(end.changes).try_for_each(|change| visit(change?))
            };
            let file = merge(&fetched.base, &replay, &scratch)?;
            Ok(Extracted { file, series: fetched.first.series, revision: end.revision })
        })
        .await?
    })
}

/// Verifies all files of a series, and returns the position at its end.
pub(super) async fn last_position(archive: &Archive, series: &Series) -> Result<Position> {
    let fetched = Fetched::new(archive, series, Point::Latest, &mut |_, _| {}).await?;
    spawn_blocking(move || {
        let mut position = Position::of(&fetched.base)?;
        fetched.changes()?.try_for_each(|change| position.advance(&change?))?;
        Ok(position)
    })
    .await?
}

/// The decrypted files of a series, up to the one that contains a point.
struct Fetched {
    first: FileName,
    base: Db,
    changes: File,
}

impl Fetched {
    async fn new(
        archive: &Archive,
        series: &Series,
        point: Point,
        progress: &mut (dyn FnMut(u64, u64) + Send),
    ) -> Result<Fetched> {
        let files = series.usable();
        let last = files.iter().position(|file| match point {
            Point::Latest => *file == series.last(),
            Point::Revision(revision) => file.revision >= revision,
            Point::Time(time) => file.time_ms >= unix_ms(time),
        });
        let last = last.ok_or_else(|| Error::Damaged(series.gap().unwrap_or_default()))?;

        let first = files[0];
        progress(0, last as u64 + 1);
        let base = Db::of(archive.open(first, None).await?, first.to_string())?;
        let mut changes = unnamed_file(&archive.scratch)?;
        let downloads = stream::iter(0..last).map(|index| archive.open(files[index + 1], Some(files[index])));
        let mut downloads = downloads.buffered(CONCURRENT_DOWNLOADS).zip(stream::iter(2..));
        while let Some((content, done)) = downloads.next().await {
            io::copy(&mut content?, &mut changes).map_err(Error::at("cannot write in", &archive.scratch))?;
            progress(done, last as u64 + 1);
        }
        Ok(Fetched { first, base, changes })
    }

    fn changes(&self) -> Result<impl Iterator<Item = Result<Change>>> {
        let mut input = BufReader::new(&self.changes);
        input.rewind()?;
        Ok(std::iter::from_fn(move || decode(&mut input).transpose()))
    }
}

/// A place in the changes of a series.
#[derive(Clone, Copy)]
struct Offset {
    changes: usize,
    revision: i64,
}

/// Finds the end of the changes that lead from the snapshot `first` to `point`.
fn locate(first: FileName, changes: impl Iterator<Item = Result<Change>>, point: Point) -> Result<Offset> {
    let mut read = Offset { changes: 0, revision: first.revision };
    let mut stamped = read;
    let mut stamped_ms = first.time_ms;
    for change in changes {
        match (change?, point) {
            (Change::Transaction(_) | Change::Timestamp(_), Point::Revision(wanted)) if read.revision == wanted => {
                break;
            }
            (Change::Transaction(transaction), _) => read.revision = transaction.revision,
            (Change::Timestamp(time_ms), Point::Time(wanted)) if time_ms > unix_ms(wanted) => {
                if read.changes > stamped.changes && unix_ms(wanted) - stamped_ms > MAX_UNCERTAIN_MS {
                    return Err(Error::Failed(format!(
                        "no times were recorded between {} and {}: choose one of them, or a revision from {} to {}",
                        format_time(stamped_ms),
                        format_time(time_ms),
                        stamped.revision,
                        read.revision
                    )));
                }
                break;
            }
            (Change::Timestamp(time_ms), _) => {
                stamped = Offset { changes: read.changes + 1, ..read };
                stamped_ms = time_ms;
            }
            _ => {}
        }
        read.changes += 1;
    }
    Ok(if matches!(point, Point::Time(_)) { stamped } else { read })
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;
    use crate::change::Transaction;

    #[test]
    fn a_time_has_no_later_write_and_is_refused_if_the_recorder_missed_it() {
        let write = |revision| Change::Transaction(Transaction { revision, writes: Vec::new() });
        let stamp = |seconds: i64| Change::Timestamp(seconds * 1000);
        let changes = [write(2), stamp(1), write(3), stamp(2), stamp(100), write(4), write(5), stamp(200), write(6)];
        let at = |seconds| {
            let point = Point::Time(UNIX_EPOCH + Duration::from_secs_f64(seconds));
            let first = FileName { revision: 1, ..FileName::default() };
            locate(first, changes.iter().cloned().map(Ok), point).map(|end| end.revision)
        };
        assert_eq!([0.5, 1.0, 1.9, 50.0, 105.0, 200.0].map(|seconds| at(seconds).unwrap()), [1, 2, 2, 3, 3, 5]);
        assert!(at(150.0).unwrap_err().to_string().ends_with("a revision from 3 to 5"));
    }
}

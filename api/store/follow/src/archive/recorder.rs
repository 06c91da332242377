//! Follows a store and uploads its changes. While an upload runs or fails, the next file grows.

use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant, SystemTime};

use futures_util::future::BoxFuture;
use kelson_bolt::Db;
use tokio::sync::{Notify, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::catalog::FileName;
use super::change_file::encode;
use super::files::Archive;
use super::restore::last_position;
use crate::change::{Change, Position};
use crate::error::{Error, Result, unnamed_file};
use crate::feed::{Feed, ends_round, unix_ms};
use crate::source::{Source, SourceOptions};

/// Longest pause between two rounds, which is the resolution of times. Also the pause after a failure.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// Most recorded time for one round. A suspended process records nothing.
const MAX_ROUND: Duration = Duration::from_secs(10);
/// A clock that goes back by more milliseconds begins a new series.
const MAX_CLOCK_STEP_MS: i64 = 1000;
/// Size of the next file at which the recorder waits for the uploads.
const MAX_PENDING_BYTES: u64 = 1 << 30;
/// Most files that a schedule may need. A listing in S3 ends at 100,000.
const MAX_FILES: f64 = 90_000.0;

/// When files are written and deleted.
#[derive(Clone, Copy)]
pub struct Schedule {
    upload: Duration,
    snapshot: Duration,
    retention: Duration,
}

impl Schedule {
    /// Takes the times between two files of changes and between two snapshots, and the recorded time to keep.
    ///
    /// # Errors
    /// If that needs too many files.
    pub fn new(upload: Duration, snapshot: Duration, retention: Duration) -> Result<Schedule> {
        let files = (retention.as_secs_f64() + 2.0 * snapshot.as_secs_f64()) / upload.min(snapshot / 2).as_secs_f64();
        if files > MAX_FILES {
            let remedy = "raise --interval, or lower --retention";
            return Err(Error::Failed(format!("the backup would have more than {MAX_FILES} files: {remedy}")));
        }
        Ok(Schedule { upload, snapshot, retention })
    }
}

/// Records until `stop`, and then uploads the rest. It continues the newest series if that is possible.
///
/// # Errors
/// If the store or the location is unusable at the start, the location has another cluster or key, or a temporary
/// file cannot be written. Later failures of the store and the location are logged, and the step is repeated.
#[inline(never)]
pub fn record<'a>(
    options: &'a SourceOptions,
    archive: &'a Archive,
    schedule: Schedule,
    stop: &'a CancellationToken,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let source = options.connect(None).await?;
        let catalog = archive.catalog().await?;
        catalog.check_cluster(source.cluster)?;
        let (uploads, queued) = mpsc::channel(1);
        let last = FileName { cluster: source.cluster, ..FileName::default() };
        let mut recorder = Recorder { archive, schedule, uploads, last, next: None };
        if let Some(series) = catalog.0.last() {
            recorder.last = series.last();
            tracing::info!(series = recorder.last.series, files = series.files.len(), "verifying the newest series");
            match last_position(archive, series).await {
                Ok(position) => recorder.next = Some(NextFile::new(archive, recorder.last, position)?),
                Err(Error::Damaged(reason)) => tracing::warn!("a new series begins: {reason}"),
                Err(error) => return Err(error),
            }
        }
        if recorder.next.is_none() {
            recorder.begin_series(Base::fetch(&source, archive).await?).await?;
        }

        let has_snapshot = Notify::new();
        let recording =
            async { tokio::try_join!(recorder.run(options, stop), upload(archive, queued, &has_snapshot, stop)) };
        tokio::select! {
            ended = recording => ended.map(drop),
            () = prune(archive, schedule.retention, &has_snapshot) => Ok(()),
        }
    })
}

struct Upload {
    name: FileName,
    previous: Option<FileName>,
    content: File,
}

/// Saves the files in their order.
async fn upload(
    archive: &Archive,
    mut queued: mpsc::Receiver<Upload>,
    has_snapshot: &Notify,
    stop: &CancellationToken,
) -> Result<()> {
    let mut is_first = true;
    while let Some(Upload { name, previous, content }) = queued.recv().await {
        while let Err(error) = archive.save(name, previous, &content).await {
            if is_first || stop.is_cancelled() {
                return Err(error);
            }
            tracing::warn!("the backup falls behind: {error}");
            sleep(ROUND_PAUSE).await;
        }
        if std::mem::take(&mut is_first) || previous.is_none() {
            tracing::info!(series = name.series, revision = name.revision, "recording");
            has_snapshot.notify_one();
        }
    }
    Ok(())
}

/// Deletes old series after each snapshot, beside the uploads. It never returns.
async fn prune(archive: &Archive, retention: Duration, has_snapshot: &Notify) {
    loop {
        has_snapshot.notified().await;
        if let Err(error) = archive.prune(retention).await {
            tracing::warn!("old series stay until the next snapshot: {error}");
        }
    }
}

/// The snapshot of a new series.
struct Base {
    content: File,
    position: Position,
    time_ms: i64,
}

impl Base {
    async fn fetch(source: &Source, archive: &Archive) -> Result<Base> {
        let content = source.snapshot(&archive.scratch).await?;
        let time_ms = unix_ms(SystemTime::now());
        let db = Db::of(content.try_clone()?, "the fetched snapshot")?;
        Ok(Base { content, position: spawn_blocking(move || Position::of(&db)).await??, time_ms })
    }
}

/// The file that receives the changes.
struct NextFile {
    name: FileName,
    content: File,
    bytes: u64,
    begun: Instant,
    position: Position,
}

impl NextFile {
    fn new(archive: &Archive, previous: FileName, position: Position) -> Result<NextFile> {
        let name = FileName { number: previous.number + 1, ..previous };
        Ok(NextFile { name, content: unnamed_file(&archive.scratch)?, bytes: 0, begun: Instant::now(), position })
    }

    fn append(&mut self, mut batch: Vec<Change>) -> Result<()> {
        if let Some(Change::Timestamp(time_ms)) = batch.last_mut() {
            if *time_ms < self.name.time_ms - MAX_CLOCK_STEP_MS {
                return Err(Error::Diverged("the clock was set back".into()));
            }
            *time_ms = self.name.time_ms.max(*time_ms);
            self.name.time_ms = *time_ms;
        }
        let mut encoded = Vec::new();
        for change in &batch {
            self.position.advance(change)?;
            encode(change, &mut encoded);
        }
        self.name.revision = self.position.revision;
        self.bytes += encoded.len() as u64;
        Ok(self.content.write_all(&encoded)?)
    }
}

struct Recorder<'a> {
    archive: &'a Archive,
    schedule: Schedule,
    uploads: mpsc::Sender<Upload>,
    /// The newest file that is stored or queued.
    last: FileName,
    /// `None` if the series cannot be continued.
    next: Option<NextFile>,
}

impl Recorder<'_> {
    async fn run(mut self, options: &SourceOptions, stop: &CancellationToken) -> Result<()> {
        loop {
            match self.follow(options, stop).await {
                Ok(()) => {}
                // The next file may end in the middle of a change.
                Err(error @ Error::Io { .. }) => return Err(error),
                Err(error) => {
                    // The store may be lost, so its last changes must not wait.
                    self.flush().await?;
                    if matches!(error, Error::Diverged(_)) {
                        tracing::warn!("a new series begins: {error}");
                        self.next = None;
                    } else {
                        tracing::warn!("cannot follow the store: {error}");
                    }
                    sleep(ROUND_PAUSE).await;
                }
            }
            if stop.is_cancelled() {
                return self.flush().await;
            }
        }
    }

    /// Follows on one connection until the series ends, or for one round after `stop`.
    async fn follow(&mut self, options: &SourceOptions, stop: &CancellationToken) -> Result<()> {
        let archive = self.archive;
        let source = options.connect(Some(self.last.cluster)).await?;
        let Some(next) = &self.next else { return self.begin_series(Base::fetch(&source, archive).await?).await };
        let mut feed = Feed::open(source.clone(), next.position.clone(), &archive.scratch).await?;
        let mut counted = Instant::now();
        loop {
            let is_last = stop.is_cancelled();
            self.round(&mut feed, &mut counted).await?;
            if is_last {
                return Ok(());
            }
            if Duration::from_millis(self.last.recorded_ms) >= self.schedule.snapshot {
                break;
            }
            stop.run_until_cancelled(sleep(self.schedule.upload.min(ROUND_PAUSE))).await;
        }

        // The old series goes on until one round after the snapshot, so that no point lies between the two.
        let fetched = CancellationToken::new();
        let fetching = async {
            let _done = fetched.drop_guard_ref();
            Base::fetch(&source, archive).await
        };
        let following = async {
            while fetched.run_until_cancelled(sleep(ROUND_PAUSE)).await.is_some() {
                self.round(&mut feed, &mut counted).await?;
            }
            self.round(&mut feed, &mut counted).await
        };
        let (base, followed) = tokio::join!(fetching, following);
        followed?;
        self.flush().await?;
        self.begin_series(base?).await
    }

    async fn round(&mut self, feed: &mut Feed, counted: &mut Instant) -> Result<()> {
        while let Some(next) = &mut self.next {
            let batch = feed.next().await?;
            let is_last = ends_round(&batch);
            next.append(batch)?;
            next.name.recorded_ms += counted.elapsed().min(MAX_ROUND).as_millis() as u64;
            *counted = Instant::now();

            let is_due = is_last && next.begun.elapsed() >= self.schedule.upload && self.uploads.capacity() > 0;
            if is_due || next.bytes >= MAX_PENDING_BYTES {
                self.flush().await?;
            }
            if is_last {
                break;
            }
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        let Some(full) = self.next.take_if(|next| next.bytes > 0) else { return Ok(()) };
        self.queue(Upload { name: full.name, previous: Some(self.last), content: full.content }, full.position).await
    }

    async fn begin_series(&mut self, base: Base) -> Result<()> {
        let Base { content, position, time_ms } = base;
        let series = self.last.series.saturating_add(1);
        let name = FileName { series, number: 0, revision: position.revision, time_ms, recorded_ms: 0, ..self.last };
        self.queue(Upload { name, previous: None, content }, position).await
    }

    async fn queue(&mut self, upload: Upload, position: Position) -> Result<()> {
        self.last = upload.name;
        self.uploads.send(upload).await.map_err(|_| Error::Failed("the uploads have ended".into()))?;
        self.next = Some(NextFile::new(self.archive, self.last, position)?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kelson_backup::Repository;

    use super::*;

    #[test]
    fn the_times_of_a_series_never_decrease() {
        let archive = Archive::new(Repository::new("unused").unwrap(), &"k".repeat(32), std::env::temp_dir()).unwrap();
        let previous = FileName { time_ms: 9000, ..FileName::default() };
        let mut next = NextFile::new(&archive, previous, Position::default()).unwrap();
        next.append(vec![Change::Timestamp(8500)]).unwrap();
        assert!(matches!(next.append(vec![Change::Timestamp(7000)]), Err(Error::Diverged(_))));
        assert_eq!(next.name.time_ms, 9000);
    }
}

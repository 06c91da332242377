//! A folder of tables.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::ops::ControlFlow;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kelson_common::clock::ClockFile;
use kelson_common::file::unless_absent;
use kelson_common::sort;

use super::record::{self, Record};
use super::segment::{MAX_BLOCK, Segment};
use super::tables;
use kelson_tables::{Column, KqlError, OnRow, Source, TICKS_PER_SECOND, Ticks, TimeRange, Value};

/// File of a store that names its cluster: `{"id": "/subscriptions/..."}`.
pub const CLUSTER_FILE: &str = "cluster.json";
/// File with the state of the clock that bounds the retention.
const CLOCK_FILE: &str = "clock.json";
/// Size at which a file is full.
const SEGMENT: u64 = 8 << 20;

/// How much is kept. The oldest rows go first.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// All tables together, in bytes. Beyond it the largest table loses its oldest file, so that a few lines of one
    /// component outlive the flood of another. A store has at least one file of 8 MiB for each table in use.
    pub bytes: u64,
    /// Age, by the rows' own time.
    pub seconds: i64,
}

impl Default for Retention {
    fn default() -> Retention {
        Retention { bytes: 512 << 20, seconds: 30 * 24 * 3600 }
    }
}

/// Why a store cannot be opened or written.
#[derive(Debug, thiserror::Error)]
#[error("log store {}: {why}", folder.display())]
pub struct LogStoreError {
    pub folder: PathBuf,
    pub why: std::io::Error,
}

/// Logs of one cluster. One process writes, others may read at the same time.
pub struct LogStore {
    folder: PathBuf,
    retention: Retention,
    /// Id of the cluster in the Resource Manager API, the value of `_ResourceId`.
    resource_id: String,
    tables: Mutex<HashMap<String, Files>>,
    /// Held as long as this process may write.
    lock: Option<File>,
    /// Its locks guard numbers that are valid after any panic. The store is `RefUnwindSafe` in its releases.
    clock: AssertUnwindSafe<ClockFile>,
}

#[derive(Default)]
struct Files {
    segments: Vec<Segment>,
    /// The last segment, once something was written.
    open: Option<File>,
}

impl LogStore {
    /// Opens a store for writing, and creates it where there is none.
    ///
    /// # Errors
    /// If another process writes to it, or the folder cannot be used.
    pub fn open(folder: &Path, resource_id: &str, retention: Retention) -> Result<LogStore, LogStoreError> {
        let fail = |why| LogStoreError { folder: folder.into(), why };
        std::fs::create_dir_all(folder).map_err(fail)?;
        let lock = File::create(folder.join("lock")).map_err(fail)?;
        lock.try_lock()
            .map_err(|error| fail(std::io::Error::other(format!("another process writes to it ({error})"))))?;
        let cluster = serde_json::json!({"id": resource_id}).to_string();
        if !std::fs::read(folder.join(CLUSTER_FILE)).is_ok_and(|present| present == cluster.as_bytes()) {
            std::fs::write(folder.join(CLUSTER_FILE), cluster).map_err(fail)?;
        }
        let store = LogStore { lock: Some(lock), retention, ..LogStore::read_only(folder, resource_id)? };
        store.remove_old(None).map_err(fail)?;
        Ok(store)
    }

    /// Opens a store for queries alone. It sees what was written before.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn read_only(folder: &Path, resource_id: &str) -> Result<LogStore, LogStoreError> {
        let fail = |why| LogStoreError { folder: folder.into(), why };
        let mut tables = HashMap::new();
        for table in std::fs::read_dir(folder).map_err(fail)? {
            let path = table.map_err(fail)?.path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
            if tables::find(&name).is_none() || !path.is_dir() {
                continue;
            }
            let mut segments = Vec::new();
            for file in std::fs::read_dir(&path).map_err(fail)? {
                match Segment::open(file.map_err(fail)?.path()) {
                    Ok(segment) => segments.extend(segment),
                    // The writer removed or renamed it meanwhile.
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                    Err(error) => return Err(fail(error)),
                }
            }
            sort::by_key(&mut segments, |segment| segment.number);
            tables.insert(name, Files { segments, open: None });
        }
        let last_row = || newest_row(&tables).map_or_else(SystemTime::now, |row| time_of(row).min(SystemTime::now()));
        let clock = ClockFile::open(folder.join(CLOCK_FILE), last_row);
        Ok(LogStore {
            folder: folder.to_owned(),
            retention: Retention::default(),
            resource_id: resource_id.to_owned(),
            tables: Mutex::new(tables),
            lock: None,
            clock: AssertUnwindSafe(clock),
        })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Files>> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes records, those of one table in their order. They survive the end of this process at once, and a power cut
    /// once their file is full.
    ///
    /// # Errors
    /// If the store was opened for reading, or the disk refuses. What was written before the error stays.
    pub fn append(&self, records: &[Record]) -> Result<(), LogStoreError> {
        let fail = |why| LogStoreError { folder: self.folder.clone(), why };
        if self.lock.is_none() {
            return Err(fail(std::io::Error::other("it is open for reading only")));
        }
        self.clock.read_and_save();

        let mut by_table: BTreeMap<&'static str, Vec<&Record>> = BTreeMap::new();
        for record in records {
            by_table.entry(record.table).or_default().push(record);
        }
        for (table, records) in by_table {
            self.write(table, &records).map_err(fail)?;
        }
        Ok(())
    }

    fn write(&self, table: &'static str, mut records: &[&Record]) -> std::io::Result<()> {
        let mut is_rolled = false;
        let mut tables = self.lock();
        let files = tables.entry(table.into()).or_default();
        while !records.is_empty() {
            let mut rows = Vec::new();
            let mut count = 0;
            while count < records.len() && rows.len() < MAX_BLOCK / 8 {
                records[count].encode(&mut rows);
                count += 1;
            }
            let (block, rest) = records.split_at(count);
            records = rest;
            let times = || block.iter().map(|record| record.time);
            let first = times().min().unwrap_or_default();
            let last = times().max().unwrap_or_default();
            is_rolled |= files.write(&self.folder.join(table), &rows, first, last)?;
        }
        drop(tables);
        if is_rolled { self.remove_old(None) } else { Ok(()) }
    }

    /// Removes what is older than the retention, seen from `now` or else from the newest row, or beyond its size.
    /// A row counts only up to the time that the checked clock confirms, so one from the future removes no others.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn remove_old(&self, now: Option<Ticks>) -> std::io::Result<()> {
        let mut tables = self.lock();
        let newest = newest_row(&tables).map(|row| row.min(ticks_of(self.clock.read().earliest())));
        let Some(now) = now.or(newest) else { return Ok(()) };
        let oldest = now.saturating_sub(self.retention.seconds.saturating_mul(TICKS_PER_SECOND));
        let is_old = |segment: &Segment| segment.is_full && segment.times.is_some_and(|(_, last)| last < oldest);
        for files in tables.values_mut() {
            // A file with rows from the future can come before old ones.
            while let Some(position) = files.segments.iter().position(is_old) {
                files.remove(position)?;
            }
        }
        loop {
            let size = |files: &Files| files.segments.iter().map(|segment| segment.bytes).sum::<u64>();
            if tables.values().map(size).sum::<u64>() <= self.retention.bytes {
                return Ok(());
            }
            let removable =
                tables.values_mut().filter(|files| files.segments.first().is_some_and(|first| first.is_full));
            let Some(largest) = removable.max_by_key(|files| size(files)) else { return Ok(()) };
            largest.remove(0)?;
        }
    }

    /// The files of a table, oldest first.
    pub fn segments(&self, table: &str) -> Vec<Segment> {
        self.lock().get(table).map(|files| files.segments.clone()).unwrap_or_default()
    }

    pub fn with_retention(self, retention: Retention) -> LogStore {
        LogStore { retention, ..self }
    }

    /// Bytes on disk.
    pub fn bytes(&self) -> u64 {
        self.lock().values().flat_map(|files| &files.segments).map(|segment| segment.bytes).sum()
    }
}

fn newest_row(tables: &HashMap<String, Files>) -> Option<Ticks> {
    let segments = tables.values().flat_map(|files| &files.segments);
    segments.filter_map(|segment| segment.times).map(|(_, last)| last).max()
}

fn time_of(ticks: Ticks) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(u64::try_from(ticks / TICKS_PER_SECOND).unwrap_or(0))
}

fn ticks_of(time: SystemTime) -> Ticks {
    let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    Ticks::try_from(seconds).unwrap_or(Ticks::MAX).saturating_mul(TICKS_PER_SECOND)
}

impl Files {
    /// Writes a block, into a new file if the last one is full. Returns whether there is a new one.
    fn write(&mut self, folder: &Path, rows: &[u8], first: Ticks, last: Ticks) -> std::io::Result<bool> {
        let is_full = |segment: &Segment| segment.is_full || segment.bytes >= SEGMENT;
        let is_rolled = self.segments.last().is_none_or(is_full);
        if is_rolled {
            if let Some(last) = self.segments.last_mut().filter(|last| !last.is_full) {
                let file = self.open.take().map_or_else(|| last.append(), Ok)?;
                last.close(&file)?;
            }
            std::fs::create_dir_all(folder)?;
            let number = self.segments.last().map_or(1, |last| last.number + 1);
            let (segment, file) = Segment::create(folder, number)?;
            self.segments.push(segment);
            self.open = Some(file);
        }
        let Some(segment) = self.segments.last_mut() else { return Ok(false) };
        let mut file = self.open.take().map_or_else(|| segment.append(), Ok)?;
        let written = segment.write(&mut file, rows, first, last);
        self.open = Some(file);
        written.map(|()| is_rolled)
    }

    fn remove(&mut self, position: usize) -> std::io::Result<()> {
        let segment = self.segments.remove(position);
        unless_absent(std::fs::remove_file(&segment.path)).map(drop)
    }
}

impl Source for LogStore {
    fn columns(&self, table: &str) -> Option<Vec<Column>> {
        tables::find(table).map(|table| table.columns.clone())
    }

    fn tables(&self) -> Vec<&str> {
        tables::all().iter().map(|table| table.name).collect()
    }

    fn scan(&self, name: &str, range: TimeRange, row: OnRow) -> Result<(), KqlError> {
        let Some(table) = tables::find(name) else { return Ok(()) };
        let segments: Vec<Segment> = {
            let tables = self.lock();
            let segments = tables.get(name).map(|files| files.segments.as_slice()).unwrap_or_default();
            segments.iter().filter(|segment| segment.overlaps(range)).cloned().collect()
        };
        let subscription = self.resource_id.split('/').nth(2).unwrap_or_default();
        let common = [&self.resource_id, subscription, name, "Containers"].map(Value::text);
        let billable = Value::text("True");
        let mut result = Ok(ControlFlow::Continue(()));
        for segment in segments {
            let read = segment.read(range, |mut block| {
                while let Some(encoded) = record::next(&mut block) {
                    if encoded.time < range.from || encoded.time >= range.to {
                        continue;
                    }
                    let Some(mut values) = encoded.decode(table) else { continue };
                    values.extend(common.iter().cloned());
                    values.extend([Value::Real(encoded.bytes as f64), billable.clone()]);
                    result = row(values);
                    if !matches!(result, Ok(ControlFlow::Continue(()))) {
                        return false;
                    }
                }
                true
            });
            read.map_err(|error| KqlError::Source(format!("{}: {error}", segment.path.display())))?;
            if result.as_ref().map_or(true, ControlFlow::is_break) {
                break;
            }
        }
        result.map(|_| ())
    }

    fn hint(&self, table: &str, column: &str) -> Option<String> {
        tables::hint(table, column)
    }
}

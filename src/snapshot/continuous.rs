//! Continuous backups: `kelson snapshot record`, `list` and `extract`, and the flags that choose a point.

use std::io::{self, Seek, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use clap::Args;
use kelson_backup::Repository;
use kelson_follow::archive::{self, Archive, Extracted, Point, Schedule};
use kelson_wire::kube::timestamp;
use sha2::{Digest, Sha256};

use super::connection::ConnectionOptions;
use super::save::Part;
use crate::output::{self, OutputFormat};
use crate::progress::Progress;
use crate::{interval, shutdown};

#[derive(Args)]
pub struct Location {
    /// A folder, or s3://BUCKET/PREFIX?endpoint=URL&region=NAME with keys in AWS_ACCESS_KEY_ID and
    /// AWS_SECRET_ACCESS_KEY.
    #[arg(value_name = "LOCATION")]
    location: String,
}

#[derive(Args)]
pub struct RecordOptions {
    #[command(flatten)]
    at: Location,
    /// File with the key that encrypts the backup: `openssl rand -hex 32` makes one.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
    /// Members of the store. The first one that answers is followed.
    #[arg(long, default_value = "http://127.0.0.1:2379", value_name = "URL", value_delimiter = ',')]
    endpoints: Vec<String>,
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Time between two uploads of changes.
    #[arg(long, default_value = "10s", value_name = "DURATION", value_parser = interval::parse_positive)]
    interval: Duration,
    /// Time between two snapshots.
    #[arg(long, default_value = "6h", value_name = "DURATION", value_parser = interval::parse_positive)]
    snapshot_interval: Duration,
    /// Recorded time to keep. Time in which nothing was recorded does not count.
    #[arg(long, default_value = "48h", value_name = "DURATION", value_parser = interval::parse_positive)]
    retention: Duration,
}

#[derive(Args)]
pub struct ListOptions {
    #[command(flatten)]
    at: Location,
    /// How to print it.
    #[arg(short, long, value_enum, default_value_t)]
    output: OutputFormat,
}

#[derive(Args)]
pub struct ExtractOptions {
    #[command(flatten)]
    at: Location,
    /// Where to write the snapshot.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// File with the key of the backup.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
    #[command(flatten)]
    point: PointOptions,
}

#[derive(Args)]
pub struct PointOptions {
    /// Take the state at this revision from a continuous backup [default: the newest].
    #[arg(long, value_name = "N", requires = "key_file", conflicts_with = "to_time")]
    to_revision: Option<i64>,
    /// Take the state at this time from a continuous backup, such as 2026-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", requires = "key_file", value_parser = parse_time)]
    to_time: Option<SystemTime>,
}

fn parse_time(text: &str) -> Result<SystemTime, &'static str> {
    timestamp::parse(text).ok_or("use RFC 3339 with a zone, such as 2026-01-31T12:00:00Z")
}

fn open(location: &str, key_file: &Path) -> Result<Archive> {
    let named = || format!("--key-file {}", key_file.display());
    let key = std::fs::read_to_string(key_file).with_context(named)?;
    Archive::new(Repository::new(location)?, key.trim(), std::env::temp_dir()).with_context(named)
}

impl PointOptions {
    /// Makes the snapshot of the point in a temporary file.
    pub async fn extract(&self, location: &str, key_file: &Path) -> Result<Extracted> {
        let point = self.to_revision.map(Point::Revision).or(self.to_time.map(Point::Time)).unwrap_or(Point::Latest);
        let mut progress = None;
        let mut show = |done, total| progress.get_or_insert_with(|| Progress::new("files", total)).set(done);
        let extracted = archive::extract(&open(location, key_file)?, point, &mut show).await?;
        if let Some(progress) = progress {
            progress.finish();
        }
        println!("took revision {} from series {}", extracted.revision, extracted.series);
        Ok(extracted)
    }
}

pub async fn record(options: RecordOptions) -> Result<()> {
    let archive = open(&options.at.location, &options.key_file)?;
    let schedule = Schedule::new(options.interval, options.snapshot_interval, options.retention)?;
    let source = options.connection.source(&options.endpoints, "--endpoints")?;
    Ok(archive::record(&source, &archive, schedule, &shutdown::token()?).await?)
}

pub async fn list(options: ListOptions) -> Result<()> {
    let location = &options.at.location;
    let repository = Repository::new(location)?;
    // A repository takes a missing folder as empty, because its first backup creates it.
    if !location.starts_with("s3://") {
        std::fs::metadata(location).with_context(|| format!("cannot read {location} (name the folder of a backup)"))?;
    }
    let listed = Archive::list(&repository).await?;
    let document = serde_json::to_value(&listed)?;
    let mut table = output::table(["SERIES", "REVISIONS", "FROM", "TO", "FILES", "BYTES", "GAP"]);
    for series in listed {
        table.add_row([
            series.series.to_string(),
            format!("{}-{}", series.first_revision, series.last_revision),
            series.first_time,
            series.last_time,
            series.files.to_string(),
            series.bytes.to_string(),
            series.gap.unwrap_or("-".into()),
        ]);
    }
    output::print(&document, table, options.output)
}

pub async fn extract(options: ExtractOptions) -> Result<()> {
    let part = Part::create(&options.file)?;
    let mut pages = options.point.extract(&options.at.location, &options.key_file).await?.file;
    let mut write = || {
        let mut hash = Sha256::new();
        pages.rewind()?;
        io::copy(&mut pages, &mut hash)?;
        pages.rewind()?;
        io::copy(&mut pages, &mut &part.file)?;
        (&part.file).write_all(&hash.finalize())
    };
    write().with_context(|| format!("cannot write {}", options.file.display()))?;
    part.finish(&options.file)
}

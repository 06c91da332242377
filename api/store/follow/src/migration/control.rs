//! The socket for the subcommands of `kelson migrate`. It is in the data directory, so only its owner has access.
//! A connection carries one request and one response in JSON.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;

use kelson_common::file::sync_parent;
use kelson_common::shell_words::quote_path;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::spawn_blocking;

use super::journal::FOLDER;
use crate::error::{Error, Result};

/// The snapshot of the way back in [`FOLDER`], until the command has moved it.
pub(super) const BACK_SNAPSHOT: &str = "back.db";
const MAX_MESSAGE_BYTES: u64 = 8 << 20;
/// Time between two checks of whether a command still waits.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Status,
    CutOver(CutOver),
    PrepareBack,
    GoBack(GoBack),
}

/// The request for a cut-over.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct CutOver {
    /// It gives up if etcd's writes are stopped for this time without a commit.
    pub max_pause: Duration,
    /// etcd keeps its members and its quorum.
    pub keeps_etcd: bool,
    /// Completes an interrupted cut-over without evidence that etcd has taken no writes since.
    pub is_etcd_gone: bool,
    /// Leaves clients behind that are connected to etcd itself.
    pub ignores_clients: bool,
    /// Accepts members with other limits or access control than etcd.
    pub ignores_settings: bool,
    /// Leaves keys of the API v2 behind.
    pub discards_v2_keys: bool,
}

impl CutOver {
    /// Has the coordinator in `data_dir` cut over.
    ///
    /// # Errors
    /// The text says which side serves, if that is known.
    pub async fn run(self, data_dir: &Path) -> Result<CutOverReport> {
        const OUTDATED: &str = "this member runs an earlier release, which checks neither clients, settings nor keys of v2: \
                                restart the members with this one, or go on unchecked with --ignore-clients";
        if !self.is_etcd_gone && !self.ignores_clients && !status(data_dir).await?.has_preflight {
            return Err(Error::Failed(OUTDATED.into()));
        }
        call(data_dir, Request::CutOver(self)).await
    }
}

/// The request for the last step of the way back.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GoBack {
    /// It gives up if the writes are stopped for this time without a commit.
    pub max_pause: Duration,
    /// Time in which etcd must answer and catch up.
    pub timeout: Duration,
    /// Accepts members that restrict their clients in a way that a relay cannot.
    pub ignores_settings: bool,
}

impl Default for GoBack {
    fn default() -> GoBack {
        GoBack { max_pause: Duration::from_secs(2), timeout: Duration::from_secs(600), ignores_settings: false }
    }
}

impl GoBack {
    /// Makes all members relay to etcd. The member in `data_dir` must be that of [`prepare_back`].
    ///
    /// # Errors
    /// The text says which side serves, if that is known.
    pub async fn run(self, data_dir: &Path) -> Result<CutOverReport> {
        call(data_dir, Request::GoBack(self)).await
    }
}

/// Begins the way back, or begins it anew. Writes the `snapshot` from which etcd must be restored, and returns its
/// revision. The member in `data_dir` then waits for that etcd, and repeats all later changes in it.
///
/// # Errors
/// If the member does not serve, or the file cannot be written.
pub async fn prepare_back(data_dir: &Path, snapshot: &Path) -> Result<i64> {
    if fs::metadata(snapshot).is_ok_and(|found| !found.is_file()) {
        return Err(Error::Failed(format!("{} is not a regular file: name a new file", snapshot.display())));
    }
    let unwritable = Error::at("cannot write", snapshot);
    let folder = snapshot.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut part = NamedTempFile::new_in(folder).map_err(unwritable)?;
    let revision = call(data_dir, Request::PrepareBack).await?;

    let written = data_dir.join(FOLDER).join(BACK_SNAPSHOT);
    let target = snapshot.to_owned();
    let deliver = move || {
        if fs::rename(&written, &target).is_err() {
            io::copy(&mut File::open(&written)?, &mut part)?;
            part.as_file().sync_all()?;
            part.persist(&target)?;
            fs::remove_file(&written)?;
        }
        sync_parent(&target)
    };
    spawn_blocking(deliver).await?.map_err(unwritable)?;
    Ok(revision)
}

/// The way back, on the member that has prepared it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct BackStatus {
    /// `waiting` for etcd, `replaying`, or `failed` until the way back is prepared again.
    pub state: String,
    /// The last revision that was repeated in etcd.
    pub etcd_revision: Option<i64>,
    /// Why etcd does not advance.
    pub error: Option<String>,
}

pub(super) type Response<T> = std::result::Result<T, String>;

/// A migration as one member sees it. Only the coordinator knows etcd's revision and the lag.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct MigrationStatus {
    /// `following`, `switching`, `serving`, or `relaying` after the way back.
    pub phase: String,
    /// The name of the member that copies.
    pub coordinator: String,
    pub revision: i64,
    pub etcd_revision: Option<i64>,
    /// The age of the newest state of etcd that the copy has completely.
    pub lag_seconds: Option<f64>,
    pub voters: usize,
    pub members: usize,
    /// Connections that this member relays to etcd.
    pub relayed_connections: usize,
    /// Why the copy does not advance, or what is left to do after the cut-over.
    pub error: Option<String>,
    /// Whether the member checks clients, settings and keys of v2 before a cut-over. Earlier releases do not.
    #[serde(default)]
    pub has_preflight: bool,
    /// The number of attempts to copy etcd again, after it had compacted changes that the copy lacked.
    #[serde(default)]
    pub copies: u32,
    /// Whether the members wait for such a copy.
    #[serde(default)]
    pub is_copying: bool,
    #[serde(default)]
    pub back: Option<BackStatus>,
}

impl MigrationStatus {
    /// Whether the copy differs from etcd or does not advance, or the way back has failed.
    pub fn has_failed(&self) -> bool {
        let back_has_failed = self.back.as_ref().is_some_and(|back| back.state == "failed");
        back_has_failed || (self.error.is_some() && self.phase != "serving")
    }
}

/// The result of a cut-over, or of the way back.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct CutOverReport {
    /// The last revision of the side that has stopped.
    pub revision: i64,
    pub compared_keys: u64,
    /// The time in which neither side took writes. Clients also need time to connect again.
    pub pause_seconds: f64,
    /// Set if etcd may still answer reads, or a member does not relay yet.
    pub warning: Option<String>,
    /// What the checks before the pause could not rule out.
    #[serde(default)]
    pub notes: Vec<String>,
}

/// Asks the member that runs in `data_dir`.
///
/// # Errors
/// If none runs there.
pub async fn status(data_dir: &Path) -> Result<MigrationStatus> {
    call(data_dir, Request::Status).await
}

/// Runs a [`CutOver`] with all checks.
///
/// # Errors
/// The text says which side serves, if that is known.
pub async fn cut_over(
    data_dir: &Path,
    max_pause: Duration,
    keeps_etcd: bool,
    is_etcd_gone: bool,
) -> Result<CutOverReport> {
    CutOver { max_pause, keeps_etcd, is_etcd_gone, ..CutOver::default() }.run(data_dir).await
}

async fn call<T: DeserializeOwned>(data_dir: &Path, request: Request) -> Result<T> {
    let absent =
        Error::at("`kelson migrate` with --follow or --to does not run, or still copies its snapshot, in", data_dir);
    let folder = File::open(data_dir.join(FOLDER)).map_err(absent)?;
    let mut stream = UnixStream::connect(socket_path(&folder)).await.map_err(absent)?;
    send(&mut stream, &request).await.map_err(absent)?;
    let ended = format!(
        "the member has ended: start it again, and `{}` shows which side serves",
        command_line("status", data_dir)
    );
    let response: Response<T> = receive(&mut stream).await.unwrap_or(Err(ended));
    response.map_err(Error::Failed)
}

/// A subcommand for a message. It works in any directory.
pub(super) fn command_line(subcommand: &str, data_dir: &Path) -> String {
    let data_dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    format!("kelson migrate {subcommand} --data-dir {}", quote_path(&data_dir))
}

/// The caller must hold the lock of the data directory.
pub(super) fn listen(data_dir: &Path) -> Result<UnixListener> {
    let bound = File::open(data_dir.join(FOLDER)).and_then(|folder| {
        // An earlier run leaves its socket behind.
        let _ = fs::remove_file(socket_path(&folder));
        UnixListener::bind(socket_path(&folder))
    });
    bound.map_err(Error::at("cannot create a socket in", data_dir))
}

/// The path of a socket has at most 107 bytes, and that of the folder may be longer.
fn socket_path(folder: &File) -> String {
    format!("/proc/self/fd/{}/control.sock", folder.as_raw_fd())
}

pub(super) async fn send(stream: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await
}

/// Returns when the command has ended. It probes with spaces, which JSON allows before the response.
pub(super) async fn closed(stream: &mut UnixStream) {
    while stream.write_all(b" ").await.is_ok() {
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

pub(super) async fn receive<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(MAX_MESSAGE_BYTES).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

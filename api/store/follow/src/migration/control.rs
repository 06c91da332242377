//! The socket for the commands `status` and `cut-over`. It is in the data directory, so only its owner has access.
//! A connection carries one request and one response in JSON.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use super::journal::FOLDER;
use crate::error::{Error, Result};

const MAX_MESSAGE_BYTES: u64 = 8 << 20;
/// Time between two checks of whether a command still waits.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Status,
    CutOver(CutOver),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct CutOver {
    pub max_pause: Duration,
    pub keeps_etcd: bool,
    pub is_etcd_gone: bool,
}

pub(super) type Response<T> = std::result::Result<T, String>;

/// A migration as one member sees it. Only the coordinator knows etcd's revision, the lag and the error.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct MigrationStatus {
    /// `following`, `switching` or `serving`.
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
}

/// The result of a cut-over.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct CutOverReport {
    /// etcd's last revision.
    pub revision: i64,
    pub compared_keys: u64,
    /// The time in which neither side took writes. Clients also need time to connect again.
    pub pause_seconds: f64,
    /// Set if etcd may still answer reads.
    pub warning: Option<String>,
}

/// Asks the member that runs in `data_dir`.
///
/// # Errors
/// If none runs there.
pub async fn status(data_dir: &Path) -> Result<MigrationStatus> {
    call(data_dir, Request::Status).await
}

/// Has the coordinator in `data_dir` cut over. It gives up if etcd's writes are stopped for `max_pause` without a
/// commit. With `keeps_etcd`, etcd keeps its members and its quorum. `is_etcd_gone` completes an interrupted cut-over
/// without evidence that etcd has taken no writes since.
///
/// # Errors
/// The text says which side serves, if that is known.
pub async fn cut_over(
    data_dir: &Path,
    max_pause: Duration,
    keeps_etcd: bool,
    is_etcd_gone: bool,
) -> Result<CutOverReport> {
    call(data_dir, Request::CutOver(CutOver { max_pause, keeps_etcd, is_etcd_gone })).await
}

async fn call<T: DeserializeOwned>(data_dir: &Path, request: Request) -> Result<T> {
    let absent = Error::at("`kelson migrate --follow` does not run, or still copies its snapshot, in", data_dir);
    let folder = File::open(data_dir.join(FOLDER)).map_err(absent)?;
    let mut stream = UnixStream::connect(socket_path(&folder)).await.map_err(absent)?;
    send(&mut stream, &request).await.map_err(absent)?;
    let ended = "the member has ended: start it again, and `kelson migrate status` shows which side serves";
    let response: Response<T> = receive(&mut stream).await.unwrap_or_else(|_| Err(ended.into()));
    response.map_err(Error::Failed)
}

/// The caller must hold the lock of the data directory.
pub(super) fn listen(data_dir: &Path) -> Result<UnixListener> {
    let bound = File::open(data_dir.join(FOLDER)).and_then(|folder| {
        // An earlier run leaves its socket behind.
        let _ = std::fs::remove_file(socket_path(&folder));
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

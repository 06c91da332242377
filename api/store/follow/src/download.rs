//! Receives a snapshot into a file.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

use kelson_wire::remote::SnapshotStream;
use ring::digest::{Context, SHA256};

use crate::error::{Error, Result};

const CHECKSUM_BYTES: usize = 32;
/// The pages before the checksum are whole sectors.
const SECTOR_BYTES: u64 = 512;

/// Writes a snapshot with its checksum, and verifies that. `progress` gets the received and the total bytes. Returns
/// the server's version, which can be empty.
///
/// # Errors
/// If the stream breaks off or is damaged, or the file cannot be written. The last error names `path`.
pub async fn download(
    mut stream: SnapshotStream,
    file: &File,
    path: &Path,
    progress: &mut (dyn FnMut(u64, u64) + Send),
) -> Result<String> {
    let failed = Error::at("cannot write", path);
    let mut out = BufWriter::with_capacity(1 << 20, file);
    let mut hash = Context::new(&SHA256);
    let mut held: Vec<u8> = Vec::new();
    let mut version = String::new();
    let mut done = 0;
    while let Some(piece) = stream.next().await? {
        version = piece.version;
        done += piece.blob.len() as u64;
        progress(done, done + piece.remaining_bytes);
        // The last bytes of all are the checksum, however they are cut into pieces.
        held.extend_from_slice(&piece.blob);
        let ready = held.len().saturating_sub(CHECKSUM_BYTES);
        hash.update(&held[..ready]);
        out.write_all(&held[..ready]).map_err(failed)?;
        held.drain(..ready);
    }

    let written = done.saturating_sub(CHECKSUM_BYTES as u64);
    if written == 0 || written % SECTOR_BYTES != 0 {
        let text = format!("sha256 checksum not found [bytes: {done}]: the snapshot broke off, try again");
        return Err(Error::Failed(text));
    }
    if hash.finish().as_ref() != &held[..] {
        let text = "the snapshot does not match its SHA-256: it was damaged on its way, try again";
        return Err(Error::Failed(text.into()));
    }
    out.write_all(&held).and_then(|()| out.flush()).map_err(failed)?;
    Ok(version)
}

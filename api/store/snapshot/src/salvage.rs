//! `kelson snapshot salvage`.

use std::fmt::Write;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use kelson_engine::salvage::Losses;

use crate::save::Part;

/// Added to the revision. Clients may have seen revisions whose writes are lost, and must not get them again.
const REVISION_BUMP: i64 = 1_000_000_000;

/// Writes what can be read of the stopped member in `data_dir` to the snapshot `target`, and prints what is lost.
///
/// # Errors
/// If the member runs, no key can be read, or the snapshot cannot be written. `target` is unchanged then.
pub fn run(data_dir: &Path, wal_dir: Option<&Path>, target: &Path) -> Result<()> {
    let folder = target.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let folder = folder.canonicalize().with_context(|| format!("cannot write to {}", folder.display()))?;
    for read in [Some(data_dir), wal_dir].into_iter().flatten() {
        let read = read.canonicalize().with_context(|| format!("cannot read {}", read.display()))?;
        ensure!(!folder.starts_with(&read), "{} must stay as it is: name a file outside of it", read.display());
    }
    let part = Part::create(target)?;
    let scratch = tempfile::Builder::new().prefix("kelson-salvage-").tempdir_in(&folder);
    let scratch = scratch.with_context(|| format!("cannot write to {}", folder.display()))?;

    let (store, losses) = kelson_raft::salvage(data_dir, wal_dir, scratch.path(), REVISION_BUMP)?;
    let keys = store.key_count();
    let report = describe(&losses);
    ensure!(keys > 0 || report.is_empty(), "{report}no key of {} can be read: restore a backup", data_dir.display());
    let pages = kelson_etcd::backup::snapshot_of(&store, &folder)?;
    let revision = store.revision();
    drop((store, scratch));
    part.finish_with(pages, target)?;

    print!("{report}");
    let outcome = if report.is_empty() { "nothing is lost" } else { "read the lines above" };
    println!("Salvaged {keys} key(s) up to revision {}; {outcome}.", losses.revision);
    println!("The snapshot is at revision {revision} and has no history, so watchers will list again.");
    Ok(())
}

/// One line for each loss.
fn describe(losses: &Losses) -> String {
    let lost = losses.lost_keys.iter().map(|key| ("lost key", key));
    let outdated = losses.outdated_keys.iter().map(|key| ("possibly outdated key", key));
    let mut lines = String::new();
    // A write to a string cannot fail.
    for (kind, key) in lost.chain(outdated) {
        let _ = writeln!(lines, "{kind}: {}", key.escape_ascii());
    }
    for note in &losses.notes {
        let _ = writeln!(lines, "warning: {note}");
    }
    lines
}

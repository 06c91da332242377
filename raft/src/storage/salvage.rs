//! Reads what is left of a stopped member: its state, and then its log as far as each command can be decided.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use bytes::Bytes;
use kelson_engine::{
    Command, Reader,
    salvage::{Losses, SalvagedState, written_keys},
};
use openraft::EntryPayload;

use crate::{
    Error, codec,
    log::segment::{LogRemains, Mark, has_log},
    storage::dir::DataDir,
};

/// Reads the data directory `path`, whose log is in `log_dir` if that is set, and changes none of its files. The
/// result is a store in the empty directory `scratch`, whose revision is raised by `bump` and has no history.
///
/// # Errors
/// [`Error::InUse`] if a member runs in it, [`Error::Directory`] if it has no member or cannot be read,
/// [`Error::Engine`] if `scratch` cannot be written.
pub fn salvage(path: &Path, log_dir: Option<&Path>, scratch: &Path, bump: i64) -> Result<(Reader, Losses), Error> {
    let dir = DataDir::open_read_only(path)?;
    let log_dir = log_dir.map_or_else(|| dir.log(), Path::to_owned);
    let unusable = |reason: String| Error::Directory { path: path.to_owned(), reason };
    let mark = Mark::read(&dir.log_end()).ok().flatten();
    let is_log_found = has_log(&log_dir);
    let log = match is_log_found {
        true => LogRemains::read_with_purged(&log_dir, mark)
            .map_err(|error| unusable(format!("{}: {error}", log_dir.display())))?,
        false if dir.newest_state().exists() => LogRemains::default(),
        false => return Err(unusable("it has neither the state nor the log of a member".to_owned())),
    };

    let entries = log.entries();
    let has_entry = |index| entries.contains_key(&index);
    let mut state = SalvagedState::read(&dir.newest_state(), &scratch.join("state"), &has_entry)?;
    let log_length = entries.len() as u64;
    let has_no_gap = entries.last_key_value().is_some_and(|(last, _)| last + 1 == log_length);
    let is_log_whole = has_no_gap && state.next_index().map_or(!log.has_lost_end(), |next| next <= log_length);
    if is_log_whole && state.has_losses() {
        state = SalvagedState::empty(&scratch.join("replayed"))?;
    }

    let mut notes = Vec::new();
    let outdated = replay(&mut state, &entries, log.purged.map(|id| id.index), &mut notes)?;
    if !is_log_found {
        let place = log_dir.display();
        notes.push(format!(
            "{place} has no log, so the newest writes may be lost. Name it with --wal-dir if it exists."
        ));
    } else if log.has_lost_end() {
        notes.push("The end of the log is damaged or missing. The keys of its writes are unknown.".to_owned());
    }
    let (reader, mut losses) = state.finish(bump)?;
    losses.notes.extend(notes);
    losses.outdated_keys = outdated.into_iter().collect();
    Ok((reader, losses))
}

/// Applies the entries after the state. Returns the keys that the remaining commands may have written.
fn replay(
    state: &mut SalvagedState,
    entries: &BTreeMap<u64, Bytes>,
    purged: Option<u64>,
    notes: &mut Vec<String>,
) -> Result<BTreeSet<Bytes>, Error> {
    let mut outdated = BTreeSet::new();
    // `None` from the first command on that is not applied.
    let mut next = state.next_index();
    if next.is_none() && !entries.is_empty() {
        notes.push("The log is not applied, because it is unknown which of its entries the state has.".to_owned());
    }
    for (&index, record) in entries.range(next.unwrap_or(0)..) {
        let commands = commands(record);
        if let Some(lost) = next.take_if(|next| *next != index || commands.is_err()) {
            notes.push(format!("Log entry {lost} is lost, and its keys are unknown. Later entries are not applied."));
        }
        for command in commands.unwrap_or_default() {
            if next.is_some() && !state.apply(&command)? {
                notes.push(format!("The result of log entry {index} depends on lost data. The log ends there."));
                next = None;
            }
            if next.is_none() {
                written_keys(&command, &mut outdated);
            }
        }
        next = next.map(|_| index + 1);
    }
    if let Some((first, last)) = next.zip(purged).filter(|(next, purged)| next <= purged) {
        notes.push(format!("The state is gone or old: the log entries {first} to {last} are lost, with their keys."));
    }
    Ok(outdated)
}

fn commands(record: &Bytes) -> Result<Vec<Command>, String> {
    match codec::decode_entry(record)?.payload {
        EntryPayload::Normal(batch) => batch.take_commands(),
        EntryPayload::Blank | EntryPayload::Membership(_) => Ok(Vec::new()),
    }
}

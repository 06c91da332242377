//! Writes a snapshot and later changes as one new snapshot. All functions block.

use std::collections::HashMap;
use std::fs::File;
use std::path::Path;

use kelson_bolt::schema::{self, At, KeyValue, Parts, Saver};
use kelson_bolt::{Db, Writer};
use kelson_wire::pb::mvccpb;

use crate::change::{Change, Position};
use crate::error::{Error, Result, unnamed_file};

/// Passes changes to a visitor in order, the same ones in each call.
pub(crate) type Replay<'a> = &'a dyn Fn(&mut dyn FnMut(Change) -> Result<()>) -> Result<()>;

/// Returns the snapshot without a checksum, in a file without a name. Equal input gives equal bytes.
///
/// The result has no alarms, which concern the members of the source. Its leases have their full time, because
/// renewals are unknown. All keys are in memory meanwhile, as in a running store.
pub(crate) fn merge(base: &Db, changes: Replay, scratch: &Path) -> Result<File> {
    merge_with(base, schema::parts(base)?, changes, scratch)
}

/// Like [`merge`], with `parts` in place of those of `base`.
pub(crate) fn merge_with(base: &Db, mut parts: Parts, changes: Replay, scratch: &Path) -> Result<File> {
    let mut position = Position::of(base)?;
    changes(&mut |change| {
        position.advance(&change)?;
        match change {
            Change::Auth(auth) => auth.store_in(&mut parts),
            Change::Compact(revision) => parts.scheduled_compact = revision,
            _ => {}
        }
        Ok(())
    })?;
    let compacted = parts.compacted();
    parts.finished_compact = compacted;
    parts.alarms.clear();

    let mut last_compacted = HashMap::new();
    writes(base, changes, &mut |at, kv| {
        if at.main <= compacted {
            last_compacted.insert(kv.key.to_vec(), at);
        }
        Ok(())
    })?;

    let mut saver = Saver::new(Writer::new(unnamed_file(scratch)?, scratch)?, parts)?;
    writes(base, changes, &mut |at, kv| {
        // A watch from the compacted revision needs the deletions of that revision.
        let is_needed = !at.tombstone || at.main == compacted;
        if at.main > compacted || (is_needed && last_compacted.get(kv.key) == Some(&at)) {
            saver.write(at, &kv)?;
        }
        Ok(())
    })?;
    // The file orders leases by their unsigned IDs.
    for (&id, &ttl) in position.leases.range(0..).chain(position.leases.range(..0)) {
        saver.lease(&schema::Lease { id, ttl, remaining: 0 })?;
    }
    Ok(saver.finish()?.0)
}

fn writes(base: &Db, changes: Replay, visit: &mut dyn FnMut(At, KeyValue) -> Result<()>) -> Result<()> {
    schema::writes::<Error>(base, &mut *visit)?;
    changes(&mut |change| {
        let Change::Transaction(transaction) = change else { return Ok(()) };
        for (sub, write) in (0..).zip(&transaction.writes) {
            let mvccpb::KeyValue { ref key, ref value, create_revision, mod_revision, version, lease } = *write;
            let tombstone = version == 0;
            let kv = match tombstone {
                true => KeyValue { key, ..KeyValue::default() },
                false => KeyValue { key, value, create_revision, mod_revision, version, lease },
            };
            visit(At { main: transaction.revision, sub, tombstone }, kv)?;
        }
        Ok(())
    })
}

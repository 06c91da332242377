//! Reads many scattered records in one pass over the backend.
//!
//! Records are stored in the order of their writes, so a large page of keys needs a few of them from each block.
//! Lookups would decode a block for almost each record, and record blocks would keep several times the page in memory.

use bytes::{Bytes, BytesMut};

use crate::backend::Backend;
use crate::{Error, Revision};

/// Fewest records of a sweep. Smaller pages are many, and find the blocks of earlier ones in a cache.
const MIN_RECORDS: usize = 8192;
/// A sweep ends early when it has skipped this many times the bytes that it has kept, and [`SKIP_ALLOWANCE`] more.
const MAX_SKIP_RATIO: usize = 16;
const SKIP_ALLOWANCE: usize = 1 << 20;
/// The cost of a record beside its content, in bytes.
const RECORD_OVERHEAD: usize = 128;
/// Size in bytes of the allocations that records share.
const BUFFER_BYTES: usize = 64 << 10;

/// Whether the ascending revisions `at` are many, and less than half of those that they span.
pub(crate) fn is_scattered(at: &[Revision]) -> bool {
    at.len() >= MIN_RECORDS && at[at.len() - 1].main - at[0].main > 2 * at.len() as i64
}

/// Returns the records at the ascending revisions `at`, with `None` for compacted ones. The result covers only the
/// first of them if too much lies in between.
pub(crate) fn read(backend: &dyn Backend, at: &[Revision]) -> Result<Vec<Option<Bytes>>, Error> {
    let mut found = Vec::with_capacity(at.len());
    let Some(first) = at.first() else { return Ok(found) };
    let mut buffer = BytesMut::new();
    let mut allowance = SKIP_ALLOWANCE;
    backend.scan_records(&first.to_bytes(), None, &mut |key, stored| {
        let here = Revision::from_bytes(key).ok_or_else(|| Error::Storage("damaged revision key".into()))?;
        let cost = stored.head().len() + RECORD_OVERHEAD;
        while let Some(wanted) = at.get(found.len()).filter(|wanted| **wanted <= here) {
            if *wanted < here {
                found.push(None);
                continue;
            }
            let record = stored.read()?;
            if buffer.capacity() < record.len() {
                buffer = BytesMut::with_capacity(BUFFER_BYTES.max(record.len()));
            }
            buffer.extend_from_slice(record);
            found.push(Some(buffer.split().freeze()));
            allowance = allowance.saturating_add(cost * (MAX_SKIP_RATIO + 1));
        }
        allowance = allowance.saturating_sub(cost);
        Ok(found.len() < at.len() && allowance > 0)
    })?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::backend::memory::MemoryBackend;
    use crate::backend::{Batch, Space};
    use crate::command::Put;
    use crate::snapshot::RecordSource;
    use crate::{Applied, Command, Engine};

    fn at(main: i64) -> Revision {
        Revision { main, sub: 0 }
    }

    #[test]
    fn a_sweep_finds_what_lookups_find_and_ends_before_a_long_gap() {
        let backend = MemoryBackend::new();
        let mut batch = Batch::default();
        for main in (1..60).filter(|main| main % 7 != 0) {
            let length = if main == 50 { 2 * SKIP_ALLOWANCE } else { main as usize * 100 };
            batch.put(Space::Revisions, &at(main).to_bytes(), vec![main as u8; length].into());
        }
        backend.write(batch).unwrap();
        let cases: [(&[i64], usize); 4] =
            [(&[], 0), (&[7, 8, 8, 14, 20, 21, 22, 48], 8), (&[45, 48, 55], 2), (&[45, 50, 55, 99], 3)];
        for (wanted, covered) in cases {
            let wanted: Vec<Revision> = wanted.iter().copied().map(at).collect();
            let lookups = wanted[..covered].iter().map(|at| backend.get(Space::Revisions, &at.to_bytes()).unwrap());
            assert!(read(&backend, &wanted).unwrap().into_iter().eq(lookups), "{wanted:?}");
        }
    }

    #[test]
    fn a_large_scattered_read_gives_all_records_and_caches_no_block() {
        let mut engine = Engine::open(Arc::new(MemoryBackend::new())).unwrap();
        let put = |number: usize| Command::Put(Put { key: vec![number as u8].into(), ..Put::default() });
        let puts: Vec<Command> = (0..3 * MIN_RECORDS).map(put).collect();
        engine.apply(Applied { term: 1, node: 1, index: 1 }, &puts, &[]).unwrap();
        // The last revision does not exist, so the sweep leaves it to a lookup.
        let wanted: Vec<Revision> = (0..=MIN_RECORDS as i64).map(|number| at(2 + 3 * number)).collect();
        let found = engine.shared.records(&wanted).unwrap();
        assert_eq!((found.iter().flatten().count(), engine.shared.record_blocks.used()), (MIN_RECORDS, 0));
        assert!(found.into_iter().eq(wanted.iter().map(|at| engine.shared.record(*at).unwrap())));
    }
}

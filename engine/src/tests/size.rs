//! The size of a store on disk.

use crate::backend::{Backend, Batch, RocksBackend, Space};

#[test]
fn files_that_only_a_reader_keeps_do_not_count_for_the_size() {
    let dir = tempfile::tempdir().unwrap();
    let backend = RocksBackend::open(dir.path()).unwrap();
    let mut batch = Batch::default();
    for key in 0..20_000_u32 {
        batch.put(Space::Revisions, &key.to_be_bytes(), key.to_string().into());
    }
    backend.write(batch).unwrap();
    backend.flush().unwrap();
    let before = backend.size_bytes();

    let mut during = 0;
    let pinned = backend.pinned(&mut |_| {
        backend.compact(Space::Revisions, None, true)?;
        during = backend.size_bytes();
        Ok(())
    });

    pinned.unwrap();
    assert!(during > before / 2 && during < before + before / 10, "from {before} to {during} bytes");
}

//! The index without the engine, for the benchmark that compares it with other ordered maps (`cargo bench --bench
//! index`).

use std::hint::black_box;

use crate::Revision;
use crate::history::Change;
use crate::tree::{Published, Span, Tree};

/// The index of an engine and its last published state.
pub struct Index {
    tree: Tree,
    published: Published,
}

impl Default for Index {
    fn default() -> Index {
        let mut tree = Tree::default();
        Index { published: tree.publish(), tree }
    }
}

impl Index {
    /// Adds a put at a revision.
    pub fn put(&mut self, key: &[u8], revision: i64) {
        self.tree.write(key, Change::Put { at: Revision { main: revision, sub: 0 }, lease: 0, length: 0 });
    }

    /// Loads the entries of these keys into the CPU caches.
    pub fn warm<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        black_box(self.tree.warm(keys));
    }

    /// Publishes the current state.
    pub fn publish(&mut self) {
        self.published = self.tree.publish();
    }

    /// Revision of the last published put of the key.
    pub fn get(&self, key: &[u8]) -> Option<i64> {
        self.published.get(key).map(|entry| entry.newest().at.main)
    }

    /// Visits up to `most` published keys from `start`. Returns their number.
    pub fn scan(&self, start: &[u8], most: usize) -> usize {
        let mut seen = 0;
        self.published.visit(Span::Range(start, None), &mut |key, entry| {
            black_box((key, entry.newest()));
            seen += 1;
            seen < most
        });
        seen
    }
}

//! Regular expressions of schemas. A few characters can compile to megabytes, so all schemas share one cache of bounded
//! size.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use kelson_common::regexp::{Regexp, RegexpError};
use parking_lot::RwLock;

use crate::long_work;

/// Longest pattern in bytes. The parser needs about 100 bytes for each.
const MAX_LENGTH: usize = 100_000;
/// Length in bytes above which a compilation leaves the thread of the runtime.
const LONG: usize = 1024;
/// Bytes that an entry of the cache takes beside its pattern and its program.
const ENTRY_SIZE: usize = 256;
/// Sum of [`Compiled::size`] above which the cache is emptied.
const CAPACITY: usize = 256 << 20;

/// The outcome of a compilation.
pub struct Compiled {
    pub regex: Result<Regexp, RegexpError>,
    /// Its memory in bytes, and a measure of the time that it took.
    pub size: usize,
}

#[derive(Default)]
struct Cache {
    patterns: HashMap<Box<str>, Arc<Compiled>>,
    size: usize,
}

static CACHE: LazyLock<RwLock<Cache>> = LazyLock::new(RwLock::default);

/// A pattern from the cache, or newly compiled.
pub fn compile(pattern: &str) -> Arc<Compiled> {
    if pattern.len() > MAX_LENGTH {
        let error = RegexpError::too_large(&format!("more than {MAX_LENGTH} bytes"));
        return Arc::new(Compiled { regex: Err(error), size: 0 });
    }
    if let Some(known) = CACHE.read().patterns.get(pattern) {
        return known.clone();
    }
    let regex = long_work::run_if(pattern.len() > LONG, || Regexp::new(pattern));
    let size = regex.as_ref().map_or(0, Regexp::memory) + 2 * pattern.len() + ENTRY_SIZE;
    let compiled = Arc::new(Compiled { regex, size });
    let mut cache = CACHE.write();
    if cache.size + size > CAPACITY {
        *cache = Cache::default();
    }
    cache.size += size;
    cache.patterns.insert(pattern.into(), compiled.clone());
    compiled
}

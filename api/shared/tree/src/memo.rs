//! What a node remembers about its content.
//!
//! All of it follows from the content and a key, so threads may record it in any order. Relaxed atomics are enough.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use crate::Value;

/// Bits of a [`Mark`] that hold its context.
const CONTEXT_BITS: u32 = 28;
/// Marks of one node. Facts that no node needs together share a place.
const PLACES: usize = 6;

/// What a walk over a value has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fact {
    /// Decoding changes and reports nothing.
    Decoded,
    /// It has all its defaults.
    Defaulted,
    /// It has no empty list or map that a write removes.
    Trimmed,
    /// It has no field of a disabled feature.
    Ungated,
    /// It breaks no rule.
    Valid,
    /// It causes no warning.
    Quiet,
    /// It is a set of managed fields in its canonical form.
    FieldSet,
    /// It is such a set, and names no part of a value that has one owner as a whole.
    Granular,
}

/// A fact in a context. The context stands for all that the fact depends on, apart from the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    place: u8,
    word: u32,
}

impl Mark {
    /// No value has it, and none remembers it.
    pub const NONE: Mark = Mark { place: 0, word: 0 };

    /// # Panics
    /// If the context has more than 28 bits.
    #[inline]
    pub const fn new(fact: Fact, context: u32) -> Mark {
        assert!(context >> CONTEXT_BITS == 0);
        Mark { place: fact as u8 % PLACES as u8, word: ((fact as u32 + 1) << CONTEXT_BITS) | context }
    }
}

#[derive(Default)]
pub(crate) struct Memo {
    /// See `Size` in `encode`; 0 until the node is measured.
    pub size: AtomicU64,
    marks: [AtomicU32; PLACES],
    /// Few nodes have this, so it is kept apart.
    results: OnceLock<Box<Results>>,
}

#[derive(Default)]
struct Results {
    text: OnceLock<Box<[u8]>>,
    derived: OnceLock<(DerivedKey, Value)>,
}

/// Stands for all that a derived value depends on, apart from its source.
type DerivedKey = (usize, u32);

impl Memo {
    #[inline]
    pub fn text(&self) -> Option<&[u8]> {
        self.results.get()?.text.get().map(|text| &**text)
    }

    pub fn set_text(&self, text: &[u8]) {
        self.results.get_or_init(Box::default).text.get_or_init(|| text.into());
    }
}

impl Value {
    /// Whether this value has the mark. Scalars and empty collections remember nothing.
    #[inline]
    pub fn has_mark(&self, mark: Mark) -> bool {
        let memo = self.memo().filter(|_| mark.word != 0);
        memo.is_some_and(|memo| memo.marks[usize::from(mark.place)].load(Ordering::Relaxed) == mark.word)
    }

    /// Remembers a mark until the value changes, or gets the same fact in another context.
    #[inline]
    pub fn set_mark(&self, mark: Mark) {
        if let Some(memo) = self.memo().filter(|_| mark.word != 0) {
            memo.marks[usize::from(mark.place)].store(mark.word, Ordering::Relaxed);
        }
    }

    /// Runs a check unless this value has passed it before, and returns whether it passes.
    #[inline]
    pub fn check_once(&self, mark: Mark, check: impl FnOnce() -> bool) -> bool {
        if self.has_mark(mark) {
            return true;
        }
        let has_passed = check();
        if has_passed {
            self.set_mark(mark);
        }
        has_passed
    }

    /// Runs `normalize` unless this value is its result already. It returns whether a second run would have no effect.
    /// A shared value stays shared if it comes out equal.
    #[inline]
    pub fn normalize_once(&mut self, mark: Mark, normalize: impl FnOnce(&mut Value) -> bool) {
        if self.has_mark(mark) {
            return;
        }
        let before = self.is_shared().then(|| self.clone());
        let is_final = normalize(self);
        if let Some(before) = before.filter(|before| before == self) {
            *self = before;
        }
        if is_final {
            self.set_mark(mark);
        }
    }

    /// The result of `derive`, which may depend only on this value and on the key, and must not contain this value. A
    /// shared node remembers its first one.
    pub fn derive_once(&self, key: DerivedKey, derive: impl FnOnce() -> Value) -> Value {
        let Some(memo) = self.memo() else { return derive() };
        if let Some((known, derived)) = memo.results.get().and_then(|results| results.derived.get()) {
            return if *known == key { derived.clone() } else { derive() };
        }
        let derived = derive();
        if self.is_shared() {
            memo.results.get_or_init(Box::default).derived.get_or_init(|| (key, derived.clone()));
        }
        derived
    }
}

//! Cache of device selectors: each expression is compiled once and evaluated once per device.
//!
//! An expression stays in the cache while a device class or an unallocated claim uses it. Each result takes two bits in
//! a column that is indexed by device row. Workers can write the same result concurrently.

use std::sync::{Arc, OnceLock};

use rustc_hash::FxHashMap;

use crate::devices::objects::{Device, DeviceSelector, SelectorLanguage};
use crate::sync::{AtomicU32, AtomicUsize, Ordering};

/// Maximum size of all columns together, in words of 4 bytes. Results beyond it are not cached.
const MAX_WORDS: usize = 16 << 20;
/// Devices per word. Each takes two bits.
const PER_WORD: usize = 16;
/// Minimum number of rows per column.
const MIN_ROWS: usize = 1 << 10;

/// Reason why a selector has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SelectorError {
    /// The expression does not compile.
    Compile(String),
    /// Evaluation failed for this device.
    Run(String),
}

/// Results of one selector. `None` if the cache is full.
type ResultColumn = Option<Box<[AtomicU32]>>;

#[derive(Debug)]
struct CachedSelector {
    compiled: Result<Box<dyn DeviceSelector>, String>,
    references: u32,
    results: OnceLock<ResultColumn>,
}

/// All selectors in use.
#[derive(Debug, Default)]
pub(crate) struct SelectorCache {
    language: Option<Arc<dyn SelectorLanguage>>,
    selectors: FxHashMap<Arc<str>, CachedSelector>,
    /// Number of rows in new columns.
    rows: usize,
    words: AtomicUsize,
}

impl SelectorCache {
    /// Sets the selector language. It must be set before the first expression is added.
    pub fn set_language(&mut self, language: Arc<dyn SelectorLanguage>) {
        self.language = Some(language);
    }

    /// Compiles an expression, or adds a reference if it is known.
    pub fn acquire(&mut self, expression: &Arc<str>) {
        let language = &self.language;
        let compile = || match language {
            Some(language) => language.compile(expression),
            None => Err("no language for selectors is set".to_string()),
        };
        let make = || CachedSelector { compiled: compile(), references: 0, results: OnceLock::new() };
        self.selectors.entry(expression.clone()).or_insert_with(make).references += 1;
    }

    /// Removes a reference. The last one drops the expression.
    pub fn release(&mut self, expression: &Arc<str>) {
        let Some(selector) = self.selectors.get_mut(expression) else { return };
        selector.references -= 1;
        if selector.references == 0 {
            self.words.fetch_sub(words(&selector.results), Ordering::Relaxed);
            self.selectors.remove(expression);
        }
    }

    /// Makes columns large enough for rows below `rows`.
    pub fn grow(&mut self, rows: usize) {
        if rows > self.rows {
            self.rows = rows.next_power_of_two().max(MIN_ROWS);
            self.selectors.values_mut().for_each(|selector| selector.results = OnceLock::new());
            self.words.store(0, Ordering::Relaxed);
        }
    }

    /// Clears the results of a row that is reused for another device.
    pub fn invalidate(&mut self, row: u32) {
        let (word, shift) = bit_position(row);
        for selector in self.selectors.values() {
            if let Some(Some(column)) = selector.results.get() {
                column[word].fetch_and(!(3 << shift), Ordering::Relaxed);
            }
        }
    }

    /// Evaluates an expression for a device. The result is cached if the device has a row.
    ///
    /// # Errors
    /// Returns the compile error or the runtime error.
    pub fn matches(
        &self,
        expression: &str,
        row: Option<u32>,
        driver: &str,
        device: &Device,
    ) -> Result<bool, SelectorError> {
        let Some(selector) = self.selectors.get(expression) else {
            return Err(SelectorError::Compile("not known".into()));
        };
        let compiled = match &selector.compiled {
            Ok(compiled) => compiled,
            Err(why) => return Err(SelectorError::Compile(why.clone())),
        };
        let cached = row.and_then(|row| {
            let (word, shift) = bit_position(row);
            let column = selector.results.get_or_init(|| self.column()).as_ref();
            column.map(|column| (&column[word], shift))
        });
        // Bit 0: evaluated. Bit 1: result.
        if let Some(bits) = cached.map(|(word, shift)| word.load(Ordering::Relaxed) >> shift)
            && bits & 1 != 0
        {
            return Ok(bits & 2 != 0);
        }
        let result = compiled.matches(driver, device).map_err(SelectorError::Run)?;
        if let Some((word, shift)) = cached {
            word.fetch_or((1 | u32::from(result) << 1) << shift, Ordering::Relaxed);
        }
        Ok(result)
    }

    fn column(&self) -> ResultColumn {
        let words = self.rows.div_ceil(PER_WORD);
        if self.words.fetch_add(words, Ordering::Relaxed) + words > MAX_WORDS {
            self.words.fetch_sub(words, Ordering::Relaxed);
            return None;
        }
        Some((0..words).map(|_| AtomicU32::new(0)).collect())
    }

    /// Number of expressions.
    pub fn len(&self) -> usize {
        self.selectors.len()
    }
}

fn words(results: &OnceLock<ResultColumn>) -> usize {
    results.get().and_then(Option::as_ref).map_or(0, |column| column.len())
}

/// Returns the word and the bit offset of a row.
fn bit_position(row: u32) -> (usize, u32) {
    (row as usize / PER_WORD, row % PER_WORD as u32 * 2)
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    /// Counts evaluations. An expression is the name of the device that matches it.
    #[derive(Debug, Default)]
    struct Names(Arc<AtomicUsize>);

    #[derive(Debug)]
    struct Name(String, Arc<AtomicUsize>);

    impl SelectorLanguage for Names {
        fn compile(&self, expression: &str) -> Result<Box<dyn DeviceSelector>, String> {
            if expression.is_empty() {
                return Err("empty".into());
            }
            Ok(Box::new(Name(expression.into(), self.0.clone())))
        }
    }

    impl DeviceSelector for Name {
        fn matches(&self, _: &str, device: &Device) -> Result<bool, String> {
            self.1.fetch_add(1, Ordering::Relaxed);
            if &*device.name == "broken" { Err("no such key".into()) } else { Ok(*device.name == *self.0) }
        }
    }

    fn named(name: &str) -> Device {
        Device { name: name.into(), ..Device::default() }
    }

    #[test]
    fn a_device_is_asked_about_once() {
        let asked = Arc::new(AtomicUsize::new(0));
        let mut cache = SelectorCache::default();
        cache.set_language(Arc::new(Names(asked.clone())));
        cache.grow(20);
        let a = "a".into();
        let b = "b".into();
        let none = "".into();
        cache.acquire(&a);
        cache.acquire(&a);
        cache.acquire(&b);
        cache.acquire(&none);
        for _ in 0..3 {
            assert_eq!(cache.matches("a", Some(17), "d", &named("a")), Ok(true));
            assert_eq!(cache.matches("a", Some(16), "d", &named("x")), Ok(false));
            assert_eq!(cache.matches("b", Some(17), "d", &named("a")), Ok(false));
        }
        assert_eq!(asked.load(Ordering::Relaxed), 3);
        cache.invalidate(17);
        assert_eq!(cache.matches("a", Some(17), "d", &named("z")), Ok(false), "another device in its place");
        assert_eq!(cache.matches("a", Some(16), "d", &named("x")), Ok(false));
        assert_eq!(asked.load(Ordering::Relaxed), 4);
        assert_eq!(cache.matches("a", None, "d", &named("a")), Ok(true));
        assert_eq!(asked.load(Ordering::Relaxed), 5);
        assert_eq!(cache.matches("a", Some(3), "d", &named("broken")), Err(SelectorError::Run("no such key".into())));
        assert_eq!(cache.matches("", Some(3), "d", &named("a")), Err(SelectorError::Compile("empty".into())));
        cache.release(&a);
        assert_eq!(cache.matches("a", Some(17), "d", &named("z")), Ok(false));
        for expression in [&a, &b, &none] {
            cache.release(expression);
        }
        assert_eq!(cache.len(), 0);
        assert_eq!(cache.words.load(Ordering::Relaxed), 0);
    }
}

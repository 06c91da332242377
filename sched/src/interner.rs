//! String interner with reference counts: unused strings are removed. Sets of taints are interned the same way.

use std::hash::Hash;
use std::sync::Arc;

use rustc_hash::FxHashMap;

/// Number of an interned string. Valid while it is referenced.
pub(crate) type Symbol = u32;

/// Table of interned strings. Its size is bounded by the references that exist.
#[derive(Debug)]
pub(crate) struct Interner<T: ?Sized = str> {
    symbols: FxHashMap<Arc<T>, Symbol>,
    texts: Vec<(Arc<T>, u32)>,
    vacant: Vec<Symbol>,
}

impl<T: ?Sized> Default for Interner<T> {
    fn default() -> Self {
        Interner { symbols: FxHashMap::default(), texts: Vec::new(), vacant: Vec::new() }
    }
}

impl<T: ?Sized + Hash + Eq> Interner<T> {
    /// Returns the symbol of `text` and adds a reference.
    pub fn acquire<'a>(&mut self, text: &'a T) -> Symbol
    where
        Arc<T>: From<&'a T>,
    {
        if let Some(&symbol) = self.symbols.get(text) {
            self.texts[symbol as usize].1 += 1;
            return symbol;
        }
        let text = Arc::<T>::from(text);
        let symbol = match self.vacant.pop() {
            Some(symbol) => {
                self.texts[symbol as usize] = (text.clone(), 1);
                symbol
            }
            None => {
                self.texts.push((text.clone(), 1));
                (self.texts.len() - 1) as Symbol
            }
        };
        self.symbols.insert(text, symbol);
        symbol
    }

    /// Removes a reference. The last one removes the string.
    pub fn release(&mut self, symbol: Symbol) {
        let (text, references) = &mut self.texts[symbol as usize];
        *references -= 1;
        if *references == 0 {
            self.symbols.remove(&**text);
            self.vacant.push(symbol);
        }
    }

    /// Returns the symbol of `text` if it is interned.
    pub fn find(&self, text: &T) -> Option<Symbol> {
        self.symbols.get(text).copied()
    }

    /// Number of references. With one reference per node this is the number of nodes.
    pub fn references(&self, symbol: Symbol) -> u32 {
        self.texts[symbol as usize].1
    }

    /// Whether no string is interned.
    pub fn is_empty(&self) -> bool {
        self.symbols.is_empty()
    }

    /// A bound above all symbols.
    pub fn symbol_limit(&self) -> usize {
        self.texts.len()
    }

    /// Returns the string of a symbol.
    pub fn text(&self, symbol: Symbol) -> &T {
        &self.texts[symbol as usize].0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_is_forgotten_with_its_last_hold() {
        let mut interner = Interner::<str>::default();
        let zone = interner.acquire("zone");
        assert_eq!(interner.acquire("zone"), zone);
        interner.release(zone);
        assert_eq!(interner.find("zone"), Some(zone));
        interner.release(zone);
        assert_eq!(interner.find("zone"), None);
        let disk = interner.acquire("disk");
        assert_eq!((disk, interner.text(disk)), (zone, "disk"));
    }
}

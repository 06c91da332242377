//! Regular expressions with the syntax, the meaning and the error messages of Go's package `regexp`.
//!
//! The crate `regex` has another syntax, gives `\d`, `\w`, `\s` and `\b` their Unicode meaning, and compiles classes to
//! automata over bytes, so that `\pL{1,256}` takes megabytes. Here a class is one instruction, as in Go. A search takes
//! time in proportion to the length of the text times the size of the program. Groups capture nothing.

mod class;
mod error;
mod escape;
mod parse;
mod program;
mod search;
mod tree;

pub use error::RegexpError;
pub use search::Search;

use program::Program;

/// A compiled regular expression.
#[derive(Debug)]
pub struct Regexp(Program);

impl Regexp {
    /// Go's `regexp.Compile`.
    ///
    /// # Errors
    /// If the pattern is malformed, too deep or too large.
    pub fn new(pattern: &str) -> Result<Regexp, RegexpError> {
        let (tree, classes) = parse::parse(pattern)?;
        Ok(Regexp(Program::compile(&tree, classes)))
    }

    /// Whether [`Regexp::new`] accepts a pattern. This does not expand its repetitions.
    pub fn is_valid(pattern: &str) -> bool {
        parse::parse(pattern).is_ok()
    }

    /// Returns the work of reading a pattern, as a number of ordinary characters.
    pub fn parsing_effort(pattern: &str) -> usize {
        const PER_UNICODE_CLASS: usize = 400;
        pattern.len().saturating_add(parse::unicode_classes(pattern).saturating_mul(PER_UNICODE_CLASS))
    }

    /// Whether the text contains a match.
    pub fn is_match(&self, text: &str) -> bool {
        self.search(text, u64::MAX).has_match()
    }

    /// The matches in a text. The search finds nothing more once [`Search::steps`] exceeds `max_steps`.
    pub fn search<'a>(&'a self, text: &'a str, max_steps: u64) -> Search<'a> {
        Search::new(&self.0, text, max_steps)
    }

    /// The memory that the expression occupies, in bytes.
    pub fn memory(&self) -> usize {
        self.0.memory()
    }
}

#[cfg(test)]
mod tests;

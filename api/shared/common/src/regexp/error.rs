//! Why a pattern is refused.

pub const BAD_RANGE: &str = "invalid character class range";
pub const BAD_ESCAPE: &str = "invalid escape sequence";
pub const BAD_COUNT: &str = "invalid repeat count";
pub const TOO_LARGE: &str = "expression too large";

/// A malformed pattern, in Go's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error parsing regexp: {problem}: `{part}`")]
pub struct RegexpError {
    pub problem: &'static str,
    /// The part of the pattern that has the problem.
    pub part: String,
}

impl RegexpError {
    pub(super) fn new(problem: &'static str, part: &str) -> RegexpError {
        RegexpError { problem, part: part.to_string() }
    }

    /// An error in what was read between two positions, each given as the rest of the pattern.
    pub(super) fn between(problem: &'static str, before: &str, after: &str) -> RegexpError {
        RegexpError::new(problem, &before[..before.len() - after.len()])
    }

    /// The error for a pattern that exceeds a limit of the caller.
    pub fn too_large(part: &str) -> RegexpError {
        RegexpError::new(TOO_LARGE, part)
    }
}

//! Text operators: parts of words, whole words, beginnings and ends.

use crate::ast::Match;

/// Whether a text fits a pattern. Kusto's words are runs of letters and digits.
pub fn matches(how: Match, text: &str, pattern: &str, ignores_case: bool) -> bool {
    if !ignores_case || text.is_ascii() && pattern.is_ascii() {
        return matches_bytes(how, text, pattern, ignores_case);
    }
    matches_bytes(how, &text.to_lowercase(), &pattern.to_lowercase(), false)
}

fn matches_bytes(how: Match, text: &str, pattern: &str, ignores_case: bool) -> bool {
    let bytes = text.as_bytes();
    let wanted = pattern.as_bytes();
    let equals = |part: &[u8]| if ignores_case { part.eq_ignore_ascii_case(wanted) } else { part == wanted };
    let is_at = |at: usize| bytes.get(at..at + wanted.len()).is_some_and(equals);
    let (needs_start, needs_end) = match how {
        Match::Equals => return equals(bytes),
        Match::StartsWith => return is_at(0),
        Match::EndsWith => return bytes.len().checked_sub(wanted.len()).is_some_and(is_at),
        Match::Has => (true, true),
        Match::HasPrefix => (true, false),
        Match::HasSuffix => (false, true),
        Match::Contains | Match::Regex => (false, false),
    };
    if wanted.is_empty() {
        return true;
    }
    let is_letter = |letter: Option<char>| letter.is_some_and(char::is_alphanumeric);
    let last = (bytes.len() + 1).saturating_sub(wanted.len());
    (0..last).any(|at| {
        is_at(at)
            && text.is_char_boundary(at)
            && !(needs_start && is_letter(text[..at].chars().next_back()))
            && !(needs_end && is_letter(text[at + wanted.len()..].chars().next()))
    })
}

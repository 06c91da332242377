//! JSON as Resource Manager reads it in deployments: with comments, line breaks in texts, commas before closing
//! brackets, and keys without quotes. The Azure CLI sends a template file as it is, behind the bare key `template`.

use serde_json::Value;

use super::fault::{Fault, Outcome, invalid};

/// Parses a document.
pub fn parse(text: &str) -> Outcome<Value> {
    let mut strict = String::with_capacity(text.len());
    let mut rest = text;
    // Where the last comma is, while only spaces follow it.
    let mut comma = None;
    while let Some(first) = rest.chars().next() {
        let mut length = first.len_utf8();
        if rest.starts_with("//") {
            length = rest.find('\n').unwrap_or(rest.len());
        } else if let Some(comment) = rest.strip_prefix("/*") {
            let Some(end) = comment.find("*/") else { return invalid("a comment is not closed") };
            strict.extend(comment[..end].chars().filter(|letter| *letter == '\n').chain([' ']));
            length = end + 4;
        } else if first.is_whitespace() || first == '\u{feff}' {
            strict.push(if first == '\n' { first } else { ' ' });
        } else {
            if let Some(at) = comma.take().filter(|_| matches!(first, ']' | '}')) {
                strict.replace_range(at..=at, " ");
            }
            comma = (first == ',').then_some(strict.len());
            length = copy_token(rest, first, &mut strict);
        }
        rest = &rest[length..];
    }
    serde_json::from_str(&strict).map_err(|error| Fault::Invalid(error.to_string()))
}

/// Appends the token that `rest` begins with in its strict form. Returns its length in `rest`.
fn copy_token(rest: &str, first: char, strict: &mut String) -> usize {
    if first.is_ascii_alphabetic() || first == '$' || first == '_' {
        let is_part = |letter: char| letter.is_ascii_alphanumeric() || letter == '$' || letter == '_';
        let (word, after) = rest.split_at(rest.find(|letter| !is_part(letter)).unwrap_or(rest.len()));
        let quote = if after.trim_start().starts_with(':') { "\"" } else { "" };
        strict.extend([quote, word, quote]);
        return word.len();
    }
    strict.push(first);
    if first != '"' {
        return first.len_utf8();
    }
    let mut is_escaped = false;
    for (at, letter) in rest.char_indices().skip(1) {
        match letter {
            '\0'..' ' => strict.push_str(&format!("\\u{:04x}", u32::from(letter))),
            _ => strict.push(letter),
        }
        if letter == '"' && !is_escaped {
            return at + 1;
        }
        is_escaped = letter == '\\' && !is_escaped;
    }
    rest.len()
}

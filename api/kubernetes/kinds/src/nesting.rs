//! How deep objects are nested. Parsers, printers and destructors recurse, and a stack overflow ends the process.

use kelson_tree::Value;

/// Levels of objects and lists that the JSON parser reads.
pub const MAX_PARSED: usize = 127;
/// Levels of a stored object. Lists, tables, events and reviews put theirs around it, and stay within [`MAX_PARSED`].
pub const MAX_STORED: usize = 120;

/// [`Value::depth`] that adds the number of values to `count`.
pub fn measure(value: &Value, count: &mut usize) -> usize {
    *count += 1;
    let below = match value {
        Value::Array(items) => items.iter().map(|item| measure(item, count)).max(),
        Value::Object(map) => map.values().map(|item| measure(item, count)).max(),
        _ => return 0,
    };
    1 + below.unwrap_or(0)
}

/// A JSON text that is too deep for the parser, with `null` for each object and list below level [`MAX_STORED`] + 1.
/// The result can be parsed, and is still too deep to be stored. `None` for any other text.
pub fn shortened(text: &[u8]) -> Option<Vec<u8>> {
    const KEPT: usize = MAX_STORED + 1;
    let mut short = Vec::new();
    let mut level = 0usize;
    let mut deepest = 0;
    let mut in_string = false;
    let mut is_escaped = false;
    for &byte in text {
        let before = level;
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if in_string => is_escaped = true,
            b'"' => in_string = !in_string,
            b'{' | b'[' if !in_string => level += 1,
            b'}' | b']' if !in_string => level = level.checked_sub(1)?,
            _ => {}
        }
        deepest = deepest.max(level);
        match (before <= KEPT, level <= KEPT) {
            (true, true) => short.push(byte),
            (true, false) => short.extend_from_slice(b"null"),
            (false, _) => {}
        }
    }
    (deepest > MAX_PARSED).then_some(short)
}

//! Removes the contents of objects from error messages.
//!
//! A validation error quotes the rejected value, which can be a whole pod template with its environment. That suits
//! the client that sent the object, but logs, health checks and support bundles have other readers.

use serde_json::{Deserializer, Value};

/// Takes the place of removed text.
pub const REDACTED: &str = "[redacted]";

/// Phrases that are followed by one value, usually in JSON.
const BEFORE_VALUE: [&str; 5] =
    ["Invalid value: ", "Unsupported value: ", "Duplicate value: ", "invalid type: string ", "invalid value: string "];

/// Phrases after which anything can be quoted: by Go's formatting, a diff, a webhook, a policy or the YAML parser.
const BEFORE_FREE_TEXT: [&str; 8] = [
    ", got &",
    "pod updates may not change fields ",
    " denied the request: ",
    " denied request: ",
    "unknown anchor ",
    "cannot decode !!",
    "document separator: ",
    "invalid type: integer ",
];

/// Replaces the values that a message quotes. Where the end of a value is unclear, the rest of the message goes too.
pub fn without_values(message: &str) -> String {
    let phrases = BEFORE_VALUE.iter().chain(&BEFORE_FREE_TEXT);
    let mut starts: Vec<(usize, &str)> = phrases.flat_map(|phrase| message.match_indices(*phrase)).collect();
    starts.sort_unstable();

    let mut kept = String::new();
    let mut position = 0;
    for (start, phrase) in starts {
        let value_start = start + phrase.len();
        let rest = &message[value_start..];
        if start < position || rest.starts_with(REDACTED) {
            continue;
        }
        kept.extend([&message[position..value_start], REDACTED]);
        let length = json_length(rest).filter(|_| BEFORE_VALUE.contains(&phrase));
        position = value_start + length.unwrap_or(rest.len());
    }
    kept + &message[position..]
}

/// The length of the JSON value at the start of `text`, if a separator follows it.
fn json_length(text: &str) -> Option<usize> {
    let mut values = Deserializer::from_str(text).into_iter::<Value>();
    values.next()?.ok()?;
    let length = values.byte_offset();
    text.get(length..)?.starts_with([':', ',', ']']).then_some(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_removed_and_fields_and_reasons_stay() {
        for (message, expected) in [
            (
                r#"[a: Invalid value: {"b":"Invalid value: \"}: x"}: field is immutable, c: Duplicate value: 7]"#,
                "[a: Invalid value: [redacted]: field is immutable, c: Duplicate value: [redacted]]",
            ),
            (r#"a: Invalid value: core.EnvVar{Value:"x"}: wrong"#, "a: Invalid value: [redacted]"),
            (r#"error="a: Invalid value: \"x\": wrong""#, r#"error="a: Invalid value: [redacted]"#),
            ("webhook \"a\" denied the request: 1: x\ny", "webhook \"a\" denied the request: [redacted]"),
            ("a: Required value", "a: Required value"),
        ] {
            assert_eq!(without_values(message), expected);
            assert_eq!(without_values(expected), expected);
        }
    }
}

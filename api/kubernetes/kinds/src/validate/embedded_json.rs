//! JSON inside a text field, with the errors that Go's decoder gives for the common mistakes.

use kelson_tree::Value;

/// Parses a text that must be `null` or satisfy `fits`. `go_type` is the type that upstream decodes it into.
pub(crate) fn parse(text: &[u8], fits: fn(&Value) -> bool, go_type: &str) -> Result<Value, String> {
    let value: Value = serde_json::from_slice(text).map_err(|error| {
        let first = text.iter().find(|byte| !byte.is_ascii_whitespace());
        match first.filter(|first| !first.is_ascii_digit() && !b"{[\"-tfn".contains(first)) {
            Some(first) => {
                // Go reads the byte as a code point.
                let shown =
                    if *first > 0xa0 { char::from(*first).to_string() } else { first.escape_ascii().to_string() };
                format!("invalid character '{shown}' looking for beginning of value")
            }
            None if error.is_eof() => "unexpected end of JSON input".to_owned(),
            None => error.to_string(),
        }
    })?;
    let found = match &value {
        value if value.is_null() || fits(value) => return Ok(value.clone()),
        Value::Array(_) => "array",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        _ => "object",
    };
    Err(format!("json: cannot unmarshal {found} into Go value of type {go_type}"))
}

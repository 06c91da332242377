//! Any text as an error message, and as a value that one quotes.
#![no_main]

#[path = "../../api/shared/process/src/redact.rs"]
mod redact;

libfuzzer_sys::fuzz_target!(|text: &str| {
    redact::without_values(text);
    let message = format!("a: Invalid value: {}: wrong", serde_json::Value::from(text));
    assert_eq!(redact::without_values(&message), "a: Invalid value: [redacted]: wrong");
});

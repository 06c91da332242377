//! Any text as an ID token and an EncryptionConfiguration, any bytes as a key set and an encrypted value.
#![no_main]

use kelson_generic::{authentication, encryption};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let (text, bytes) = data.split_at(data.iter().position(|byte| *byte == 0).unwrap_or(data.len()));
    let text = String::from_utf8_lossy(text);
    let bytes = bytes.get(1..).unwrap_or_default();
    authentication::check_input(&text, bytes);
    encryption::check_input(&text, bytes);
});

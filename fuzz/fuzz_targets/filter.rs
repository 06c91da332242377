//! Any text as the `$filter` of a list of Resource Manager.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| {
    let _ = kelson_managed::arm::Filter::parse(text);
});

//! Any text as a patch of containerd's configuration: an error, or a value that can be written and read again.
#![no_main]

// The parser is a private part of the program.
#[path = "../../src/kind/config/toml.rs"]
mod toml;
#[path = "../../src/kind/config/toml_round_trip.rs"]
mod toml_round_trip;

libfuzzer_sys::fuzz_target!(|text: &str| {
    toml_round_trip::check(text);
});

//! Any bytes as the HTTP/2 input of the API server or of its client, in any pieces.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kelson_wire::http2::connection::fuzz::connection(data));

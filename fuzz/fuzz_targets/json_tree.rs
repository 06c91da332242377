//! Any bytes as the body of a request that writes a status.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| kelson_kube::fuzz::json_tree(data));

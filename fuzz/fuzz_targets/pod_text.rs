//! Any text as a watched pod. Valid JSON ends where a full parser says, and its shared part is valid JSON.
#![no_main]

use kelson_common::json::value_end;
use kelson_wire::kube::PodText;

fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde_json::Value>(text).is_ok()
}

libfuzzer_sys::fuzz_target!(|input: &str| {
    let text = input.trim_ascii();
    let end = value_end(text.as_bytes(), 0);
    let pod = PodText::parse(text, |status| status.value().map(drop));
    if is_json(text) {
        assert_eq!(end, Some(text.len()));
        assert!(pod.is_none_or(|pod| is_json(&pod.shared)));
    }
});

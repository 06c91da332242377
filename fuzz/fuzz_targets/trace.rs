//! Any bytes as a file of `kelson replay`: jobs, nodes, or API objects.
#![no_main]

use kelson_scheduler::replay::WorkloadReader;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let mut reader = WorkloadReader::default();
    reader.add_file("nodes", b"node,gpus,cpu,memory\nfirst,8,96,1Ti").unwrap();
    if reader.add_file("file", data).is_ok() {
        let _ = reader.finish(&|_| Some(1.0));
    }
});

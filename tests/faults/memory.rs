//! A small store has small pages, and gets huge ones when it grows.

use std::io::Write;

use kelson_wire::pb::etcdserverpb::PutRequest;
use kelson_wire::pb::etcdserverpb::kv_client::KvClient;

use super::store::Place;
use crate::cluster::START;
use crate::poll;

fn may_use_huge_pages(process: u32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).expect("a running process");
    status.lines().any(|line| line == "THP_enabled:\t1")
}

#[test]
fn huge_pages_begin_when_the_store_grows() {
    if !may_use_huge_pages(std::process::id()) {
        let _ = writeln!(std::io::stderr(), "SKIPPED: huge pages (they are turned off here)");
        return;
    }
    let place = Place::new();
    let store = place.start();
    assert!(!may_use_huge_pages(store.id()));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let mut client = runtime.block_on(KvClient::connect(place.url())).expect("a connection");
    let mut keys = 0..;
    poll::until("the store may use huge pages", START, || {
        for key in keys.by_ref().take(8) {
            let put = PutRequest { key: format!("{key}").into(), value: vec![0; 1 << 20].into(), ..Default::default() };
            runtime.block_on(client.put(put)).expect("a put");
        }
        if may_use_huge_pages(store.id()) { Ok(()) } else { Err(format!("{} MiB are written", keys.start)) }
    });
}

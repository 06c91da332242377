//! Metrics of scrubbing, damage and repairs, which etcd does not have.

use kelson_common::prometheus::{Kind, TextWriter};
use kelson_raft::Integrity;

pub(super) fn render(page: &mut TextWriter, integrity: &Integrity) {
    let help = "When the last whole scrub of this member's files has ended; 0 before the first.";
    page.gauge("kelson_scrub_last_completed_timestamp_seconds", help, integrity.scrubbed_at);
    page.counter("kelson_scrub_bytes_total", "Bytes that scrubs have verified.", integrity.scrubbed_bytes);
    let help = "Damaged values that are known and not repaired, plus one each for a damaged state and log.";
    page.gauge("kelson_store_damaged", help, integrity.damaged);

    let name = "kelson_store_repairs_total";
    page.describe(name, Kind::Counter, "Repairs of damage, by what was replaced.");
    page.sample(name, &[("kind", &"value")], integrity.repaired_values);
    page.sample(name, &[("kind", &"state")], integrity.repaired_states);
    page.sample(name, &[("kind", &"log")], integrity.repaired_logs);
}

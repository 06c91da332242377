//! `/metrics` in Prometheus' text format, with the metric names of etcd.

mod integrity;
mod peers;

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use kelson_common::process_metrics;
pub(crate) use kelson_common::prometheus::CONTENT_TYPE;
use kelson_common::prometheus::{Kind, Labels, TextWriter, number};
use kelson_engine::AlarmKind;
use kelson_raft::{SYNC_BUCKETS_US, Stats, SyncStats};

use super::histogram::{Histogram, seconds};
use super::{CODES, Counters, METHODS, MethodMetrics};
use crate::context::Context;
use crate::endpoints::health::Check;
use crate::methods;
use crate::version::{CLUSTER_VERSION, ETCD_VERSION};

/// Renders all metrics.
pub(crate) fn render(context: &Context) -> String {
    context.metrics.counters().scrapes.fetch_add(1, Relaxed);
    let mut text = String::with_capacity(64 << 10);
    let mut page = TextWriter::new(&mut text);
    let stats = context.node.stats();
    server(&mut page, context, &stats);
    raft(&mut page, context, &stats);
    peers::render(&mut page, context.node.status().member_id, &stats.peers);
    storage(&mut page, context, &stats);
    integrity::render(&mut page, &context.node.integrity());
    watches(&mut page, context);
    leases(&mut page, context);
    probes(&mut page, context);
    services(&mut page, context);
    process(&mut page);
    if let Some(extension) = &context.extension {
        extension.write_metrics(&mut page);
    }
    kelson_wire::panics::write_metric(&mut text);
    text
}

fn atomic_counter(page: &mut TextWriter, name: &str, help: &str, count: &AtomicU64) {
    page.counter(name, help, number(count.load(Relaxed) as f64));
}

fn atomic_gauge(page: &mut TextWriter, name: &str, help: &str, level: &AtomicU64) {
    page.gauge(name, help, number(level.load(Relaxed) as f64));
}

fn histogram(page: &mut TextWriter, name: &str, help: &str, histogram: &Histogram) {
    page.describe(name, Kind::Histogram, help);
    histogram.render(page, name, &[]);
}

fn sync_durations(page: &mut TextWriter, name: &str, help: &str, syncs: &SyncStats) {
    page.describe(name, Kind::Histogram, help);
    let buckets = SYNC_BUCKETS_US.iter().map(|bound| seconds(*bound)).zip(syncs.buckets);
    page.histogram(name, &[], buckets, syncs.count, seconds(syncs.total_us));
}

fn server(page: &mut TextWriter, context: &Context, stats: &Stats) {
    let status = context.node.status();
    let counters = context.metrics.counters();
    page.gauge("etcd_server_has_leader", "Whether a leader is known: 1 or 0.", u8::from(status.leader != 0));
    page.gauge("etcd_server_is_leader", "Whether this member leads: 1 or 0.", u8::from(status.is_leader));
    page.gauge("etcd_server_is_learner", "Whether this member is a learner: 1 or 0.", u8::from(status.is_learner));
    page.describe("etcd_server_id", Kind::Gauge, "Identity of this member, in hexadecimal.");
    page.sample("etcd_server_id", &[("server_id", &format_args!("{:x}", status.member_id))], 1);
    page.describe("etcd_server_version", Kind::Gauge, "The release of etcd whose behaviour this server has.");
    page.sample("etcd_server_version", &[("server_version", &ETCD_VERSION)], 1);
    page.describe("etcd_cluster_version", Kind::Gauge, "The version of the cluster's protocol.");
    let minor = CLUSTER_VERSION.trim_end_matches(".0");
    page.sample("etcd_cluster_version", &[("cluster_version", &minor)], 1);
    page.counter("etcd_server_leader_changes_seen_total", "Leaders that this member has seen.", stats.leaders);
    page.counter("etcd_server_learner_promote_successes", "Learners that were made voters.", promotions(counters));
    let quota = number(context.quota.limit() as f64);
    page.gauge("etcd_server_quota_backend_bytes", "Most bytes that the state may take.", quota);
    alarms(page, context);
    atomic_gauge(page, "etcd_server_client_connections", "Open client connections.", &counters.connections);
    page.describe("etcd_network_known_peers", Kind::Gauge, "Members, by who tells of them.");
    for member in context.node.members() {
        let local = format!("{:x}", status.member_id);
        let remote = format!("{:x}", member.id);
        page.sample("etcd_network_known_peers", &[("Local", &local), ("Remote", &remote)], 1);
    }
}

fn alarms(page: &mut TextWriter, context: &Context) {
    let name = "etcd_debugging_server_alarms";
    let alarms = context.node.reader().alarms();
    if !alarms.is_empty() {
        page.describe(name, Kind::Gauge, "Active alarms, by member and type.");
    }
    for alarm in alarms.iter() {
        let kind = if alarm.kind == AlarmKind::NoSpace { "NOSPACE" } else { "CORRUPT" };
        page.sample(name, &[("alarm_type", &kind), ("server_id", &format_args!("{:x}", alarm.member))], 1);
    }
}

fn promotions(counters: &Counters) -> u64 {
    let index = methods::method_index("/etcdserverpb.Cluster/MemberPromote");
    index.map_or(0, |index| counters.calls.0[index].handled[0].load(Relaxed))
}

fn raft(page: &mut TextWriter, context: &Context, stats: &Stats) {
    let status = context.node.status();
    let counters = context.metrics.counters();
    page.gauge("etcd_server_proposals_committed_total", "Index of the newest committed log entry.", status.committed);
    page.gauge("etcd_server_proposals_applied_total", "Index of the newest applied log entry.", status.applied);
    page.gauge("etcd_server_proposals_pending", "Commands that wait for a place in the log.", status.pending);
    let help = "Commands that were not ordered, or of unknown fate.";
    atomic_counter(page, "etcd_server_proposals_failed_total", help, &counters.failed_proposals);
    let help = "Linearizable reads that the cluster did not confirm.";
    atomic_counter(page, "etcd_server_read_indexes_failed_total", help, &context.reads.failed);
    let help = "Linearizable reads that were confirmed after more than half a second.";
    atomic_counter(page, "etcd_server_slow_read_indexes_total", help, &context.reads.slow);
    page.gauge("etcd_debugging_raft_log_size_in_bytes", "Bytes of the log.", status.log_size);
    if !status.states_sent.is_empty() {
        let name = "etcd_network_snapshot_send_success";
        page.describe(name, Kind::Counter, "Whole states that another member has taken.");
        for (to, count) in &status.states_sent {
            page.sample(name, &[("To", &format_args!("{to:x}"))], count);
        }
    }
    let help = "Heartbeats that this member, as the leader, has sent too late.";
    page.counter("etcd_server_heartbeat_send_failures_total", help, stats.late_heartbeats);
    let help = "Log entries and reads that took longer than 100 ms.";
    page.counter("etcd_server_slow_apply_total", help, stats.slow_applies + context.reads.slow_ranges.load(Relaxed));
    let is_receiving = stats.peers.iter().any(|peer| peer.states_coming > 0);
    let help = "Whether another member's state is being taken: 1 or 0.";
    page.gauge("etcd_server_snapshot_apply_in_progress_total", help, u8::from(is_receiving));
    let help = "How long synced writes of the log took.";
    sync_durations(page, "etcd_disk_wal_fsync_duration_seconds", help, &status.syncs);
}

fn storage(page: &mut TextWriter, context: &Context, stats: &Stats) {
    let reader = context.node.reader();
    let counters = context.metrics.counters();
    let help = "How long it took to write applied entries to the state.";
    sync_durations(page, "etcd_disk_backend_commit_duration_seconds", help, &stats.commits);
    page.gauge("etcd_mvcc_db_total_size_in_bytes", "Bytes of the state, on disk or in memory.", reader.size_bytes());
    let help = "Bytes of the state without what compaction has left to be reused.";
    page.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", help, reader.in_use_bytes());
    let help = "Estimated bytes of the state without compression, as in a snapshot or in etcd.";
    page.gauge("kelson_store_uncompressed_size_bytes", help, reader.uncompressed_bytes());
    let reads = context.reads.active_large_reads();
    page.gauge("etcd_mvcc_db_open_read_transactions", "Large reads under way.", reads);
    page.gauge("etcd_debugging_mvcc_current_revision", "The store's revision.", reader.revision());
    page.gauge("etcd_debugging_mvcc_compact_revision", "Revision of the last compaction.", reader.compacted_revision());
    page.gauge("etcd_debugging_mvcc_keys_total", "Keys that exist.", reader.key_count());
    page.gauge("etcd_debugging_mvcc_history_total", "Superseded writes and deletions kept.", reader.history_count());
    page.gauge("etcd_debugging_mvcc_cache_size_in_bytes", "Bytes of records held in memory.", reader.cache_bytes());
    if context.reads.durations.iter().any(|took| took.count() > 0) {
        let name = "etcd_server_range_duration_seconds";
        page.describe(name, Kind::Histogram, "How long it took to read ranges.");
        let by_success = context.reads.durations.iter().zip(["false", "true"]);
        for (took, success) in by_success.filter(|(took, _)| took.count() > 0) {
            took.render(page, name, &[("success", &success)]);
        }
    }
    page.gauge("etcd_debugging_auth_revision", "Revision of users and roles.", reader.auth().revision());
    atomic_counter(page, "etcd_mvcc_range_total", "Ranges read for clients.", &counters.ranges);
    atomic_counter(page, "etcd_mvcc_put_total", "Puts made for clients.", &counters.puts);
    atomic_counter(page, "etcd_mvcc_delete_total", "Deletions made for clients.", &counters.deletes);
    atomic_counter(page, "etcd_mvcc_txn_total", "Transactions of more than one operation.", &counters.txns);
    let help = "Bytes of keys and values put by clients.";
    atomic_gauge(page, "etcd_debugging_mvcc_total_put_size_in_bytes", help, &counters.put_bytes);
    atomic_gauge(page, "etcd_disk_defrag_inflight", "Defragmentations under way.", &counters.defrags);

    let histograms = &counters.histograms;
    let help = "How long defragmentations took.";
    histogram(page, "etcd_disk_backend_defrag_duration_seconds", help, &histograms.defrag_seconds);
    let help = "How long it took to send snapshots.";
    histogram(page, "etcd_disk_backend_snapshot_duration_seconds", help, &histograms.snapshot_seconds);
    histogram(page, "etcd_mvcc_hash_duration_seconds", "How long hashing the state took.", &histograms.hash_seconds);
    let help = "How long hashing the history took.";
    histogram(page, "etcd_mvcc_hash_rev_duration_seconds", help, &histograms.hash_kv_seconds);
}

fn watches(page: &mut TextWriter, context: &Context) {
    let counters = context.metrics.counters();
    atomic_gauge(page, "etcd_debugging_mvcc_watch_stream_total", "Open watch streams.", &counters.watch_streams);
    atomic_gauge(page, "etcd_debugging_mvcc_watcher_total", "Open watches.", &counters.watchers);
    let help = "Watches that had events to tell when they were last asked.";
    atomic_gauge(page, "etcd_debugging_mvcc_slow_watcher_total", help, &counters.slow_watchers);
    atomic_counter(page, "etcd_debugging_mvcc_events_total", "Events sent to watches.", &counters.events);
}

fn leases(page: &mut TextWriter, context: &Context) {
    let counters = context.metrics.counters();
    page.gauge("etcd_debugging_lease_leases_total", "Leases that exist.", context.node.reader().lease_count());
    atomic_counter(page, "etcd_debugging_lease_granted_total", "Leases granted.", &counters.leases_granted);
    atomic_counter(page, "etcd_debugging_lease_renewed_total", "Renewals of leases.", &counters.leases_renewed);
    let help = "Leases that clients revoked.";
    atomic_counter(page, "etcd_debugging_lease_revoked_total", help, &counters.leases_revoked);
    let ttls = &counters.histograms.lease_ttls;
    histogram(page, "etcd_debugging_lease_ttl_total", "Seconds to live of granted leases.", ttls);
}

fn probes(page: &mut TextWriter, context: &Context) {
    let counters = context.metrics.counters();
    atomic_counter(page, "etcd_server_health_success", "Health checks that succeeded.", &counters.health_successes);
    atomic_counter(page, "etcd_server_health_failures", "Health checks that failed.", &counters.health_failures);
    let kinds = [("livez", Check::LIVE), ("readyz", Check::READY)];
    let named = kinds.into_iter().flat_map(|(kind, checks)| checks.iter().map(move |check| (kind, check.name())));
    let run: Vec<_> = named
        .zip(&counters.checks)
        .map(|(name, (fine, failed, last))| (name, fine.load(Relaxed), failed.load(Relaxed), last.load(Relaxed)))
        .filter(|(_, fine, failed, _)| fine + failed > 0)
        .collect();
    if !run.is_empty() {
        page.describe("etcd_server_healthcheck", Kind::Gauge, "Whether each check found nothing when it was last run.");
        for ((kind, name), _, _, last) in &run {
            page.sample("etcd_server_healthcheck", &[("name", name), ("type", kind)], u8::from(*last));
        }
        page.describe("etcd_server_healthchecks_total", Kind::Counter, "Runs of each check, by what came of them.");
        for ((kind, name), fine, failed, _) in &run {
            for (status, count) in [("success", fine), ("error", failed)] {
                if *count > 0 {
                    let labels: Labels = &[("name", name), ("status", &status), ("type", kind)];
                    page.sample("etcd_server_healthchecks_total", labels, count);
                }
            }
        }
    }
    page.gauge("promhttp_metric_handler_requests_in_flight", "Pages of metrics being written.", 1);
    page.describe("promhttp_metric_handler_requests_total", Kind::Counter, "Pages of metrics written, by status.");
    let scrapes = counters.scrapes.load(Relaxed) - 1;
    for (code, count) in [("200", scrapes), ("500", 0), ("503", 0)] {
        page.sample("promhttp_metric_handler_requests_total", &[("code", &code)], count);
    }
}

fn services(page: &mut TextWriter, context: &Context) {
    let counters = context.metrics.counters();
    let help = "Bytes of clients' messages.";
    atomic_counter(page, "etcd_network_client_grpc_received_bytes_total", help, &counters.received_bytes);
    let help = "Bytes of messages to clients.";
    atomic_counter(page, "etcd_network_client_grpc_sent_bytes_total", help, &counters.sent_bytes);
    type Column = fn(&MethodMetrics) -> &AtomicU64;
    let columns: [(&str, &str, Column); 3] = [
        ("grpc_server_started_total", "Calls that began.", |calls| &calls.started),
        ("grpc_server_msg_received_total", "Messages received.", |calls| &calls.received),
        ("grpc_server_msg_sent_total", "Messages sent.", |calls| &calls.sent),
    ];
    for (name, help, column) in columns {
        page.describe(name, Kind::Counter, help);
        for ((service, method, kind, _), calls) in METHODS.iter().zip(&counters.calls.0) {
            let labels: Labels = &[("grpc_method", method), ("grpc_service", service), ("grpc_type", kind)];
            page.sample(name, labels, column(calls).load(Relaxed));
        }
    }
    page.describe("grpc_server_handled_total", Kind::Counter, "Calls that ended, by code.");
    for ((service, method, kind, _), calls) in METHODS.iter().zip(&counters.calls.0) {
        for (code, count) in CODES.iter().zip(&calls.handled) {
            let labels: Labels =
                &[("grpc_code", code), ("grpc_method", method), ("grpc_service", service), ("grpc_type", kind)];
            page.sample("grpc_server_handled_total", labels, count.load(Relaxed));
        }
    }
    if let Some(latencies) = &counters.latencies {
        let name = "grpc_server_handling_seconds";
        page.describe(name, Kind::Histogram, "How long calls took, by method.");
        latencies.render(page, name);
    }
}

/// Metrics of the process, with the two that only etcd has.
fn process(page: &mut TextWriter) {
    process_metrics::write(page);
    if let Some(files) = process_metrics::open_files() {
        page.gauge("os_fd_used", "Open file descriptors.", files);
    }
    if let Some(max) = process_metrics::file_limit() {
        page.gauge("os_fd_limit", "Most file descriptors that may be open.", max);
    }
}

/// Maximum number of open files of this process; 0 if it is unknown.
pub(crate) fn file_limit() -> u64 {
    process_metrics::file_limit().unwrap_or(0)
}

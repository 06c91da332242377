//! Metrics of the traffic between members. As in etcd, a single member has none.

use kelson_common::prometheus::{Kind, TextWriter};
use kelson_raft::PeerStats;

use crate::metrics::histogram::seconds;

/// Value of a metric for one member.
type Column = fn(&PeerStats) -> u64;

/// Renders the metrics of `member` for each of its `peers`.
pub(super) fn render(page: &mut TextWriter, member: u64, peers: &[PeerStats]) {
    if peers.is_empty() {
        return;
    }
    let counters: [(&str, &str, &str, Column); 6] = [
        ("etcd_network_disconnected_peers_total", "Members that were lost.", "Remote", |peer| peer.disconnects),
        ("etcd_network_peer_sent_bytes_total", "Bytes sent to other members.", "To", |peer| peer.sent_bytes),
        ("etcd_network_peer_received_bytes_total", "Bytes received from members.", "From", |peer| peer.received_bytes),
        ("etcd_network_peer_sent_failures_total", "Failures to reach members.", "To", |peer| peer.send_failures),
        (
            "etcd_network_peer_received_failures_total",
            "Streams of other members that ended with an error.",
            "From",
            |peer| peer.receive_failures,
        ),
        ("etcd_network_snapshot_receive_failures", "Whole states that did not come whole.", "From", |peer| {
            peer.states_failed
        }),
    ];
    let gauges: [(&str, &str, &str, Column); 2] = [
        ("etcd_network_active_peers", "Whether other members can be reached.", "Remote", |peer| peer.active.into()),
        ("etcd_network_snapshot_receive_inflights_total", "Whole states being taken.", "From", |peer| {
            peer.states_coming
        }),
    ];
    let counters = counters.into_iter().map(|metric| (Kind::Counter, metric));
    let gauges = gauges.into_iter().map(|metric| (Kind::Gauge, metric));
    let local = format!("{member:x}");
    for (kind, (name, help, label, column)) in counters.chain(gauges) {
        page.describe(name, kind, help);
        for peer in peers {
            let remote = format!("{:x}", peer.id);
            match label {
                "Remote" => page.sample(name, &[("Local", &local), (label, &remote)], column(peer)),
                _ => page.sample(name, &[(label, &remote)], column(peer)),
            }
        }
    }
    round_trips(page, peers);
}

/// Members without a measurement are omitted.
fn round_trips(page: &mut TextWriter, peers: &[PeerStats]) {
    let mut measured = peers.iter().filter(|peer| peer.round_trips.count > 0).peekable();
    if measured.peek().is_none() {
        return;
    }
    let name = "etcd_network_peer_round_trip_time_seconds";
    page.describe(name, Kind::Histogram, "Round trips between members.");
    for peer in measured {
        let stats = &peer.round_trips;
        let buckets = stats.buckets.iter().map(|(bound, count)| (seconds(*bound), *count));
        page.histogram(name, &[("To", &format_args!("{:x}", peer.id))], buckets, stats.count, seconds(stats.total_us));
    }
}

#[cfg(test)]
mod tests {
    use kelson_raft::DurationStats;

    use super::*;

    #[test]
    fn each_member_has_its_samples() {
        let mut text = String::new();
        render(&mut TextWriter::new(&mut text), 1, &[]);
        assert_eq!(text, "", "a single member");
        let round_trips = DurationStats { buckets: vec![(100, 1), (200, 2)], count: 4, total_us: 900 };
        let reached = PeerStats { id: 10, active: true, sent_bytes: 5, round_trips, ..PeerStats::default() };
        render(
            &mut TextWriter::new(&mut text),
            1,
            &[reached, PeerStats { id: 11, send_failures: 3, ..PeerStats::default() }],
        );
        for line in [
            "# TYPE etcd_network_active_peers gauge",
            "etcd_network_active_peers{Local=\"1\",Remote=\"a\"} 1",
            "etcd_network_active_peers{Local=\"1\",Remote=\"b\"} 0",
            "etcd_network_peer_sent_bytes_total{To=\"a\"} 5",
            "etcd_network_peer_sent_failures_total{To=\"b\"} 3",
            "etcd_network_peer_round_trip_time_seconds_bucket{To=\"a\",le=\"0.0002\"} 3",
            "etcd_network_peer_round_trip_time_seconds_bucket{To=\"a\",le=\"+Inf\"} 4",
            "etcd_network_peer_round_trip_time_seconds_sum{To=\"a\"} 0.0009",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
        assert!(!text.contains("round_trip_time_seconds_count{To=\"b\"}"), "nothing was measured yet");
    }
}

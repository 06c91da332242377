//! The result of a soak, as text, JSON and a picture.

use std::fmt;

use serde::Serialize;

use super::client::MEMBERS;
use super::trend::{DISK, LATENCY, MEMORY, MIN_ROUNDS, Trend};
use crate::report::chart::{self, Chart};
use crate::report::table;

const LEGEND: [&str; MEMBERS + 1] = ["member 0", "member 1", "member 2", "clients"];

/// Figures at the end of a round.
#[derive(Default, Serialize)]
pub struct Round {
    /// Since the first round began.
    pub seconds: f64,
    pub killed: usize,
    pub was_leader: bool,
    /// From the start of the killed member to its first linearizable read.
    pub restart_seconds: f64,
    pub rss_mib: [f64; MEMBERS],
    pub disk_mib: [f64; MEMBERS],
    /// CPU use of all members, from the compaction on.
    pub cores: f64,
    /// Of the writes from the compaction on.
    pub p99_ms: f64,
    /// Of all writes, also those that waited for an election.
    pub longest_ms: f64,
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Round { killed, restart_seconds, rss_mib, disk_mib, cores, p99_ms, longest_ms, .. } = self;
        let role = if self.was_leader { "leader" } else { "follower" };
        write!(f, "killed {role} {killed}, back in {restart_seconds:.1} s; ")?;
        write!(f, "memory {rss_mib:.0?} MiB, disk {disk_mib:.0?} MiB, {cores:.2} cores; ")?;
        write!(f, "p99 {p99_ms:.1} ms, longest write {longest_ms:.0} ms")
    }
}

/// Numbers of what has passed its check.
#[derive(Clone, Copy, Default, Serialize)]
pub struct Totals {
    pub acknowledged_writes: u64,
    /// Of all watches together.
    pub events: u64,
    /// Of the keys and hashes of all members.
    pub comparisons: u64,
    pub revoked_leases: u64,
    pub expired_leases: u64,
}

#[derive(Default, Serialize)]
pub struct SoakReport {
    server: String,
    writes_per_second: u32,
    seed: u64,
    /// `None` if the soak has passed.
    pub failure: Option<String>,
    pub totals: Totals,
    /// Empty if the run was too short.
    trends: Vec<Trend>,
    pub rounds: Vec<Round>,
}

impl SoakReport {
    pub fn new(server: String, writes_per_second: u32, seed: u64) -> SoakReport {
        SoakReport { server, writes_per_second, seed, ..SoakReport::default() }
    }

    fn values(&self, figure: impl Fn(&Round) -> f64) -> Vec<f64> {
        self.rounds.iter().map(figure).collect()
    }

    /// Judges the figures, and sets the failure from them and from the outcome of the checks.
    pub fn conclude(&mut self, checks: anyhow::Result<()>) {
        for member in 0..MEMBERS {
            let memory = self.values(|round| round.rss_mib[member]);
            self.trends.extend(Trend::of(format!("memory of member {member}, MiB"), &memory, MEMORY));
            let disk = self.values(|round| round.disk_mib[member]);
            self.trends.extend(Trend::of(format!("disk use of member {member}, MiB"), &disk, DISK));
        }
        let latency = self.values(|round| round.p99_ms);
        self.trends.extend(Trend::of("p99 of writes, ms".into(), &latency, LATENCY));

        let growing = self.trends.iter().find(|trend| !trend.is_flat);
        let growth = growing.map(|trend| format!("a figure grows: {}", trend.figure));
        self.failure = checks.err().map(|error| format!("{error:#}")).or(growth);
    }

    pub fn text(&self) -> String {
        let mut totals = table::ruled(["checked", "number"], 1);
        for (title, number) in [
            ("kills", self.rounds.len() as u64),
            ("kills of the leader", self.rounds.iter().filter(|round| round.was_leader).count() as u64),
            ("acknowledged writes", self.totals.acknowledged_writes),
            ("events of watches", self.totals.events),
            ("comparisons of all keys and hashes", self.totals.comparisons),
            ("revoked leases", self.totals.revoked_leases),
            ("expired leases", self.totals.expired_leases),
        ] {
            totals.add_row([title.to_owned(), number.to_string()]);
        }

        let verdict = if self.failure.is_some() { "failed" } else { "passed" };
        if self.trends.is_empty() {
            return format!("{totals}\n{verdict}; growth is not judged in fewer than {MIN_ROUNDS} rounds");
        }
        let mut trends = table::ruled(["median", "second quarter", "last quarter", "limit", ""], 1);
        for trend in &self.trends {
            let mut row = vec![trend.figure.clone()];
            row.extend([trend.second_quarter, trend.last_quarter, trend.limit].map(|value| format!("{value:.1}")));
            row.push(if trend.is_flat { "flat" } else { "grows" }.to_owned());
            trends.add_row(row);
        }
        format!("{totals}\n{trends}\n{verdict}")
    }

    fn line(&self, figure: impl Fn(&Round) -> f64) -> Vec<(f64, f64)> {
        self.rounds.iter().map(|round| (round.seconds, figure(round))).collect()
    }

    pub fn svg(&self) -> String {
        let of_members = |title, figure: fn(&Round) -> [f64; MEMBERS]| {
            let lines = (0..MEMBERS).map(|member| self.line(|round| figure(round)[member])).collect();
            Chart::timeline(title, lines)
        };
        let of_clients = |title, figure: fn(&Round) -> f64| {
            let mut lines = vec![Vec::new(); MEMBERS];
            lines.push(self.line(figure));
            Chart::timeline(title, lines)
        };
        let panels = [
            of_members("memory, MiB (member 0 is never killed)", |round| round.rss_mib),
            of_members("disk use, MiB", |round| round.disk_mib),
            of_clients("p99 of writes while all members run, ms", |round| round.p99_ms),
            of_clients("longest write, with elections, ms", |round| round.longest_ms),
        ];
        let charts = Vec::from_iter(panels.into_iter().flatten());
        chart::grid(&format!("{}, {} writes/s", self.server, self.writes_per_second), &LEGEND, &charts, 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(checks: anyhow::Result<()>, figure: fn(&mut Round) -> &mut f64) -> Option<String> {
        let mut report = SoakReport::default();
        for number in 0..60 {
            let mut round = Round::default();
            *figure(&mut round) = f64::from(10 * number);
            report.rounds.push(round);
        }
        report.conclude(checks);
        assert_eq!(report.text().ends_with("passed"), report.failure.is_none());
        report.failure
    }

    #[test]
    fn one_growing_figure_or_failed_check_fails_the_soak() {
        assert_eq!(failure(Ok(()), |round| &mut round.seconds), None);
        assert!(failure(Ok(()), |round| &mut round.rss_mib[0]).unwrap().contains("memory of member 0"));
        assert!(failure(Ok(()), |round| &mut round.disk_mib[2]).unwrap().contains("disk use of member 2"));
        assert!(failure(Ok(()), |round| &mut round.p99_ms).unwrap().contains("p99"));
        assert_eq!(failure(Err(anyhow::anyhow!("lost")), |round| &mut round.seconds).unwrap(), "lost");
    }
}

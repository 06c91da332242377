//! The objectives of Kubernetes' scalability test: kubernetes/community, `sig-scalability/slos`.

use serde::Serialize;

/// Limits for the 99th percentile, in milliseconds.
const CALL_LIMIT: f64 = 1_000.0;
const LIST_LIMIT: f64 = 30_000.0;
const POD_START_LIMIT: f64 = 5_000.0;

#[derive(Debug, Serialize)]
pub struct Objective {
    pub name: &'static str,
    pub limit: f64,
    /// The worst figure; null in JSON if it is infinite, or was not measured.
    pub worst: Option<f64>,
    /// What has that figure: a kind of request, or a phase.
    pub worst_of: String,
    /// False without a figure.
    pub is_kept: bool,
}

impl Objective {
    fn of<'a>(name: &'static str, limit: f64, figures: impl Iterator<Item = &'a (String, f64)>) -> Objective {
        let (worst_of, worst) = figures.max_by(|one, other| one.1.total_cmp(&other.1)).cloned().unzip();
        let is_kept = worst.is_some_and(|worst| worst <= limit);
        Objective { name, limit, worst, worst_of: worst_of.unwrap_or_default(), is_kept }
    }

    /// The figure with its verdict.
    pub fn summary(&self) -> String {
        match self.worst {
            None => "not measured".into(),
            Some(worst) if self.is_kept => format!("kept: {worst:.0}"),
            Some(worst) => format!("MISSED: {worst:.0} {}", self.worst_of).trim_end().into(),
        }
    }
}

/// Judges a run. `requests` has the p99 in milliseconds of each kind of request, whose name begins with its verb, and
/// `starts` that of the pod starts of each phase. `failed_nodes` is `None` if the nodes could not be watched.
pub fn judge(requests: &[(String, f64)], starts: &[(String, f64)], failed_nodes: Option<usize>) -> Vec<Objective> {
    let of_lists = |lists: bool| requests.iter().filter(move |(name, _)| name.starts_with("LIST") == lists);
    let failed_nodes = failed_nodes.map(|failed| (String::new(), failed as f64));
    vec![
        Objective::of("API call p99 ms", CALL_LIMIT, of_lists(false)),
        Objective::of("list p99 ms", LIST_LIMIT, of_lists(true)),
        Objective::of("pod start p99 ms", POD_START_LIMIT, starts.iter()),
        Objective::of("nodes that became NotReady", 0.0, failed_nodes.iter()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_figure_decides_and_a_missing_one_keeps_nothing() {
        let requests = [("GET pods", 5.0), ("PUT leases", 1_250.0), ("LIST pods", 30_000.0)];
        let requests = requests.map(|(name, p99)| (name.to_string(), p99));
        let verdicts = |starts: &[(String, f64)], failed| -> Vec<_> {
            judge(&requests, starts, failed).iter().map(|one| (one.is_kept, one.summary())).collect()
        };
        let found = verdicts(&[("create".into(), 5_001.0), ("scale".into(), 9.0)], Some(0));
        let expected = [
            (false, "MISSED: 1250 PUT leases"),
            (true, "kept: 30000"),
            (false, "MISSED: 5001 create"),
            (true, "kept: 0"),
        ];
        assert_eq!(found, expected.map(|(is_kept, summary)| (is_kept, summary.to_string())));
        assert_eq!(verdicts(&[], Some(2))[2..], [(false, "not measured".into()), (false, "MISSED: 2".into())]);
    }
}

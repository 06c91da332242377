//! Latency of all clients' requests by verb, from the API server's metrics.

use std::collections::BTreeMap;

/// The series of Kubernetes' objective for API latency.
const SERIES: &str = "apiserver_request_sli_duration_seconds_bucket{";
/// Kubernetes' objective holds for each combination of these labels and the verb.
pub const CALL_LABELS: [&str; 3] = ["resource", "subresource", "scope"];
/// Verbs of requests that stay open.
const LONG_RUNNING: [&str; 2] = ["WATCH", "CONNECT"];

/// Cumulative numbers of requests by verb and by the upper bound of their duration in microseconds.
#[derive(Debug, Default)]
pub struct VerbBuckets(BTreeMap<String, BTreeMap<u64, f64>>);

impl VerbBuckets {
    /// Sums the buckets in a page of metrics by verb and the labels `apart`, whose values follow the verb in the key.
    /// With such labels, paths that are no resource are left out.
    pub fn parse(metrics: &str, apart: &[&str]) -> VerbBuckets {
        let mut verbs = VerbBuckets::default();
        for (labels, count) in metrics.lines().filter_map(|line| line.strip_prefix(SERIES)?.rsplit_once("} ")) {
            let label = |name: &str| {
                labels.split(',').find_map(|pair| pair.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
            };
            let bound = label("le").and_then(|bound| bound.parse::<f64>().ok());
            if let (Some(verb), Some(bound), Ok(count)) = (label("verb"), bound, count.parse::<f64>())
                && !LONG_RUNNING.contains(&verb)
                && (apart.is_empty() || label("resource").is_some_and(|resource| !resource.is_empty()))
            {
                let values = apart.iter().filter_map(|name| label(name)).filter(|value| !value.is_empty());
                let key = [verb].into_iter().chain(values).collect::<Vec<_>>().join(" ");
                // The cast turns +Inf into the largest number.
                *verbs.0.entry(key).or_default().entry((bound * 1e6).round() as u64).or_default() += count;
            }
        }
        verbs
    }

    /// For each verb with requests since `before`: their number, and the bound in seconds within which 99 % ended.
    pub fn since<'a>(&'a self, before: &'a VerbBuckets) -> impl Iterator<Item = (&'a str, u64, f64)> {
        self.0.iter().filter_map(|(verb, buckets)| {
            let earlier = |bound| before.0.get(verb).and_then(|buckets| buckets.get(bound)).copied().unwrap_or(0.0);
            let mut counts = buckets.iter().map(|(bound, count)| (*bound, count - earlier(bound)));
            let (_, total) = counts.clone().next_back().filter(|(_, total)| *total > 0.0)?;
            let (bound, _) = counts.find(|(_, count)| *count >= 0.99 * total)?;
            let seconds = if bound == u64::MAX { f64::INFINITY } else { bound as f64 / 1e6 };
            Some((verb.as_str(), total as u64, seconds))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(rows: &[(&str, &str, [u32; 3])]) -> String {
        let lines = rows.iter().flat_map(|(verb, resource, counts)| {
            let line =
                move |(le, count)| format!("{SERIES}resource=\"{resource}\",verb=\"{verb}\",le=\"{le}\"}} {count}\n");
            ["0.05", "1", "+Inf"].iter().zip(counts).map(line)
        });
        lines.collect()
    }

    #[test]
    fn a_slow_list_of_the_cluster_does_not_vanish_among_those_of_namespaces() {
        let rows = [("pods", "", "cluster", 0, 1), ("pods", "", "namespace", 500, 500), ("", "/metrics", "", 0, 1)];
        let lines = rows.map(|(resource, subresource, scope, fast, all)| {
            let labels = format!(r#"resource="{resource}",scope="{scope}",subresource="{subresource}",verb="LIST""#);
            format!("{SERIES}{labels},le=\"1\"}} {fast}\n{SERIES}{labels},le=\"60\"}} {all}\n")
        });
        let before = VerbBuckets::default();
        let after = VerbBuckets::parse(&lines.concat(), &CALL_LABELS);
        let calls: Vec<_> = after.since(&before).collect();
        assert_eq!(calls, [("LIST pods cluster", 1, 60.0), ("LIST pods namespace", 500, 1.0)]);
    }

    #[test]
    fn only_requests_of_the_run_count_and_resources_are_summed() {
        let before = page(&[("GET", "pods", [0, 0, 50]), ("PUT", "pods", [7, 7, 7])]);
        let after = page(&[
            ("GET", "pods", [98, 98, 148]),
            ("GET", "nodes", [0, 2, 2]),
            ("PUT", "pods", [7, 7, 7]),
            ("LIST", "pods", [0, 0, 1]),
            ("WATCH", "pods", [0, 0, 9]),
        ]);
        let [earlier, later] = [&before, &after].map(|page| VerbBuckets::parse(page, &CALL_LABELS));
        let calls: Vec<_> = later.since(&earlier).take(2).collect();
        assert_eq!(calls, [("GET nodes", 2, 1.0), ("GET pods", 98, 0.05)]);
        let [before, after] = [before, after].map(|page| VerbBuckets::parse(&page, &[]));
        assert_eq!(after.since(&before).collect::<Vec<_>>(), [("GET", 100, 1.0), ("LIST", 1, f64::INFINITY)]);
    }
}

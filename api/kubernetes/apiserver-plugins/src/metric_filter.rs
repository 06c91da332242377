//! `--disabled-metrics` and `--allow-metric-labels`: limits on what an exposition shows.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use kelson_common::prometheus::{TextWriter, number};

/// Takes the place of a label value that is not allowed.
const UNEXPECTED: &str = "unexpected";

/// The metrics that are left out, and the allowed values of labels.
#[derive(Clone, Debug, Default)]
pub struct MetricFilter {
    disabled: BTreeSet<String>,
    /// By metric and label.
    allowed: BTreeMap<String, BTreeMap<String, Vec<String>>>,
}

impl MetricFilter {
    /// `allowed` maps `METRIC,LABEL` to values with commas between them.
    ///
    /// # Errors
    /// A key has another form.
    pub fn new(disabled: &[String], allowed: &BTreeMap<String, String>) -> Result<MetricFilter, String> {
        let mut filter = MetricFilter { disabled: disabled.iter().cloned().collect(), allowed: BTreeMap::new() };
        for (key, values) in allowed {
            let [metric, label] = key.split(',').collect::<Vec<_>>()[..] else {
                let form = "`metricName,labelName=labelValue, labelValue,...`";
                return Err(format!("--allow-metric-labels must have a list of kv pair with format {form}"));
            };
            let values = values.split(',').map(String::from).collect();
            filter.allowed.entry(metric.into()).or_default().insert(label.into(), values);
        }
        Ok(filter)
    }

    /// Filters an exposition in which each metric begins with its `# HELP`. Series that become equal are added up.
    pub fn apply(&self, text: String) -> String {
        if self.disabled.is_empty() && self.allowed.is_empty() {
            return text;
        }
        let mut out = String::new();
        let mut replaced = 0;
        let mut metric = "";
        // The series of the present metric in order, and their positions.
        let mut sums = Vec::<(String, f64)>::new();
        let mut positions = BTreeMap::new();
        for line in text.lines().chain(["# HELP "]) {
            if let Some(help) = line.strip_prefix("# HELP ") {
                for (series, sum) in sums.drain(..) {
                    let _ = writeln!(out, "{series} {}", number(sum));
                }
                positions.clear();
                metric = help.split(' ').next().unwrap_or_default();
            }
            if metric.is_empty() || self.disabled.contains(metric) {
                continue;
            }
            let sample = line.rsplit_once(' ').filter(|_| !line.starts_with('#'));
            let Some((allowed, (series, value))) = self.allowed.get(metric).zip(sample) else {
                let _ = writeln!(out, "{line}");
                continue;
            };
            let shown = allowed.iter().fold(series.into(), |series, (label, values)| restrict(series, label, values));
            replaced += u64::from(shown != series);
            let at = *positions.entry(shown).or_insert_with_key(|shown| {
                sums.push((shown.clone(), 0.0));
                sums.len() - 1
            });
            sums[at].1 += value.parse::<f64>().unwrap_or_default();
        }
        let name = "cardinality_enforcement_unexpected_categorizations_total";
        TextWriter::new(&mut out).counter(name, "Samples with a label value that is not allowed.", replaced);
        out
    }
}

/// Replaces the value of a label in `name{label="value",...}`, unless it is one of `allowed`.
fn restrict(mut series: String, label: &str, allowed: &[String]) -> String {
    let begin = |before: char| {
        let opening = format!("{before}{label}=\"");
        series.find(&opening).map(|at| at + opening.len())
    };
    let Some(start) = begin('{').or_else(|| begin(',')) else { return series };
    let mut is_escaped = false;
    let length = series[start..].find(|letter| {
        let is_end = letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_end
    });
    let value = start..start + length.unwrap_or_default();
    if allowed.iter().all(|one| *one != series[value.clone()]) {
        series.replace_range(value, UNEXPECTED);
    }
    series
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_label_values_are_added_up_and_disabled_metrics_left_out() {
        let filter = MetricFilter::new(&["b".into()], &[("a,code".into(), "200,201".into())].into()).unwrap();
        let text = "# HELP a A.\n# TYPE a counter\na{code=\"200\"} 1\na{code=\"404\"} 2\na{code=\"5\\\"0\"} 3\n\
                    # HELP b B.\nb 1\n# HELP c C.\nc{code=\"404\"} 1\n";
        let shown = "# HELP a A.\n# TYPE a counter\na{code=\"200\"} 1\na{code=\"unexpected\"} 5\n\
                     # HELP c C.\nc{code=\"404\"} 1\n# HELP cardinality";
        let found = filter.apply(text.into());
        assert!(found.starts_with(shown) && found.ends_with("_total 2\n"), "{found}");
        assert!(MetricFilter::new(&[], &[("a".into(), "1".into())].into()).is_err());
    }
}

//! The comparison, as a table for people and JSON for programs.

use comfy_table::Table;
use serde_json::{Map, Value, json};

use crate::report::figures::{Figures, ratios};
use crate::report::table;

/// One workload, measured.
pub struct Comparison {
    pub name: &'static str,
    /// For people.
    pub about: &'static str,
    /// Runs of each side, ours first.
    pub sides: Vec<Vec<Figures>>,
}

/// Everything that was measured.
pub struct Report {
    /// Name and version of each side, ours first.
    pub sides: Vec<(String, String)>,
    pub comparisons: Vec<Comparison>,
}

/// Columns of the table: heading, figure, decimal places, and the figure's ratio if it has one.
const COLUMNS: &[(&str, &str, usize, &str)] = &[
    ("per second", "throughput", 0, "throughput_ratio"),
    ("p50 ms", "p50_ms", 2, "p50_ratio"),
    ("p99 ms", "p99_ms", 2, "p99_ratio"),
    ("p99.9 ms", "p99_9_ms", 2, "p99_9_ratio"),
    ("peak p99 ms", "peak_p99_ms", 2, "peak_p99_ratio"),
    ("CPU µs", "cpu_us", 1, "cpu_ratio"),
    ("RSS MiB", "rss_mib", 0, "rss_ratio"),
    ("written/stored", "written_per_stored", 2, "written_ratio"),
    ("client CPU µs", "client_cpu_us", 1, ""),
];

/// Figures that few workloads have: title, name and decimal places. Less is better for all.
pub const DETAILS: &[(&str, &str, usize)] = &[
    ("bytes per put, by the processes", "written_bytes_per_put", 0),
    ("bytes per put, on the device", "device_bytes_per_put", 0),
    ("filling, s", "fill_seconds", 1),
    ("disk use, MiB", "disk_mib", 0),
    ("catching up, s", "caught_up_seconds", 2),
    ("p99 before, ms", "idle_p99_ms", 2),
    ("start, s", "restart_seconds", 2),
    ("RSS after the start, MiB", "restarted_rss_mib", 0),
    ("without mapped files, MiB", "restarted_anonymous_mib", 0),
];

impl Comparison {
    /// The medians of each side, ours first.
    pub fn medians(&self) -> Vec<Figures> {
        self.sides.iter().map(|runs| Figures::median(runs)).collect()
    }

    /// Every ratio of the medians of two sides; none of one side.
    pub fn ratios(&self) -> Vec<(&'static str, Option<f64>)> {
        match self.medians().as_slice() {
            [ours, peer] => ratios(ours, peer),
            _ => Vec::new(),
        }
    }

    fn json(&self, sides: &[(String, String)]) -> Value {
        let mut fields = Map::new();
        fields.insert("workload".into(), self.name.into());
        fields.insert("about".into(), self.about.into());
        for (name, ratio) in self.ratios() {
            fields.insert(name.into(), json!(ratio));
        }
        let medians = self.medians();
        for (at, runs) in self.sides.iter().enumerate() {
            // Two builds of kelson are distinguished by their paths.
            let name = if at == 0 { &sides[0].0 } else { "peer" };
            fields.insert(name.into(), json!({ "median": medians[at], "runs": runs }));
        }
        fields.into()
    }
}

impl Report {
    /// For programs.
    pub fn json(&self) -> Value {
        let comparisons: Vec<_> = self.comparisons.iter().map(|comparison| comparison.json(&self.sides)).collect();
        let sides: Vec<_> =
            self.sides.iter().map(|(name, version)| json!({"name": name, "version": version})).collect();
        json!({ "comparisons": comparisons, "sides": sides, "cores": cores() })
    }

    /// For people: a row for each side, and below them how much better ours is.
    pub fn table(&self) -> Table {
        let headings = COLUMNS.iter().map(|(heading, ..)| *heading);
        let mut table = table::ruled(["workload", "side"].into_iter().chain(headings), 2);
        for comparison in &self.comparisons {
            for (at, median) in comparison.medians().iter().enumerate() {
                let name = if at == 0 { comparison.name } else { "" };
                let figures = COLUMNS.iter().map(|(_, figure, digits, _)| match median.get(figure) {
                    Some(figure) => format!("{figure:.digits$}"),
                    None => String::new(),
                });
                table.add_row([name.to_owned(), self.sides[at].0.clone()].into_iter().chain(figures));
            }
            let ratios = comparison.ratios();
            if !ratios.is_empty() {
                let cells = COLUMNS.iter().map(|(.., wanted)| {
                    let found = ratios.iter().find(|(name, _)| name == wanted).and_then(|(_, ratio)| *ratio);
                    found.map_or(String::new(), |ratio| format!("{ratio:.2}x"))
                });
                table.add_row([String::new(), "better".to_owned()].into_iter().chain(cells));
            }
        }
        table
    }

    /// A row for each of [`DETAILS`] that all sides have; `None` if there is no such figure.
    pub fn details(&self) -> Option<Table> {
        let sides = self.sides.iter().map(|(name, _)| name.as_str());
        let better = (self.sides.len() > 1).then_some("better");
        let mut table = table::ruled(["workload", "figure"].into_iter().chain(sides).chain(better), 2);
        for comparison in &self.comparisons {
            let medians = comparison.medians();
            for (title, name, digits) in DETAILS {
                let figures: Option<Vec<f64>> = medians.iter().map(|median| median.get(name)).collect();
                let Some(figures) = figures else { continue };
                let mut row = vec![comparison.name.to_owned(), (*title).to_owned()];
                row.extend(figures.iter().map(|figure| format!("{figure:.digits$}")));
                if let [ours, peer] = figures[..]
                    && ours > 0.0
                {
                    row.push(format!("{:.2}x", peer / ours));
                }
                table.add_row(row);
            }
        }
        (!table.is_empty()).then_some(table)
    }
}

/// Cores that this process may use.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

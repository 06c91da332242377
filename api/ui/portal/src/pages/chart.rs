//! Time series of an answer as a line chart.

use std::collections::BTreeMap;

use kelson_common::sort;
use maud::{Html, html};
use serde_json::Value;

use crate::format::{count, decimal, plain};
use crate::log_query::LogTable;
use crate::time;

/// Lines at most, those with the largest sums.
const MAX_LINES: usize = 8;
/// Size of the drawing in its own units.
const WIDTH: f64 = 900.0;
const HEIGHT: f64 = 180.0;

/// One line: name, and values by time in seconds since 1970.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    pub name: String,
    pub points: Vec<(i64, f64)>,
}

/// The points of each line, by its name.
type Lines = BTreeMap<String, Vec<(i64, f64)>>;

/// Finds series in an answer: a time with numbers, named by the texts beside them, or arrays as `make-series` returns
/// them. `None` if there is nothing to draw.
pub fn read(answer: &LogTable) -> Option<Vec<Series>> {
    let of_kind = |kinds: &[&str]| -> Vec<usize> {
        let columns = answer.columns.iter().enumerate();
        columns.filter(|(_, column)| kinds.contains(&column.kind.as_str())).map(|(at, _)| at).collect()
    };
    let times = of_kind(&["datetime"]);
    let numbers = of_kind(&["int", "long", "real", "decimal"]);
    let texts = of_kind(&["string"]);
    let mut lines = Lines::new();
    let name = |row: &[Value], number: usize, numbers: usize| {
        let mut parts: Vec<String> = texts.iter().map(|at| plain(&row[*at])).collect();
        if numbers > 1 || parts.is_empty() {
            parts.push(answer.columns[number].name.clone());
        }
        parts.join(" ")
    };
    if let ([at], false) = (&times[..], numbers.is_empty()) {
        // More texts make a table of events, not a series.
        if texts.len() > 1 {
            return None;
        }
        for row in &answer.rows {
            let Some(time) = row[*at].as_str().and_then(time::parse) else { continue };
            for number in &numbers {
                if let Some(value) = row[*number].as_f64() {
                    lines.entry(name(row, *number, numbers.len())).or_default().push((time, value));
                }
            }
        }
    } else if times.is_empty() {
        read_arrays(answer, &of_kind(&["dynamic"]), name, &mut lines);
    }
    let mut series: Vec<Series> = lines.into_iter().map(|(name, points)| Series { name, points }).collect();
    series.iter_mut().for_each(|series| sort::by_key(&mut series.points, |(time, _)| *time));
    let sum = |series: &Series| series.points.iter().map(|(_, value)| value).sum::<f64>();
    sort::by(&mut series, |a, b| sum(b).total_cmp(&sum(a)));
    series.truncate(MAX_LINES);
    series.iter().any(|series| series.points.len() > 1).then_some(series)
}

fn read_arrays(answer: &LogTable, columns: &[usize], name: impl Fn(&[Value], usize, usize) -> String, all: &mut Lines) {
    let array = |value: &Value| -> Option<Vec<Value>> {
        match value {
            Value::String(text) => serde_json::from_str(text).ok(),
            Value::Array(values) => Some(values.clone()),
            _ => None,
        }
    };
    for row in &answer.rows {
        let arrays: Vec<(usize, Vec<Value>)> = columns.iter().filter_map(|at| Some((*at, array(&row[*at])?))).collect();
        let times = arrays.iter().find_map(|(at, values)| {
            let times: Option<Vec<i64>> = values.iter().map(|value| time::parse(value.as_str()?)).collect();
            Some((*at, times.filter(|times| !times.is_empty())?))
        });
        let Some((axis, times)) = times else { continue };
        for (at, values) in arrays.iter().filter(|(at, _)| *at != axis) {
            let points = times.iter().zip(values).filter_map(|(time, value)| Some((*time, value.as_f64()?)));
            all.entry(name(row, *at, arrays.len() - 1)).or_default().extend(points);
        }
    }
}

/// The chart, with `unit` for the values of its axis. The page has the same values as text.
pub fn draw(series: &[Series], unit: fn(f64) -> String) -> Html {
    let times = || series.iter().flat_map(|series| series.points.iter().map(|(time, _)| *time));
    let from = times().min().unwrap_or(0);
    let to = times().max().unwrap_or(1);
    let values = series.iter().flat_map(|series| series.points.iter().map(|(_, value)| *value));
    let most = Some(values.fold(0.0_f64, f64::max)).filter(|most| *most > 0.0).unwrap_or(1.0);
    let place = |(time, value): &(i64, f64)| {
        let x = (time - from) as f64 / (to - from).max(1) as f64 * WIDTH;
        format!("{x:.1},{:.1}", HEIGHT - value.max(0.0) / most * HEIGHT)
    };
    let line = |series: &Series| series.points.iter().map(place).collect::<Vec<_>>().join(" ");
    let first = time::minute(from);
    let last = time::minute(to);
    let label = format!("{} from {first} to {last}, at most {}", count(series.len(), "line"), unit(most));
    html! {
        figure.chart {
            div.axis { span { (unit(most)) } span { (unit(most / 2.0)) } span { "0" } }
            svg viewBox={ "0 -4 " (WIDTH) " " (HEIGHT + 8.0) } preserveAspectRatio="none" role="img" aria-label=(label) {
                @for part in 0..=4 { @let y = HEIGHT * f64::from(part) / 4.0; line.rule x1="0" x2=(WIDTH) y1=(y) y2=(y) {} }
                @for (at, series) in series.iter().enumerate() { polyline.line.{ "c" (at) } points=(line(series)) {} }
                // A line with one point would not be visible.
                @if let Some(point) = series.first().and_then(|series| series.points.last()) { path.dot.c0 d={ "M" (place(point)) "h0" } {} }
            }
            div.times { span { (first) } span { (last.strip_prefix(&time::date(from)).unwrap_or(&last)) " UTC" } }
            figcaption { @for (at, series) in series.iter().enumerate() { span.key { svg viewBox="0 0 18 8" width="18" height="8" aria-hidden="true" { line.line.{ "c" (at) } x1="0" x2="18" y1="4" y2="4" {} } " " (series.name) } } }
        }
    }
}

/// A number without a unit.
pub fn short(value: f64) -> String {
    decimal(value, 3)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn answer(columns: &[(&str, &str)], rows: Value) -> LogTable {
        let columns: Vec<Value> = columns.iter().map(|(name, kind)| json!({"name": name, "type": kind})).collect();
        serde_json::from_value(json!({"columns": columns, "rows": rows})).unwrap()
    }

    #[test]
    fn counts_by_time_are_lines_named_by_their_text() {
        let columns = [("TimeGenerated", "datetime"), ("Category", "string"), ("Lines", "long")];
        let one = "2026-12-21T10:01:00Z";
        let two = "2026-12-21T10:00:00Z";
        let rows = json!([[one, "a", 3], [two, "a", 1], [one, "b", 9], [two, "b", null]]);
        let series = read(&answer(&columns, rows)).unwrap();
        let names: Vec<_> = series.iter().map(|series| (series.name.as_str(), series.points.len())).collect();
        assert_eq!(names, [("b", 1), ("a", 2)], "the largest first");
        assert!(series[1].points[0].0 < series[1].points[1].0, "in the order of time");
        let drawn = draw(&[Series { name: "<b>".into(), points: vec![(0, 0.0), (60, 2.0)] }], short).into_string();
        assert!(drawn.contains("0.0,180.0 900.0,0.0") && drawn.contains("&lt;b&gt;"), "{drawn}");
    }

    #[test]
    fn arrays_of_make_series_are_lines_and_events_are_none() {
        let columns = [("TimeGenerated", "dynamic"), ("count_", "dynamic")];
        let rows = json!([[r#"["2026-12-21T10:00:00Z","2026-12-21T10:01:00Z"]"#, "[1,2]"]]);
        let series = read(&answer(&columns, rows)).unwrap();
        assert_eq!((series[0].name.as_str(), series[0].points.len()), ("count_", 2));
        let events = [("TimeGenerated", "datetime"), ("Level", "string"), ("Message", "string")];
        assert_eq!(read(&answer(&events, json!([["2026-12-21T10:00:00Z", "a", "b"]]))), None);
    }
}

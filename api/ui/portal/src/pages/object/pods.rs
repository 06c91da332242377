//! The pods of a workload, Service, budget or node.

use std::collections::BTreeMap;
use std::sync::Arc;

use maud::{Html, html};

use crate::format::number;
use crate::pages::grid::Grid;
use crate::pages::parts::gap;
use crate::query::Query;
use crate::status::StatusLevel;
use crate::subject::Subject;
use crate::table::{Column, Row};

/// Pods on the page. A link leads to all of them.
const MAX_SHOWN: usize = 15;

/// Pods, those in trouble first.
pub struct Pods {
    columns: Vec<Column>,
    pub rows: Vec<Arc<Row>>,
    /// Whether the first one is in trouble or not ready.
    pub has_trouble: bool,
    /// Their number by status.
    states: BTreeMap<String, usize>,
    pub gap: Option<String>,
    /// Address of the list with all of them.
    url: String,
}

/// `None` for an object that has no pods.
pub async fn find(subject: &Subject<'_>) -> Option<Pods> {
    let selector = if subject.is("", "nodes") { None } else { Some(subject.pod_selector()?) };
    let resource = subject.request.resources.find("", "pods")?;
    let table = subject.request.table_in("", "pods", subject.namespace).await?;
    let pods = table.read();
    let (mut rows, filter, gap): (Vec<Arc<Row>>, _, _) = match &selector {
        Some(selector) => {
            let labels = selector.match_labels.iter().map(|(key, value)| format!("label={key}={value}"));
            let rows = pods.in_namespace(subject.namespace).filter(|row| row.is_selected(selector));
            (rows.cloned().collect(), labels.collect::<Vec<_>>().join(" "), pods.gap("Pods"))
        }
        None => {
            let rows = pods.rows.values().filter(|row| pods.cell(row, "Node") == subject.name);
            (rows.cloned().collect(), format!("node={}", subject.name), pods.gap_in_cluster("Pods"))
        }
    };
    let level = |row: &Arc<Row>| {
        let is_unready = pods.cell(row, "Ready").split_once('/').is_some_and(|(ready, all)| ready != all);
        match pods.cell(row, "Status") {
            "Running" if is_unready => StatusLevel::Risk,
            status => StatusLevel::of(status),
        }
    };
    rows.sort_by_cached_key(level);
    let mut states = BTreeMap::new();
    for row in &rows {
        *states.entry(pods.cell(row, "Status").to_string()).or_default() += 1;
    }
    let has_trouble = rows.first().is_some_and(|row| level(row) <= StatusLevel::Risk);
    let url = Query::default().with("ns", subject.namespace).with("q", &filter).to_url(&resource.list_url());
    Some(Pods { columns: pods.columns.clone(), rows, has_trouble, states, gap, url })
}

impl Pods {
    /// The section `Pods`.
    pub fn html(&self, subject: &Subject) -> Html {
        let Some(resource) = subject.request.resources.find("", "pods") else { return html! {} };
        let grid = Grid { has_namespace: subject.is("", "nodes"), ..Grid::plain(resource, &self.columns) };
        let total = self.rows.len();
        html! {
            h2 {
                "Pods " @if total > 0 || self.gap.is_none() { span.count { (number(total)) } }
                span.aside {
                    @for (at, (state, count)) in self.states.iter().enumerate() { @if at > 0 { "," } " " (number(*count)) " " (state) }
                    @if total > MAX_SHOWN { " · " a href=(self.url) { "Show all" } }
                }
            }
            (gap(self.gap.as_deref()))
            @if total > 0 { (grid.html(subject.request, &self.rows[..total.min(MAX_SHOWN)])) }
            @else if self.gap.is_none() { p.empty { "There are none." } }
        }
    }
}

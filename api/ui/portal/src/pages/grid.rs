//! A table of objects as HTML, with links, signs for trouble, and headers that sort.

use maud::{Html, html};

use crate::query::Query;
use crate::request::Request;
use crate::resource::Resource;
use crate::status::status;
use crate::table::{Cell, Column, Order, Row, column_id};
use crate::time;

/// Columns with short values that are compared down the page.
const TO_THE_RIGHT: &[&str] = &[
    "Ready",
    "Restarts",
    "Age",
    "Up-to-date",
    "Available",
    "Desired",
    "Current",
    "Data",
    "Count",
    "Last Seen",
    "Completions",
    "Duration",
    "Active",
    "Node Count",
    "First Seen",
    "Secrets",
];

/// What to show of a table.
pub struct Grid<'a> {
    pub resource: &'a Resource,
    pub columns: &'a [Column],
    /// Whether rows of several namespaces may be there.
    pub has_namespace: bool,
    pub is_wide: bool,
    /// Headers sort by links to the address of this query.
    pub order: Option<(Order, &'a Query, String)>,
    /// Whether rows have a box to select them by, for a form around the table.
    pub can_select: bool,
}

impl<'a> Grid<'a> {
    /// The usual columns of one namespace, without order and selection.
    pub fn plain(resource: &'a Resource, columns: &'a [Column]) -> Grid<'a> {
        Grid { resource, columns, has_namespace: false, is_wide: false, order: None, can_select: false }
    }

    /// Whether a column is shown. Of the wide ones, a pod's node and an event's source and count always are.
    fn shows(&self, column: &Column) -> bool {
        let is_needed = matches!(
            (self.resource.plural.as_str(), column.name.as_str()),
            ("pods", "Node") | ("events", "Source" | "Count")
        );
        !column.is_wide || self.is_wide || is_needed
    }

    pub fn html<R: AsRef<Row>>(&self, request: &Request, rows: &[R]) -> Html {
        let columns: Vec<(usize, &Column)> =
            self.columns.iter().enumerate().filter(|(_, column)| self.shows(column)).collect();
        let caption = &self.resource.kind;
        html! {
            div.scroll tabindex="0" role="region" aria-label={ (caption) " table" } {
                table.grid {
                    thead { tr {
                        @if self.can_select { td.all { input #all type="checkbox" aria-label="Select all rows"; } }
                        @for (at, column) in &columns {
                            (self.header(*at, column))
                            @if *at == 0 && self.has_namespace { th scope="col" { "Namespace" } }
                        }
                    } }
                    tbody {
                        @for row in rows { (self.row(request, row.as_ref(), &columns)) }
                    }
                }
            }
        }
    }

    fn header(&self, at: usize, column: &Column) -> Html {
        let class = class(column);
        let Some((order, query, path)) = &self.order else {
            return html! { th scope="col" class=[class] { (column.name) } };
        };
        let is_sorted = order.column == Some(at);
        let sort = match (is_sorted, order.is_descending) {
            (false, _) => column_id(&column.name),
            (true, false) => format!("-{}", column_id(&column.name)),
            // The third click is back to the order by name.
            (true, true) => String::new(),
        };
        let direction = is_sorted.then_some(if order.is_descending { "descending" } else { "ascending" });
        html! {
            th scope="col" class=[class] aria-sort=[direction] {
                a href=(query.with("sort", &sort).with("page", "").to_url(path)) {
                    (column.name)
                    @if is_sorted { @if order.is_descending { " ↓" } @else { " ↑" } }
                }
            }
        }
    }

    fn row(&self, request: &Request, row: &Row, columns: &[(usize, &Column)]) -> Html {
        html! {
            tr data-key=(row.key()) {
                @if self.can_select { td { input type="checkbox" name="o" value=(row.key()) aria-label={ "Select " (row.name) }; } }
                @for (at, column) in columns {
                    td class=[class(column)] {
                        @match row.cells.get(*at) {
                            Some(Cell::Time(at)) => { (time::age(*at, request.now)) }
                            Some(Cell::Text(text)) => { (self.value(request, row, column, *at, text)) }
                            None => {}
                        }
                    }
                    @if *at == 0 && self.has_namespace {
                        td { @if row.namespace.is_empty() { "–" } @else { (row.namespace) } }
                    }
                }
            }
        }
    }

    fn value(&self, request: &Request, row: &Row, column: &Column, at: usize, text: &str) -> Html {
        let link = match column.name.as_str() {
            "Name" => Some(self.resource.object_url(&row.namespace, &row.name)),
            "Node" if text != "<none>" => request.link("", "nodes", "", text),
            "Object" => text.split_once('/').and_then(|(kind, name)| {
                let resource = request.resources.named(kind)?;
                Some(resource.object_url(if resource.namespaced { &row.namespace } else { "" }, name))
            }),
            // Custom resources may call their first column as they like.
            _ if at == 0 && *text == *row.name => Some(self.resource.object_url(&row.namespace, &row.name)),
            _ => None,
        };
        html! {
            @if let Some(link) = link { a href=(link) { (text) } }
            @else if matches!(column.name.as_str(), "Status" | "Type" | "Phase" | "State") { (status(text)) }
            @else if text == "<none>" || text.is_empty() { span.muted { "–" } }
            @else { (text) }
        }
    }
}

/// Numbers stand on the right, sentences may have several lines.
fn class(column: &Column) -> Option<&'static str> {
    match column.name.as_str() {
        "Message" => Some("why"),
        name => TO_THE_RIGHT.contains(&name).then_some("n"),
    }
}

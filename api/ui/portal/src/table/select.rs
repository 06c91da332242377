//! Filter, order and page of a table, next to the data.

use std::cmp::Ordering;
use std::sync::Arc;

use super::row::{Cell, Column, Row};
use super::snapshot::Snapshot;

/// Words that a row must have, all of them: `web status:pending !node:node-1 label:app=web`.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    terms: Vec<Term>,
    /// Empty for all namespaces.
    namespaces: Vec<String>,
}

#[derive(Clone, Debug)]
struct Term {
    is_negated: bool,
    place: Place,
    /// Lower case.
    text: String,
    /// Whether the value must be equal and not just contain the text.
    is_whole: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum Place {
    Anywhere,
    Name,
    Label,
    Owner,
    Column(usize),
}

/// A column's name as it is written in filters and addresses: `Up-to-date` is `up-to-date`, `Last Seen` is `last-seen`.
pub fn column_id(name: &str) -> String {
    name.to_lowercase().replace(' ', "-")
}

impl Filter {
    /// Reads the words of a filter. A word with an unknown column is searched as it is.
    pub fn new(text: &str, namespaces: Vec<String>, columns: &[Column]) -> Filter {
        let term = |word: &str| {
            let (is_negated, word) = word.strip_prefix('!').map_or((false, word), |rest| (true, rest));
            let named = word.find([':', '=']).and_then(|at| {
                let column = word[..at].to_lowercase();
                let place = match column.as_str() {
                    "name" => Place::Name,
                    "label" => Place::Label,
                    "owner" => Place::Owner,
                    _ => Place::Column(columns.iter().position(|known| column_id(&known.name) == column)?),
                };
                Some((place, &word[at + 1..], word.as_bytes()[at] == b'='))
            });
            let (place, text, is_whole) = named.unwrap_or((Place::Anywhere, word, false));
            Term { is_negated, place, text: text.to_lowercase(), is_whole }
        };
        Filter { terms: text.split_whitespace().map(term).filter(|term| !term.text.is_empty()).collect(), namespaces }
    }

    /// Whether a row passes.
    pub fn takes(&self, row: &Row) -> bool {
        (self.namespaces.is_empty() || self.namespaces.iter().any(|name| **name == *row.namespace))
            && self.terms.iter().all(|term| term.matches(row) != term.is_negated)
    }

    fn is_empty(&self) -> bool {
        self.terms.is_empty() && self.namespaces.is_empty()
    }
}

impl Term {
    fn matches(&self, row: &Row) -> bool {
        let cell = |cell: &Cell| matches!(cell, Cell::Text(text) if self.fits(text));
        match self.place {
            Place::Anywhere => self.fits(&row.name) || self.fits(&row.namespace) || row.cells.iter().any(cell),
            Place::Name => self.fits(&row.name),
            Place::Label if self.is_whole => row.labels.split(',').any(|pair| self.fits(pair)),
            Place::Label => self.fits(&row.labels),
            Place::Owner => row.owner.as_ref().is_some_and(|owner| self.fits(&owner.name)),
            Place::Column(at) => row.cells.get(at).is_some_and(cell),
        }
    }

    fn fits(&self, text: &str) -> bool {
        if self.is_whole { text.eq_ignore_ascii_case(&self.text) } else { contains(text, &self.text) }
    }
}

/// Whether `text` contains `lower`, which is in lower case, whatever the case of ASCII letters. Allocates nothing.
pub fn contains(text: &str, lower: &str) -> bool {
    let text = text.as_bytes();
    let lower = lower.as_bytes();
    let Some((first, _)) = lower.split_first() else { return true };
    (0..(text.len() + 1).saturating_sub(lower.len()))
        .any(|at| text[at].to_ascii_lowercase() == *first && text[at..at + lower.len()].eq_ignore_ascii_case(lower))
}

/// Order of the rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Order {
    /// Position of the column; `None` for namespace and name.
    pub column: Option<usize>,
    pub is_descending: bool,
}

/// Compares text so that `node-9` comes before `node-10`.
fn natural(a: &str, b: &str) -> Ordering {
    let mut a = a.as_bytes();
    let mut b = b.as_bytes();
    loop {
        match (a.first(), b.first()) {
            (Some(x), Some(y)) if x.is_ascii_digit() && y.is_ascii_digit() => {
                let left = digits(&mut a);
                let right = digits(&mut b);
                let order = left.len().cmp(&right.len()).then_with(|| left.cmp(right));
                if order != Ordering::Equal {
                    return order;
                }
            }
            (Some(x), Some(y)) if x == y => (a, b) = (&a[1..], &b[1..]),
            (x, y) => return x.cmp(&y),
        }
    }
}

/// Takes a number off the front, without its leading zeros.
fn digits<'a>(text: &mut &'a [u8]) -> &'a [u8] {
    let end = text.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(text.len());
    let (number, rest) = text.split_at(end);
    *text = rest;
    let zeros = number.iter().take_while(|byte| **byte == b'0').count();
    &number[zeros..]
}

fn compare(order: Order, a: &Row, b: &Row) -> Ordering {
    let by_key = || (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name));
    let Some(column) = order.column else {
        return if order.is_descending { by_key().reverse() } else { by_key() };
    };
    let by_cell = match (a.cells.get(column), b.cells.get(column)) {
        (Some(Cell::Text(a)), Some(Cell::Text(b))) => natural(a, b),
        // The youngest first: ages grow.
        (Some(Cell::Time(a)), Some(Cell::Time(b))) => b.cmp(a),
        (Some(Cell::Text(_)), Some(Cell::Time(_))) => Ordering::Greater,
        (Some(Cell::Time(_)), Some(Cell::Text(_))) => Ordering::Less,
        (a, b) => a.is_some().cmp(&b.is_some()),
    };
    if order.is_descending { by_cell.reverse() } else { by_cell }.then_with(by_key)
}

/// One page of a table.
pub struct Selection {
    pub rows: Vec<Arc<Row>>,
    /// Position of the first row among those that pass the filter.
    pub first: usize,
    /// Number of rows that pass the filter.
    pub total: usize,
}

/// Returns page `page` (from 0) with `size` rows. Beyond the end it is the last page.
pub fn select(table: &Snapshot, filter: &Filter, order: Order, page: usize, size: usize) -> Selection {
    let cut = |total: usize| page.min(total.saturating_sub(1) / size) * size;
    if filter.is_empty() && order == Order::default() {
        let total = table.rows.len();
        let first = cut(table.rows.len());
        return Selection { rows: table.rows.values().skip(first).take(size).cloned().collect(), first, total };
    }
    let mut rows: Vec<&Arc<Row>> = table.rows.values().filter(|row| filter.takes(row)).collect();
    let total = rows.len();
    let first = cut(rows.len());
    let end = (first + size).min(total);
    if order != Order::default() && total > 0 {
        // Only the rows of the page are sorted.
        if end < total {
            rows.select_nth_unstable_by(end, |a, b| compare(order, a, b));
            rows.truncate(end);
        }
        if first > 0 {
            rows.select_nth_unstable_by(first, |a, b| compare(order, a, b));
        }
        rows[first..].sort_unstable_by(|a, b| compare(order, a, b));
    }
    Selection { rows: rows[first..end].iter().map(|row| Arc::clone(row)).collect(), first, total }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(rows: impl IntoIterator<Item = (String, &'static str)>) -> Snapshot {
        let row = |(name, status): (String, &str)| {
            let cells = vec![Cell::Text(name.as_str().into()), Cell::Text(status.into())];
            let row = Row { namespace: "shop".into(), name: name.into(), cells, ..Row::default() };
            (row.key().into(), Arc::new(row))
        };
        Snapshot { rows: rows.into_iter().map(row).collect(), ..Snapshot::default() }
    }

    fn names(selection: &Selection) -> Vec<&str> {
        selection.rows.iter().map(|row| &*row.name).collect()
    }

    #[test]
    fn numbers_in_names_count_as_numbers() {
        let mut sorted = ["node-10", "node-9", "node-009", "a", "node-1b", "node-1", "node-1a"];
        sorted.sort_by(|a, b| natural(a, b).then(a.cmp(b)));
        assert_eq!(sorted, ["a", "node-1", "node-1a", "node-1b", "node-009", "node-9", "node-10"]);
    }

    #[test]
    fn pages_of_a_sorted_table_are_slices_of_the_whole() {
        let table = snapshot((0..250).map(|i| (format!("pod-{}", i * 37 % 250), "Running")));
        let order = Order { column: Some(0), is_descending: true };
        let all = select(&table, &Filter::default(), order, 0, 1000);
        assert_eq!((names(&all)[0], names(&all)[249]), ("pod-249", "pod-0"));
        for page in 0..3 {
            let part = select(&table, &Filter::default(), order, page, 100);
            assert_eq!(names(&part), names(&all)[page * 100..(page * 100 + 100).min(250)]);
        }
        assert_eq!(select(&table, &Filter::default(), order, 99, 100).first, 200, "beyond the end is the last page");
        assert_eq!(select(&snapshot([]), &Filter::default(), order, 3, 100).total, 0);
    }

    #[test]
    fn filters_have_words_columns_and_negation() {
        let rows = [("web-1", "Running"), ("web-2", "Pending"), ("db-1", "Pending")];
        let table = snapshot(rows.map(|(name, status)| (name.to_string(), status)));
        let json = r#"{"columnDefinitions": [{"name": "Name"}, {"name": "Status"}]}"#;
        let columns = serde_json::from_str::<super::super::TableResponse>(json).unwrap().columns();
        let found = |text: &str, namespace: &str| {
            let namespaces = if namespace.is_empty() { vec![] } else { vec![namespace.to_string()] };
            let filter = Filter::new(text, namespaces, &columns);
            names(&select(&table, &filter, Order::default(), 0, 9)).join(" ")
        };
        assert_eq!(found("WEB", ""), "web-1 web-2");
        assert_eq!(found("web status:pend", "shop"), "web-2");
        assert_eq!(found("status=pend", ""), "");
        assert_eq!(found("!status:pending", ""), "web-1");
        assert_eq!(found("web", "other"), "");
        assert_eq!(found("unknown:web", ""), "");
    }
}

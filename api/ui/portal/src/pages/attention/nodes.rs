//! Nodes that are not ready or take no pods. Many of one pool are one entry.

use std::collections::{BTreeMap, HashMap};

use super::entry::{Entry, Share, Step, Survey};
use crate::format::count;
use crate::pages::nodes::POOL_LABELS;
use crate::query::Query;
use crate::resource::Resource;
use crate::status::StatusLevel;
use crate::table::{Row, Snapshot};

/// Nodes in the same state and pool that become one entry.
const NODE_GROUP: usize = 4;

/// Label and name of a node's pool.
fn pool(row: &Row) -> (&'static str, &str) {
    POOL_LABELS.iter().find_map(|label| Some((*label, row.label(label)?))).unwrap_or_default()
}

/// Adds the entries and the count of nodes.
pub fn survey<'a>(resource: &'a Resource, nodes: &Snapshot, survey: &mut Survey<'a>) {
    let mut groups = BTreeMap::<_, Vec<&Row>>::new();
    let mut totals = HashMap::<_, usize>::new();
    for row in nodes.rows.values() {
        let status = nodes.cell(row, "Status");
        *totals.entry(pool(row)).or_default() += 1;
        if StatusLevel::of(status) != StatusLevel::Fine {
            groups.entry((pool(row), status)).or_default().push(row);
        }
    }
    let unavailable: usize = groups.values().map(Vec::len).sum();
    survey.nodes = Some(Share { part: nodes.rows.len() - unavailable, total: nodes.rows.len() });
    for (((label, name), status), rows) in groups {
        let level = StatusLevel::of(status);
        let entry = |row: &Row| {
            let mut entry = Entry::of_row(level, "Not ready", resource, row);
            entry.steps.truncate(1);
            if level != StatusLevel::Trouble {
                entry.state = "Cordoned".into();
                entry.steps =
                    vec![Step { id: "uncordon", label: "Uncordon", url: format!("{}?do=uncordon", entry.url) }];
            }
            entry
        };
        if rows.len() < NODE_GROUP {
            survey.entries.extend(rows.into_iter().map(entry));
            continue;
        }
        let place = if name.is_empty() { String::new() } else { format!(" in {name}") };
        let filter = if name.is_empty() { String::new() } else { format!(" label={label}={name}") };
        let url = Query::default().with("q", &format!("status={status}{filter}")).to_url(&resource.list_url());
        let total = totals.get(&(label, name)).copied().unwrap_or(rows.len());
        survey.entries.push(Entry {
            name: format!("{}{place}", count(rows.len(), "node")),
            affected: Some(Share { part: rows.len(), total }),
            steps: vec![Step { id: "", label: "Nodes", url: url.clone() }],
            url,
            ..entry(rows[0])
        });
    }
}

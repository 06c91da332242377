//! One line of the list, and what a look at the cluster has found.

use crate::cause::Cause;
use crate::resource::Resource;
use crate::status::StatusLevel;
use crate::table::Row;

/// A pod or workload may take this long to start before it counts as a risk, in seconds.
pub const GRACE: i64 = 60;

/// How many of some objects are in a state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Share {
    pub part: usize,
    pub total: usize,
}

impl Share {
    pub fn add(&mut self, is_part: bool) {
        self.part += usize::from(is_part);
        self.total += 1;
    }
}

/// A next step. `id` is that of the tab or action, for the check of the user's rights; empty if it needs none.
pub struct Step {
    pub id: &'static str,
    pub label: &'static str,
    pub url: String,
}

/// An object, or a group of them, that needs attention.
pub struct Entry<'a> {
    pub level: StatusLevel,
    pub state: String,
    pub resource: &'a Resource,
    pub namespace: String,
    pub name: String,
    pub url: String,
    /// The pods or nodes in this state.
    pub affected: Option<Share>,
    pub cause: Cause,
    pub steps: Vec<Step>,
}

impl<'a> Entry<'a> {
    /// The entry of an object, with links to its events and its editor. Its cause is still to be found.
    pub fn new(level: StatusLevel, state: &str, resource: &'a Resource, namespace: &str, name: &str) -> Entry<'a> {
        let url = resource.object_url(namespace, name);
        let steps = vec![
            Step { id: "", label: "Events", url: format!("{url}#events") },
            Step { id: "edit", label: "Edit", url: format!("{url}?tab=edit") },
        ];
        let cause = Cause { object: resource.object(namespace, name), ..Cause::default() };
        let namespace = namespace.into();
        let name = name.into();
        Entry { level, state: state.into(), resource, namespace, name, url, affected: None, cause, steps }
    }

    /// The same of a row.
    pub fn of_row(level: StatusLevel, state: &str, resource: &'a Resource, row: &Row) -> Entry<'a> {
        Entry::new(level, state, resource, &row.namespace, &row.name)
    }
}

/// The result of a look at the cluster.
#[derive(Default)]
pub struct Survey<'a> {
    pub entries: Vec<Entry<'a>>,
    /// Kinds that the user may not list.
    pub refused: Vec<String>,
    /// Sentences on what else could not be looked at.
    pub gaps: Vec<String>,
    /// The healthy ones among all. `None` if they could not be counted.
    pub nodes: Option<Share>,
    pub workloads: Option<Share>,
    pub pods: Option<Share>,
    /// Healthy pods by namespace.
    pub namespaces: std::collections::BTreeMap<String, Share>,
}

//! Which logs of one cluster a workspace has received: the periods of its settings, and the rows that each selects.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use kelson_kql::{KqlError, OnRow, Source, Ticks, TimeRange};
use serde::{Deserialize, Serialize};

use super::store::LogStore;
use super::tables;
use crate::resource::diagnostics::{AUDIT, AUDIT_ADMIN};

/// Most periods of a feed. A further change of the settings drops the oldest one with its rows.
const MAX_PERIODS: usize = 1000;

/// What a cluster sends to a workspace at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Selection {
    /// The tables of Container insights: output of containers, events and the inventory.
    pub insights: bool,
    /// Categories in the table `AzureDiagnostics`.
    pub shared: BTreeSet<String>,
    /// Categories in the resource-specific tables.
    pub dedicated: BTreeSet<String>,
}

impl Selection {
    /// The selected categories, for the tables that have several.
    fn categories_in(&self, table: &str) -> Option<&BTreeSet<String>> {
        match table {
            "AzureDiagnostics" => Some(&self.shared),
            "AKSControlPlane" => Some(&self.dedicated),
            _ => None,
        }
    }

    fn has_table(&self, table: &str) -> bool {
        match table {
            "AKSAudit" => self.dedicated.contains(AUDIT),
            "AKSAuditAdmin" => self.dedicated.contains(AUDIT_ADMIN),
            _ => self.categories_in(table).map_or(self.insights, |categories| !categories.is_empty()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Period {
    from: Ticks,
    /// `None` for the present settings.
    until: Option<Ticks>,
    selection: Selection,
}

impl Period {
    fn range(&self) -> TimeRange {
        TimeRange { from: self.from, to: self.until.unwrap_or(Ticks::MAX) }
    }
}

/// The logs that one cluster sends, or has sent, to one workspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Feed {
    /// The `customerId` and the uid. A workspace or a cluster that is made again under its name has another one.
    pub workspace: String,
    pub cluster: String,
    /// The value of `_ResourceId`.
    pub resource_id: String,
    /// Since when its workspace has been deleted.
    #[serde(default)]
    pub orphaned: Option<Ticks>,
    /// Oldest first. They do not overlap.
    periods: Vec<Period>,
}

impl Feed {
    pub fn new(workspace: &str, cluster: &str, resource_id: String) -> Feed {
        Feed { workspace: workspace.into(), cluster: cluster.into(), resource_id, orphaned: None, periods: Vec::new() }
    }

    /// The key of its record, and its folder.
    pub fn key(&self) -> String {
        format!("{}/{}", self.workspace, self.cluster)
    }

    /// What is sent now.
    pub fn selection(&self) -> Option<&Selection> {
        self.periods.last().filter(|period| period.until.is_none()).map(|period| &period.selection)
    }

    /// Ends the present period, and begins the next one if anything is sent.
    pub fn select(&mut self, selection: Option<Selection>, now: Ticks) {
        // Periods keep their order when the clock goes back.
        let now = self.periods.last().map_or(now, |last| now.max(last.until.unwrap_or(last.from)));
        if let Some(last) = self.periods.last_mut() {
            last.until.get_or_insert(now);
        }
        self.periods.extend(selection.map(|selection| Period { from: now, until: None, selection }));
        self.periods.drain(..self.periods.len().saturating_sub(MAX_PERIODS));
    }

    /// Whether it has no rows from this time on.
    pub fn ends_before(&self, time: Ticks) -> bool {
        self.periods.iter().all(|period| period.range().to <= time)
    }

    /// The parts of `range` in which rows of a table were sent.
    pub(super) fn ranges(&self, table: &str, range: TimeRange) -> impl Iterator<Item = (TimeRange, &Selection)> {
        let sending = self.periods.iter().filter(move |period| period.selection.has_table(table));
        let parts = sending.map(move |period| (period.range().and(range), &period.selection));
        parts.filter(|(part, _)| part.from < part.to)
    }

    /// Hands over the rows of `store` that were sent.
    pub fn scan(&self, store: &LogStore, table: &str, range: TimeRange, row: OnRow) -> Result<(), KqlError> {
        let column = tables::find(table).and_then(|table| table.place("Category"));
        let mut flow = ControlFlow::Continue(());
        for (part, selection) in self.ranges(table, range) {
            let filter = selection.categories_in(table).zip(column);
            store.scan(table, part, &mut |values| {
                if filter.is_none_or(|(categories, column)| categories.contains(&*values[column].to_text())) {
                    flow = row(values)?;
                }
                Ok(flow)
            })?;
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }
}

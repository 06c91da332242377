//! What needs attention, with its cause, since when, and what to do next; and what could not be looked at.

mod custom;
mod entry;
mod nodes;
mod objects;
mod pods;

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::{FutureExt, join_all};
use kelson_common::sort;
use maud::{Html, html};

use crate::format::{counted, named, number, title};
use crate::request::Request;
use crate::resource::Resource;
use crate::status::StatusLevel;
use crate::table::Table;
use crate::{actions, cause, time};
use entry::Entry;
pub use entry::{Share, Survey};

/// The resources that are looked at besides the custom ones. Pods come before the workloads and Services that use them.
pub const WATCHED: &[(&str, &str)] = &[
    ("", "nodes"),
    ("", "pods"),
    ("apps", "deployments"),
    ("apps", "statefulsets"),
    ("apps", "daemonsets"),
    ("apps", "replicasets"),
    ("batch", "jobs"),
    ("", "persistentvolumeclaims"),
    ("", "persistentvolumes"),
    ("", "services"),
];
/// Entries whose cause is looked up. More are listed with their state alone.
const MAX_CAUSES: usize = 50;
/// Entries at most. The page says how many are left out.
const MAX_ENTRIES: usize = 200;

/// Looks at the cluster. The entries come worst first.
pub async fn survey(request: &Request) -> Survey<'_> {
    let resources: Vec<&Resource> =
        WATCHED.iter().filter_map(|(group, plural)| request.resources.find(group, plural)).collect();
    let opened: Vec<_> =
        resources.iter().map(|resource| request.table(&resource.group, &resource.plural, true)).collect();
    let tables: Vec<_> = resources.into_iter().zip(join_all(opened).await.into_iter().flatten()).collect();
    let mut survey = of_tables(request, &tables);
    custom::survey(request, &mut survey).boxed().await;
    survey.refused.dedup();
    sort(&mut survey.entries);
    let causes: Vec<_> =
        survey.entries.iter().take(MAX_CAUSES).map(|entry| cause::find(&request.account.api, &entry.cause)).collect();
    let causes = join_all(causes).await;
    for (entry, cause) in survey.entries.iter_mut().zip(causes) {
        if cause.is_failure && entry.level != StatusLevel::Trouble {
            (entry.level, entry.state) = (StatusLevel::Trouble, "Lacks pods".into());
        }
        entry.cause = cause;
    }
    sort(&mut survey.entries);
    for entry in survey.entries.iter_mut().take(MAX_ENTRIES) {
        for step in std::mem::take(&mut entry.steps) {
            if step.id.is_empty() || actions::is_allowed(request, step.id, entry.resource, &entry.namespace, "").await {
                entry.steps.push(step);
            }
        }
    }
    survey
}

fn sort(entries: &mut [Entry]) {
    let affected = |entry: &Entry| entry.affected.map_or(1, |share| share.part);
    sort::by(entries, |a, b| (a.level, affected(b), &a.name).cmp(&(b.level, affected(a), &b.name)));
}

fn of_tables<'a>(request: &'a Request, tables: &[(&'a Resource, Arc<Table>)]) -> Survey<'a> {
    let table_of = |plural: &str| tables.iter().find(|(resource, _)| resource.plural == plural).map(|(_, table)| table);
    let mut owners = HashMap::new();
    if let Some(sets) = table_of("replicasets") {
        owners.extend(sets.read().rows.values().filter_map(|row| Some((row.key(), row.owner.clone()?))));
    }
    let mut survey = Survey::default();
    for (resource, table) in tables {
        // Locked in the order of `WATCHED`.
        let pods = table_of("pods").filter(|_| resource.plural == "services").map(|pods| pods.read());
        let table = table.read();
        if table.is_refused() && table.columns.is_empty() {
            survey.refused.push(title(resource));
        } else {
            survey.gaps.extend(table.gap(&title(resource)));
        }
        match resource.plural.as_str() {
            _ if table.columns.is_empty() => {}
            "nodes" => nodes::survey(resource, &table, &mut survey),
            "pods" => pods::survey(request, resource, &table, &owners, &mut survey),
            "persistentvolumeclaims" | "persistentvolumes" => objects::volumes(request, resource, &table, &mut survey),
            "services" => {
                let is_complete = |pods: &&crate::table::Snapshot| {
                    pods.gap("").is_none() && (pods.namespaces.is_empty() || pods.namespaces == table.namespaces)
                };
                objects::services(request, resource, &table, pods.as_deref().filter(is_complete), &mut survey);
            }
            _ => objects::workloads(request, resource, &table, &mut survey),
        }
    }
    survey
}

/// The section of the start page.
pub fn html(request: &Request, survey: &Survey) -> Html {
    let total = survey.entries.len();
    let is_complete = survey.refused.is_empty() && survey.gaps.is_empty();
    let refused: Vec<&str> = survey.refused.iter().map(String::as_str).collect();
    html! {
        h2 #attention {
            @if total > 0 { (counted(total, "thing needs", "things need")) " attention" }
            @else if is_complete { "Nothing needs attention" }
            @else { "No problems found in the resources that could be checked" }
        }
        @if total > 0 { (table(request, &survey.entries[..total.min(MAX_ENTRIES)])) }
        @else if is_complete { p.empty { "Checked: nodes, pods, workloads, volumes, Services, and the conditions of custom resources." } }
        @if total > MAX_ENTRIES { p.muted { (counted(total - MAX_ENTRIES, "more is", "more are")) " not shown." } }
        @if !refused.is_empty() { p.notice.gap { "Not checked, because you do not have permission to list them: " (named(&refused)) "." } }
        @for gap in &survey.gaps { p.notice.gap { (gap) } }
    }
}

fn table(request: &Request, entries: &[Entry]) -> Html {
    html! {
        div.scroll tabindex="0" role="region" aria-label="Things that need attention" {
            table.grid.attention {
                thead { tr {
                    th scope="col" { "State" } th scope="col" { "What" } th scope="col" { "Namespace" } th scope="col" { "Why" }
                    th.n scope="col" { "Affected" } th.n scope="col" { "Since" } th scope="col" { "Next" }
                } }
                tbody { @for entry in entries {
                    tr data-key={ (entry.url) " " (entry.state) } {
                        td { (entry.level.mark(&entry.state)) }
                        td { a href=(entry.url) { (entry.name) } @if !entry.resource.is("", "nodes") { " " span.kind { (entry.resource.kind) } } }
                        @if entry.namespace.is_empty() { td.none { "–" } } @else { td { (entry.namespace) } }
                        td.why { (entry.cause.text) }
                        @if let Some(share) = entry.affected { td.n { (number(share.part)) " of " (number(share.total)) } } @else { td.n.none { "–" } }
                        @if let Some(at) = entry.cause.since { td.n { (time::age(at, request.now)) } } @else { td.n.none { "–" } }
                        td { @for (at, step) in entry.steps.iter().enumerate() { @if at > 0 { " · " } a href=(step.url) { (step.label) } } }
                    }
                } }
            }
        }
    }
}

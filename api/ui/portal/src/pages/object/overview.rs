//! What an object is and how it is, on one page.

use std::collections::HashSet;
use std::sync::Arc;

use futures_util::future::FutureExt;
use kelson_common::sort;
use kelson_wire::kube::ApiError;
use maud::{Html, html};

use super::describe::Description;
use super::frame::frame;
use super::pods::{self, Pods};
use super::rollout;
use crate::any_object::AnyObject;
use crate::api::TABLE;
use crate::cause::{self, Cause};
use crate::pages::grid::Grid;
use crate::pages::parts::{gap, grid, link};
use crate::reply::{Failure, Reply};
use crate::status::{StatusLevel, status};
use crate::subject::Subject;
use crate::table::{Cell, Row, TableError, TableResponse};
use crate::{revisions, time};

/// Events on the page.
const MAX_EVENTS: usize = 20;

/// The tab `Overview`.
pub async fn page(subject: &Subject<'_>) -> Result<Reply, Failure> {
    let request = subject.request;
    let pods = pods::find(subject).await;
    let (revisions, no_revisions) = match revisions::list(subject).await {
        Ok(revisions) => (revisions, None),
        Err(Failure::Api(error)) => (Vec::new(), Some(TableError::from(&error).gap("ReplicaSets"))),
        Err(other) => return Err(other),
    };
    let own = pods.iter().filter(|_| subject.is_workload()).flat_map(|pods| &pods.rows);
    let mut names: HashSet<String> = own.map(|row| format!("pod/{}", row.name)).collect();
    names.extend(revisions.iter().map(|revision| format!("replicaset/{}", revision.name)));
    names.insert(format!("{}/{}", subject.resource.kind.to_lowercase(), subject.name));
    let trouble = trouble(subject, pods.as_ref()).await;
    let facts = facts(subject).await?;
    let events = events(subject, &names).await;
    let description = Description::of(subject).boxed().await;
    let body = html! {
        (trouble)
        (facts)
        @if let Some(pods) = &pods { (pods.html(subject)) }
        (description.contents)
        (conditions(&subject.object, subject.request.now))
        (events)
        (rollout::html(subject, &revisions))
        (gap(no_revisions.as_deref()))
        (description.fields)
    };
    let mut live = vec![subject.resource.id()];
    live.extend(request.live(&[("", "pods"), ("", "events")]));
    live.dedup();
    // A revealed Secret is read once, as the log says.
    if !request.query.get("reveal").is_empty() {
        live.clear();
    }
    Ok(frame(subject, "", body, live))
}

/// Why a pod or workload is not ready: its own reason, and that of its worst pod.
async fn trouble(subject: &Subject<'_>, pods: Option<&Pods>) -> Html {
    let request = subject.request;
    let own = match () {
        () if subject.is("", "pods") => cause::of_pod(&subject.object),
        () if subject.is_workload() => cause::of_workload(&subject.object),
        () => Cause::default(),
    };
    let worst = pods.filter(|pods| pods.has_trouble && subject.is_workload()).and_then(|pods| pods.rows.first());
    let mut of_pod = None;
    if let (Some(pod), Some(resource)) = (worst, request.resources.find("", "pods")) {
        let known = Cause { object: resource.object(&pod.namespace, &pod.name), ..Cause::default() };
        let cause = cause::find(&request.account.api, &known).await;
        of_pod = Some(
            html! { "Pod " a href=(resource.object_url(&pod.namespace, &pod.name)) { (pod.name) } " is not ready: " (cause.text) },
        );
    }
    let (class, sign) = if subject.is_unplaced() { ("wrn", "! Pending: ") } else { ("err", "✕ ") };
    html! {
        @if !own.text.is_empty() {
            p.notice.(class) { (sign) (own.text) @if let Some(at) = own.since { " · for " (time::age(at, request.now)) } }
        }
        @if let Some(text) = of_pod { p.notice.wrn { "! " (text) } }
    }
}

/// The columns of `kubectl get -o wide`.
async fn facts(subject: &Subject<'_>) -> Result<Html, ApiError> {
    let table: TableResponse = subject.request.account.api.get_as(&subject.path(), TABLE).await?;
    let columns = table.columns();
    let now = subject.request.now;
    let Some(row) = table.into_rows(&columns, now).pop() else { return Ok(html! {}) };
    let labels: Vec<&str> = row.labels.split(',').filter(|label| !label.is_empty()).collect();
    Ok(html! {
        dl.facts {
            @for (column, cell) in columns.iter().zip(&row.cells).filter(|(column, _)| column.name != "Name") {
                @match cell {
                    Cell::Time(at) => { div { dt { (column.name) } dd { (time::age(*at, now)) } } }
                    Cell::Text(text) => { @if !text.is_empty() && **text != *"<none>" {
                        div { dt { (column.name) } dd { (fact(subject, &column.name, text)) } }
                    } }
                }
            }
            @for owner in subject.object.metadata().owner_references() {
                @let resource = subject.request.resources.of_kind(owner.api_version(), owner.kind());
                div {
                    dt { @if owner.controller() == Some(true) { "Controlled by " } @else { "Owned by " } (owner.kind()) }
                    dd { (link(resource.map(|resource| resource.object_url(subject.namespace, owner.name())), owner.name())) }
                }
            }
            @if !labels.is_empty() { div.wide { dt { "Labels" } dd { @for label in labels { span.label { (label) } " " } } } }
        }
    })
}

fn fact(subject: &Subject, column: &str, text: &str) -> Html {
    let nodes = subject.request.resources.find("", "nodes").filter(|_| column == "Node");
    html! {
        @if let Some(nodes) = nodes { a href=(nodes.object_url("", text)) { (text) } }
        @else if column == "Status" { (status(text)) }
        @else { (text) }
    }
}

/// Events of the object and of what belongs to it (`pod/web-1`), newest first.
async fn events(subject: &Subject<'_>, names: &HashSet<String>) -> Html {
    let request = subject.request;
    let Some(resource) = request.resources.find("", "events") else { return html! {} };
    let Some(table) = request.table_in("", "events", subject.namespace).await else { return html! {} };
    let snapshot = table.read();
    let at = |name: &str| snapshot.columns.iter().position(|column| column.name == name);
    let missing = if subject.namespace.is_empty() { snapshot.gap_in_cluster("Events") } else { snapshot.gap("Events") };
    let is_about = |row: &&Arc<Row>| names.contains(snapshot.cell(row, "Object"));
    let in_scope = |row: &&Arc<Row>| subject.namespace.is_empty() || *row.namespace == *subject.namespace;
    let mut rows: Vec<&Arc<Row>> = snapshot.rows.values().filter(in_scope).filter(is_about).collect();
    let seen = |row: &Row| match at("Last Seen").and_then(|at| row.cells.get(at)) {
        Some(Cell::Time(at)) => *at,
        _ => row.created,
    };
    sort::by_key(&mut rows, |row| std::cmp::Reverse(seen(row)));
    let total = rows.len();
    rows.truncate(MAX_EVENTS);

    let grid = Grid::plain(resource, &snapshot.columns);
    html! {
        h2 #events { "Events" @if total > rows.len() { span.aside { " The newest " (rows.len()) " of " (total) } } }
        (gap(missing.as_deref()))
        @if !rows.is_empty() { (grid.html(request, &rows)) } @else if missing.is_none() { p.empty { "There are no recent events." } }
    }
}

fn conditions(object: &AnyObject, now: i64) -> Html {
    let conditions = object.status().conditions();
    let age = |times: &[&str]| {
        let at = times.iter().find_map(|text| time::parse(text));
        html! { td.n { @if let Some(at) = at { (time::age(at, now)) } } }
    };
    let rows = html! { @for condition in conditions { tr {
        td { (condition.r#type()) }
        td { (StatusLevel::of_condition(condition).mark(condition.status())) }
        (age(&[condition.last_transition_time()]))
        (age(&[condition.last_heartbeat_time(), condition.last_probe_time(), condition.last_update_time()]))
        td { (condition.reason()) } td.why { (condition.message()) }
    } } };
    let columns = [("Type", ""), ("Status", ""), ("Since", "n"), ("Checked", "n"), ("Reason", ""), ("Message", "")];
    html! { @if !conditions.is_empty() { h2 { "Conditions" } (grid("Conditions", &columns, &rows)) } }
}

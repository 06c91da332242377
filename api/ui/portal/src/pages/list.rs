//! Any resource as a table with the API's own columns.

use bytes::Bytes;
use maud::{Html, html};

use super::grid::Grid;
use super::parts::gap;
use crate::access::Right;
use crate::assets::icon;
use crate::format::{count, number, spreadsheet_text, title};
use crate::query::Query;
use crate::reply::{Failure, Page, Reply};
use crate::request::Request;
use crate::resource::Resource;
use crate::table::{Column, Filter, Order, Selection, Snapshot, column_id, select};

/// Rows of a page. Browsers draw 100 rows within a tenth of a second.
const PAGE: usize = 100;
/// Namespaces that can be chosen with the mouse. Others are filtered by name.
const MAX_NAMESPACES: usize = 500;

/// Answers `/list/apps/v1/deployments?ns=shop&q=web&sort=-age&page=2`.
pub async fn page(request: &Request, resource: &Resource) -> Result<Reply, Failure> {
    let query = &request.query;
    let is_csv = query.get("format") == "csv";
    // The first rows of a large list are shown at once; what is sorted or filtered needs all of them.
    let needs_all = is_csv || !query.get("sort").is_empty() || !query.get("q").is_empty();
    let unserved = || Failure::NotFound(format!("The API server does not serve {}.", resource.plural));
    let table = request.table(&resource.group, &resource.plural, needs_all).await.ok_or_else(unserved)?;
    let path = resource.list_url();
    let chooser = if resource.namespaced {
        namespace_chooser(request, &path, Some(resource)).await
    } else {
        html! {}
    };
    let create = create_button(request, Some(resource), &resource.id()).await;
    let actions = super::bulk::allowed(request, resource).await;
    let snapshot = table.read();
    if let (Some(error), true) = (&snapshot.error, snapshot.columns.is_empty()) {
        return Err(Failure::Api(error.into()));
    }
    let namespaces = if resource.namespaced { request.namespaces() } else { Vec::new() };
    let filter = Filter::new(query.get("q"), namespaces, &snapshot.columns);
    let order = order(query.get("sort"), &snapshot.columns);
    if is_csv {
        if let Some(gap) = snapshot.gap(&title(resource)) {
            return Err(Failure::Invalid(format!("The file would be incomplete. {gap}")));
        }
        let all = select(&snapshot, &filter, order, 0, usize::MAX);
        let bytes = Bytes::from(csv(&snapshot.columns, &all, resource.namespaced, request.now));
        let name = Some(format!("{}.csv", resource.plural));
        return Ok(Reply::File { media_type: "text/csv; charset=utf-8", name, bytes });
    }
    let number = query.get("page").parse::<usize>().unwrap_or(1).max(1) - 1;
    let selection = select(&snapshot, &filter, order, number, PAGE);
    let missing = snapshot.gap(&title(resource));
    let grid = Grid {
        resource,
        columns: &snapshot.columns,
        has_namespace: resource.namespaced && request.namespaces().len() != 1,
        is_wide: query.get("wide") == "1",
        order: Some((order, query, path.clone())),
        can_select: !actions.is_empty(),
    };
    let body = html! {
        div.head { h1 { (title(resource)) } (create) }
        p.sub { (summary(&snapshot, &selection)) }
        (gap(missing.as_deref().filter(|_| snapshot.missing == 0 || snapshot.error.is_some())))
        (tools(request, &path, &chooser))
        @if !selection.rows.is_empty() { (super::bulk::form(resource, &actions, &grid.html(request, &selection.rows))) }
        @else if missing.is_none() { p.empty { (nothing(request, resource)) } }
        (pager(request, &path, &selection))
    };
    Ok(Reply::Page(Page { title: title(resource), body, live: vec![resource.id()] }))
}

fn order(text: &str, columns: &[Column]) -> Order {
    let (is_descending, name) = text.strip_prefix('-').map_or((false, text), |name| (true, name));
    let column = columns.iter().position(|column| column_id(&column.name) == name);
    Order { column, is_descending: is_descending && column.is_some() }
}

/// The menu of namespaces for a form that leads to `path`. It names those in which the user can see `resource`.
pub async fn namespace_chooser(request: &Request, path: &str, resource: Option<&Resource>) -> Html {
    let chosen = request.namespaces();
    let mut names: std::collections::BTreeSet<String> = chosen.iter().chain(&request.own_namespaces).cloned().collect();
    let mut sees_all = false;
    if let Some(resource) = resource {
        sees_all = request.account.may(Right::to("list", resource, "")).await;
    }
    if let Some(table) = request.table("", "namespaces", false).await {
        names.extend(table.read().rows.values().take(MAX_NAMESPACES).map(|row| row.name.to_string()));
    }
    let label = match (chosen.as_slice(), request.own_namespaces.as_slice()) {
        ([], _) if sees_all => "All namespaces".to_string(),
        ([one], _) | ([], [one]) => format!("Namespace {one}"),
        ([], more) | (more, _) => count(more.len(), "namespace"),
    };
    html! {
        details.choose #namespaces {
            summary { (icon("folder")) (label) }
            fieldset {
                legend { "Namespaces" }
                @for name in &names { label { input type="checkbox" name="ns" value=(name) checked[chosen.contains(name)]; " " (name) } }
                input name="ns" placeholder="Another namespace" aria-label="Another namespace" autocomplete="off" spellcheck="false";
                div.buttons {
                    button.primary type="submit" { "Show" }
                    a.button href=(request.query.with("ns", "").to_url(path)) { @if sees_all { "All" } @else { "Mine" } }
                }
            }
        }
    }
}

/// The link to the editor for new objects, if the user may create `resource`. `template` is a resource's id, or empty.
pub async fn create_button(request: &Request, resource: Option<&Resource>, template: &str) -> Html {
    let Some(resource) = resource else { return html! {} };
    let namespace = request.namespaces().into_iter().next().unwrap_or_default();
    let url = Query::default().with("ns", &namespace).with("template", template).to_url(&request.at("/apply"));
    let is_allowed = request.may("create", resource).await;
    html! { @if is_allowed { a.button.primary href=(url) { (icon("plus")) "Create" } } }
}

fn summary(snapshot: &Snapshot, selection: &Selection) -> Html {
    let all = snapshot.rows.len() + snapshot.missing;
    html! {
        @if selection.total == snapshot.rows.len() { (number(all)) } @else { (number(selection.total)) " of " (number(all)) }
        @if !snapshot.namespaces.is_empty() { " in " (snapshot.namespaces.join(", ")) }
        @else if selection.total == snapshot.rows.len() { " in all" }
        @if snapshot.missing > 0 { ", still reading " (number(snapshot.missing)) }
    }
}

fn nothing(request: &Request, resource: &Resource) -> Html {
    html! {
        "No " (title(resource)) " here."
        @if !request.query.get("q").is_empty() || !request.namespaces().is_empty() {
            " " a href=(resource.list_url()) { "Show all" }
        }
    }
}

fn tools(request: &Request, path: &str, chooser: &Html) -> Html {
    let query = &request.query;
    let wide = if query.get("wide") == "1" { "" } else { "1" };
    html! {
        form.tools action=(path) data-live-form {
            input #filter type="search" name="q" value=(query.get("q")) placeholder="Filter: web status:pending" aria-label="Filter"
                autocomplete="off" spellcheck="false" title="Filter rows by words. Use column:text for one column, label:app=web for labels, and ! to exclude";
            (chooser)
            @for name in ["sort", "wide"] {
                @if !query.get(name).is_empty() { input type="hidden" name=(name) value=(query.get(name)); }
            }
            span.grow {}
            a.button href=(query.with("wide", wide).to_url(path)) { @if wide.is_empty() { "Fewer columns" } @else { "All columns" } }
            a.button href=(query.with("format", "csv").to_url(path)) download { "CSV" }
        }
    }
}

fn pager(request: &Request, path: &str, selection: &Selection) -> Html {
    let first = selection.first;
    let total = selection.total;
    let page = |number: usize| request.query.with("page", &(number + 1).to_string()).to_url(path);
    html! {
        @if total > PAGE {
            nav.pager aria-label="Pages" {
                @if first > 0 { a.button rel="prev" href=(page(first / PAGE - 1)) { "Previous" } }
                span { (number(first + 1)) "–" (number(first + selection.rows.len())) " of " (number(total)) }
                @if first + PAGE < total { a.button rel="next" href=(page(first / PAGE + 1)) { "Next" } }
            }
        }
    }
}

fn csv(columns: &[Column], selection: &Selection, has_namespace: bool, now: i64) -> String {
    let mut lines = Vec::with_capacity(selection.rows.len() + 1);
    let scope = |text: &str| has_namespace.then(|| spreadsheet_text(text)).into_iter();
    let names = columns.iter().map(|column| spreadsheet_text(&column.name));
    lines.push(scope("Namespace").chain(names).collect::<Vec<_>>().join(","));
    for row in &selection.rows {
        let cells = row.cells.iter().map(|cell| spreadsheet_text(&cell.text(now)));
        lines.push(scope(&row.namespace).chain(cells).collect::<Vec<_>>().join(","));
    }
    lines.join("\r\n") + "\r\n"
}

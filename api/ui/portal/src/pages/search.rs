//! Search over the names of all objects of all kinds.

use futures_util::future::join_all;
use kelson_common::sort;
use maud::{Html, html};

use crate::format::{named, title};
use crate::query::Query;
use crate::reply::{Failure, Page, Reply};
use crate::request::Request;
use crate::resource::Resource;
use crate::table::contains;

/// Hits of one kind, and in all.
const MAX_OF_KIND: usize = 8;
const MAX_HITS: usize = 50;
/// Kinds that are not searched: their names are generated.
const NOT_SEARCHED: &[&str] = &["events", "leases", "endpointslices", "endpoints", "controllerrevisions"];

struct Hit {
    /// Exact names first, then those that begin with the text.
    rank: usize,
    url: String,
    name: String,
    kind: String,
    namespace: String,
}

impl Hit {
    fn list(rank: usize, resource: &Resource, namespace: &str) -> Hit {
        let url = Query::default().with("ns", namespace).to_url(&resource.list_url());
        Hit { rank, url, name: title(resource), kind: "list".into(), namespace: namespace.into() }
    }
}

/// Answers `/search?q=web` with a page, and with `part=1` with the hits alone.
pub async fn page(request: &Request) -> Result<Reply, Failure> {
    let text = request.query.get("q").trim();
    let mut unread = Vec::new();
    let hits = match text.strip_prefix(':') {
        Some(command) => command_hits(request, command),
        None => objects(request, text, &mut unread).await,
    };
    if request.query.get("part") == "1" {
        return Ok(Reply::Fragment(list(&hits, text, &unread)));
    }
    let body = html! {
        h1 { "Search" }
        form.tools action=(request.at("/search")) { input #filter type="search" name="q" value=(text) aria-label="Search all objects" autocomplete="off" spellcheck="false"; button type="submit" { "Search" } }
        div.results { (list(&hits, text, &unread)) }
    };
    Ok(Reply::Page(Page { title: "Search".into(), body, live: Vec::new() }))
}

fn list(hits: &[Hit], text: &str, unread: &[String]) -> Html {
    let unread: Vec<&str> = unread.iter().map(String::as_str).collect();
    html! {
        @if hits.is_empty() && !text.is_empty() { p.empty { "No match. Events, leases, endpoints and revisions are not searched." } }
        ul { @for hit in hits {
            li { a href=(hit.url) { span { (hit.name) } span.muted { (hit.kind) @if !hit.namespace.is_empty() { " · " (hit.namespace) } } } }
        } }
        @if !unread.is_empty() { p.notice.gap { "Not searched in the whole cluster: " (named(&unread)) "." } }
    }
}

/// `pods shop`: a list in a namespace, as in k9s.
fn command_hits(request: &Request, command: &str) -> Vec<Hit> {
    let mut words = command.split_whitespace();
    let name = words.next().unwrap_or_default();
    let namespace = words.next().unwrap_or_default();
    let exact = request.resources.named(name);
    let begins = request.resources.0.iter().filter(|resource| resource.plural.starts_with(&name.to_lowercase()));
    let mut found: Vec<&Resource> = exact.into_iter().chain(begins).collect();
    found.dedup();
    let hit = |resource: &Resource| Hit::list(0, resource, namespace);
    found.into_iter().take(MAX_HITS).map(hit).collect()
}

/// `unread` gets the kinds that could not be searched everywhere.
async fn objects(request: &Request, text: &str, unread: &mut Vec<String>) -> Vec<Hit> {
    if text.is_empty() {
        return Vec::new();
    }
    let wanted = text.to_lowercase();
    let mut hits: Vec<Hit> = Vec::new();
    for resource in request.resources.0.iter().filter(|resource| contains(&title(resource), &wanted)) {
        hits.push(Hit::list(1, resource, ""));
    }
    let searched = |resource: &&Resource| resource.allows("watch") && !NOT_SEARCHED.contains(&resource.plural.as_str());
    let resources: Vec<&Resource> = request.resources.0.iter().filter(searched).collect();
    let tables =
        join_all(resources.iter().map(|resource| request.table(&resource.group, &resource.plural, true))).await;
    for (resource, table) in resources.iter().zip(&tables) {
        let Some(table) = table else { continue };
        let snapshot = table.read();
        unread.extend(snapshot.gap_in_cluster("").map(|_| title(resource)));
        let named = snapshot.rows.values().filter(|row| contains(&row.name, &wanted));
        let mut of_kind: Vec<Hit> = Vec::new();
        for row in named {
            let rank = match () {
                () if row.name.eq_ignore_ascii_case(&wanted) => 0,
                () if row.name.to_lowercase().starts_with(&wanted) => 2,
                () => 3,
            };
            of_kind.push(Hit {
                rank,
                url: resource.object_url(&row.namespace, &row.name),
                name: row.name.to_string(),
                kind: resource.kind.clone(),
                namespace: row.namespace.to_string(),
            });
            // Enough to choose the best from.
            if of_kind.len() >= 1000 {
                break;
            }
        }
        sort::by_key(&mut of_kind, |found| (found.rank, found.name.len()));
        of_kind.truncate(MAX_OF_KIND);
        hits.append(&mut of_kind);
    }
    sort::by_key(&mut hits, |hit| hit.rank);
    hits.truncate(MAX_HITS);
    hits
}

//! Search over clusters, pools and pages of the region.

use maud::{Html, html};

use super::request::RegionRequest;
use crate::reply::{Failure, Page, Reply};
use crate::table::contains;

/// Hits at most.
const MAX_HITS: usize = 50;

/// Answers `/search?q=shop` with a page, and with `part=1` with the hits alone.
pub async fn page(request: &RegionRequest) -> Result<Reply, Failure> {
    let text = request.query.get("q").trim().trim_start_matches(':').to_lowercase();
    let clusters = if text.is_empty() { Vec::new() } else { request.account.clusters().await? };
    let mut hits: Vec<(String, &str, String)> = Vec::new();
    for cluster in &clusters {
        if contains(cluster.name(), &text) {
            hits.push((cluster.name().to_string(), "cluster", cluster.url()));
            hits.push((format!("{}: pools and costs", cluster.name()), "cluster", cluster.managed_url()));
        }
        let pools = cluster.pools().iter().filter(|pool| contains(pool.name(), &text));
        hits.extend(
            pools.map(|pool| (format!("{} of {}", pool.name(), cluster.name()), "pool", cluster.managed_url())),
        );
    }
    let frame = super::navigation::frame(request);
    let links = frame.navigation.iter().flat_map(|section| &section.links);
    let named = links.filter(|link| !text.is_empty() && contains(link.label, &text));
    hits.extend(named.map(|link| (link.label.to_string(), "page", link.url.clone())));
    hits.truncate(MAX_HITS);
    if request.query.get("part") == "1" {
        return Ok(Reply::Fragment(list(&hits, &text)));
    }
    let body = html! {
        h1 { "Search" }
        form.tools action="/search" { input #filter type="search" name="q" value=(text) aria-label="Search" autocomplete="off" spellcheck="false"; button type="submit" { "Search" } }
        div.results { (list(&hits, &text)) }
    };
    Ok(Reply::Page(Page { title: "Search".into(), body, live: Vec::new() }))
}

fn list(hits: &[(String, &str, String)], text: &str) -> Html {
    html! {
        @if hits.is_empty() && !text.is_empty() { p.empty { "No cluster, pool or page matches. Search for objects from the pages of their cluster." } }
        ul { @for (name, kind, url) in hits { li { a href=(url) { span { (name) } span.muted { (kind) } } } } }
    }
}

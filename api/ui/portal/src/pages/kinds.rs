//! All resources that the API server serves.

use maud::html;

use super::parts::landmark_grid;
use crate::format::{count, title};
use crate::reply::{Page, Reply};
use crate::request::Request;

/// Answers `/kinds`.
pub fn page(request: &Request) -> Reply {
    let scope = request.scope();
    let columns = [("Kind", ""), ("API group", ""), ("Version", ""), ("Short names", ""), ("Scope", "")];
    let rows = html! { @for resource in &request.resources.0 {
        tr data-key=(resource.id()) {
            td { a href={ (resource.list_url()) (scope) } { (title(resource)) } }
            td { @if resource.group.is_empty() { "core" } @else { (resource.group) } }
            td { (resource.version) }
            td { (resource.short_names.join(", ")) }
            td { @if resource.namespaced { "namespace" } @else { "cluster" } }
        }
    } };
    let body = html! {
        h1 { "All kinds" }
        p.sub { (count(request.resources.0.len(), "resource")) ", custom ones included" }
        (landmark_grid("Kinds", &columns, &rows))
    };
    Reply::Page(Page { title: "All kinds".into(), body, live: Vec::new() })
}

//! All resources that the API server serves.

use maud::html;

use crate::format::{count, title};
use crate::reply::{Page, Reply};
use crate::request::Request;

/// Answers `/kinds`.
pub fn page(request: &Request) -> Reply {
    let scope = request.scope();
    let body = html! {
        h1 { "All kinds" }
        p.sub { (count(request.resources.0.len(), "resource")) ", custom ones included" }
        div.scroll tabindex="0" role="region" aria-label="Kinds" {
            table.grid {
                thead { tr { th scope="col" { "Kind" } th scope="col" { "API group" } th scope="col" { "Version" }
                    th scope="col" { "Short names" } th scope="col" { "Scope" } } }
                tbody {
                    @for resource in &request.resources.0 {
                        tr data-key=(resource.id()) {
                            td { a href={ (resource.list_url()) (scope) } { (title(resource)) } }
                            td { @if resource.group.is_empty() { "core" } @else { (resource.group) } }
                            td { (resource.version) }
                            td { (resource.short_names.join(", ")) }
                            td { @if resource.namespaced { "namespace" } @else { "cluster" } }
                        }
                    }
                }
            }
        }
    };
    Reply::Page(Page { title: "All kinds".into(), body, live: Vec::new() })
}

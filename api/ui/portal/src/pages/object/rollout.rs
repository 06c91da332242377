//! The table of a Deployment's revisions, and the comparison of two objects.

use maud::{Html, html};
use serde_json::Value;

use crate::diff::{self, DiffLine};
use crate::pages::parts::{landmark_grid, link};
use crate::query::Query;
use crate::revisions::Revision;
use crate::subject::Subject;
use crate::{manifest, time};

/// The section `Rollout`.
pub fn html(subject: &Subject, revisions: &[Revision]) -> Html {
    let now = subject.request.now;
    let columns = [("Revision", ""), ("ReplicaSet", ""), ("Images", ""), ("Pods", "n"), ("Age", "n"), ("Next", "")];
    let rows = html! { @for (at, revision) in revisions.iter().enumerate() {
        tr data-key=(revision.name) {
            td { (revision.number) } td { (link(subject.request.link("apps", "replicasets", subject.namespace, &revision.name), &revision.name)) } td { (revision.images()) } td.n { (revision.replicas) }
            td.n { @if let Some(at) = revision.created { (time::age(at, now)) } }
            td {
                @if at == 0 { span.muted { "current" } }
                @else if subject.may("rollback") { a href=(Query::default().with("do", "rollback").with("to", &revision.name).to_url(&subject.url())) { "Roll back to this" } }
            }
        }
    } };
    html! { @if !revisions.is_empty() { h2 { "Revisions" } (landmark_grid("Revisions", &columns, &rows)) } }
}

/// Two YAML texts, line by line.
pub fn comparison(before: &Value, after: &Value) -> Html {
    let before = manifest::print(before);
    let after = manifest::print(after);
    html! {
        pre.diff tabindex="0" {
            @for line in diff::lines(&before, &after) {
                @match line {
                    DiffLine::Same(text) => { span { "  " (text) } }
                    DiffLine::Removed(text) => { del { "− " (text) } }
                    DiffLine::Added(text) => { ins { "+ " (text) } }
                    DiffLine::Gap => { span.muted { "  ⋯" } }
                }
            }
        }
    }
}

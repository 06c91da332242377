//! The header that all tabs of an object share.

use maud::{Html, html};

use crate::actions;
use crate::query::Query;
use crate::reply::{Page, Reply};
use crate::subject::Subject;

/// Puts a tab's content under the name, the tabs and the actions of the object.
pub fn frame(subject: &Subject, tab: &str, body: Html, live: Vec<String>) -> Reply {
    let url = subject.url();
    let has_pods = subject.is("", "pods") || subject.is_workload();
    let has_usage = has_pods || subject.is("", "nodes") || subject.is("", "namespaces");
    let offered = actions::offered(subject);
    let can_explain = subject.is_unplaced() && subject.request.shared.config.explain.is_some();
    let is_running = subject.is("", "pods") && subject.pod().status().phase() == "Running";
    let tabs = [
        ("", "Overview", true),
        ("placement", "Why is it pending?", can_explain && subject.may("placement")),
        ("logs", "Logs", has_pods && subject.may("logs")),
        ("usage", "Usage", has_usage),
        ("shell", "Shell", is_running && subject.may("shell")),
        ("related", "Related", true),
        ("yaml", "YAML", true),
        ("edit", "Edit", subject.resource.allows("patch") && subject.may("edit")),
    ];
    let query = |name: &str, value: &str| Query::default().with(name, value).to_url(&url);
    let list = subject.resource.list_url();
    let body = html! {
        p.crumbs {
            a href=(list) { (crate::format::title(subject.resource)) }
            @if !subject.namespace.is_empty() { " / " a href=(Query::default().with("ns", subject.namespace).to_url(&list)) { (subject.namespace) } }
        }
        div.head {
            h1 { (subject.name) }
            @if offered.is_empty() && !subject.may("edit") { span.label title="You may not change or delete this object" { "Read only" } }
            @for (action, label) in &offered { a.button href=(query("do", action)) { (label) "…" } }
        }
        nav.tabs aria-label="Views" {
            @for (id, label, is_there) in tabs {
                @if is_there { a href=(query("tab", id)) data-tab=(id) aria-current=[(id == tab).then_some("page")] { (label) } }
            }
        }
        (body)
    };
    Reply::Page(Page { title: format!("{} {}", subject.name, subject.resource.kind), body, live })
}

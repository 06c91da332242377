//! Review before an action: what will happen, and to what else.

use kelson_objects::Object;
use maud::{Html, html};

use super::frame::frame;
use super::{dependents, rollout};
use crate::actions::{self, Eviction};
use crate::format::{count, counted, named};
use crate::query::Query;
use crate::reply::{Failure, Reply};
use crate::subject::Subject;
use crate::{blockers, revisions};

/// The page with the button that carries out `action`.
pub async fn page(subject: &Subject<'_>, action: &str) -> Result<Reply, Failure> {
    let name = subject.name;
    if !subject.may(action) {
        return Err(Failure::forbidden(format!("You may not {action} {} {name}.", subject.resource.kind)));
    }
    let (title, text, fields) = match action {
        "scale" => {
            let replicas = subject.object.spec().replicas().unwrap_or(1);
            let field = html! {
                p.field { label for="replicas" { "Pods" } input #replicas type="number" name="replicas" min="0" max="100000" value=(replicas) required autofocus; }
            };
            ("Scale", html! { p { "It asks for " (count(replicas.max(0) as usize, "pod")) " now." } }, field)
        }
        "restart" => {
            let text = html! { p { "All pods are replaced, a few at a time, as the update strategy allows." } };
            ("Restart", text, html! {})
        }
        "rollback" => return rollback(subject).await,
        "cordon" => ("Cordon", html! { p { "The node becomes unschedulable. Existing pods keep running." } }, html! {}),
        "uncordon" => ("Uncordon", html! { p { "The node becomes schedulable again." } }, html! {}),
        "drain" => ("Drain", drain(subject).await?, html! {}),
        "delete" => {
            let objects = std::slice::from_ref(&subject.object);
            let text = dependents::preview(subject.request, subject.resource, objects).await?;
            // What has the same name later is another object, and is not deleted.
            ("Delete", text, html! { input type="hidden" name="uid" value=(subject.object.metadata().uid()); })
        }
        _ => return Err(Failure::NotFound("Unknown action.".into())),
    };
    Ok(confirm(subject, action, title, &format!("{title} {name}"), text, fields))
}

fn confirm(subject: &Subject, action: &str, title: &str, button: &str, text: Html, fields: Html) -> Reply {
    let class = if matches!(action, "delete" | "drain") { "danger" } else { "primary" };
    let body = html! {
        section.review aria-labelledby="review" {
            h2 #review { (title) " " (subject.resource.kind) " " (subject.name) "?" }
            (text)
            form action=(subject.url()) method="post" {
                input type="hidden" name="do" value=(action);
                (fields)
                button class=(class) type="submit" { (button) }
                " " a.button href=(subject.url()) { "Cancel" }
            }
        }
    };
    frame(subject, "-", body, Vec::new())
}

async fn rollback(subject: &Subject<'_>) -> Result<Reply, Failure> {
    let to = subject.request.query.get("to");
    let revisions = revisions::list(subject).await?;
    let earlier = revisions.get(1..).unwrap_or_default();
    // Without a choice it is the one before the present one.
    let revision = if to.is_empty() { earlier.first() } else { earlier.iter().find(|revision| revision.name == to) };
    let revision = revision.ok_or_else(|| Failure::NotFound("That revision no longer exists.".into()))?;
    let url = |name: &str| Query::default().with("do", "rollback").with("to", name).to_url(&subject.url());
    let others: Vec<_> = earlier.iter().filter(|other| other.name != revision.name).collect();
    let text = html! {
        p { "The pods get the template of revision " (revision.number) ". What changes:" }
        (rollout::comparison(subject.object.spec().template().json(), revision.template.json()))
        @if !others.is_empty() {
            p { "Other revisions: " @for (at, other) in others.iter().enumerate() {
                @if at > 0 { ", " } a href=(url(&other.name)) { (other.number) " (" (other.images()) ")" }
            } }
        }
    };
    let fields = html! { input type="hidden" name="to" value=(revision.name); };
    Ok(confirm(subject, "rollback", "Roll back", &format!("Roll back to revision {}", revision.number), text, fields))
}

async fn drain(subject: &Subject<'_>) -> Result<Html, Failure> {
    let pods = actions::pods_of_node(subject).await?;
    let with = |wanted: Eviction| pods.iter().filter(|(_, eviction)| *eviction == wanted).count();
    let alone: Vec<&str> = pods.iter().filter(|(_, e)| *e == Eviction::Lost).map(|(row, _)| &*row.name).collect();
    let blockers = blockers::of_nodes(&subject.request.account.api, &[subject.name.to_string()]).await;
    Ok(html! {
        p { "The node becomes unschedulable. " (counted(with(Eviction::Replaced), "pod is", "pods are")) " evicted and started elsewhere." }
        @if with(Eviction::Stays) > 0 { p { (counted(with(Eviction::Stays), "pod belongs to the node and stays.", "pods belong to the node and stay.")) } }
        p { "Evicted pods lose the data in their emptyDir volumes." }
        @if !alone.is_empty() { p.notice.wrn { "! Not managed by a controller, and therefore lost: " (named(&alone)) } }
        @match &blockers {
            Ok(blockers) => { @for blocker in blockers { p.notice.wrn { "! " (blocker.html(&subject.request.base)) } } }
            Err(error) => { (blockers::unchecked(&error.to_string())) }
        }
    })
}

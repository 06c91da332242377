//! One action on several objects of a list: a review of all of them, then what became of each.

use futures_util::stream::{self, StreamExt};
use http::Method;
use kelson_wire::kube::ObjectKey;
use maud::{Html, html};

use super::object::dependents;
use super::parts::landmark_grid;
use crate::actions::{self, Eviction};
use crate::any_object::AnyObject;
use crate::format::{counted, named, number, title};
use crate::reply::{Failure, Page, Reply};
use crate::request::Request;
use crate::resource::Resource;
use crate::subject::Subject;

/// Objects of one action: a page of the list.
const MAX_OBJECTS: usize = 100;
/// Objects that are changed at the same time.
const PARALLEL: usize = 8;

/// The actions on objects of a resource, with their names for users.
fn offered(resource: &Resource) -> Vec<(&'static str, &'static str)> {
    let is_one_of = |group: &str, plurals: &[&str]| plurals.iter().any(|plural| resource.is(group, plural));
    let mut actions = Vec::new();
    if is_one_of("apps", &["deployments", "statefulsets", "daemonsets"]) {
        actions.push(("restart", "Restart"));
    }
    if is_one_of("apps", &["deployments", "statefulsets", "replicasets"]) {
        actions.push(("scale", "Scale"));
    }
    if resource.is("", "nodes") {
        actions.extend([("cordon", "Cordon"), ("uncordon", "Uncordon"), ("drain", "Drain")]);
    }
    if resource.allows("delete") {
        actions.push(("delete", "Delete"));
    }
    actions
}

/// Those of them that the user may take on some objects.
pub async fn allowed(request: &Request, resource: &Resource) -> Vec<(&'static str, &'static str)> {
    let mut allowed = Vec::new();
    for (action, label) in offered(resource) {
        let mut has_all = true;
        for right in actions::rights(action, resource, "", "") {
            has_all &=
                if resource.namespaced { request.may_somewhere(right).await } else { request.account.may(right).await };
        }
        if has_all {
            allowed.push((action, label));
        }
    }
    allowed
}

/// Puts a table with boxes into a form with the actions. The style sheet shows them once a row is selected.
pub fn form(resource: &Resource, actions: &[(&str, &str)], table: &Html) -> Html {
    html! {
        @if actions.is_empty() { (table) } @else {
            form.select action={ (resource.base) "/bulk/" (resource.id()) } {
                div.bulk { span { "Selected rows:" } @for (action, label) in actions { button name="do" value=(action) { (label) "…" } } }
                (table)
            }
        }
    }
}

/// Address of the object with a row's key.
fn object_url(resource: &Resource, key: &str) -> String {
    let key = ObjectKey::parse(key);
    resource.object_url(key.namespace, key.name)
}

/// Answers `/bulk/core/v1/pods?do=delete&o=shop/web-1&o=shop/web-2`.
pub async fn page(request: &Request, resource: &Resource) -> Result<Reply, Failure> {
    let fields = if request.method == Method::POST { &request.form } else { &request.query };
    let keys: Vec<&str> = fields.all("o").filter(|key| !key.is_empty()).collect();
    let action = fields.get("do");
    let known = offered(resource).into_iter().find(|(known, _)| *known == action);
    let (_, label) = known.ok_or_else(|| Failure::NotFound("Unknown action.".into()))?;
    if keys.is_empty() || keys.len() > MAX_OBJECTS {
        return Err(Failure::Invalid(format!("Select from 1 to {MAX_OBJECTS} rows.")));
    }
    let heading = format!("{label} {}", counted(keys.len(), &resource.kind, &title(resource)));
    let body = if request.method == Method::POST {
        let failed = run(request, resource, action, &keys).await;
        if failed.is_empty() {
            return Ok(Reply::Redirect(resource.list_url()));
        }
        outcome(resource, keys.len(), &failed)
    } else {
        review(request, resource, action, &heading, &keys).await?
    };
    let body = html! {
        p.crumbs { a href=(resource.list_url()) { (title(resource)) } }
        (body)
    };
    Ok(Reply::Page(Page { title: heading, body, live: Vec::new() }))
}

async fn review(
    request: &Request,
    resource: &Resource,
    action: &str,
    heading: &str,
    keys: &[&str],
) -> Result<Html, Failure> {
    // Read now and not from a table, which may lag: the uids decide which objects are deleted.
    let paths = keys.iter().map(|key| ObjectKey::parse(key)).map(|key| resource.object(key.namespace, key.name));
    let reads: Vec<_> = paths.map(|path| async move { request.account.api.get::<AnyObject>(&path).await }).collect();
    let mut objects = Vec::new();
    let mut uids = Vec::new();
    for read in stream::iter(reads).buffered(PARALLEL).collect::<Vec<_>>().await {
        match read {
            Ok(object) => {
                uids.push(object.metadata().uid().to_string());
                objects.push(object);
            }
            // No object has this uid, so one that gets the name later is left alone.
            Err(error) if error.code() == 404 => uids.push("gone".into()),
            Err(error) => return Err(error.into()),
        }
    }
    let text = match action {
        "delete" => dependents::preview(request, resource, &objects).await?,
        "restart" => html! { p { "All pods are replaced, a few at a time, as the update strategies allow." } },
        "cordon" => html! { p { "The nodes become unschedulable. Existing pods keep running." } },
        "uncordon" => html! { p { "The nodes become schedulable again." } },
        "drain" => drain(request, resource, keys).await?,
        _ => html! {},
    };
    let class = if matches!(action, "delete" | "drain") { "danger" } else { "primary" };
    Ok(html! {
        section.review aria-labelledby="review" {
            h1 #review { (heading) "?" }
            ul.names { @for key in keys { li { a href=(object_url(resource, key)) { (key) } } } }
            (text)
            form action={ (resource.base) "/bulk/" (resource.id()) } method="post" {
                input type="hidden" name="do" value=(action);
                @for (key, uid) in keys.iter().zip(&uids) {
                    input type="hidden" name="o" value=(key); input type="hidden" name="uid" value=(uid);
                }
                @if action == "scale" { p.field { label for="replicas" { "Replicas for each" } input #replicas type="number" name="replicas" min="0" max="100000" value="1" required autofocus; } }
                button.(class) type="submit" { (heading) }
                " " a.button href=(resource.list_url()) { "Cancel" }
            }
        }
    })
}

/// The review of a drain, with the pods that would be lost.
async fn drain(request: &Request, resource: &Resource, nodes: &[&str]) -> Result<Html, Failure> {
    let mut lost = Vec::new();
    for &name in nodes {
        let subject =
            Subject { request, resource, namespace: "", name, object: AnyObject::default(), allowed: Vec::new() };
        let pods = actions::pods_of_node(&subject).await?;
        lost.extend(pods.into_iter().filter(|(_, eviction)| *eviction == Eviction::Lost).map(|(row, _)| row));
    }
    let lost: Vec<&str> = lost.iter().map(|row| &*row.name).collect();
    Ok(html! {
        p { "The nodes are cordoned and their pods are evicted. PodDisruptionBudgets may block some evictions." }
        p { "Evicted pods lose the data in their emptyDir volumes." }
        @if !lost.is_empty() { p.notice.wrn { "! Not managed by a controller, and therefore lost: " (named(&lost)) } }
    })
}

/// Changes the objects, and returns those that could not be changed with the reason.
async fn run(request: &Request, resource: &Resource, action: &str, keys: &[&str]) -> Vec<(String, String)> {
    let uids: Vec<&str> = request.form.all("uid").collect();
    // Collected first: a stream of borrowing closures is not `Send`.
    let mut changes = Vec::new();
    for (at, &key) in keys.iter().enumerate() {
        let uid = uids.get(at).copied().unwrap_or_default();
        changes.push(async move {
            let failed = change(request, resource, action, key, uid).await.err()?;
            Some((key.to_string(), failed.to_string()))
        });
    }

    let failed: Vec<Option<(String, String)>> = stream::iter(changes).buffered(PARALLEL).collect().await;
    failed.into_iter().flatten().collect()
}

async fn change(request: &Request, resource: &Resource, action: &str, key: &str, uid: &str) -> Result<(), Failure> {
    let ObjectKey { namespace, name } = ObjectKey::parse(key);
    let object = match request.account.api.get(&resource.object(namespace, name)).await {
        // It is gone already.
        Err(error) if action == "delete" && error.code() == 404 => return Ok(()),
        found => found?,
    };
    let subject = Subject { request, resource, namespace, name, object, allowed: Vec::new() };
    actions::run(&subject, action, uid).await.map(drop)
}

fn outcome(resource: &Resource, all: usize, failed: &[(String, String)]) -> Html {
    let names: Vec<&str> = failed.iter().map(|(key, _)| key.as_str()).collect();
    let rows = html! { @for (key, why) in failed { tr { td { a href=(object_url(resource, key)) { (key) } } td.why { (why) } } } };
    html! {
        h1 { (number(all - failed.len())) " of " (number(all)) " done" }
        p.notice.err role="alert" { "✕ Not done: " (named(&names)) }
        (landmark_grid("What failed", &[("Name", ""), ("Why", "")], &rows))
        p { a.button href=(resource.list_url()) { "Back to the list" } }
    }
}

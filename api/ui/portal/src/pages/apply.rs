//! Creates and updates objects from YAML with server-side apply. A dry run and a review come first.

use std::time::Duration;

use http::Method;
use kelson_objects::Object;
use kelson_objects::apiextensions::CustomResourceDefinition;
use kelson_wire::kube::FailureCause;
use kelson_wire::url::format_url;
use maud::{Html, html};
use serde_json::Value;

use super::object::rollout::comparison;
use super::parts::grid;
use super::{editor, templates};
use crate::any_object::AnyObject;
use crate::api::{JSON, Refusal};
use crate::format::{count, counted};
use crate::manifest::{self, Manifest, Problem, editable, without_secrets};
use crate::query::Query;
use crate::reply::{Failure, Page, Reply};
use crate::request::Request;
use crate::resource::Resource;

const APPLY_PATCH: &str = "application/apply-patch+yaml";
/// Looks at the discovery documents for a kind that the same text has just defined, and the pause between two.
const DISCOVERY_TRIES: usize = 150;
const DISCOVERY_PAUSE: Duration = Duration::from_millis(200);

/// A request, and what its form has besides the text.
struct Form<'a> {
    request: &'a Request,
    /// For objects that name none.
    namespace: &'a str,
    is_forced: bool,
    is_dry_run: bool,
}

/// What happens to one object.
#[derive(Default)]
struct Change {
    kind: String,
    namespace: String,
    name: String,
    url: String,
    before: Option<AnyObject>,
    /// `None` if the dry run needs an earlier object of the text.
    after: Option<AnyObject>,
}

impl Change {
    fn is_update(&self) -> bool {
        self.before.as_ref().is_some_and(|before| Some(editable(before)) != self.after.as_ref().map(editable))
    }
}

/// Answers `/apply?template=apps/v1/deployments&ns=shop`, and its form.
pub async fn page(request: &Request) -> Result<Reply, Failure> {
    if request.method != Method::POST {
        let resource = request.resources.by_id(request.query.get("template"));
        let namespace = request.searched().into_iter().next().unwrap_or_else(|| "default".into());
        let form = Form { request, namespace: &namespace, is_forced: false, is_dry_run: true };
        let text = resource.map(templates::of).unwrap_or_default();
        return Ok(frame(html! { (examples(request)) (edit(&form, &text, &[])) }));
    }

    let sent = &request.form;
    let yaml = editor::sent(request, "text");
    let namespace = Some(sent.get("namespace").trim()).filter(|name| !name.is_empty()).unwrap_or("default");
    let is_dry_run = sent.get("reviewed") != "1";
    let form = Form { request, namespace, is_forced: sent.get("force") == "1", is_dry_run };
    let manifests = match manifest::parse_all(&yaml) {
        Ok(manifests) => manifests,
        Err(problem) => return Ok(frame(edit(&form, &yaml, &[problem]))),
    };

    let mut changes = Vec::new();
    let mut problems = Vec::new();
    for (at, manifest) in manifests.iter().enumerate() {
        match change(&form, manifest, &manifests[..at]).await {
            Ok(change) => changes.push(change),
            Err(found) => problems.extend(found),
        }
        // Later objects may need the one that failed.
        if !form.is_dry_run && !problems.is_empty() {
            break;
        }
    }

    let again = edit(&form, &yaml, &problems);
    Ok(match (form.is_dry_run, &changes[..]) {
        (true, _) if problems.is_empty() => {
            frame(html! { (review(&form, &yaml, &changes)) details { summary { "Edit further" } (again) } })
        }
        (true, _) | (false, []) => frame(again),
        (false, [only]) if problems.is_empty() => Reply::Redirect(only.url.clone()),
        (false, _) => frame(html! {
            h2 { (changes.len()) " of " (counted(manifests.len(), "object was", "objects were")) " applied" }
            (table(&changes, false))
            @if !problems.is_empty() { (again) }
        }),
    })
}

/// Applies one object, or tries it out. `earlier` are the objects above it in the text.
async fn change(form: &Form<'_>, manifest: &Manifest, earlier: &[Manifest]) -> Result<Change, Vec<Problem>> {
    let Form { request, is_dry_run, .. } = *form;
    let api = &request.account.api;
    let mut object = manifest.object.clone();
    let kind = manifest.object.kind();
    let name = manifest.object.metadata().name();
    let namespace =
        Some(manifest.object.metadata().namespace()).filter(|name| !name.is_empty()).unwrap_or(form.namespace);
    let mut change = Change { kind: kind.into(), namespace: namespace.into(), name: name.into(), ..Change::default() };

    let is_defined_here =
        earlier.iter().any(|one| one.object.cast::<CustomResourceDefinition>().spec().names().kind() == kind);
    let tries = if is_defined_here && !is_dry_run { DISCOVERY_TRIES } else { 1 };
    let preferred = match find(request, &manifest.object, tries).await {
        Ok(Some(resource)) => resource,
        Ok(None) if is_defined_here && is_dry_run => return Ok(change),
        Ok(None) => {
            let version = manifest.object.api_version();
            return Err(vec![manifest.problem("kind", &format!("The cluster has no kind {kind} in {version}."))]);
        }
        Err(refusal) => return Err(vec![Problem::new(None, &refusal.message)]),
    };

    let version = manifest.object.api_version().rsplit('/').next().unwrap_or_default().to_owned();
    let resource = Resource { version, ..preferred.clone() };
    if resource.namespaced {
        object.metadata_mut().set_namespace(namespace);
    } else {
        change.namespace.clear();
    }
    if !name.is_empty() {
        change.before = match api.get(&resource.object(namespace, name)).await {
            Ok(before) => Some(before),
            // The write has the better message.
            Err(error) if matches!(error.code(), 400..500) => None,
            Err(error) => return Err(vec![Problem::new(None, &error.to_string())]),
        };
    }

    let is_missing = |refusal: &Refusal, needed: &Manifest| {
        refusal.failure_cause() == Some(FailureCause::NotFound(needed.object.metadata().name()))
    };
    match write(form, &resource, &change, object.json()).await.map(AnyObject::from) {
        Ok(after) => {
            change.name = after.metadata().name().into();
            change.url = preferred.object_url(namespace, &change.name);
            change.after = Some(after);
        }
        Err(refusal) if is_dry_run && earlier.iter().any(|needed| is_missing(&refusal, needed)) => {}
        Err(refusal) if refusal.failure_cause() == Some(FailureCause::ResourceNotServed) => {
            let message =
                format!("The cluster does not serve {kind} in this version. It prefers {}.", preferred.version);
            return Err(vec![manifest.problem("apiVersion", &message)]);
        }
        Err(refusal) => return Err(manifest::explain(api, &refusal, manifest).await),
    }
    Ok(change)
}

/// The resource of an object. If it is not known, the API server is asked up to `tries` times.
async fn find(request: &Request, object: &AnyObject, tries: usize) -> Result<Option<Resource>, Refusal> {
    let version = object.api_version();
    let kind = object.kind();
    let mut found = request.account.resources().await?.of_kind(version, kind).cloned();
    for attempt in 0..tries {
        if found.is_some() {
            break;
        }
        if attempt > 0 {
            tokio::time::sleep(DISCOVERY_PAUSE).await;
        }
        found = request.account.discover().await?.of_kind(version, kind).cloned();
    }
    Ok(found)
}

async fn write(form: &Form<'_>, resource: &Resource, change: &Change, object: &Value) -> Result<Value, Refusal> {
    let api = &form.request.account.api;
    let mode = if form.is_dry_run { "&dryRun=All" } else { "" };
    let query = format!("fieldManager=kelson-portal&fieldValidation=Strict{mode}");
    // The dry run of a new object is a create, which reports all unknown fields at once.
    if change.before.is_some() || !(form.is_dry_run || change.name.is_empty()) {
        let path = format_url!(resource.object(&change.namespace, &change.name), "?force={}&", form.is_forced)
            + query.as_str();
        match api.write(Method::PATCH, &path, APPLY_PATCH, object).await {
            // The user may have the right to create, but not to patch.
            Err(refusal) if refusal.code == 403 && change.before.is_none() => {}
            result => return result,
        }
    }
    api.write(Method::POST, &format!("{}?{query}", resource.collection(&change.namespace)), JSON, object).await
}

fn frame(body: Html) -> Reply {
    let body = html! {
        h1 { "Apply YAML" }
        p.sub { "Creates objects, or updates those that exist. You review the result before anything changes." }
        (body)
    };
    Reply::Page(Page { title: "Apply YAML".into(), body, live: Vec::new() })
}

fn examples(request: &Request) -> Html {
    let resources = templates::TEMPLATES.iter().filter_map(|(id, _)| request.resources.by_id(id));
    let url = |id: &str| {
        Query::default().with("ns", request.query.get("ns")).with("template", id).to_url(&request.at("/apply"))
    };
    html! { ul.chips aria-label="Examples" { @for resource in resources {
        li { a.button href=(url(&resource.id())) aria-current=[(request.query.get("template") == resource.id()).then_some("true")] { (resource.kind) } }
    } } }
}

fn edit(form: &Form, yaml: &str, problems: &[Problem]) -> Html {
    let has_conflict = problems.iter().any(|problem| problem.is_conflict);
    html! {
        form.editor action=(form.request.at("/apply")) method="post" {
            (editor::field(form.request, yaml, problems))
            div.tools {
                button.primary type="submit" { "Review" }
                label { "Default namespace " input name="namespace" value=(form.namespace) autocomplete="off" spellcheck="false"; }
                @if has_conflict || form.is_forced {
                    label { input type="checkbox" name="force" value="1" checked[form.is_forced]; " Take over fields that others manage" }
                }
                span.grow {}
                (editor::keys())
            }
        }
    }
}

fn review(form: &Form, yaml: &str, changes: &[Change]) -> Html {
    html! {
        section.review aria-labelledby="review" {
            h2 #review { "Apply " (count(changes.len(), "object")) "?" }
            (table(changes, true))
            @for change in changes { @if let Some(after) = &change.after {
                @if let Some(before) = &change.before {
                    @if change.is_update() {
                        h3 { "Changes of " (change.kind) " " (change.name) }
                        (comparison(&editable(&without_secrets(before, None)), &editable(&without_secrets(after, Some(before)))))
                    }
                } @else {
                    details.more { summary { (change.kind) " " (change.name) " with the server's defaults" }
                        pre tabindex="0" { (manifest::print(&editable(&without_secrets(after, None)))) } }
                }
            } }
            form.buttons action=(form.request.at("/apply")) method="post" {
                input type="hidden" name="reviewed" value="1";
                input type="hidden" name="namespace" value=(form.namespace);
                @if form.is_forced { input type="hidden" name="force" value="1"; }
                input type="hidden" name="text" value=(yaml);
                button.primary type="submit" { "Apply" }
                a.button href=(form.request.at("/")) { "Cancel" }
            }
        }
    }
}

fn table(changes: &[Change], is_planned: bool) -> Html {
    let rows = html! { @for change in changes { tr {
        td { @if is_planned { (change.name) } @else { a href=(change.url) { (change.name) } } }
        td { (change.kind) }
        td { @if change.namespace.is_empty() { "–" } @else { (change.namespace) } }
        td.why {
            @if change.after.is_none() { "Not checked yet: it needs an object above it" }
            @else if change.before.is_none() { @if is_planned { "Will be created" } @else { "Created" } }
            @else if !change.is_update() { "Unchanged" }
            @else if is_planned { "Will be updated" } @else { "Updated" }
        }
    } } };
    grid("Objects", &[("Name", ""), ("Kind", ""), ("Namespace", ""), ("Result", "")], &rows)
}

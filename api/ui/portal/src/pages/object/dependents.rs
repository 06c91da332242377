//! The objects that others own or contain, and that are deleted with them.

use std::collections::{BTreeMap, HashMap, HashSet};

use futures_util::stream::{self, StreamExt};
use kelson_objects::apiextensions::CustomResourceDefinition;
use kelson_wire::kube::ApiError;
use maud::{Html, html};

use super::describe::used_by;
use crate::any_object::AnyObject;
use crate::api::TABLE;
use crate::format::{counted, named, number, title};
use crate::reply::Failure;
use crate::request::Request;
use crate::resource::Resource;
use crate::table::{Row, TableError, TableResponse};

/// Objects of one resource that are searched.
const MAX_SEARCHED: usize = 5000;
/// Names that are listed of each kind.
const MAX_NAMED: usize = 10;
/// Lists that are read at the same time.
const PARALLEL: usize = 16;

/// What goes with some objects.
#[derive(Default)]
pub struct Dependents {
    kinds: Vec<(Resource, Vec<Row>)>,
    /// Kinds that the user may not list.
    refused: Vec<String>,
    /// Sentences on what else was not searched.
    gaps: Vec<String>,
}

/// Whether the deletion of `object` removes a row whatever its owners are.
fn contains(of: &Resource, object: &AnyObject, resource: &Resource, row: &Row) -> bool {
    if of.is("apiextensions.k8s.io", "customresourcedefinitions") {
        let spec = object.cast::<CustomResourceDefinition>().spec();
        return resource.is(spec.group(), spec.names().plural());
    }
    of.is("", "namespaces") && *row.namespace == *object.metadata().name()
}

/// Searches all resources. An object with several owners goes only with the last one, unless `of_any_owner`.
pub async fn find(
    request: &Request,
    of: &Resource,
    objects: &[AnyObject],
    of_any_owner: bool,
) -> Result<Dependents, Failure> {
    let are_namespaces = of.is("", "namespaces");
    let metadata = objects.iter().map(AnyObject::metadata);
    let namespaces: HashSet<&str> =
        metadata.map(|meta| if are_namespaces { meta.name() } else { meta.namespace() }).collect();
    let namespace = if namespaces.len() == 1 { namespaces.into_iter().next().unwrap_or_default() } else { "" };

    // A definition may be newer than the known resources.
    let resources = request.account.discover().await?;
    let is_searched = |resource: &&Resource| {
        (resource.namespaced || !of.namespaced) && resource.allows("delete") && resource.plural != "events"
    };
    let searched: Vec<&Resource> = resources.0.iter().filter(is_searched).collect();
    let lists: Vec<_> = searched.iter().map(|resource| rows(request, resource, namespace)).collect();
    let lists: Vec<_> = stream::iter(lists).buffered(PARALLEL).collect().await;

    let mut found = Dependents::default();
    let mut all = Vec::new();
    for (resource, list) in searched.into_iter().zip(lists) {
        match list {
            Ok(list) => {
                if !list.metadata.continue_token.is_empty() {
                    let gap = format!("Only the first {} {} were searched.", number(MAX_SEARCHED), title(resource));
                    found.gaps.push(gap);
                }
                all.extend(list.into_rows(&[], request.now).into_iter().map(|row| (resource, row)));
            }
            Err(error) if error.code() == 403 => found.refused.push(title(resource)),
            Err(error) => found.gaps.push(TableError::from(&error).gap(&title(resource))),
        }
    }

    let is_contained =
        |(resource, row): &(&Resource, Row)| objects.iter().any(|object| contains(of, object, resource, row));
    let roots: HashSet<&str> = objects.iter().map(|object| object.metadata().uid()).collect();
    let contained = all.iter().filter(|entry| is_contained(entry)).map(|(_, row)| &*row.uid);
    let rows: Vec<&Row> = all.iter().map(|(_, row)| row).collect();
    let gone = collect_garbage(roots.iter().copied().chain(contained).collect(), &rows, of_any_owner);

    let mut kinds: BTreeMap<String, (Resource, Vec<Row>)> = BTreeMap::new();
    for (resource, row) in all.iter().filter(|(_, row)| gone.contains(&*row.uid) && !roots.contains(&*row.uid)) {
        kinds.entry(resource.id()).or_insert_with(|| ((*resource).clone(), Vec::new())).1.push(row.clone());
    }
    found.kinds = kinds.into_values().collect();
    Ok(found)
}

/// Adds to the uids `gone` those of the rows that lose their owners.
fn collect_garbage<'a>(mut gone: HashSet<&'a str>, rows: &[&'a Row], of_any_owner: bool) -> HashSet<&'a str> {
    let owners = |row: &'a Row| {
        row.owner.iter().map(|owner| owner.uid.as_str()).chain(row.other_owners.iter().map(String::as_str))
    };
    let mut children: HashMap<&str, Vec<&'a Row>> = HashMap::new();
    for row in rows {
        owners(row).for_each(|uid| children.entry(uid).or_default().push(row));
    }
    let mut open: Vec<&str> = gone.iter().copied().collect();
    while let Some(uid) = open.pop() {
        for row in children.remove(uid).unwrap_or_default() {
            if (of_any_owner || owners(row).all(|owner| gone.contains(owner))) && gone.insert(&row.uid) {
                open.push(&row.uid);
            }
        }
    }
    gone
}

async fn rows(request: &Request, resource: &Resource, namespace: &str) -> Result<TableResponse, ApiError> {
    request.account.api.get_as(&format!("{}?limit={MAX_SEARCHED}", resource.collection(namespace)), TABLE).await
}

impl Dependents {
    /// The objects after the sentence `intro`; or `none`, if everything was searched and there are none.
    pub fn html(&self, intro: &str, none: &str) -> Html {
        let refused: Vec<&str> = self.refused.iter().map(String::as_str).collect();
        html! {
            @if !self.kinds.is_empty() {
                p { (intro) }
                dl.fields.dependents { @for (resource, rows) in &self.kinds {
                    dt { (counted(rows.len(), &resource.kind, &title(resource))) }
                    dd {
                        @for (at, row) in rows.iter().take(MAX_NAMED).enumerate() { @if at > 0 { ", " } a href=(resource.object_url(&row.namespace, &row.name)) { (row.name) } }
                        @if rows.len() > MAX_NAMED { " and " (number(rows.len() - MAX_NAMED)) " more" }
                    }
                } }
            } @else if refused.is_empty() && self.gaps.is_empty() { p { (none) } }
            @else { p { "No dependents were found in what could be searched." } }
            @if !refused.is_empty() { p.notice.gap { "Not searched, because you do not have permission to list them: " (named(&refused)) "." } }
            @for gap in &self.gaps { p.notice.gap { (gap) } }
        }
    }
}

/// What the deletion of some objects does to others.
pub async fn preview(request: &Request, resource: &Resource, objects: &[AnyObject]) -> Result<Html, Failure> {
    let dependents = find(request, resource, objects, false).await?;
    let users = used_by::html(request, resource, objects).await;
    Ok(html! {
        (dependents.html("These objects are deleted too:", "No other object is deleted with it."))
        @if resource.is("", "persistentvolumeclaims") { p.notice.wrn { "! A bound volume whose reclaim policy is Delete is also deleted, with its data." } }
        @if resource.is("", "nodes") { p.notice.wrn { "! The pods of a deleted node are removed without regard to disruption budgets. Drain it first." } }
        @if let Some(users) = users { (users) }
        p { "This cannot be undone." }
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kelson_wire::kube::OwnerReference;

    use super::*;

    #[test]
    fn an_object_goes_with_the_last_of_its_owners() {
        let row = |uid: &str, owner: &str, others: &[&str]| Row {
            uid: uid.into(),
            owner: Some(Arc::new(OwnerReference { uid: owner.into(), ..OwnerReference::default() })),
            other_owners: others.iter().map(|uid| uid.to_string()).collect(),
            ..Row::default()
        };
        let rows = [
            row("both", "child", &["root"]),
            row("child", "root", &[]),
            row("shared", "other", &["root"]),
            row("root", "both", &[]),
        ];
        let rows: Vec<&Row> = rows.iter().collect();
        assert_eq!(collect_garbage(["root"].into(), &rows, false), ["root", "child", "both"].into());
        assert!(collect_garbage(["root"].into(), &rows, true).contains("shared"));
    }
}

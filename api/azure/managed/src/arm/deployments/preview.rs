//! Predicts what the requests of a deployment would do, with the rules that the requests themselves go through.

use std::collections::{BTreeSet, HashMap};

use kelson_objects::Object;
use serde_json::{Value, json};

use crate::arm::generic::merge;
use crate::catalogue::normalize_region;
use crate::cluster::Cluster;
use crate::error::{ArmError, ArmResult};
use crate::login::Caller;
use crate::region::{Region, now};
use crate::resource::ResourceId;
use crate::resource::documents::{CLUSTERS, POOLS, Properties, Resource, WhatIfChange};
use crate::secrets;
use crate::template::{Body, Instance, field};

const GROUPS: &str = "Microsoft.Resources/subscriptions/resourceGroups";
/// Fields that change with each request.
const VOLATILE: [&str; 3] = ["eTag", "provisioningState", "apiVersion"];

/// The predictions so far.
pub struct Preview<'a> {
    region: &'a Region,
    caller: &'a Caller,
    changes: Vec<Value>,
    /// Ids of what could not be evaluated.
    skipped: Vec<String>,
    /// Documents by id in lower case. `None` for one with fields that only its deployment gives.
    documents: HashMap<String, Option<Value>>,
    /// The same for the records of clusters, against which their pools are checked.
    clusters: HashMap<String, Option<Cluster>>,
}

impl<'a> Preview<'a> {
    pub fn new(region: &'a Region, caller: &'a Caller) -> Preview<'a> {
        let (changes, skipped, documents, clusters) = Default::default();
        Preview { region, caller, changes, skipped, documents, clusters }
    }

    /// The document of a resource after the deployment, if the template has that resource.
    pub fn predicted(&self, id: &str) -> Option<Option<Value>> {
        self.documents.get(id).cloned()
    }

    /// A resource group that the template has.
    pub fn group(&self, id: &str) -> Option<Value> {
        self.predicted(&id.to_lowercase()).flatten()
    }

    /// Notes a resource or a nested deployment whose expressions need the results of others.
    pub fn skip(&mut self, id: &str) {
        self.documents.insert(id.to_lowercase(), None);
        self.clusters.insert(id.to_lowercase(), None);
        self.skipped.push(id.into());
    }

    /// Notes a resource of the group that the template lacks, unless a skipped part may have it.
    pub fn leave_out(&mut self, resource: &Resource, is_deleted: bool) {
        let kind = if is_deleted && self.skipped.is_empty() { "Delete" } else { "Ignore" };
        let after = (kind == "Ignore").then_some(resource);
        self.changes.push(json!({"resourceId": resource.id(), "changeType": kind, "before": resource, "after": after}));
    }

    /// Notes the request for a resource.
    ///
    /// # Errors
    /// `InvalidTemplateDeployment` if the request would be refused, or its own error if the caller lacks a right.
    pub fn put(&mut self, instance: &Instance, before: Option<&Value>, body: &Body) -> ArmResult<()> {
        let id = ResourceId::parse(&instance.id).unwrap_or_default();
        let key = id.text.to_lowercase();
        if is_in_group(&id, CLUSTERS) {
            self.clusters.insert(key.clone(), None);
        }
        let mut request = body.value.clone();
        crate::resource::respell(&id, &mut request);
        let predicted = if body.is_open { Ok(None) } else { self.predict(&id, before, &request) };
        let predicted = predicted.map_err(|error| {
            if error.status == 403 {
                return error;
            }
            let message =
                format!("The template deployment is not valid. The resource '{}' is refused: {error}", id.text);
            ArmError { target: error.target, ..ArmError::bad("InvalidTemplateDeployment", message) }
        })?;

        // The service chooses some fields of a new resource at random.
        let known = predicted.clone().filter(|_| before.is_some() || id.is(GROUPS));
        self.documents.insert(key, known.clone());
        let mut after = known.unwrap_or_else(|| {
            let mut after =
                before.cloned().unwrap_or_else(|| json!({"id": id.text, "name": id.name(), "type": id.kind()}));
            merge(&mut after, &request);
            after
        });
        secrets::remove_from_resource(&mut after);
        *Resource::of_mut(&mut after).api_version_mut() = instance.api_version().clone();

        let mut delta = Vec::new();
        before.into_iter().for_each(|before| compare("", before, &after, &mut delta));
        let kind = match before {
            None => "Create",
            Some(_) if delta.is_empty() => "NoChange",
            Some(_) => "Modify",
        };
        let delta = Some(delta).filter(|delta| !delta.is_empty());
        self.changes
            .push(json!({"resourceId": id.text, "changeType": kind, "before": before, "after": after, "delta": delta}));
        Ok(())
    }

    /// `None` for a pool whose cluster cannot be predicted.
    fn predict(&mut self, id: &ResourceId, before: Option<&Value>, body: &Value) -> ArmResult<Option<Value>> {
        let Preview { region, caller, .. } = *self;
        let group = id.group.clone().unwrap_or_default();
        let key = format!("{group}/{}", id.names[0]).to_lowercase();
        // A caller that may not read a resource does not see it here either.
        let stored = region.clusters.get(&key).filter(|_| before.is_some() || is_in_group(id, POOLS));
        if id.is(GROUPS) {
            let mut after = before.cloned().unwrap_or_else(|| json!({"id": id.text, "name": group, "tags": {}}));
            let location = normalize_region(field(body, "location").as_str().unwrap_or_default());
            Resource::of_mut(&mut after).set_location(location);
            if let tags @ Value::Object(_) = field(body, "tags") {
                *Resource::of_mut(&mut after).tags_mut() = tags.clone();
            }
            return Ok(Some(after));
        }
        if is_in_group(id, CLUSTERS) {
            let location = match self.group(&id.scope) {
                Some(predicted) => Resource::of(&predicted).location().map(String::from),
                None => region.groups.get(&group.to_lowercase()).map(|found| found.location.clone()),
            };
            let request = region.cluster_request(&group, id.name(), location.as_deref().unwrap_or_default(), body);
            let mut cluster = Cluster::merged(stored.as_deref(), &request)?;
            region.authorize_cluster(caller, &cluster, region.clusters.get(&key).as_deref(), body)?;
            region.check_quota(&key, &cluster)?;
            crate::validation::check_settings(&cluster, stored.as_deref())?;
            region.place_pools(&mut cluster, stored.as_deref())?;
            // The template may create the identities that this misses.
            let _ = region.link(&mut cluster, stored.as_deref());
            let document = cluster.document();
            self.clusters.insert(id.text.to_lowercase(), Some(cluster));
            return Ok(Some(document));
        }
        if is_in_group(id, POOLS) {
            let cluster = self.clusters.get(&id.parent().to_lowercase()).cloned();
            let Some(mut cluster) = cluster.unwrap_or_else(|| stored.as_deref().cloned()) else { return Ok(None) };
            let properties = Value::of_resource(body).as_object().cloned().unwrap_or_default();
            let earlier = cluster.clone();
            cluster.put_pool(id.name(), &properties, region.catalogue, now())?;
            region.authorize_cluster(caller, &cluster, Some(&earlier), &Value::Null)?;
            return Ok(cluster.pool(id.name()).map(|record| cluster.pool_document(record)));
        }
        region.authorize_resource(caller, id, body, region.resource(&id.text).as_ref())?;
        region.completed(id, body.clone(), before).map(Some)
    }
}

/// Whether an id has this type and is directly in a group. Below another resource it names no cluster.
fn is_in_group(id: &ResourceId, kind: &str) -> bool {
    id.is(kind) && id.group.is_some() && id.scope.matches('/').count() == 4
}

/// Adds the differences between two values. Null and absent are the same.
fn compare(path: &str, before: &Value, after: &Value, delta: &mut Vec<Value>) {
    let below = |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
    let kind = match (before, after) {
        (Value::Object(old), Value::Object(new)) => {
            let keys: BTreeSet<&String> =
                old.keys().chain(new.keys()).filter(|key| !VOLATILE.contains(&key.as_str())).collect();
            return keys.into_iter().for_each(|key| compare(&below(key), &before[key], &after[key], delta));
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            let pairs = old.iter().zip(new).enumerate();
            return pairs.for_each(|(at, (old, new))| compare(&format!("{path}[{at}]"), old, new, delta));
        }
        _ if before == after => return,
        (Value::Null, _) => "Create",
        (_, Value::Null) => "Delete",
        _ => "Modify",
    };
    delta.push(json!({"path": path, "propertyChangeType": kind, "before": before, "after": after}));
}

/// A mistake in the template is a result of `whatIf`, and no failure of that request.
pub fn what_if_document(preview: Preview<'_>, properties: &Value, result: ArmResult<()>) -> Value {
    if let Err(error) = result {
        return json!({"status": "Failed", "error": error.detail()});
    }
    let mut changes = preview.changes;
    if field(field(properties, "whatIfSettings"), "resultFormat") == "ResourceIdOnly" {
        for change in &mut changes {
            let full = WhatIfChange::of(change);
            let kind = if matches!(full.change_type(), "Modify" | "NoChange") { "Deploy" } else { full.change_type() };
            *change = json!({"resourceId": full.resource_id(), "changeType": kind});
        }
    }
    let message = "It was skipped, because its expressions need the results of the deployment.";
    let diagnostics = preview.skipped.iter().map(
        |id| json!({"level": "Warning", "code": "NestedDeploymentShortCircuited", "message": message, "target": id}),
    );
    json!({"status": "Succeeded", "properties": {"changes": changes, "diagnostics": diagnostics.collect::<Value>()}})
}

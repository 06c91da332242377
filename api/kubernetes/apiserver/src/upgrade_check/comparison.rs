//! Runs the stored objects and the recorded requests through the cluster's version and the next one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{HeaderMap, header};
use kelson_kinds::features::{FeatureGates, Gate, GateError};
use kelson_kinds::validate::parse_strict_yaml;
use kelson_kinds::validate::read::list;
use kelson_tree::{Value, json};
use kelson_wire::kube::{GroupVersion, timestamp};

use super::outcome::WriteOutcome;
use super::recent_requests::{RecentRequests, RequestContent};
use super::report::{Finding, FindingEffect, ObjectFinding, RequestFinding, UpgradeReport};
use crate::admission::{self, AdmissionState};
use crate::cluster::{ClusterState, system_fields};
use crate::object::{metadata_mut, metadata_text};
use crate::patch::PatchKind;
use crate::registry::{Resource, Served, builtin, strategy};
use crate::request::negotiation;
use crate::status::ApiResult;

/// A page ends after this many objects, or after this time.
const PAGE_OBJECTS: usize = if cfg!(test) { 50 } else { 2_000 };
const PAGE_TIME: Duration = Duration::from_secs(2);

/// The two versions of one cluster.
pub(crate) struct VersionComparison<'a> {
    cluster: &'a ClusterState,
    admission: &'a AdmissionState,
    now: FeatureGates,
    next: FeatureGates,
    /// Why the next version refuses the gates that the cluster has changed. It is then compared with its defaults.
    gate_error: Option<GateError>,
}

impl<'a> VersionComparison<'a> {
    pub fn new(cluster: &'a ClusterState, admission: &'a AdmissionState) -> VersionComparison<'a> {
        let now = cluster.config.features;
        let minor = now.emulated_minor() + 1;
        let changed = now.changed_gates().map(|gate| (gate.name().into(), now.is_on(gate))).collect();
        let carried = FeatureGates::new(minor, &changed);
        let next = carried.clone().or_else(|_| FeatureGates::new(minor, &[].into())).unwrap_or(now);
        VersionComparison { cluster, admission, now, next, gate_error: carried.err() }
    }

    /// Checks one page of the objects of built-in kinds except Events, from the key `start` on.
    ///
    /// # Errors
    /// If a cache cannot catch up with the store.
    pub async fn of_objects(&self, start: &str) -> ApiResult<UpgradeReport> {
        let mut report = UpgradeReport::default();
        if let Some(error) = self.gate_error.as_ref().filter(|_| start.is_empty()) {
            let finding = Finding::new(FindingEffect::Refused, "", error.to_string());
            let resource = "featureGates".into();
            report.objects.push(ObjectFinding { resource, namespace: String::new(), name: String::new(), finding });
        }

        let began = Instant::now();
        for served in self.stored_resources() {
            let prefix = served.resource.prefix("");
            let from = start.max(&prefix);
            if !from.starts_with(&prefix) {
                continue;
            }

            let cache = &served.storage.cache;
            cache.wait_current(&*self.cluster.store).await?;
            let removal = self.removal(&served.resource);
            for entry in cache.snapshot(prefix.as_bytes(), from.as_bytes(), PAGE_OBJECTS + 1).entries {
                let is_late = report.checked_objects > 0 && began.elapsed() > PAGE_TIME;
                if is_late || report.checked_objects == PAGE_OBJECTS as u64 {
                    report.next_page = String::from_utf8_lossy(&entry.key).into();
                    return Ok(report);
                }

                report.checked_objects += 1;
                let found = entry.parse().map(|object| self.compare(&served, &object, None)).unwrap_or_default();
                report.objects.extend(removal.iter().cloned().chain(found).map(|finding| ObjectFinding {
                    resource: served.resource.qualified(),
                    namespace: entry.namespace().into(),
                    name: entry.name().into(),
                    finding,
                }));
            }
        }
        Ok(report)
    }

    /// Checks each recorded request as if it were sent again now.
    pub async fn of_requests(&self, recent: &RecentRequests) -> UpgradeReport {
        let record = recent.snapshot();
        let catalog = self.cluster.catalog.load_full();
        let mut report = UpgradeReport { unchecked_requests: record.dropped, ..UpgradeReport::default() };
        for (source, own) in record.sources {
            let GroupVersion { group, version } = GroupVersion::parse(source.api_version);
            let Some(served) = catalog.find(group, version, &source.plural) else { continue };
            for sample in own.samples {
                let found = if recent.is_removed(&served.resource) {
                    let advice = self.next_version(&served.resource).map(|other| format!(": use {other}"));
                    let detail = format!("{} is no longer served{}", source.api_version, advice.unwrap_or_default());
                    vec![Finding::new(FindingEffect::Removed, "", detail)]
                } else if let Some((object, old)) = written_object(served, &sample.content) {
                    self.compare(served, &object, old.as_ref())
                } else {
                    report.unchecked_requests += sample.count;
                    continue;
                };

                report.checked_requests += sample.count;
                report.requests.extend(found.into_iter().map(|finding| RequestFinding {
                    user: source.user.clone(),
                    user_agent: source.user_agent.clone(),
                    verb: source.verb.into(),
                    api_version: source.api_version.into(),
                    resource: served.resource.qualified(),
                    finding,
                    count: sample.count,
                    last_seen: timestamp::format(sample.last_seen),
                }));
            }
            tokio::task::yield_now().await;
        }
        report.combine_requests();
        report
    }

    /// In the order of their keys.
    fn stored_resources(&self) -> Vec<Arc<Served>> {
        let is_checked = |one: &Resource| one.codec.is_none() && !one.unstored && !one.strategy.expires;
        let catalog = self.cluster.catalog.load();
        let stored = catalog.all().filter(|served| served.is_stored() && is_checked(&served.resource));
        let mut all: Vec<_> = stored.cloned().collect();
        kelson_common::sort::by(&mut all, |one, other| one.resource.prefix("").cmp(&other.resource.prefix("")));
        all
    }

    /// An `apiVersion` in which the next version serves a resource.
    fn next_version(&self, resource: &Resource) -> Option<String> {
        let mut all =
            builtin().iter().map(|entry| &entry.resource).filter(|one| one.is(&resource.group, &resource.plural));
        all.find(|one| self.cluster.config.runtime_config.serves(one, &self.next)).map(|one| one.api_version())
    }

    /// The finding for the objects of a resource that only the present version serves.
    fn removal(&self, resource: &Resource) -> Option<Finding> {
        let is_served =
            self.cluster.catalog.load().served().any(|one| one.resource.is(&resource.group, &resource.plural));
        let is_removed = is_served && self.next_version(resource).is_none();
        is_removed.then(|| Finding::new(FindingEffect::Removed, "", "no enabled API version serves it"))
    }

    fn compare(&self, served: &Served, object: &Value, old: Option<&Value>) -> Vec<Finding> {
        let outcome = || {
            let mut outcome = WriteOutcome::of(served, object.clone(), old);
            if old.is_none() {
                let violations =
                    admission::enforced_violations(self.admission, self.cluster, &served.resource, &outcome.object);
                outcome.refusals.extend(violations.into_iter().map(|why| ((String::new(), why.clone()), why)));
            }
            outcome
        };
        let mut found = self.now.sync_scope(outcome).differences(&self.next.sync_scope(outcome), object);

        let gate = Gate::ExcludeAdmissionWebhookVirtualResources;
        if self.next.is_on(gate) && !self.now.is_on(gate) {
            for (at, _) in list(object, "webhooks").iter().enumerate().filter(|(_, webhook)| sees_reviews(webhook)) {
                let detail = "is no longer called for reviews of tokens and access";
                found.push(Finding::new(FindingEffect::Changed, &format!("webhooks[{at}]"), detail));
            }
        }
        found
    }
}

fn sees_reviews(webhook: &Value) -> bool {
    let has = |rule: &Value, field: &str, wanted: &str| {
        list(rule, field).iter().any(|item| item == wanted || item == "*" || item == "*/*")
    };
    let mut reviews = builtin().iter().map(|entry| &entry.resource).filter(|one| one.unstored && one.allows("create"));
    reviews.any(|review| {
        let mut creations = list(webhook, "rules").iter().filter(|rule| has(rule, "operations", "CREATE"));
        creations.any(|rule| has(rule, "apiGroups", &review.group) && has(rule, "resources", &review.plural))
    })
}

/// The object that a request would write now, and the one that it would replace. `None` if a patch does not apply.
fn written_object(served: &Served, content: &RequestContent) -> Option<(Value, Option<Value>)> {
    let resource = &served.resource;
    let old = served.storage.object(&content.namespace, &content.name);
    let mut base = old.clone().unwrap_or_else(|| json!({"metadata": {"name": content.name}}));
    served.to_served(&mut base).ok()?;

    let patched =
        |how, patch| strategy::patched((&resource.group, &resource.version, &resource.kind), how, base, patch);
    let headers = HeaderMap::from_iter([(header::CONTENT_TYPE, content.media_type.parse().ok()?)]);
    let mut object = match PatchKind::of(&headers, true).ok() {
        // Both merge lists by their keys. The fields that an apply would remove stay.
        Some(PatchKind::Apply) => patched(PatchKind::Strategic, parse_strict_yaml(&content.body).ok()?.0),
        Some(how) => patched(how, serde_json::from_slice(&content.body).ok()?),
        None => negotiation::decode(&headers, &content.body),
    }
    .ok()?;

    system_fields::set_namespace(resource, &content.namespace, &mut object).ok()?;
    if metadata_text(&object, "name").is_empty() {
        let name = system_fields::generate_name(metadata_text(&object, "generateName"));
        metadata_mut(&mut object).ok()?.insert("name".into(), name.into());
    }
    Some((object, old))
}

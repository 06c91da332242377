//! What the objects of a request count against quotas. For a ResourceClaim, that depends on other objects.

use kelson_kinds::features::{self, Gate};
use kelson_wire::kube::Gvr;
use kelson_wire::kube::extended_quota::{self, ExtendedResources};
use kelson_wire::kube::quota::{self, Counted, ResourceList};
use serde_json::Value;

use super::Attributes;
use super::amounts::counted;

/// Measures objects of the resource of a request.
pub struct Meter<'a> {
    attributes: &'a Attributes<'a>,
    /// Only for ResourceClaims.
    extended: Option<ExtendedResources>,
}

impl<'a> Meter<'a> {
    pub fn new(attributes: &'a Attributes<'a>) -> Meter<'a> {
        let is_claim = attributes.is(Gvr::RESOURCE_CLAIMS.group, Gvr::RESOURCE_CLAIMS.resource);
        let extended = (is_claim && features::enabled(Gate::DRAExtendedResource)).then(|| {
            let Gvr { group, version, resource, .. } = Gvr::DEVICE_CLASSES;
            let catalog = attributes.request.cluster.catalog.load();
            let classes = catalog.find(group, version, resource).map(|served| served.storage.objects(""));
            ExtendedResources::new(&classes.iter().flatten().map(counted).collect::<Vec<_>>())
        });
        Meter { attributes, extended }
    }

    /// Whether a name in `spec.hard` limits the objects.
    pub fn is_limited_by(&self, name: &str) -> bool {
        let resource = self.attributes.resource();
        Counted::of(&resource.group, &resource.plural).is_limited_by(&resource.group, &resource.plural, name)
            || self.extended.as_ref().is_some_and(|extended| extended.contains(name))
    }

    /// What one object uses. It is the result of [`counted`].
    pub fn usage(&self, object: &Value) -> ResourceList {
        let resource = self.attributes.resource();
        let mut usage = quota::usage(&resource.group, &resource.plural, object);
        if let Some(extended) = &self.extended {
            usage.extend(extended.usage(object, &self.charged_to_pod(object).unwrap_or_default()));
        }
        usage
    }

    fn charged_to_pod(&self, claim: &Value) -> Option<ResourceList> {
        let Attributes { request, namespace, .. } = self.attributes;
        let owner = extended_quota::owning_pod(claim)?;
        let pod = request.cluster.core.pods.storage.object(namespace, owner.name())?;
        // A namespace can have thousands of claims, so only those that mention the pod are parsed.
        let mut entries = request.target.served.storage.entries(namespace);
        entries.retain(|entry| memchr::memmem::find(&entry.object_bytes(), owner.uid().as_bytes()).is_some());
        let claims: Vec<Value> = entries.iter().filter_map(|entry| Some(counted(&entry.parse()?))).collect();
        Some(extended_quota::charged_to_pod(claim, &counted(&pod), &claims))
    }
}

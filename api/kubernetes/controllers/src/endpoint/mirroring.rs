//! EndpointSlice mirroring: Endpoints that a user writes for a Service without a selector appear as EndpointSlices.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kelson_common::sort;
use kelson_objects::{List, discovery, json_view};
use kelson_wire::kube::meta::{StringMap, null_default};
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, ObjectKey, ObjectMeta};
use rustc_hash::FxHashMap;
use serde_json::{Value, json};

use super::{LEADER, SLICE_MANAGED_BY};
use crate::context::{ControllerContext, SERVICE_NAME, join};
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::events::Events;
use crate::expectation::Expectations;
use crate::view::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice, TargetRef};

/// Value of the label [`SLICE_MANAGED_BY`] on mirrored slices.
const MANAGER: &str = "endpointslicemirroring-controller.k8s.io";
/// Label of Endpoints that are not mirrored.
const SKIP: &str = "endpointslice.kubernetes.io/skip-mirror";
/// Annotations that are not copied.
const OWN_ANNOTATIONS: [&str; 2] =
    ["endpoints.kubernetes.io/last-change-trigger-time", "kubectl.kubernetes.io/last-applied-configuration"];

/// Minimum time between two runs for one Endpoints object.
const INTERVAL: Duration = Duration::from_millis(50);

/// An Endpoints object with its addresses.
#[json_view]
struct Source {
    metadata: ObjectMeta,
    subsets: Vec<Subset>,
}

#[json_view]
struct Subset {
    addresses: Vec<Address>,
    not_ready_addresses: Vec<Address>,
    ports: Vec<EndpointPort>,
}

#[json_view]
struct Address {
    ip: String,
    #[serde(deserialize_with = "null_default")]
    hostname: Box<str>,
    node_name: Option<Box<str>>,
    target_ref: Option<TargetRef>,
}

/// Slice as it should be, with the existing one that it replaces.
#[derive(Debug)]
struct Mirrored {
    existing: Option<Arc<EndpointSlice>>,
    family: &'static str,
    ports: Vec<EndpointPort>,
    endpoints: Vec<Endpoint>,
}

#[derive(Debug, Default)]
struct Plan {
    write: Vec<Mirrored>,
    delete: Vec<Arc<EndpointSlice>>,
    invalid: usize,
    /// Addresses beyond the limit.
    skipped: usize,
}

fn endpoint_of(address: &Address, ready: bool) -> Option<(&'static str, Endpoint)> {
    let ip: IpAddr = address.ip.parse().ok()?;
    let endpoint = Endpoint {
        addresses: vec![ip.to_string().into()],
        conditions: EndpointConditions { ready, serving: false, terminating: false },
        hostname: Some(address.hostname.clone()).filter(|name| !name.is_empty()),
        node_name: address.node_name.clone(),
        zone: None,
        target_ref: address.target_ref.clone(),
        hints: None,
    };
    Some((if ip.is_ipv4() { "IPv4" } else { "IPv6" }, endpoint))
}

/// Returns the labels and annotations of the slices.
fn metadata(source: &ObjectMeta) -> (StringMap, StringMap) {
    let mut labels = source.labels.clone();
    labels.insert(SERVICE_NAME.into(), source.name.to_string());
    labels.insert(SLICE_MANAGED_BY.into(), MANAGER.into());
    let mut annotations = source.annotations.clone();
    annotations.retain(|name, _| !OWN_ANNOTATIONS.contains(&name.as_str()));
    (labels, annotations)
}

/// Most copies of addresses that grouping by port may make. Above it, each subset is a group of its own.
const MAX_REPACKED_ADDRESSES: usize = 200_000;

/// The addresses of some subsets by IP and uid of their target, each with whether all its entries say that it is ready.
type Readiness<'a> = BTreeMap<(&'a str, &'a str), bool>;

fn address_key(address: &Address) -> (&str, &str) {
    (&address.ip, address.target_ref.as_ref().map_or("", |target| &target.uid))
}

/// Groups the ports that have the same addresses, whichever subsets list them. The ports of a group are sorted.
fn repack(subsets: &[Subset]) -> BTreeMap<Readiness<'_>, Vec<EndpointPort>> {
    // `None` stands for subsets without ports.
    let mut listings: BTreeMap<Option<&EndpointPort>, Vec<usize>> = BTreeMap::new();
    for (at, subset) in subsets.iter().enumerate() {
        for port in subset.ports.iter().map(Some).chain(subset.ports.is_empty().then_some(None)) {
            listings.entry(port).or_default().push(at);
        }
    }
    let mut by_subsets: BTreeMap<Vec<usize>, Vec<EndpointPort>> = BTreeMap::new();
    for (port, listing) in listings {
        by_subsets.entry(listing).or_default().extend(port.cloned());
    }
    let size = |at: &usize| subsets[*at].addresses.len() + subsets[*at].not_ready_addresses.len();
    if by_subsets.keys().flatten().map(size).sum::<usize>() > MAX_REPACKED_ADDRESSES {
        by_subsets = subsets.iter().enumerate().map(|(at, subset)| (vec![at], subset.ports.clone())).collect();
    }
    let mut groups: BTreeMap<Readiness<'_>, Vec<EndpointPort>> = BTreeMap::new();
    for (listing, ports) in by_subsets {
        let mut readiness = Readiness::new();
        for subset in listing.into_iter().map(|at| &subsets[at]) {
            for address in &subset.addresses {
                readiness.entry(address_key(address)).or_insert(true);
            }
            readiness.extend(subset.not_ready_addresses.iter().map(|address| (address_key(address), false)));
        }
        groups.entry(readiness).or_default().extend(ports);
    }
    for ports in groups.values_mut() {
        ports.sort_unstable();
        ports.dedup();
    }
    groups
}

/// Divides sorted ports into one or more parts without a repeated name, which an EndpointSlice cannot have.
fn with_distinct_names(ports: &[EndpointPort]) -> Vec<Vec<EndpointPort>> {
    let mut parts = vec![Vec::new()];
    for named in ports.chunk_by(|one, other| one.name == other.name) {
        parts.resize(parts.len().max(named.len()), Vec::new());
        parts.iter_mut().zip(named).for_each(|(part, port)| part.push(port.clone()));
    }
    parts
}

/// Compares Endpoints with their mirrored slices. There is one slice for each address family and group of ports. A
/// group has at most `limit` addresses, and ready ones come first.
fn plan(source: &Source, mut existing: Vec<Arc<EndpointSlice>>, limit: usize) -> Plan {
    let mut plan = Plan::default();
    let listed = source.subsets.iter().flat_map(|subset| subset.addresses.iter().chain(&subset.not_ready_addresses));
    // The first entry of an address describes it.
    let addresses: FxHashMap<_, _> = listed.rev().map(|address| (address_key(address), address)).collect();
    let mut wanted: BTreeMap<(&'static str, Vec<EndpointPort>), Vec<Endpoint>> = BTreeMap::new();
    for (readiness, ports) in repack(&source.subsets) {
        let mut entries: Vec<_> = readiness.into_iter().collect();
        sort::by_key(&mut entries, |(_, ready)| !ready);
        let mut valid: Vec<_> =
            entries.iter().filter_map(|(key, ready)| endpoint_of(addresses.get(key)?, *ready)).collect();
        plan.invalid += entries.len() - valid.len();
        plan.skipped += valid.len().saturating_sub(limit);
        valid.truncate(limit);
        for ports in with_distinct_names(&ports) {
            for (family, endpoint) in &valid {
                wanted.entry((family, ports.clone())).or_default().push(endpoint.clone());
            }
        }
    }
    sort::by(&mut existing, |one, other| one.metadata.name.cmp(&other.metadata.name));
    let (labels, annotations) = metadata(&source.metadata);
    for ((family, ports), endpoints) in wanted {
        let is_same = |slice: &Arc<EndpointSlice>| {
            let mut own = slice.ports.clone();
            own.sort_unstable();
            slice.address_type == family && own == ports
        };
        let kept = existing.iter().position(is_same).map(|at| existing.remove(at));
        let is_current = |slice: &Arc<EndpointSlice>| {
            let meta = &slice.metadata;
            let is_owned = meta.controller().is_some_and(|owner| *owner.uid == *source.metadata.uid);
            slice.endpoints == endpoints && meta.labels == labels && meta.annotations == annotations && is_owned
        };
        if !kept.as_ref().is_some_and(is_current) {
            plan.write.push(Mirrored { existing: kept, family, ports, endpoints });
        }
    }
    plan.delete = existing;
    plan
}

/// Returns the endpoints as JSON. Mirrored endpoints have no condition beside `ready`.
fn endpoints_value(endpoints: &[Endpoint]) -> Value {
    let mut list = List::<discovery::Endpoint>::from(json!(endpoints));
    for endpoint in list.iter_mut() {
        *endpoint.conditions_mut() = json!({"ready": endpoint.conditions().ready()}).into();
    }
    list.into()
}

/// The mirroring controller.
pub(crate) struct EndpointMirror {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
    events: Events,
    /// Created slices that the cache does not contain yet.
    expectations: Expectations,
}

impl EndpointMirror {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<EndpointMirror> {
        let this = Arc::new(EndpointMirror {
            context: context.clone(),
            queue: WorkQueue::new(INTERVAL),
            events: Events::new(&context.client, "endpoint-slice-mirroring-controller"),
            expectations: Expectations::default(),
        });
        this.on_change(&context.services, |this, delta| {
            let has_selector = |service: &Arc<crate::view::Service>| !service.spec.selector.is_empty();
            let old = delta.old.as_ref().map(has_selector);
            let new = delta.new.as_ref().map(has_selector);
            if old != new && (old == Some(false) || new == Some(false)) {
                this.queue.add(delta.latest().metadata.key().into());
            }
        });
        this.on_change(&context.endpoints, |this, delta| {
            let key = delta.latest().metadata.key();
            let service = this.context.services.get(&key);
            if service.is_some_and(|service| service.spec.selector.is_empty()) {
                this.queue.add(key.into());
            }
        });
        this.on_change(&context.slices, |this, delta| {
            let meta = &delta.latest().metadata;
            if meta.labels.get(SLICE_MANAGED_BY).is_none_or(|manager| manager != MANAGER) {
                return;
            }
            let Some(service) = meta.labels.get(SERVICE_NAME) else { return };
            let key = join(&meta.namespace, service);
            if delta.old.is_none() {
                this.expectations.created(&key, 1);
            }
            this.queue.add(key);
        });
        this
    }

    /// Returns the Endpoints object if it is mirrored.
    async fn source(&self, key: &Key) -> Result<Option<Source>, Error> {
        let without_selector = |service: Arc<crate::view::Service>| service.spec.selector.is_empty();
        let is_mirrored = self.context.services.get(key).is_some_and(without_selector)
            && self.context.endpoints.get(key).is_some_and(|endpoints| {
                let meta = &endpoints.metadata;
                meta.labels.get(SKIP).is_none_or(|skip| skip != "true") && !meta.annotations.contains_key(LEADER)
            });
        if !is_mirrored {
            return Ok(None);
        }
        let ObjectKey { namespace, name } = ObjectKey::parse(key);
        let source = self.context.api(&Gvr::ENDPOINTS).get_live::<Source>(namespace, name).await?;
        Ok(source.filter(|source| !source.metadata.is_terminating()))
    }

    async fn write(&self, key: &Key, source: &ObjectMeta, slice: &Mirrored) -> Result<(), Error> {
        let (labels, annotations) = metadata(source);
        let body = json!({
            "metadata": {"labels": labels, "annotations": annotations},
            "addressType": slice.family, "ports": slice.ports, "endpoints": endpoints_value(&slice.endpoints),
        });
        let body = control::dependent(&Gvr::ENDPOINT_SLICES, &Gvr::ENDPOINTS, source, body);
        let mut body = discovery::EndpointSlice::from(body);
        if let Some(existing) = &slice.existing {
            let meta = &existing.metadata;
            body.metadata_mut().set_name(&*meta.name);
            body.metadata_mut().set_uid(&*meta.uid);
            body.metadata_mut().set_resource_version(&*meta.resource_version);
            return self.context.api(&Gvr::ENDPOINT_SLICES).update(meta, "", &body).await;
        }
        body.metadata_mut().set_generate_name(format!("{}-", source.name));
        self.expectations.expect(key, 1, []);
        match self.context.api(&Gvr::ENDPOINT_SLICES).create(&source.namespace, &body).await {
            Ok(_) => Ok(()),
            Err(error) => {
                self.expectations.created(key, 1);
                if error.is_namespace_terminating() { Ok(()) } else { Err(error.into()) }
            }
        }
    }
}

queued!(EndpointMirror, "endpoint slice mirroring");

impl Controller for EndpointMirror {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        if !self.expectations.satisfied(key) {
            // The missing event causes the next run.
            return Ok(None);
        }
        let mut existing = self.context.slices_by_service.get(key);
        existing.retain(|slice| slice.metadata.labels.get(SLICE_MANAGED_BY).is_some_and(|one| one == MANAGER));
        let Some(source) = self.source(key).await? else {
            for slice in existing {
                self.context.api(&Gvr::ENDPOINT_SLICES).delete_if_unchanged(&slice.metadata).await?;
            }
            return Ok(None);
        };
        let limit = self.context.config.mirroring_max_endpoints_per_subset;
        let plan = plan(&source, existing, limit);
        let warn = |reason, message: String| {
            self.events.warning(&Gvr::ENDPOINTS, &source.metadata, reason, &message);
        };
        if plan.invalid > 0 {
            let message = format!("Skipped {} invalid IP addresses when mirroring to EndpointSlices", plan.invalid);
            warn("InvalidIPAddress", message);
        }
        if plan.skipped > 0 {
            let message = format!(
                "A max of {} addresses can be mirrored to EndpointSlices per Endpoints subset. {} addresses were \
                 skipped",
                limit, plan.skipped
            );
            warn("TooManyAddressesToMirror", message);
        }
        for slice in &plan.write {
            self.write(key, &source.metadata, slice).await?;
        }
        for slice in &plan.delete {
            self.context.api(&Gvr::ENDPOINT_SLICES).delete_if_unchanged(&slice.metadata).await?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(subsets: Value) -> Source {
        let metadata = json!({"name": "db", "namespace": "n", "uid": "eu", "labels": {"a": "b"}});
        serde_json::from_str(&json!({"metadata": metadata, "subsets": subsets}).to_string()).unwrap()
    }

    fn plan(source: &Source, existing: Vec<Arc<EndpointSlice>>) -> Plan {
        super::plan(source, existing, 3)
    }

    #[test]
    fn ports_with_the_same_addresses_share_a_slice() {
        let named = |port: u16| json!({"name": format!("p{port}"), "port": port});
        let subset = |ip: &str, port: u16| json!({"addresses": [{"ip": ip}], "ports": [named(port)]});
        let subsets = [subset("10.0.0.1", 80), subset("10.0.0.2", 81), subset("10.0.0.1", 82)];
        let plan = plan(&source(json!(subsets)), Vec::new());
        assert_eq!(plan.write.iter().map(|slice| slice.ports.len()).collect::<Vec<_>>(), [2, 1]);
    }

    #[test]
    fn repeated_addresses_appear_once_and_the_limit_holds_across_subsets() {
        let subset =
            |list: &str, ips: [&str; 2]| json!({list: ips.map(|ip| json!({"ip": ip})), "ports": [{"port": 80}]});
        let subsets =
            [subset("addresses", ["10.0.0.1", "10.0.0.2"]), subset("notReadyAddresses", ["10.0.0.2", "10.0.0.3"])];
        let plan = super::plan(&source(json!(subsets)), Vec::new(), 2);
        let ready: Vec<_> = plan.write[0].endpoints.iter().map(|one| one.conditions.ready).collect();
        assert_eq!((ready, plan.skipped), (vec![true, false], 1));
    }

    /// Returns the slice that a write results in.
    fn written(source: &Source, slice: &Mirrored) -> Arc<EndpointSlice> {
        let (labels, annotations) = metadata(&source.metadata);
        let owner = control::controller_ref(&Gvr::ENDPOINTS, &source.metadata);
        let text = json!({
            "metadata": {"name": "x", "labels": labels, "annotations": annotations, "ownerReferences": [owner]},
            "addressType": slice.family, "ports": slice.ports, "endpoints": endpoints_value(&slice.endpoints),
        });
        Arc::new(serde_json::from_str(&text.to_string()).unwrap())
    }

    #[test]
    fn one_slice_for_each_family_and_set_of_ports() {
        let port = |number| json!([{"name": "p", "port": number, "protocol": "TCP"}]);
        let source = source(json!([
            {"addresses": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}], "notReadyAddresses": [{"ip": "10.0.0.2"}],
             "ports": port(80)},
            {"addresses": [{"ip": "10.0.0.3"}, {"ip": "nowhere"}], "ports": port(81)},
        ]));
        let first = plan(&source, Vec::new());
        assert_eq!((first.write.len(), first.invalid, first.delete.len()), (3, 1, 0));
        let endpoints = &first.write[0].endpoints;
        assert_eq!(endpoints.iter().map(|one| one.conditions.ready).collect::<Vec<_>>(), [true, false]);
        let slices: Vec<_> = first.write.iter().map(|slice| written(&source, slice)).collect();
        let again = plan(&source, slices);
        assert!(again.write.is_empty() && again.delete.is_empty(), "{again:?}");
    }

    #[test]
    fn ports_of_one_name_get_slices_of_their_own() {
        let subset = |ports| json!({"addresses": [{"ip": "10.0.0.1"}], "ports": ports});
        let port = |name, number| json!({"name": name, "port": number, "protocol": "TCP"});
        let source = source(json!([subset([port("a", 80), port("b", 90)]), subset([port("a", 81), port("b", 90)])]));
        let first = plan(&source, Vec::new());
        let ports: Vec<_> = first.write.iter().map(|slice| json!(slice.ports)).collect();
        assert_eq!(ports, [json!([port("a", 80), port("b", 90)]), json!([port("a", 81)])]);
        let again = plan(&source, first.write.iter().map(|slice| written(&source, slice)).collect());
        assert!(again.write.is_empty() && again.delete.is_empty(), "{again:?}");
    }

    #[test]
    fn changes_update_the_slice_and_other_ports_replace_it() {
        let subset = |ip: &str, port| json!([{"addresses": [{"ip": ip}], "ports": [{"port": port}]}]);
        let before = source(subset("10.0.0.1", 80));
        let slice = written(&before, &plan(&before, Vec::new()).write[0]);
        let moved = plan(&source(subset("10.0.0.2", 80)), vec![slice.clone()]);
        assert!(moved.write[0].existing.is_some() && moved.delete.is_empty());
        let other = plan(&source(subset("10.0.0.1", 81)), vec![slice.clone()]);
        assert!(other.write[0].existing.is_none() && other.delete.len() == 1);
        assert_eq!(plan(&source(json!(null)), vec![slice]).delete.len(), 1);
    }
}

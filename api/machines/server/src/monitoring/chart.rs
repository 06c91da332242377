//! Targets for the Helm chart kube-prometheus-stack.
//!
//! The chart's Services select kubeadm's static pods, which a server does not have. Each therefore gets a companion
//! with the same labels and the servers' addresses, which the chart's ServiceMonitor selects too. The chart's objects
//! are never changed. They own the companions, so these are deleted with the release.

use std::collections::BTreeSet;
use std::sync::Arc;

use kelson_node::changes::Changes;
use kelson_objects::json_view;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::{ApiError, ApplyOptions, Client, Gvr, ListParams, ObjectMeta};
use serde_json::{Value, json};

use super::component::Component;
use super::targets::{INTERVAL, MANAGED_BY, MANAGER, service_name};
use crate::context::ServerContext;
use crate::stored_objects::KUBE_SYSTEM;

/// Label of the chart's Services, with the name of the job in Prometheus.
const JOB_LABEL: &str = "jobLabel";
/// Label of a companion, with the UID of the chart's Service.
const COMPANION_OF: &str = "kelson.dev/companion-of";
/// The chart scrapes etcd over plain HTTP, which would expose the token of Prometheus. Its ServiceMonitor ignores a
/// port with this name.
const STORE_PORT: &str = "kelson-https";
const SERVICE_MONITORS: Gvr =
    Gvr { group: "monitoring.coreos.com", resource: "servicemonitors", kind: "ServiceMonitor", ..Gvr::SERVICES };

kelson_wire::keyed!(Service, Slice);

#[json_view]
struct Service {
    metadata: ObjectMeta,
    spec: ServiceSpec,
}

#[json_view]
struct ServiceSpec {
    selector: StringMap,
    ports: Vec<Port>,
}

#[json_view]
struct Port {
    name: String,
    port: u16,
}

#[json_view]
struct Slice {
    metadata: ObjectMeta,
    endpoints: Vec<Endpoint>,
    ports: Vec<Port>,
}

#[json_view]
struct Endpoint {
    addresses: Vec<String>,
}

impl Service {
    /// The component whose static pods this Service selects.
    fn component(&self) -> Option<Component> {
        let selector = &self.spec.selector;
        let name = selector.get("component").filter(|_| selector.len() == 1 && !self.metadata.is_terminating())?;
        Component::ALL.into_iter().find(|component| component.name() == name)
    }
}

/// Keeps the companions while this server leads. Runs until it is dropped.
pub(super) async fn publish(context: Arc<ServerContext>) {
    let client = context.admin();
    let selected = |label_selector: String| ListParams {
        label_selector,
        field_selector: format!("metadata.namespace={KUBE_SYSTEM}"),
        ..ListParams::default()
    };
    let services = Informer::<Service>::selected(Gvr::SERVICES, selected(JOB_LABEL.into()));
    let slices = Informer::<Slice>::selected(Gvr::ENDPOINT_SLICES, selected(format!("{MANAGED_BY}={MANAGER}")));
    let changes = Changes::default();
    changes.follow(&services);
    changes.follow(&slices);

    let work = async {
        tokio::join!(services.wait_synced(), slices.wait_synced());
        let mut last_failure = None;
        loop {
            if context.node.is_leader() {
                let failure =
                    update(&client, &services.all(), &slices.all()).await.err().map(|error| error.to_string());
                if let Some(failure) = failure.as_ref().filter(|_| failure != last_failure) {
                    tracing::warn!("cannot publish the targets for kube-prometheus-stack: {failure}");
                }
                last_failure = failure;
            }
            changes.next(INTERVAL).await;
        }
    };
    tokio::join!(services.clone().run(client.clone()), slices.clone().run(client.clone()), work);
}

/// A failure for one Service does not hold up the others.
async fn update(client: &Client, services: &[Arc<Service>], slices: &[Arc<Slice>]) -> Result<(), ApiError> {
    let mut outcome = Ok(());
    for service in services {
        let metadata = &service.metadata;
        // The chart removes the selector when its values list the endpoints.
        let is_obsolete = metadata.labels.get(COMPANION_OF).is_some_and(|uid| {
            services.iter().any(|owner| *owner.metadata.uid == **uid && owner.component().is_none())
        });
        if let Some(component) = service.component() {
            outcome = outcome.and(write_companion(client, service, component, slices).await);
        } else if is_obsolete {
            let options = json!({"preconditions": {"uid": metadata.uid}});
            outcome = outcome.and(client.delete(&Gvr::SERVICES, KUBE_SYSTEM, &metadata.name, &options).await.map(drop));
        }
    }
    outcome
}

async fn write_companion(
    client: &Client,
    service: &Service,
    component: Component,
    slices: &[Arc<Slice>],
) -> Result<(), ApiError> {
    let Some(port) = service.spec.ports.first() else { return Ok(()) };
    let port_name = if component == Component::Store { STORE_PORT } else { port.name.as_str() };
    let uid = &*service.metadata.uid;
    let name = format!("{}-{uid:.8}", service_name(component));
    let mut labels = service.metadata.labels.clone();
    // Deployment tools would take the companion for an object of their own.
    labels.retain(|key, _| !key.contains('/'));
    labels.insert(COMPANION_OF.into(), uid.into());
    let owner = json!({"apiVersion": "v1", "kind": "Service", "name": service.metadata.name, "uid": uid});
    let metadata = json!({"name": name, "labels": labels, "ownerReferences": [owner]});

    let spec = json!({"clusterIP": "None", "ports": [{"name": port_name, "port": component.default_port()}]});
    // The operator discovers Endpoints by default, and they are mirrored to EndpointSlices.
    let mut objects =
        vec![(Gvr::SERVICES, "spec", spec), (Gvr::ENDPOINTS, "subsets", subsets(component, port_name, slices))];
    if component == Component::Store {
        objects.push((SERVICE_MONITORS, "spec", store_monitor(uid)));
    }
    for (gvr, field, content) in objects {
        let object = json!({"apiVersion": gvr.api_version(), "kind": gvr.kind, "metadata": metadata, field: content});
        let options = ApplyOptions { manager: MANAGER, force: true };
        client.apply(&gvr.path(KUBE_SYSTEM, &name, ""), options, &object).await?;
    }
    Ok(())
}

/// One subset for each server that publishes a port of the component.
fn subsets(component: Component, port_name: &str, slices: &[Arc<Slice>]) -> Value {
    let service = service_name(component);
    let own = slices.iter().filter(|slice| slice.metadata.labels.get("kubernetes.io/service-name") == Some(&service));
    let targets: BTreeSet<(&String, u16)> = own
        .filter_map(|slice| Some((slice.endpoints.first()?.addresses.first()?, slice.ports.first()?.port)))
        .collect();
    let subset = |(ip, port): (&String, u16)| json!({"addresses": [{"ip": ip}], "ports": [{"name": port_name, "port": port, "protocol": "TCP"}]});
    targets.into_iter().map(subset).collect()
}

/// The spec of a ServiceMonitor that scrapes the store over HTTPS.
fn store_monitor(owner_uid: &str) -> Value {
    const CREDENTIALS: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
    json!({
        "jobLabel": JOB_LABEL,
        "selector": {"matchLabels": {COMPANION_OF: owner_uid}},
        "endpoints": [{
            "port": STORE_PORT,
            "scheme": "https",
            "bearerTokenFile": format!("{CREDENTIALS}/token"),
            "tlsConfig": {"caFile": format!("{CREDENTIALS}/ca.crt"), "serverName": "kubernetes"},
        }],
    })
}

//! Calls to Services whose pods are simulated: they go to a local process of `kelson run`, are skipped, or fail.
//!
//! A skipped admission webhook lifts a restriction. So a call is skipped only if all of these hold:
//!
//! 1. This server reaches pods through kubelets, and verifies their certificates. `kelson server` does not, and neither
//!    does `kube-apiserver` without simulated nodes.
//! 2. The Service selects a scheduled pod of its own namespace, and each of its endpoints is a pod.
//! 3. The kubelet of each such pod confirms for this call that it simulates the pod's node.
//! 4. No local process plays one of the pods, and the settings of the simulation allow it.
//! 5. The cluster has no real node, or each pod of the Service requires a simulated one. Otherwise any user could move
//!    a webhook to a simulated node, by filling the real ones or by preempting its pod.
//!
//! No EndpointSlice, label of a node or object of another namespace causes a skip. Without an answer of a kubelet the
//! call is made as usual. A route has no address: it leads through the pod's kubelet into a connection of `kelson run`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::Request;
use kelson_objects::tree::core::{Container, Pod, Service};
use kelson_wire::kube::full;
use kelson_wire::url::{Escaped, format_url};
use serde::Deserialize;

use super::client::Outbound;
use super::kubelet::{KubeletClient, kubelet_address};
use super::server::{Address, Server};
use crate::object::{list_at, text_at};

/// Longest wait for the answers of the kubelets.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Node names in one query, which keeps it below 13 KiB.
const NODES_PER_QUERY: usize = 50;
/// The label of Kelson's real nodes, as a key in JSON.
const REAL_LABEL: &str = "\"kelson.dev/containers\"";
/// The node selector that the placement of a mixed test cluster gives to pods.
const PLACEMENT_LABEL: &str = "kelson.dev/placement";

/// Where a call goes.
#[derive(Debug)]
pub(crate) enum Destination {
    /// To the server, as in Kubernetes.
    Usual,
    /// To the local process that plays one of the pods.
    Process(Server),
    /// Nowhere. The text has cause and remedy.
    Skipped(String),
    /// Nowhere, and the call counts as failed.
    Refused(String),
}

/// The answer of a simulated kubelet.
#[derive(Deserialize)]
struct Confirmation {
    /// `skip` or `fail`.
    calls: String,
    /// UIDs of the namespace's pods that local processes play.
    played: Vec<String>,
}

impl Outbound {
    /// Decides where a call to a webhook or an aggregated API goes.
    pub fn destination<'a>(&'a self, server: &'a Server) -> BoxFuture<'a, Destination> {
        Box::pin(async move {
            let decided = tokio::time::timeout(TIMEOUT, self.simulated_destination(server)).await;
            decided.ok().flatten().unwrap_or(Destination::Usual)
        })
    }

    /// `None` unless all pods of the Service are simulated.
    async fn simulated_destination(&self, server: &Server) -> Option<Destination> {
        let kubelets = self.services.kubelets.as_ref().filter(|kubelets| !kubelets.authority.is_empty())?;
        let Address::Service { namespace, name, port } = &server.address else { return None };
        let service = Service::from(self.services.services.object(namespace, name)?);
        let service_port = service.spec().ports().iter().find(|entry| entry.port() == i64::from(*port))?;

        let mut nodes = self.endpoint_nodes(namespace, name)?;
        let mut pods = self.selected_pods(namespace, &service);
        let stays_simulated =
            pods.iter().all(|pod| pod.spec().node_selector().get(PLACEMENT_LABEL) == Some("simulated"));
        pods.retain(|pod| !pod.spec().node_name().is_empty());
        let example = pods.first()?;
        nodes.extend(pods.iter().map(|pod| pod.spec().node_name().to_owned()));
        let confirmations = self.confirm(kubelets, namespace, &nodes).await?;

        let played = || confirmations.iter().flat_map(|confirmation| &confirmation.played);
        if let Some(pod) = pods.iter().find(|pod| played().any(|uid| uid == pod.metadata().uid())) {
            let target = container_port(pod, service_port.target_port())?;
            let pod =
                self.services.through_kubelet(pod.spec().node_name(), namespace, pod.metadata().name(), target)?;
            let address = Address::Endpoint { host: server.name(), port: *port, pod: Box::new(pod) };
            return Some(Destination::Process(Server { address, ..server.clone() }));
        }

        let workload = workload(example);
        let why = format!("its pod is simulated; to answer, use `kelson run -n {namespace} {workload} -- PROGRAM`");
        if !stays_simulated && self.has_real_node() {
            return Some(Destination::Refused(format!("{why}, or the node selector kelson.dev/containers=real")));
        }
        let is_skipped = confirmations.iter().all(|confirmation| confirmation.calls == "skip");
        Some(if is_skipped { Destination::Skipped(why) } else { Destination::Refused(why) })
    }

    fn has_real_node(&self) -> bool {
        let label = memchr::memmem::Finder::new(REAL_LABEL);
        self.services.nodes.entries("").iter().any(|node| label.find(&node.labels()).is_some())
    }

    /// The nodes of a Service's endpoints, ready or not. `None` if one may be a real server.
    fn endpoint_nodes(&self, namespace: &str, name: &str) -> Option<BTreeSet<String>> {
        let slices = self.services.slices_of(namespace, name);
        let endpoints = slices.iter().flat_map(|slice| list_at(slice, "/endpoints"));
        let nodes = endpoints.map(|endpoint| {
            let is_simulated = text_at(endpoint, "/targetRef/kind") == "Pod" && self.services.looks_simulated(endpoint);
            is_simulated.then(|| text_at(endpoint, "/nodeName").to_owned())
        });
        nodes.collect()
    }

    /// The pods of a Service that have not ended. Those that are not ready count, because a simulated pod often
    /// waits for a Secret that another simulated pod was to write.
    fn selected_pods(&self, namespace: &str, service: &Service) -> Vec<Pod> {
        let selector = service.spec().selector();
        if selector.is_empty() || service.spec().r#type() == "ExternalName" {
            return Vec::new();
        }

        let mut entries = self.services.pods.entries(namespace);
        entries.retain(|entry| {
            let labels = entry.labels();
            selector.iter().all(|(_, value)| memchr::memmem::find(&labels, value.as_bytes()).is_some())
        });
        let is_selected = |pod: &Pod| {
            selector.iter().all(|(key, value)| pod.metadata().labels().get(key) == Some(value))
                && !matches!(pod.status().phase(), "Succeeded" | "Failed")
        };
        entries.iter().filter_map(|entry| entry.parse()).map(Pod::from).filter(is_selected).collect()
    }

    /// Asks the kubelets of these nodes. `None` unless all confirm that they simulate them.
    async fn confirm(
        &self,
        kubelets: &KubeletClient,
        namespace: &str,
        nodes: &BTreeSet<String>,
    ) -> Option<Vec<Confirmation>> {
        // The nodes of one simulator share an address.
        let mut by_address: BTreeMap<(String, u16), Vec<&str>> = BTreeMap::new();
        for name in nodes {
            let address = kubelet_address(&self.services.simulated_node(name)?, &self.services.kubelet_address_types)?;
            by_address.entry(address).or_default().push(name);
        }

        let mut confirmations = Vec::new();
        for ((host, port), names) in by_address {
            let kubelet = kubelets.server(names.first()?, host, port);
            for chunk in names.chunks(NODES_PER_QUERY) {
                let nodes: Vec<_> = chunk.iter().map(|name| Escaped::Segment(name).to_string()).collect();
                let path = format_url!("/simulation/{}/", namespace) + nodes.join(",").as_str();
                let request = Request::get(path).body(full("")).ok()?;
                let response = self.fetch(&kubelet, request, TIMEOUT).await.ok()?;
                if !response.status().is_success() {
                    return None;
                }
                confirmations.push(serde_json::from_slice(response.body()).ok()?);
            }
        }
        Some(confirmations)
    }
}

/// The number of a Service's `targetPort` in a pod.
fn container_port(pod: &Pod, target: &kelson_tree::Value) -> Option<u16> {
    let containers = pod.spec().containers().iter().chain(pod.spec().init_containers());
    let named = || containers.flat_map(Container::ports).find(|port| target == port.name());
    let number = target.as_i64().or_else(|| Some(named()?.container_port()))?;
    u16::try_from(number).ok()
}

/// The argument of `kelson run` for a pod.
fn workload(pod: &Pod) -> String {
    let metadata = pod.metadata();
    let hash = metadata.labels().get("pod-template-hash");
    let named = metadata.owner_references().iter().find_map(|owner| match owner.kind() {
        "ReplicaSet" => Some(format!("deployment/{}", owner.name().strip_suffix(hash?)?.strip_suffix('-')?)),
        kind @ ("StatefulSet" | "DaemonSet") => Some(format!("{}/{}", kind.to_lowercase(), owner.name())),
        _ => None,
    });

    // Names of owners are not validated, and users paste this text into a shell.
    let is_plain = |text: &String| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/.-".contains(&byte));
    named.filter(is_plain).unwrap_or_else(|| format!("pod/{}", metadata.name()))
}

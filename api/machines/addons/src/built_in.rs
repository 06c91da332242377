//! The objects that the add-ons consist of.

use std::time::Duration;

use anyhow::Result;
use kelson_common::yaml;
use kelson_kubectl::manifest::Manifest;
use kelson_node::changes::Changes;
use kelson_node::discovery::ClusterInfo;
use kelson_node::objects::NodeView;
use kelson_node::{AGENT_ROLE, NodeFeatures, addresses, dns};
use kelson_objects::Object;
use kelson_objects::apps::Deployment;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::{Client, Gvr, PatchKind};
use serde_json::{Value, json};

use crate::inventory::hash;
use crate::owners;

const RETRY: Duration = Duration::from_secs(10);

/// The manifests of the parts that are switched on.
///
/// # Errors
/// One is malformed.
pub fn objects(info: &ClusterInfo, domain: &str) -> Result<Vec<Manifest>> {
    let address = info.cluster_dns.unwrap_or(dns::DEFAULT_ADDRESS.into());
    let second = addresses::ranges(&info.service_cidr).get(1).map(|range| addresses::nth_address(range, 10));
    let features = NodeFeatures::of(info);
    let dns = dns::manifests_in(domain, address, second);
    let parts = [
        ("network-policy", features.network_policy, AGENT_ROLE),
        ("local-storage", features.local_storage, include_str!("local_storage.yaml")),
        ("dns", info.has("dns"), &dns),
    ];
    let mut manifests = Vec::new();
    for (name, _, text) in parts.into_iter().filter(|(_, is_enabled, _)| *is_enabled) {
        manifests.extend(parse(name, text, info)?);
    }
    Ok(manifests)
}

/// The documents of the part `name`. Deployments lose their `replicas`, which [`add_replica`] sets.
///
/// # Errors
/// One is malformed.
pub fn parse(name: &str, text: &str, info: &ClusterInfo) -> Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    for document in text.split("\n---\n") {
        let mut object = yaml::to_json(document.as_bytes())?.value;
        if Deployment::of(&object).spec().replicas().is_some() {
            let spec = Deployment::of_mut(&mut object).spec_mut();
            spec.set_replicas(None::<i64>);
            // CoreDNS and Traefik read the CA only at their start, so their pods are replaced with the CA.
            let annotations = json!({"kelson.dev/ca": hash(&info.ca_bundle)});
            *spec.template_mut().metadata_mut().annotations_mut() = annotations.into();
        }
        manifests.push(Manifest { file: name.into(), object });
    }
    Ok(manifests)
}

/// Gives CoreDNS a second replica as soon as there is a second node for it.
pub async fn replicate_dns(client: &Client, nodes: &Informer<NodeView>) {
    let changes = Changes::default();
    changes.follow(nodes);
    while !has_two_usable(nodes) || add_replica(client, "coredns").await.is_err() {
        changes.next(RETRY).await;
    }
}

/// Whether two replicas can run on different nodes.
pub fn has_two_usable(nodes: &Informer<NodeView>) -> bool {
    nodes.all().iter().filter(|node| node.is_real() && node.not_ready().is_none() && node.is_untainted()).count() > 1
}

/// Scales a Deployment in `kube-system` from one replica to two, unless an administrator has chosen one.
pub async fn add_replica(client: &Client, name: &str) -> Result<()> {
    let deployment: Value = client.get(&Gvr::DEPLOYMENTS, "kube-system", name).await?;
    if Deployment::of(&deployment).spec().replicas() == Some(1) && !owners::is_edited(&deployment, "/f:spec/f:replicas")
    {
        // The subresource `scale` records its client only if the field has a manager, which this request gives it.
        let patch = json!({"spec": {"replicas": 2}});
        client.patch::<Value>(&Gvr::DEPLOYMENTS, "kube-system", name, "", PatchKind::Merge, &patch).await?;
    }
    Ok(())
}

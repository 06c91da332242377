//! What workloads need from a cluster of real nodes: DNS, LoadBalancers, an ingress, local volumes, and manifests.
//!
//! [`run`] belongs on the leading server, and [`manifests::run`] on each one. The crate is a client of the public API.
//! The parts that run on nodes are in `kelson_node`.

mod apply;
mod built_in;
mod failures;
mod host_ports;
pub mod hosted;
mod ingress;
mod inventory;
mod load_balancer;
mod local_volumes;
pub mod manifests;
mod owners;
mod partial_files;
mod prune;
mod redact;
mod warnings;

use std::pin::Pin;
use std::sync::Arc;

use anyhow::Result;
use kelson_node::discovery::ClusterInfo;
use kelson_node::objects::NodeView;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::{Client, Gvr, Transport};
use tokio_util::sync::CancellationToken;

use failures::Failures;
pub use failures::Reporter;

/// Runs the parts that `info` does not disable until `stop`, and deletes the objects of the others.
///
/// # Errors
/// A built-in manifest is malformed. What the API server refuses is tried again.
pub async fn run(admin: Arc<dyn Transport>, info: ClusterInfo, stop: CancellationToken) -> Result<()> {
    run_with(admin, info, kelson_node::dns::DEFAULT_DOMAIN.into(), Arc::new(|_, _| {}), stop).await
}

/// [`run`] for a cluster with this DNS domain. It also reports its failures, as the tasks `add-ons` and `ingress`.
/// Boxed, so that only this crate compiles the parts.
#[inline(never)]
pub fn run_with(
    admin: Arc<dyn Transport>,
    info: ClusterInfo,
    domain: String,
    reporter: Reporter,
    stop: CancellationToken,
) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> {
    Box::pin(async move {
        let objects = built_in::objects(&info, &domain)?;
        let client = Client::new(admin.clone(), "kelson-addons");
        let nodes = Informer::<NodeView>::new(Gvr::NODES);
        let inventory = inventory::Inventory::new(admin.clone(), "kelson-addons");
        let all = async {
            tokio::join!(
                nodes.clone().run(client.clone()),
                inventory.keep(&objects, Failures::new("add-ons", &reporter)),
                ingress::run(admin, &client, &nodes, &info, Failures::new("ingress", &reporter)),
                run_if(info.has("dns"), built_in::replicate_dns(&client, &nodes)),
                run_if(info.has("load-balancer"), load_balancer::run(&client, &nodes, &info)),
                run_if(info.has("local-storage"), local_volumes::run(&client, &nodes)),
            )
        };
        stop.run_until_cancelled(all).await;
        Ok(())
    })
}

async fn run_if(is_enabled: bool, part: impl Future<Output = ()>) {
    if is_enabled {
        part.await;
    }
}

#[cfg(test)]
mod tests;

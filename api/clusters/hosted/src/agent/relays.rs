//! Connects the loopback ports of a member with other pods. So neither the store's membership nor a certificate has the
//! address of a pod, and no member depends on the host's DNS.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use anyhow::Result;
use futures_util::FutureExt;
use futures_util::future::{join_all, select_ok};
use kelson_host::processes::pod::{KUBELET_PORT, KUBELET_RELAY_PORT, REGION_RELAY_PORT};
use kelson_wire::serve::{Listener, relay};
use tokio::net::TcpListener;

use super::state::Agent;
use crate::names::{MAX_MEMBERS, port};
use crate::rpc;

/// Attempts to connect. A Service keeps the pods of a lost machine for about a minute.
const ATTEMPTS: usize = 4;

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

fn at_port<'a>(addresses: impl IntoIterator<Item = &'a IpAddr>, port: u16) -> Vec<SocketAddr> {
    addresses.into_iter().map(|address| SocketAddr::new(*address, port)).collect()
}

/// Passes each connection to the first of the `targets` that accepts one.
async fn forward(listener: TcpListener, targets: impl Fn() -> Vec<SocketAddr>) {
    let serving = Listener::new(listener, rpc::MAX_CONNECTIONS).serve(move |client, _| {
        let targets = targets();
        async move {
            for _ in 0..if targets.is_empty() { 0 } else { ATTEMPTS } {
                let attempts: Vec<_> = targets.iter().map(|target| rpc::connect(*target).boxed()).collect();
                if let Ok(server) = select_ok(attempts).await.map(|(server, _slower)| server) {
                    return relay(client, server).await;
                }
            }
        }
    });
    serving.await;
}

pub async fn serve(agent: Arc<Agent>) -> Result<()> {
    let agent = &agent;
    let own_store = || vec![loopback(port::FIRST_STORE + agent.ordinal)];
    let region = || at_port(&agent.spec().region_address, port::WEBHOOKS);
    let kubelet = || match agent.status.lock().running_vms {
        Some(_) => vec![loopback(KUBELET_PORT)],
        None => [at_port(&agent.spec().peers, port::KUBELET), vec![loopback(KUBELET_PORT)]].concat(),
    };
    let mut relays = vec![
        forward(rpc::listen(port::PEER).await?, own_store).boxed(),
        forward(TcpListener::bind(loopback(REGION_RELAY_PORT)).await?, region).boxed(),
        forward(TcpListener::bind(loopback(KUBELET_RELAY_PORT)).await?, kubelet).boxed(),
    ];
    for ordinal in 0..MAX_MEMBERS {
        if ordinal != agent.ordinal {
            let store = move || at_port(agent.spec().peers.get(usize::from(ordinal)), port::PEER);
            relays.push(forward(TcpListener::bind(loopback(port::FIRST_STORE + ordinal)).await?, store).boxed());
        }
    }
    join_all(relays).await;
    Ok(())
}

/// Lets the other members reach the simulated kubelet of this one, until it is dropped.
pub async fn offer_kubelet() -> Result<()> {
    forward(rpc::listen(port::KUBELET).await?, || vec![loopback(KUBELET_PORT)]).await;
    Ok(())
}

//! Keeps the addresses and resources of the peers up to date.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use super::{Peer, discovery, endpoints};
use crate::server::ServerState;

/// Looks at the keys of the peers in each [`Config::keep_interval`](crate::Config::keep_interval).
const POLLS_PER_INTERVAL: u32 = 5;
/// Intervals for which the resources of a peer that has left get 503 instead of 404. It may only be restarting.
const INTERVALS_AFTER_LEAVING: u32 = 6;
/// Time for which a peer may still list a custom or aggregated API that this server has removed.
const EXTENSION_GRACE: Duration = Duration::from_secs(300);

struct TrackedPeer {
    peer: Peer,
    /// Of its key, when its groups were read.
    revision: i64,
    /// When its key was last there.
    seen: Instant,
}

#[derive(Default)]
pub(crate) struct PeerTracker {
    by_id: BTreeMap<String, TrackedPeer>,
    /// Group and version of custom and aggregated APIs, which all servers share, with the time when each last existed.
    extensions: BTreeMap<(String, String), Instant>,
}

impl PeerTracker {
    /// Follows the peers for as long as the gateway lives.
    pub async fn run(mut self, gateway: Weak<ServerState>) {
        while let Some(gateway) = gateway.upgrade().filter(|gateway| gateway.peers.ca.is_some()) {
            let pause = gateway.cluster.config.keep_interval / POLLS_PER_INTERVAL;
            self.refresh(&gateway).await;
            drop(gateway);
            tokio::time::sleep(pause).await;
        }
    }

    pub async fn refresh(&mut self, gateway: &ServerState) {
        if gateway.peers.ca.is_none() {
            return;
        }
        match endpoints::list(gateway).await {
            Ok(endpoints) => self.read_groups(gateway, endpoints).await,
            Err(error) => return tracing::warn!(%error, "the other API servers could not be listed"),
        }
        self.forget_extensions(gateway);

        let known: Vec<Peer> = self.by_id.values().map(|tracked| tracked.peer.clone()).collect();
        if **gateway.peers.known.load() != known {
            gateway.peers.known.store(Arc::new(known));
        }
    }

    /// Asks each peer whose key has changed. One that does not answer keeps its earlier groups, and is asked again.
    async fn read_groups(&mut self, gateway: &ServerState, endpoints: Vec<endpoints::PeerEndpoint>) {
        let now = Instant::now();
        let grace = gateway.cluster.config.keep_interval * INTERVALS_AFTER_LEAVING;
        self.by_id.retain(|id, tracked| {
            tracked.peer.address = endpoints.iter().find(|endpoint| endpoint.id == *id).map(|found| found.address);
            if tracked.peer.address.is_some() {
                tracked.seen = now;
            }
            now - tracked.seen <= grace
        });

        let is_changed = |endpoint: &endpoints::PeerEndpoint| {
            self.by_id.get(&endpoint.id).is_none_or(|tracked| tracked.revision != endpoint.revision)
        };
        let mut fetches = Vec::new();
        for endpoint in endpoints.into_iter().filter(is_changed) {
            let Some(server) = gateway.peers.server(&gateway.cluster, endpoint.address) else { continue };
            fetches.push(async move { (endpoint, discovery::fetch(&gateway.cluster.outbound, &server).await) });
        }
        for (endpoints::PeerEndpoint { id, address, revision }, fetched) in join_all(fetches).await {
            match fetched {
                Ok(groups) => {
                    let peer = Peer { address: Some(address), groups: Arc::new(groups) };
                    self.by_id.insert(id, TrackedPeer { peer, revision, seen: now });
                }
                Err(error) => tracing::warn!(
                    %address,
                    error,
                    "another API server does not answer: check --peer-ca-file, its --peer-* and its --requestheader-*"
                ),
            }
        }
    }

    /// Leaves only the built-in groups of the peers, so that none of them keeps a deleted definition in discovery.
    fn forget_extensions(&mut self, gateway: &ServerState) {
        let now = Instant::now();
        let (catalog, apis) = (gateway.cluster.catalog.load(), gateway.aggregator.apis());
        let custom = catalog.versions().iter().filter(|entry| !entry.is_builtin());
        let present = custom.map(|entry| (&entry.group, &entry.version));
        let present = present.chain(apis.iter().map(|api| (&api.group, &api.version)));
        self.extensions.extend(present.map(|(group, version)| ((group.clone(), version.clone()), now)));
        self.extensions.retain(|_, seen| now - *seen <= EXTENSION_GRACE);

        for tracked in self.by_id.values_mut() {
            Arc::make_mut(&mut tracked.peer.groups).retain_mut(|group| {
                let name = &group.metadata.name;
                group.versions.retain(|one| !self.extensions.contains_key(&(name.clone(), one.version.clone())));
                !group.versions.is_empty()
            });
        }
    }
}

//! Where the connections of a hosted cluster's API server go. Tenants choose their targets, and must not reach the
//! network in which that server runs.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kelson_common::cidr::IpNet;

/// Longest wait for the host's DNS. It leaves a webhook time for a tunnel, whose machine has its own.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// What an API server may reach without a tunnel.
pub struct EgressPolicy {
    relays: Vec<(String, SocketAddr)>,
    allowed: Vec<IpNet>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// To one of these addresses. A second lookup of the name could give others.
    Direct(Vec<SocketAddr>),
    /// Through the tunnel of this node.
    Tunnel(Arc<str>),
    AnyTunnel,
}

impl EgressPolicy {
    /// Each relay is a `HOST:PORT` with the address that serves it. `allowed` has the ranges for direct connections.
    pub fn new(relays: Vec<(String, SocketAddr)>, allowed: Vec<IpNet>) -> EgressPolicy {
        EgressPolicy { relays, allowed }
    }

    fn relay(&self, target: &str) -> Option<SocketAddr> {
        self.relays.iter().find(|(name, _)| name.eq_ignore_ascii_case(target)).map(|(_, relay)| *relay)
    }

    /// The addresses of `HOST:PORT`. The host's DNS is asked only if its answer can allow a connection.
    pub(super) async fn resolve(&self, target: &str) -> Vec<SocketAddr> {
        if let Ok(address) = target.parse() {
            return vec![address];
        }
        if self.allowed.is_empty() || self.relay(target).is_some() {
            return Vec::new();
        }
        match tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(target.to_owned())).await {
            Ok(Ok(found)) => found.collect(),
            _ => Vec::new(),
        }
    }

    /// The way to a target with these addresses. `owner` names the tenant's machine that has an address.
    pub(super) fn route(
        &self,
        target: &str,
        addresses: &[SocketAddr],
        owner: impl Fn(IpAddr) -> Option<Arc<str>>,
    ) -> Route {
        if let Some(relay) = self.relay(target) {
            return Route::Direct(vec![relay]);
        }
        if let Some(node) = addresses.iter().find_map(|address| owner(address.ip().to_canonical())) {
            return Route::Tunnel(node);
        }

        let allowed: Vec<_> = addresses.iter().copied().filter(|address| self.allows(address.ip())).collect();
        if allowed.is_empty() { Route::AnyTunnel } else { Route::Direct(allowed) }
    }

    fn allows(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        let is_link_local = match address {
            IpAddr::V4(address) => address.is_link_local(),
            IpAddr::V6(address) => address.is_unicast_link_local(),
        };
        // Linux takes the unspecified address for the loopback one.
        let is_local = is_link_local || address.is_loopback() || address.is_unspecified();
        !is_local && self.allowed.iter().any(|range| range.contains(&address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> Vec<T> {
        text.split_whitespace().map(|item| item.parse().unwrap()).collect()
    }

    #[test]
    fn only_relays_and_allowed_addresses_are_reached_directly() {
        let direct = |text: &str| Route::Direct(list(text));
        let owner = |address: IpAddr| (address == IpAddr::from([192, 0, 2, 7])).then(|| Arc::<str>::from("a"));
        let all = "0.0.0.0/0 ::/0";
        for (allowed, target, addresses, expected) in [
            ("", "Region.test:443", "", direct("127.0.0.1:8444")),
            ("", "region.test:444", "", Route::AnyTunnel),
            ("", "hook.test:1", "192.0.2.1:1", Route::AnyTunnel),
            ("192.0.2.0/24", "hook.test:1", "198.51.100.1:1 192.0.2.1:1", direct("192.0.2.1:1")),
            ("::/0", "hook.test:1", "[::ffff:192.0.2.1]:1", Route::AnyTunnel),
            (all, "192.0.2.7:1", "192.0.2.7:1", Route::Tunnel("a".into())),
            (all, "hook.test:1", "192.0.2.1:1 [::ffff:192.0.2.7]:1", Route::Tunnel("a".into())),
            (all, "127.0.0.1:8444", "127.0.0.1:8444", Route::AnyTunnel),
            (all, "hook.test:1", "[::1]:1 [::ffff:127.0.0.2]:1 0.0.0.0:1 [::]:1", Route::AnyTunnel),
            (all, "hook.test:1", "169.254.0.1:1 [fe80::1]:1", Route::AnyTunnel),
            (all, "unknown.test:1", "", Route::AnyTunnel),
        ] {
            let relays = vec![("region.test:443".into(), "127.0.0.1:8444".parse().unwrap())];
            let policy = EgressPolicy::new(relays, list(allowed));
            assert_eq!(policy.route(target, &list::<SocketAddr>(addresses), owner), expected, "{target} {addresses}");
        }
    }
}

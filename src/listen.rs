//! Listening sockets, with errors that name the flag to change.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Context, Result};
use kelson_node::addresses::{IpFamily, default_source};
use tokio::net::{TcpListener, TcpSocket};

/// Connections that may wait to be accepted; the system lowers it to `net.core.somaxconn`. Each further client, as when
/// all nodes connect at once, loses a second or more.
const BACKLOG: u32 = 65_535;

/// Listens on `address`.
pub fn bind(address: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Listens on `address`, which came from `flag`.
///
/// # Errors
/// If the address is taken or not this machine's; the text names the address and the flag.
pub fn on(address: SocketAddr, flag: &str) -> Result<TcpListener> {
    bind(address).with_context(|| format!("cannot listen on {address} (change it with {flag})"))
}

/// Where others reach a server that listens on `ip`: for one that listens everywhere, the first address of this machine
/// that is not a loopback one.
pub fn reachable(ip: IpAddr) -> IpAddr {
    if !ip.is_unspecified() {
        return ip;
    }
    let routes = std::fs::read_to_string("/proc/net/fib_trie").unwrap_or_default();
    local_addresses(&routes).find(|ip| !ip.is_loopback()).unwrap_or(Ipv4Addr::LOCALHOST).into()
}

/// Like [`reachable`], but prefers the source address of the default route. The first address of a node can be one of
/// its pod network, which stays when the node's program ends.
pub fn routed(ip: IpAddr) -> IpAddr {
    ip.is_unspecified().then(|| default_source(IpFamily::V4)).flatten().unwrap_or_else(|| reachable(ip))
}

/// The address of a server or a worker in `family`; 127.0.0.1 if the machine has none. Without a family it is IPv4,
/// unless only IPv6 has a default route.
pub fn machine_address(family: Option<IpFamily>) -> IpAddr {
    let ipv4 = || routed(Ipv4Addr::UNSPECIFIED.into());
    match family {
        Some(IpFamily::V4) => ipv4(),
        Some(other) => default_source(other).unwrap_or(Ipv4Addr::LOCALHOST.into()),
        None => IpFamily::BOTH.into_iter().find_map(default_source).unwrap_or_else(ipv4),
    }
}

/// Whether the machine has a default route in the family of `address`.
pub fn has_route_like(address: Option<IpAddr>) -> bool {
    address.map(IpFamily::of).and_then(default_source).is_some()
}

/// The machine's own addresses in the kernel's table of routes: each is on the line before `/32 host LOCAL`.
fn local_addresses(routes: &str) -> impl Iterator<Item = Ipv4Addr> {
    let lines = routes.lines().map(str::trim);
    let pairs = lines.clone().zip(lines.skip(1)).filter(|(_, kind)| *kind == "/32 host LOCAL");
    pairs.filter_map(|(address, _)| address.strip_prefix("|-- ")?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_knows_the_addresses() {
        let routes = "     |-- 127.0.0.1\n        /32 host LOCAL\n     |-- 192.0.2.0\n        /24 link UNICAST\n     |-- 192.0.2.2\n        /32 host LOCAL\n";
        assert_eq!(local_addresses(routes).map(|ip| ip.to_string()).collect::<Vec<_>>(), ["127.0.0.1", "192.0.2.2"]);
        assert!(!reachable(Ipv4Addr::UNSPECIFIED.into()).is_unspecified());
    }
}

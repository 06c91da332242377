//! Reports the ports on which programs of this machine listen, so that no LoadBalancer Service takes their traffic.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use crate::annotations::Annotations;
use crate::objects::LISTENING_PORTS;

const SCAN_INTERVAL: Duration = Duration::from_secs(15);
/// Most ports in the annotation. The lowest are kept.
const MAX_PORTS: usize = 256;
/// From here on, UDP ports usually belong to clients, and change all the time.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;
/// The kernel's socket tables, each with its protocol and the state of a listening socket.
const TABLES: [(&str, &str, &str); 4] =
    [("tcp", "TCP", "0A"), ("tcp6", "TCP", "0A"), ("udp", "UDP", "07"), ("udp6", "UDP", "07")];

/// Keeps the annotation of a node with these addresses.
pub async fn keep(addresses: Vec<IpAddr>, annotations: Annotations) {
    loop {
        let addresses = addresses.clone();
        if let Ok(ports) = tokio::task::spawn_blocking(move || scan(&addresses)).await {
            let listed = ports.iter().take(MAX_PORTS).map(|(port, protocol)| format!("{port}/{protocol}"));
            annotations.set(LISTENING_PORTS, Some(Vec::from_iter(listed).join(",")));
        }
        tokio::time::sleep(SCAN_INTERVAL).await;
    }
}

fn scan(addresses: &[IpAddr]) -> BTreeSet<(u16, &'static str)> {
    let mut ports = BTreeSet::new();
    for (file, protocol, state) in TABLES {
        // A kernel without IPv6 lacks two of the tables.
        let table = std::fs::read_to_string(format!("/proc/net/{file}")).unwrap_or_default();
        for (address, port) in table.lines().filter_map(|line| local_address(line, state)) {
            let is_reachable = address.is_unspecified() || addresses.contains(&address);
            if is_reachable && (protocol == "TCP" || port < FIRST_EPHEMERAL_PORT) {
                ports.insert((port, protocol));
            }
        }
    }
    ports
}

/// The local end of a socket in this state. The kernel prints an address as 32-bit words in the machine's byte order.
fn local_address(line: &str, state: &str) -> Option<(IpAddr, u16)> {
    let mut columns = line.split_whitespace();
    let (digits, port) = columns.nth(1)?.split_once(':')?;
    columns.nth(1).filter(|found| *found == state)?;

    let mut bytes = Vec::new();
    for start in (0..digits.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(digits.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let address = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some((address, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn only_listeners_on_the_addresses_of_the_node_count() {
        for (bound, counts) in [("0.0.0.0:0", true), ("127.0.0.7:0", true), ("127.0.0.8:0", false)] {
            let listener = TcpListener::bind(bound).unwrap();
            let port = listener.local_addr().unwrap().port();
            assert_eq!(scan(&["127.0.0.7".parse().unwrap()]).contains(&(port, "TCP")), counts, "{bound}");
        }
    }
}

//! Which server a `proxy` path names.

use std::net::IpAddr;

use kelson_tree::Value;

use crate::object::{list_at, text_at};
use crate::outbound::{Address, Server, Trust};
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};
use crate::subresources::kubelet::kubelet_of;

/// `name`, `name:port` or `scheme:name:port`.
#[derive(Debug, PartialEq, Eq)]
struct Wanted<'a> {
    is_https: bool,
    name: &'a str,
    /// Empty if it is not given.
    port: &'a str,
}

impl Wanted<'_> {
    fn parse(id: &str) -> Option<Wanted<'_>> {
        let parts: Vec<&str> = id.split(':').collect();
        let (scheme, name, port) = match parts.as_slice() {
            [name] => ("", *name, ""),
            [name, port] => ("", *name, *port),
            [scheme @ ("" | "http" | "https"), name, port] => (*scheme, *name, *port),
            _ => return None,
        };
        (!name.is_empty()).then_some(Wanted { is_https: scheme == "https", name, port })
    }

    fn server(&self, address: Address) -> Server {
        let trust = if self.is_https { Trust::Any } else { Trust::Plain };
        Server { address, trust, identity: None, http2: false }
    }
}

/// The server of a `proxy` request.
///
/// # Errors
/// The object does not exist, has no such port, or its address must not be called.
pub(super) async fn server(request: &ApiRequest<'_>) -> ApiResult<Server> {
    let target = &request.target;
    let plural = target.resource().plural.as_str();
    let id = target.name.as_str();
    let singular = plural.trim_end_matches('s');
    let wanted =
        Wanted::parse(id).ok_or_else(|| StatusError::bad_request(format!("invalid {singular} request {id:?}")))?;
    if plural != "nodes" {
        request.cluster.wait_for_kubelets().await;
    }
    match plural {
        "pods" => pod(request, &wanted).await,
        "services" => service(request, &wanted).await,
        _ => node(request, &wanted).await,
    }
}

fn parse_port(port: &str) -> ApiResult<u16> {
    port.parse().map_err(|_| StatusError::bad_request(format!("invalid port {port:?}")))
}

async fn pod(request: &ApiRequest<'_>, wanted: &Wanted<'_>) -> ApiResult<Server> {
    let cluster = request.cluster;
    let target = &request.target;
    let pod = cluster.load(target.resource(), &target.namespace, wanted.name).await?.value;
    let containers = list_at(&pod, "/spec/containers");
    let declared = containers.iter().find_map(|container| container.pointer("/ports/0/containerPort"));
    let port = match wanted.port {
        "" => {
            let usual = if wanted.is_https { 443 } else { 80 };
            declared.and_then(Value::as_u64).and_then(|port| u16::try_from(port).ok()).unwrap_or(usual)
        }
        port => parse_port(port)?,
    };
    let node = text_at(&pod, "/spec/nodeName");
    if let Some(address) = cluster.outbound.services.through_kubelet(node, &target.namespace, wanted.name, port) {
        return Ok(wanted.server(address));
    }
    let ip = text_at(&pod, "/status/podIP");
    check_address(ip)?;
    Ok(wanted.server(Address::Host(ip.to_string(), port)))
}

async fn service(request: &ApiRequest<'_>, wanted: &Wanted<'_>) -> ApiResult<Server> {
    let cluster = request.cluster;
    let target = &request.target;
    let service = cluster.load(target.resource(), &target.namespace, wanted.name).await?.value;
    let number = wanted.port.parse::<u16>().ok();
    let port = list_at(&service, "/spec/ports").iter().find(|port| match number {
        Some(number) => port["port"] == number,
        None => port["name"].as_str().unwrap_or("") == wanted.port,
    });
    let Some(port) = port.and_then(|port| port["port"].as_u64()).and_then(|port| u16::try_from(port).ok()) else {
        return Err(StatusError::unavailable(match number {
            Some(number) => format!("no service port {number} found for service {:?}", wanted.name),
            None => format!("no endpoints available for service {:?}", wanted.name),
        }));
    };
    let address = cluster.outbound.services.resolve_pod(&target.namespace, wanted.name, port);
    let address = address.map_err(StatusError::unavailable)?;
    if let Address::Host(host, _) = &address {
        check_address(host)?;
    }
    Ok(wanted.server(address))
}

/// A node reports its address itself, and requests to its kubelet carry the API server's credentials. So the address
/// must not lead to this machine, unless the server there proves to be a kubelet, as simulated ones do.
async fn node(request: &ApiRequest<'_>, wanted: &Wanted<'_>) -> ApiResult<Server> {
    let kubelet = kubelet_of(request.cluster, wanted.name).await?;
    let Address::Host(host, port) = &kubelet.address else { return Ok(kubelet) };
    // Clients name the usual port of kubelets. Simulated ones on this machine have another, which they share.
    let is_local = host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    let means_kubelet = request.cluster.config.pods_through_kubelets && is_local && wanted.port == "10250";
    if !wanted.port.is_empty() && wanted.port != port.to_string() && !means_kubelet {
        return Ok(wanted.server(Address::Host(resolve(host).await?, parse_port(wanted.port)?)));
    }
    if request.cluster.config.pods_through_kubelets
        && let Trust::Kubelet { authority, node } = kubelet.trust.clone()
    {
        return Ok(Server { trust: Trust::Node { authority, node }, ..kubelet });
    }
    let address = Address::Host(resolve(host).await?, *port);
    // A certificate is checked against the host name. Without that check, the name must not be resolved again.
    Ok(if kubelet.trust == Trust::Any { Server { address, ..kubelet } } else { kubelet })
}

/// The first address of a host, if all of its addresses are allowed.
async fn resolve(host: &str) -> ApiResult<String> {
    let unknown = || StatusError::bad_request(format!("lookup {host}: no such host"));
    let found = tokio::net::lookup_host((host, 0)).await.map_err(|_| unknown())?;
    let addresses: Vec<String> = found.map(|address| address.ip().to_string()).collect();
    addresses.iter().try_for_each(|address| check_address(address))?;
    addresses.into_iter().next().ok_or_else(unknown)
}

/// Refuses addresses of the API server's own machine and links, as upstream does: the proxy must not reach what only
/// this machine may reach.
fn check_address(address: &str) -> ApiResult<()> {
    let is_allowed = match address.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(IpAddr::V4(ip)) => {
            !(ip.is_loopback() || ip.is_link_local() || ip.is_multicast() || ip.is_unspecified() || ip.is_broadcast())
        }
        Ok(IpAddr::V6(ip)) => {
            !(ip.is_loopback() || ip.is_unicast_link_local() || ip.is_multicast() || ip.is_unspecified())
        }
        Err(_) => false,
    };
    if is_allowed { Ok(()) } else { Err(StatusError::bad_request("address not allowed")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_may_have_a_scheme_and_a_port() {
        let wanted = |is_https, name, port| Some(Wanted { is_https, name, port });
        assert_eq!(Wanted::parse("web"), wanted(false, "web", ""));
        assert_eq!(Wanted::parse("web:http"), wanted(false, "web", "http"));
        assert_eq!(Wanted::parse("https:web:"), wanted(true, "web", ""));
        for bad in ["", ":80", "ftp:web:80", "a:b:c:d"] {
            assert_eq!(Wanted::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn addresses_of_this_machine_are_refused() {
        for address in
            ["127.0.0.1", "169.254.169.254", "::1", "::ffff:127.0.0.1", "fe80::1", "0.0.0.0", "", "localhost"]
        {
            assert!(check_address(address).is_err(), "{address}");
        }
        assert!(check_address("10.0.0.1").is_ok());
    }
}

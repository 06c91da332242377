//! The members of a new cluster where `--initial-cluster` does not name them: from SRV records of the DNS
//! (`_etcd-server-ssl._tcp` and `_etcd-server._tcp`), or from a discovery service.

mod dns;
mod service;

use std::collections::HashMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;

use dns::Resolver;
use kelson_wire::remote::{ClientTls, RemoteOptions, RemoteStore};
use serde_json::Value as Json;

use crate::settings::{DiscoveryService, MemberSettings};
use crate::tls::system_authorities;
use crate::url::Url;
use crate::{cluster, log};

/// Fills in `initial-cluster` from what the discovery flags name, for a member without data.
///
/// # Errors
/// etcd's text where the members cannot be found, or this one is not among them.
pub async fn complete(settings: &mut MemberSettings) -> Result<(), String> {
    if !settings.discovery_srv.is_empty() {
        let asking = settings.clone();
        // Servers of the DNS may take seconds.
        let found = tokio::task::spawn_blocking(move || resolve(&asking, &Resolver::system())).await;
        settings.initial_cluster = found.map_err(|error| error.to_string())??;
    }
    if !settings.discovery.endpoints.is_empty() {
        let token = settings.discovery.token.clone();
        let own: Vec<_> = settings.advertise_peer_urls.iter().map(|url| format!("{}={url}", settings.name)).collect();
        let members = cluster::members(&own.join(","))?;
        let member = cluster::identity(&settings.name, &members, &token).member_id;
        let store = RemoteStore::new(remote(&settings.discovery)?).map_err(|error| error.to_string())?;
        settings.initial_cluster = service::join(&store, &token, member, &own.join(",")).await?;
        settings.initial_cluster_token = token;
    }
    Ok(())
}

/// How the discovery service is reached.
fn remote(service: &DiscoveryService) -> Result<RemoteOptions, String> {
    if service.skips_verification || !service.user.is_empty() {
        return Err("--discovery-insecure-skip-tls-verify and --discovery-user are not supported: name the service's \
                    authority with --discovery-cacert, and let it take requests without a user"
            .into());
    }
    let scheme = if service.is_insecure { "http" } else { "https" };
    let mut options = RemoteOptions::new(service.endpoints.iter().map(|endpoint| match endpoint.contains("://") {
        true => endpoint.clone(),
        false => format!("{scheme}://{endpoint}"),
    }));
    options.connect_timeout = service.dial_timeout.std();
    options.request_timeout = service.request_timeout.std();
    if options.endpoints.iter().any(|endpoint| endpoint.starts_with("https://")) {
        let read = |path: &Path| std::fs::read(path).map_err(|error| format!("open {}: {error}", path.display()));
        let authority = match service.trusted_ca_file.as_str() {
            "" => system_authorities()?,
            file => file.into(),
        };
        let has_identity = !service.cert_file.is_empty() && !service.key_file.is_empty();
        let identity = match has_identity {
            true => Some((read(service.cert_file.as_ref())?, read(service.key_file.as_ref())?)),
            false => None,
        };
        options.tls = Some(ClientTls { ca: read(&authority)?, identity, server_name: None });
    }
    Ok(options)
}

fn resolve(settings: &MemberSettings, resolver: &Resolver) -> Result<String, String> {
    let suffix = Some(&settings.discovery_srv_name).filter(|name| !name.is_empty());
    let suffix = suffix.map(|name| format!("-{name}")).unwrap_or_default();
    let mut found = Vec::new();
    let mut errors = Vec::new();
    for (scheme, service) in [("https", "etcd-server-ssl"), ("http", "etcd-server")] {
        let service = format!("{service}{suffix}");
        match members(settings, resolver, scheme, &service) {
            Ok(members) => found.extend(members),
            Err(why) => errors.push(format!("error querying DNS SRV records for _{service} {why}")),
        }
    }
    let error = errors.join("\n");
    if !errors.is_empty() {
        log::warn("failed to resolve during SRV discovery", &[("error", error.as_str().into())]);
    }
    if found.is_empty() {
        return Err(format!("error setting up initial cluster: {error}"));
    }
    for node in &found {
        log::info("got bootstrap from DNS for etcd-server", &[("node", Json::from(node.as_str()))]);
    }
    if !found.iter().any(|node| node.split_once('=').is_some_and(|(name, _)| name == settings.name)) {
        let name = &settings.name;
        return Err(format!("error setting up initial cluster: cannot find local etcd member {name:?} in SRV records"));
    }
    Ok(found.join(","))
}

/// `NAME=URL` for each record of a service. Only this member's name is known, by its address; the others get numbers.
fn members(settings: &MemberSettings, resolver: &Resolver, scheme: &str, service: &str) -> Result<Vec<String>, String> {
    let mut own: HashMap<SocketAddr, &Url> = HashMap::new();
    for url in &settings.advertise_peer_urls {
        own.insert(address(&url.host)?, url);
    }
    let mut found = Vec::new();
    let mut error = None;
    let mut number = 0;
    for record in resolver.services(&format!("_{service}._tcp.{}", settings.discovery_srv))? {
        let host = format!("{}:{}", record.target.trim_end_matches('.'), record.port);
        let place = match address(&host) {
            Ok(place) => place,
            Err(why) => {
                error = Some(why);
                continue;
            }
        };
        let name = match own.get(&place) {
            Some(url) if url.scheme != scheme => {
                error = Some(format!(
                    "bootstrap at {scheme}://{host} from DNS for {service} has scheme mismatch with expected peer {url}"
                ));
                continue;
            }
            Some(_) => settings.name.clone(),
            None => {
                number += 1;
                (number - 1).to_string()
            }
        };
        found.push(format!("{name}={scheme}://{host}"));
    }
    error.filter(|_| found.is_empty()).map_or(Ok(found), Err)
}

/// The first address of `host:port`.
fn address(host: &str) -> Result<SocketAddr, String> {
    let mut found: Vec<_> = host.to_socket_addrs().map_err(|error| format!("lookup {host}: {error}"))?.collect();
    // As Go prefers them.
    found.sort_by_key(SocketAddr::is_ipv6);
    found.first().copied().ok_or_else(|| format!("lookup {host}: no such host"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str, url: &str, service: &str) -> MemberSettings {
        MemberSettings {
            name: name.into(),
            discovery_srv: "example.test".into(),
            discovery_srv_name: service.into(),
            advertise_peer_urls: Url::parse_list(url).unwrap(),
            ..MemberSettings::initial()
        }
    }

    #[test]
    fn members_come_from_records() {
        let resolver = dns::tests::server(HashMap::from([
            ("_etcd-server._tcp.example.test.", vec![("127.0.0.1", 11), ("127.0.0.2", 12), ("127.0.0.3", 13)]),
            ("_etcd-server-ssl-blue._tcp.example.test.", vec![("localhost", 11)]),
        ]));
        let found = resolve(&with("b", "http://127.0.0.2:12", ""), &resolver);
        assert_eq!(found.unwrap(), "0=http://127.0.0.1:11,b=http://127.0.0.2:12,1=http://127.0.0.3:13");
        assert_eq!(resolve(&with("a", "https://127.0.0.1:11", "blue"), &resolver).unwrap(), "a=https://localhost:11");
        for (settings, error) in [
            (with("a", "http://127.0.0.9:1", ""), "cannot find local etcd member \"a\" in SRV records"),
            (with("a", "http://127.0.0.1:11", "blue"), "has scheme mismatch with expected peer http://127.0.0.1:11"),
            (
                with("a", "http://127.0.0.1:11", "red"),
                "DNS SRV records for _etcd-server-red lookup _etcd-server-red._tcp.",
            ),
        ] {
            let refused = resolve(&settings, &resolver).unwrap_err();
            assert!(refused.starts_with("error setting up initial cluster: ") && refused.contains(error), "{refused}");
        }
    }
}

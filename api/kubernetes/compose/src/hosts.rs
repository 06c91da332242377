//! The host names by which services reach each other.

use std::collections::BTreeMap;

use crate::converter::Converter;
use crate::error::Result;
use crate::field::Field;
use crate::names::dns_label;
use crate::schema::ServiceNetwork;

/// Endings of the names of variables whose whole value is a host.
const HOST_VARIABLES: [&str; 6] = ["HOST", "HOSTS", "HOSTNAME", "SERVER", "ADDR", "ADDRESS"];

impl Converter<'_> {
    /// The service of each name that Docker resolves. A name that several services have belongs to the first.
    pub fn find_hosts(&self) -> Result<BTreeMap<String, String>> {
        let services = self.all_services()?;
        let mut hosts: BTreeMap<String, String> =
            services.iter().map(|(name, _)| ((*name).to_owned(), dns_label(name))).collect();
        let mut add = |field: &Field, alias: &str, service: &str| {
            let label = dns_label(alias);
            let service = dns_label(service);
            if let Some((_, other)) = hosts.iter().find(|(host, of)| dns_label(host) == label && **of != service) {
                self.note_at(field, format!("the name {alias} leads only to {other}"));
            } else if !label.is_empty() {
                hosts.insert(alias.to_owned(), service);
            }
        };
        for (name, service) in &services {
            let networks = if service.networks().has_entries() { service.networks().entries()? } else { Vec::new() };
            for network in networks.into_iter().map(|(_, network)| ServiceNetwork(network)) {
                for alias in network.aliases().items()? {
                    add(&alias, alias.text()?, name);
                }
                if let Some(address) = network.ipv4_address().or(network.ipv6_address()).present() {
                    self.note_at(&address, "pods get their addresses from the cluster");
                }
            }
            for field in [service.container_name(), service.hostname()] {
                let alias = field.text_or("")?;
                if alias.starts_with(|letter: char| letter.is_ascii_alphabetic()) && !alias.contains(['.', '{']) {
                    add(&field, alias, name);
                }
            }
            for link in service.member("links").items()? {
                if let Some((target, alias)) = link.text()?.split_once(':') {
                    add(&link, alias, target);
                }
            }
        }
        Ok(hosts)
    }

    /// Replaces a name such as `app_db`, which no Service can have, where it is the host in a variable's value.
    pub fn with_valid_host(&self, service: &Field, variable: &str, value: String) -> String {
        let scheme_end = value.find("://").map(|at| at + "://".len());
        let start = scheme_end.map_or(0, |end| {
            let authority = value[end..].split(['/', '?']).next().unwrap_or_default();
            end + authority.rfind('@').map_or(0, |at| at + 1)
        });
        let (before, rest) = value.split_at(start);
        let (host, after) = rest.split_at(rest.find([':', '/', '?']).unwrap_or(rest.len()));
        let upper = variable.to_ascii_uppercase();
        let is_host = scheme_end.is_some() || HOST_VARIABLES.iter().any(|ending| upper.ends_with(ending));
        if !is_host || !host.contains('_') || !self.hosts.contains_key(host) {
            return value;
        }
        let label = dns_label(host);
        self.note_at(service, format!("the host {host} in {variable} is changed to {label}"));
        format!("{before}{label}{after}")
    }
}

//! `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, with the meaning that they have in Go.

use std::net::IpAddr;

use kelson_common::cidr;
use kelson_wire::proxy::Proxy;

/// The forward proxies that environment variables name.
pub struct ProxyVariables {
    https: Option<Proxy>,
    http: Option<Proxy>,
    /// The entries of `NO_PROXY`, in lower case.
    exceptions: Vec<String>,
    errors: Vec<String>,
}

impl ProxyVariables {
    /// Reads the variables of this process. As in Go, an invalid URL selects no proxy.
    pub fn from_environment() -> ProxyVariables {
        let variables = ProxyVariables::read(&|name| std::env::var(name).ok());
        for error in variables.errors() {
            tracing::warn!("ignoring {error}");
        }
        variables
    }

    /// `lookup` returns the value of a variable.
    pub fn read(lookup: &dyn Fn(&str) -> Option<String>) -> ProxyVariables {
        let non_empty = |name: &str| lookup(name).filter(|value| !value.is_empty());
        let value = |name: &str| non_empty(name).or_else(|| non_empty(&name.to_lowercase()));
        let mut errors = Vec::new();
        let [https, http] = ["HTTPS_PROXY", "HTTP_PROXY"].map(|name| {
            let url = value(name)?.replacen("socks5h://", "socks5://", 1);
            let url = if url.contains("://") { url } else { format!("http://{url}") };
            url.parse::<Proxy>().inspect_err(|why| errors.push(format!("{name}: {why}"))).ok()
        });
        let list = value("NO_PROXY").unwrap_or_default().to_lowercase();
        let exceptions = list.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(String::from).collect();
        ProxyVariables { https, http, exceptions, errors }
    }

    /// One message for each invalid variable, without its value.
    pub fn errors(&self) -> &[String] {
        &self.errors
    }

    /// The proxy for a server. An IPv6 address has no brackets.
    pub fn proxy(&self, has_tls: bool, host: &str, port: u16) -> Option<&Proxy> {
        let proxy = if has_tls { self.https.as_ref() } else { self.http.as_ref() }?;
        let host = host.to_lowercase();
        let address = host.parse::<IpAddr>().ok().map(|address| address.to_canonical());
        let is_local = host == "localhost" || address.is_some_and(|address| address.is_loopback());
        let is_excepted = self.exceptions.iter().any(|entry| covers(entry, &host, address, port));
        (!is_local && !is_excepted).then_some(proxy)
    }

    /// The proxy for the server of a URL.
    pub fn proxy_for_url(&self, url: &str) -> Option<&Proxy> {
        let uri: http::Uri = url.parse().ok()?;
        let has_tls = uri.scheme_str() != Some("http");
        let port = uri.port_u16().unwrap_or(if has_tls { 443 } else { 80 });
        self.proxy(has_tls, uri.host()?.trim_matches(['[', ']']), port)
    }
}

/// Whether an entry of `NO_PROXY` covers a server. `address` is its host, if that is an IP address.
fn covers(entry: &str, host: &str, address: Option<IpAddr>, port: u16) -> bool {
    if entry == "*" {
        return true;
    }
    if let Some(network) = cidr::parse(entry) {
        return address.is_some_and(|address| network.contains(&address));
    }
    let with_port = entry.rsplit_once(':').filter(|(name, _)| !name.contains(':') || name.ends_with(']'));
    let (name, only_port) = with_port.unwrap_or((entry, ""));
    if name.is_empty() || (!only_port.is_empty() && only_port.parse() != Ok(port)) {
        return false;
    }
    if address.is_some() {
        return name.trim_matches(['[', ']']).parse::<IpAddr>().ok().map(|named| named.to_canonical()) == address;
    }
    let is_below = |domain: &str| host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
    match name.strip_prefix("*.").or(name.strip_prefix('.')) {
        Some(domain) => is_below(domain),
        None => host == name || is_below(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> ProxyVariables {
        ProxyVariables::read(&|name| pairs.iter().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned()))
    }

    #[test]
    fn no_proxy_covers_domains_networks_addresses_and_ports() {
        let list = "Corp.test, .svc,*.inner.test,,10.96.0.0/12,192.0.2.7,[2001:db8::1]:8443,2001:db8::2,port.test:444";
        let variables = read(&[("https_proxy", "proxy.test:3128"), ("NO_PROXY", list)]);
        let is_direct = |host: &str| variables.proxy_for_url(&format!("https://{host}/")).is_none();
        let direct = "corp.test a.CORP.test a.b.svc a.inner.test 10.100.0.1 192.0.2.7:1 [2001:db8::1]:8443 \
                      [2001:db8::2] port.test:444 localhost 127.0.0.2 [::1]";
        direct.split(' ').for_each(|host| assert!(is_direct(host), "{host}"));
        let proxied = "mycorp.test svc inner.test 10.112.0.1 192.0.2.77 [2001:db8::1] port.test";
        proxied.split(' ').for_each(|host| assert!(!is_direct(host), "{host}"));
        assert!(variables.proxy_for_url("http://other.test").is_none());
        assert!(read(&[("HTTP_PROXY", "proxy.test"), ("no_proxy", "*")]).proxy_for_url("http://a.test").is_none());
    }

    #[test]
    fn upper_case_has_priority_and_errors_have_no_password() {
        let variables = read(&[("HTTPS_PROXY", "socks5h://a"), ("https_proxy", "b"), ("HTTP_PROXY", "ftp://u:hush@c")]);
        assert_eq!(variables.proxy(true, "a.test", 443).unwrap().to_string(), "socks5://a:1080");
        assert!(matches!(variables.errors(), [error] if error.starts_with("HTTP_PROXY") && !error.contains("hush")));
    }
}

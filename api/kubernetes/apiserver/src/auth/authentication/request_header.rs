//! Users that a proxy has authenticated and names in headers. Only clients with a certificate of the proxies' authority
//! are believed.

use std::sync::Arc;

use arc_swap::ArcSwap;
use http::{HeaderMap, HeaderName, HeaderValue};
use kelson_common::tls::{Verifier, common_name};
use percent_encoding::percent_decode_str;
use rustls::server::danger::ClientCertVerifier;
use rustls_pki_types::{CertificateDer, UnixTime};

use crate::auth::RequestHeaderConfig;
use crate::{Error, User};

/// The headers in which extension API servers expect the user.
const STANDARD_HEADERS: [&str; 3] = ["x-remote-user", "x-remote-uid", "x-remote-group"];
const STANDARD_PREFIX: &str = "x-remote-extra-";

/// Reads the headers of proxies.
pub struct RequestHeader {
    config: RequestHeaderConfig,
    clients: ArcSwap<Verifier>,
}

impl RequestHeader {
    /// # Errors
    /// If the authority's certificate cannot be read.
    pub fn new(config: &RequestHeaderConfig) -> Result<RequestHeader, Error> {
        let clients = Verifier::new("--requestheader-client-ca-file", config.client_ca.as_bytes());
        let clients = clients.map_err(|error| Error::Certificate(error.to_string()))?;
        Ok(RequestHeader { config: config.clone(), clients: ArcSwap::from_pointee(clients) })
    }

    /// Verifies proxies with other CAs from now on.
    pub fn replace(&self, clients: Verifier) {
        self.clients.store(Arc::new(clients));
    }

    /// Whether a certificate chain is that of a proxy.
    pub fn accepts(&self, chain: &[CertificateDer<'_>]) -> bool {
        let [end_entity, intermediates @ ..] = chain else { return false };
        let names = &self.config.allowed_names;
        self.clients.load().verify_client_cert(end_entity, intermediates, UnixTime::now()).is_ok()
            && (names.is_empty() || common_name(end_entity).is_some_and(|name| names.contains(&name)))
    }

    /// The user that the headers name.
    pub fn user(&self, headers: &HeaderMap) -> Option<User> {
        let config = &self.config;
        let name = first(headers, &config.username_headers)?;
        let uid = first(headers, &config.uid_headers).unwrap_or_default();
        let groups = config.group_headers.iter().flat_map(|header| headers.get_all(header)).map(text);
        let mut user =
            User { name, uid, groups: groups.filter(|group| !group.is_empty()).collect(), ..User::default() };
        for (header, value) in headers {
            if let Some(key) = self.extra_key(header) {
                let key = percent_decode_str(key).decode_utf8_lossy().into_owned();
                user.extra.entry(key).or_default().push(text(value));
            }
        }
        Some(user.authenticated())
    }

    /// The key, still escaped, of a header with an extra fact.
    fn extra_key<'a>(&self, header: &'a HeaderName) -> Option<&'a str> {
        self.config.extra_header_prefixes.iter().find_map(|prefix| {
            let (start, key) = header.as_str().split_at_checked(prefix.len())?;
            start.eq_ignore_ascii_case(prefix).then_some(key)
        })
    }

    fn reads(&self, header: &HeaderName) -> bool {
        let config = &self.config;
        let mut named = [&config.username_headers, &config.uid_headers, &config.group_headers].into_iter().flatten();
        named.any(|name| header.as_str().eq_ignore_ascii_case(name)) || self.extra_key(header).is_some()
    }
}

/// Removes the headers that name a user: the standard ones, and those of `proxies`.
pub fn remove(proxies: Option<&RequestHeader>, headers: &mut HeaderMap) {
    let names_user = |header: &&HeaderName| {
        STANDARD_HEADERS.contains(&header.as_str())
            || header.as_str().starts_with(STANDARD_PREFIX)
            || proxies.is_some_and(|proxies| proxies.reads(header))
    };
    for header in headers.keys().filter(names_user).cloned().collect::<Vec<_>>() {
        headers.remove(header);
    }
}

fn text(value: &HeaderValue) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

/// The first header with a value.
fn first(headers: &HeaderMap, names: &[String]) -> Option<String> {
    names.iter().filter_map(|name| headers.get(name)).map(text).find(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use rustls_pki_types::pem::PemObject;

    use super::*;
    use crate::auth::user::AUTHENTICATED;
    use crate::pki::Authority;

    #[test]
    fn a_proxy_names_the_user() {
        let proxies = Authority::ephemeral().unwrap();
        let config = RequestHeaderConfig {
            client_ca: proxies.certificate().into(),
            allowed_names: vec!["front".into()],
            username_headers: vec!["X-Remote-User".into()],
            uid_headers: Vec::new(),
            group_headers: vec!["X-Remote-Group".into()],
            extra_header_prefixes: vec!["X-Remote-Extra-".into()],
        };
        let reader = RequestHeader::new(&config).unwrap();
        let chain = |authority: &Authority, name| {
            let identity = authority.client(name, name, &[]).unwrap();
            [CertificateDer::from_pem_slice(identity.certificate.as_bytes()).unwrap()]
        };
        assert!(reader.accepts(&chain(&proxies, "front")));
        assert!(!reader.accepts(&chain(&proxies, "back")));
        assert!(!reader.accepts(&chain(&Authority::ephemeral().unwrap(), "front")));

        let mut headers = HeaderMap::new();
        assert_eq!(reader.user(&headers), None);
        for (name, value) in [
            ("x-remote-user", "ada"),
            ("x-remote-group", "dev"),
            ("x-remote-group", "ops"),
            ("x-remote-extra-a%2fb", "1"),
        ] {
            headers.append(name, HeaderValue::from_static(value));
        }
        let user = reader.user(&headers).unwrap();
        assert_eq!((&*user.name, &user.groups[..]), ("ada", &["dev", "ops", AUTHENTICATED].map(String::from)[..]));
        assert_eq!(user.extra["a/b"], ["1"]);
        remove(Some(&reader), &mut headers);
        assert!(headers.is_empty());
    }
}

//! Checks that the client certificate of another member is valid for its address. etcd does so unless
//! `peer-skip-client-san-verification` is set.

use std::ffi::CStr;
use std::net::{IpAddr, SocketAddr};

use kelson_common::tls::SubjectAltNames;
use socket2::SockAddr;

use super::{PeerCertificates, resolver};

/// Maximum length of a host name with its final zero byte (`NI_MAXHOST`).
const MAX_HOST: usize = 1025;

/// Compares the subject alternative names of a client's certificate with its address. A certificate without names and
/// addresses is valid for every address. Host names are compared by forward and reverse lookups.
///
/// # Errors
/// The reason why the certificate is not valid for the address.
pub(crate) async fn check_address(peer: &PeerCertificates, address: IpAddr) -> Result<(), String> {
    let address = address.to_canonical();
    let Some(leaf) = peer.chain().first() else { return Ok(()) };
    let names = SubjectAltNames::of(leaf)?;
    if names.dns.is_empty() && names.addresses.is_empty() {
        return Ok(());
    }
    if names.addresses.iter().any(|own| own.to_canonical() == address) {
        return Ok(());
    }
    for name in names.dns.iter().filter(|name| !name.starts_with("*.")) {
        let Ok(found) = resolver::lookup(&format!("{name}:0")).await else { continue };
        if found.iter().any(|found| found.ip().to_canonical() == address) {
            return Ok(());
        }
    }
    if !names.dns.is_empty() {
        let host = tokio::task::spawn_blocking(move || host_name(address)).await.ok().flatten();
        if host.is_some_and(|host| names.dns.iter().any(|name| matches(name, &host))) {
            return Ok(());
        }
    }
    let own: Vec<_> = names.addresses.iter().map(ToString::to_string).chain(names.dns).collect();
    Err(format!("the certificate is valid for {}, not for {address}", own.join(", ")))
}

/// Whether a DNS name of a certificate, possibly with a wildcard, matches a host name.
fn matches(name: &str, host: &str) -> bool {
    match name.strip_prefix('*') {
        Some(domain) => host.ends_with(domain),
        None => host == name,
    }
}

/// Host name of an address, from a reverse lookup.
fn host_name(address: IpAddr) -> Option<String> {
    let address = SockAddr::from(SocketAddr::new(address, 0));
    let mut name = [0_u8; MAX_HOST];
    // SAFETY: the address is valid for its length, and the name for `MAX_HOST` bytes. No service name is requested.
    let error = unsafe {
        libc::getnameinfo(
            address.as_ptr().cast(),
            address.len(),
            name.as_mut_ptr().cast(),
            MAX_HOST as libc::socklen_t,
            std::ptr::null_mut(),
            0,
            libc::NI_NAMEREQD,
        )
    };
    let name = CStr::from_bytes_until_nul(&name).ok().filter(|_| error == 0)?;
    Some(name.to_str().ok()?.trim_end_matches('.').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn check(names: &[&str], address: &str) -> Result<(), String> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = rcgen::CertificateParams::new(names).unwrap().self_signed(&key).unwrap();
        check_address(&PeerCertificates::new(&[certificate.der().clone()]).unwrap(), address.parse().unwrap()).await
    }

    #[tokio::test]
    async fn a_certificate_with_addresses_is_valid_only_for_them() {
        assert_eq!(check(&["127.0.0.1"], "127.0.0.1").await, Ok(()));
        assert_eq!(check(&["127.0.0.1"], "::ffff:127.0.0.1").await, Ok(()));
        let refused = check(&["127.0.0.1", "::1"], "127.0.0.2").await.unwrap_err();
        assert_eq!(refused, "the certificate is valid for 127.0.0.1, ::1, not for 127.0.0.2");
        assert_eq!(check(&[], "127.0.0.2").await, Ok(()));
    }

    #[tokio::test]
    async fn host_names_are_looked_up() {
        assert_eq!(check(&["localhost"], "127.0.0.1").await, Ok(()));
        assert!(matches("*.etcd.svc", "a.etcd.svc") && !matches("*.etcd.svc", "etcd.svc") && !matches("a", "b"));
    }
}

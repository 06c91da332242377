//! The identity of an API server, which names its Lease and labels its metrics.

use sha2::{Digest, Sha256};

use crate::Config;

pub const COMPONENT: &str = "kube-apiserver";

/// The name of the server's Lease or, if it has none, a name with its address.
pub fn server_id(config: &Config) -> String {
    config.identity_host.as_deref().map_or_else(|| format!("apiserver-{}", config.advertise), lease_name)
}

/// The name of the Lease of a host: 128 bits of a hash, in base32.
pub fn lease_name(host: &str) -> String {
    let mut hash = Sha256::new();
    for part in [host, COMPONENT] {
        hash.update(u16::try_from(part.len()).unwrap_or(u16::MAX).to_be_bytes());
        hash.update(part);
    }
    let bits = hash.finalize().iter().take(16).fold(0, |bits, byte| bits << 8 | u128::from(*byte));
    let letter = |at: u32| char::from(b"abcdefghijklmnopqrstuvwxyz234567"[(bits << (5 * at) >> 123) as usize]);
    format!("apiserver-{}", (0..26).map(letter).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_has_the_name_that_kube_apiserver_gives_it() {
        assert_eq!(lease_name("kind-control-plane"), "apiserver-c7uylvfxlbqccnk6myfkwetzze");
    }
}

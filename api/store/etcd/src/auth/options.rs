//! Options of authentication.

use std::time::Duration;

use super::TokenKind;

/// Range that bcrypt supports for its cost, and etcd's default.
const COSTS: std::ops::RangeInclusive<u32> = 4..=31;
const COST: u32 = 10;

/// Options of authentication. They have no effect while auth is disabled.
#[derive(Clone, Debug)]
pub struct AuthOptions {
    /// Kind of token (etcd's `auth-token`). [`TokenKind::parse`] reads it from text.
    pub token: TokenKind,
    /// Lifetime of an unused simple token (etcd's `auth-token-ttl`). Zero selects the default of 5 minutes.
    pub token_ttl: Duration,
    /// Cost of hashing a password: 2^cost rounds (etcd's `bcrypt-cost`). Values outside of 4 to 31 select 10, as in
    /// etcd.
    pub bcrypt_cost: u32,
    /// Number of passwords that are hashed at the same time, each on its own thread.
    pub bcrypt_workers: usize,
    /// Number of requests that may wait for one of these threads. Further ones fail with `etcdserver: too many
    /// requests`.
    pub bcrypt_waiting: usize,
    /// Identifies requests without a token by the common name of the client's certificate (etcd's `client-cert-auth`).
    /// Requires a TLS configuration that asks for client certificates.
    pub client_cert_auth: bool,
}

impl Default for AuthOptions {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            token: TokenKind::Simple,
            token_ttl: TTL,
            bcrypt_cost: COST,
            // At most half of the cores: the other half serves users that are already authenticated.
            bcrypt_workers: (cores / 2).max(1),
            bcrypt_waiting: 256,
            client_cert_auth: false,
        }
    }
}

/// Default lifetime of a token in etcd.
pub(super) const TTL: Duration = Duration::from_secs(300);

impl AuthOptions {
    pub(super) fn cost(&self) -> u32 {
        if COSTS.contains(&self.bcrypt_cost) {
            return self.bcrypt_cost;
        }
        tracing::warn!("a bcrypt cost of {} is beyond {COSTS:?}; using {COST}", self.bcrypt_cost);
        COST
    }

    pub(super) fn ttl_ms(&self) -> u64 {
        let ttl = if self.token_ttl.is_zero() { TTL } else { self.token_ttl };
        u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)
    }
}

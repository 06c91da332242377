//! Hashes and verifies passwords with bcrypt, which is slow by design, on a bounded number of threads.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;
use tonic::Status;

use super::AuthOptions;
use crate::rpc_errors;

/// Number of password bytes that bcrypt uses.
const MAX_PASSWORD_BYTES: usize = 72;

/// Hash that no password has. Verifying it takes as long as verifying the password of an existing user.
const UNKNOWN_USER_HASH: &str = "...............................";

pub(super) struct Passwords {
    cost: u32,
    workers: Arc<Semaphore>,
    /// One permit per request that is processed or waits.
    places: Arc<Semaphore>,
}

impl Passwords {
    pub(super) fn new(options: &AuthOptions) -> Self {
        let workers = options.bcrypt_workers.max(1);
        let places = workers.saturating_add(options.bcrypt_waiting).min(Semaphore::MAX_PERMITS);
        Self {
            cost: options.cost(),
            workers: Arc::new(Semaphore::new(workers.min(places))),
            places: Arc::new(Semaphore::new(places)),
        }
    }

    /// Hashes a new password.
    pub(super) async fn hash(&self, password: String) -> Result<Bytes, Status> {
        if password.len() > MAX_PASSWORD_BYTES {
            // Text of etcd's bcrypt library.
            return Err(Status::unknown("bcrypt: password length exceeds 72 bytes"));
        }
        let cost = self.cost;
        let hashed = self.run(move || bcrypt::hash_with_result(password, cost)).await?;
        // Version that etcd writes.
        let text = hashed.map(|parts| parts.format_for_version(bcrypt::Version::TwoA));
        text.map(Bytes::from).map_err(|error| Status::unknown(format!("bcrypt: {error}")))
    }

    /// Returns whether the password matches the hash. A malformed hash matches no password.
    pub(super) async fn verify(&self, password: String, hash: Bytes) -> Result<bool, Status> {
        self.run(move || bcrypt::verify(password, str::from_utf8(&hash).unwrap_or_default()).unwrap_or(false)).await
    }

    /// Takes as long as [`Passwords::verify`], so that the response time does not reveal whether a user exists.
    pub(super) async fn verify_unknown_user(&self, password: String) -> Result<(), Status> {
        let hash = format!("$2a${:02}${}{UNKNOWN_USER_HASH}", self.cost, ".".repeat(22));
        self.verify(password, hash.into()).await.map(|_| ())
    }

    /// Whether the next request would be refused.
    #[cfg(test)]
    pub(super) fn is_full(&self) -> bool {
        self.places.available_permits() == 0
    }

    /// Runs slow work on a separate thread, after waiting for a free one.
    pub(super) async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
        let place = self.places.clone().try_acquire_owned();
        let place = place.map_err(|_| Status::unknown(rpc_errors::TOO_MANY_REQUESTS))?;
        let stopped = || Status::unavailable(rpc_errors::STOPPED);
        let worker = self.workers.clone().acquire_owned().await.map_err(|_| stopped())?;
        let done = tokio::task::spawn_blocking(move || {
            let result = crate::panics::catch(work);
            drop((worker, place));
            result
        });
        done.await.map_err(|_| stopped())?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passwords() -> Passwords {
        Passwords::new(&AuthOptions { bcrypt_cost: 4, ..AuthOptions::default() })
    }

    #[tokio::test]
    async fn passwords_match_their_hashes() {
        let passwords = passwords();
        for password in ["", "secret", "with\0zero", &"x".repeat(72)] {
            let hash = passwords.hash(password.into()).await.unwrap();
            assert!(hash.starts_with(b"$2a$04$"), "{hash:?}");
            assert!(passwords.verify(password.into(), hash.clone()).await.unwrap());
            assert!(!passwords.verify(format!("y{password}"), hash).await.unwrap());
        }
        assert!(!passwords.verify(String::new(), Bytes::new()).await.unwrap(), "what is not a hash");
        let refused = passwords.hash("x".repeat(73)).await.unwrap_err();
        assert_eq!(refused.message(), "bcrypt: password length exceeds 72 bytes");
    }

    #[tokio::test]
    async fn hashes_of_an_etcd_are_understood() {
        // Hash of the password "pw", written by etcd 3.7.
        let hash = Bytes::from_static(ETCD_HASH.as_bytes());
        assert!(passwords().verify("pw".into(), hash.clone()).await.unwrap());
        assert!(!passwords().verify("pv".into(), hash).await.unwrap());
    }

    const ETCD_HASH: &str = "$2a$04$bezpwkj42eQV88Ppajksr.BlYLjLEGu8HELtr3qaJnnQSTEFUWCf6";

    #[test]
    fn the_hash_for_unknown_users_is_valid() {
        let hash = format!("$2a$04${}{UNKNOWN_USER_HASH}", ".".repeat(22));
        assert!(!bcrypt::verify("x", &hash).unwrap(), "a hash that parses");
    }
}

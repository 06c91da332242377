//! The key exchange groups of Go's TLS that `ring` lacks: P-521, and the post-quantum X25519MLKEM768.

use ml_kem::{Encapsulate, EncapsulationKey768, TryKeyInit};
use p521::ecdh::EphemeralSecret;
use p521::elliptic_curve::Generate;
use p521::elliptic_curve::sec1::ToSec1Point;
use rustls::crypto::ring::kx_group::X25519;
use rustls::crypto::{ActiveKeyExchange, CompletedKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved, ProtocolVersion};

/// For servers only.
pub(super) const SERVER_GROUPS: [&dyn SupportedKxGroup; 2] = [&P521, &X25519MlKem768];

/// Length of an encapsulation key of ML-KEM-768, in bytes.
const ML_KEM_KEY_LENGTH: usize = 1184;
/// The first byte of a point with both coordinates, which is the only form that TLS allows.
const UNCOMPRESSED: u8 = 4;
const INVALID_SHARE: Error = Error::PeerMisbehaved(PeerMisbehaved::InvalidKeyShare);

#[derive(Debug)]
struct P521;

impl SupportedKxGroup for P521 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let secret = EphemeralSecret::generate_from_rng(&mut rand::rng());
        let share = secret.public_key().to_sec1_point(false).as_bytes().to_vec();
        Ok(Box::new(P521Exchange { secret, share }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct P521Exchange {
    secret: EphemeralSecret,
    share: Vec<u8>,
}

impl ActiveKeyExchange for P521Exchange {
    fn complete(self: Box<Self>, peer_share: &[u8]) -> Result<SharedSecret, Error> {
        let point = p521::PublicKey::from_sec1_bytes(peer_share).ok();
        let point = point.filter(|_| peer_share.first() == Some(&UNCOMPRESSED)).ok_or(INVALID_SHARE)?;
        Ok(SharedSecret::from(&self.secret.diffie_hellman(&point).raw_secret_bytes()[..]))
    }

    fn pub_key(&self) -> &[u8] {
        &self.share
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

/// Both shares and the secret have the part of ML-KEM first (draft-ietf-tls-ecdhe-mlkem).
#[derive(Debug)]
struct X25519MlKem768;

impl SupportedKxGroup for X25519MlKem768 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        Err(Error::General("X25519MLKEM768 is available to servers only".into()))
    }

    fn start_and_complete(&self, client_share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        let (key, point) = client_share.split_at_checked(ML_KEM_KEY_LENGTH).ok_or(INVALID_SHARE)?;
        let key = EncapsulationKey768::new_from_slice(key).map_err(|_| INVALID_SHARE)?;
        let classical = X25519.start_and_complete(point)?;
        let (ciphertext, secret) = key.encapsulate_with_rng(&mut rand::rng());
        Ok(CompletedKeyExchange {
            group: self.name(),
            pub_key: [&ciphertext[..], &classical.pub_key].concat(),
            secret: [&secret[..], classical.secret.secret_bytes()].concat().into(),
        })
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }

    fn usable_for_version(&self, version: ProtocolVersion) -> bool {
        version == ProtocolVersion::TLSv1_3
    }
}

#[cfg(test)]
mod tests {
    use ml_kem::{Decapsulate, DecapsulationKey768, KeyExport};

    use super::*;

    #[test]
    fn p521_agrees_on_a_secret_and_refuses_other_points() {
        let client = P521.start().unwrap();
        let share = client.pub_key().to_vec();
        let server = P521.start_and_complete(&share).unwrap();
        assert_eq!(client.complete(&server.pub_key).unwrap().secret_bytes(), server.secret.secret_bytes());

        let compressed = [&[2], &share[1..67]].concat();
        let mut off_curve = share.clone();
        off_curve[100] ^= 1;
        for invalid in [&[][..], &[0], &compressed, &off_curve] {
            assert_eq!(P521.start_and_complete(invalid).err(), Some(INVALID_SHARE));
        }
    }

    #[test]
    fn the_hybrid_group_agrees_on_a_secret_and_refuses_malformed_shares() {
        let quantum = DecapsulationKey768::generate_from_rng(&mut rand::rng());
        let classical = X25519.start().unwrap();
        let share = [&quantum.encapsulation_key().to_bytes()[..], classical.pub_key()].concat();
        let server = X25519MlKem768.start_and_complete(&share).unwrap();
        let (ciphertext, point) = server.pub_key.split_at(server.pub_key.len() - 32);
        let quantum = quantum.decapsulate(&ciphertext.try_into().unwrap());
        let secret = [&quantum[..], classical.complete(point).unwrap().secret_bytes()].concat();
        assert_eq!(secret, server.secret.secret_bytes());

        let unreduced = vec![0xff; share.len()];
        for invalid in [&share[..100], &share[..share.len() - 1], &unreduced] {
            assert_eq!(X25519MlKem768.start_and_complete(invalid).err(), Some(INVALID_SHARE));
        }
    }
}

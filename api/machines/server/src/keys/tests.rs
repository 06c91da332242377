use std::time::{Duration, SystemTime};

use kelson_common::tls::Verifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use serde_json::{Value, json};

use super::cluster_keys::Authorities;
use super::*;

fn new_keys() -> ClusterKeys {
    ClusterKeys::generate(ClusterSettings::default(), SystemTime::now()).unwrap()
}

/// The keys before a rotation, at its three steps, and after it.
fn rotate(first: ClusterKeys, kind: RotationKind) -> Vec<ClusterKeys> {
    let mut states = vec![first.begin_rotation(kind, SystemTime::now()).unwrap()];
    while let Some(last) = states.last().filter(|last| last.rotation.is_some()) {
        states.push(last.advance_rotation(SystemTime::now()).unwrap());
    }
    states.insert(0, first);
    assert_eq!(states.len(), 5);
    assert!(states.windows(2).all(|pair| pair[1].generation == pair[0].generation + 1));
    states
}

/// Asserts that servers which are one step apart accept each other, and that the old key is of no use at the end.
fn assert_seamless(states: &[ClusterKeys], accepts: impl Fn(&ClusterKeys, &ClusterKeys) -> bool) {
    for (step, pair) in states.windows(2).enumerate() {
        assert!(accepts(&pair[0], &pair[1]) && accepts(&pair[1], &pair[0]), "step {step}");
    }
    assert!(!accepts(&states[4], &states[0]));
}

/// Whether a client with `bundle` accepts a server of `signer` that also sends `intermediates`.
fn verifies(bundle: &str, signer: &Authority, intermediates: &[String]) -> bool {
    let spec = LeafSpec { name: "server", hosts: vec!["localhost".into()], ..LeafSpec::default() };
    let leaf = signer.sign(spec, SystemTime::now(), Duration::from_secs(3600)).unwrap();
    let der = |pem: &String| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    let chain = Vec::from_iter(intermediates.iter().map(der));
    let verifier = Verifier::new("bundle", bundle.as_bytes()).unwrap();
    verifier.verify_server_cert(&der(&leaf.certificate), &chain, &name, &[], UnixTime::now()).is_ok()
}

#[test]
fn a_rotation_replaces_every_ca_without_a_gap() {
    let states = rotate(new_keys(), RotationKind::Ca);
    let purposes: [fn(&Authorities) -> &Authority; 4] =
        [|set| &set.cluster, |set| &set.kubelet, |set| &set.proxy, |set| &set.store];
    for purpose in purposes {
        assert_seamless(&states, |reader, writer| verifies(&reader.bundle(purpose), purpose(&writer.signers), &[]));
    }
    assert_eq!(Vec::from_iter(states.iter().map(|keys| keys.ca_generation)), [1, 2, 3, 4, 4]);
}

#[test]
fn clients_of_three_earlier_cas_still_accept_the_api_server() {
    let mut keys = new_keys();
    let first = keys.bundle(|set| &set.cluster);
    for rotations in 1..=4 {
        keys = rotate(keys, RotationKind::Ca).remove(4);
        assert_eq!(verifies(&first, &keys.signers.cluster, &keys.cross_signed), rotations <= 3);
        assert!(verifies(&keys.bundle(|set| &set.cluster), &keys.signers.cluster, &keys.cross_signed));
    }
}

#[test]
fn a_rotation_replaces_the_encryption_key_without_a_gap() {
    assert_seamless(&rotate(new_keys(), RotationKind::EncryptionKey), |reader, writer| {
        let prefix = writer.encrypted_prefix();
        reader.encryption_config().contains(prefix.split(':').nth(4).unwrap())
    });
}

#[test]
fn a_rotation_replaces_the_token_without_a_gap() {
    let states = rotate(new_keys(), RotationKind::Token);
    assert_seamless(&states, |reader, writer| reader.unseal_next(&writer.seal().unwrap()).is_ok());
    assert!(ClusterKeys::unseal(&states[4].seal().unwrap(), states[0].token_secret()).is_err());
}

#[test]
fn sealed_keys_need_the_token_and_notice_a_change() {
    let keys = new_keys();
    let mut sealed = keys.seal().unwrap();
    assert!(!String::from_utf8_lossy(&sealed).contains("PRIVATE KEY"));
    assert!(ClusterKeys::unseal(&sealed, keys.token_secret()).unwrap() == keys);
    assert!(ClusterKeys::unseal(&sealed, "another").is_err());
    assert!((0..40).all(|length| ClusterKeys::unseal(&sealed[..length], keys.token_secret()).is_err()));
    sealed[100] ^= 1;
    assert!(ClusterKeys::unseal(&sealed, keys.token_secret()).is_err());
}

#[test]
fn fields_of_a_newer_release_survive_and_its_format_is_refused() {
    let mut value = serde_json::to_value(new_keys()).unwrap();
    let decode = |value: &Value| ClusterKeys::decode(value.to_string().as_bytes());
    value["later"] = json!([1]);
    assert_eq!(serde_json::to_value(decode(&value).unwrap().successor()).unwrap()["later"], json!([1]));
    value["format"] = json!(u32::MAX);
    assert!(decode(&value).err().unwrap().to_string().contains("upgrade this server"));
}

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

#[test]
fn a_rotation_with_a_wrong_clock_gives_cas_that_are_valid_at_the_right_time() {
    let now = SystemTime::now();
    for wrong in [now + 9 * YEAR, now - 20 * YEAR] {
        let first = new_keys();
        let rotated = first.begin_rotation(RotationKind::Ca, wrong).unwrap().advance_rotation(wrong).unwrap();

        assert!(verifies(&rotated.signers.cluster.certificate, &rotated.signers.cluster, &[]));
        assert!(verifies(&first.signers.cluster.certificate, &rotated.signers.cluster, &rotated.cross_signed));
    }
}

#[test]
fn servers_that_repair_expired_cas_one_by_one_accept_each_other() {
    let now = SystemTime::now();
    let expired = ClusterKeys::generate(ClusterSettings::default(), now - 11 * YEAR).unwrap();
    let refusal = expired.check_validity(now).unwrap_err().to_string();
    assert!(refusal.contains("have expired") && refusal.contains("repair-certificates"), "{refusal}");

    let [one, other] = [now, now + YEAR].map(|time| expired.repaired(time, None).unwrap().unwrap());
    assert!(verifies(&one.bundle(|set| &set.store), &other.signers.store, &[]));
    assert!(one.repaired(now, None).unwrap().is_none() && one.signers.expires() > now + 9 * YEAR);
    assert!(expired.repaired(SystemTime::UNIX_EPOCH, None).is_err(), "the clock was never set");
}

/// The file of a root CA with its key.
fn custom_file(end: SystemTime) -> String {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.not_after = end.into();
    params.self_signed(&key).unwrap().pem() + &key.serialize_pem()
}

fn custom_ca(years: u32) -> Authority {
    let now = SystemTime::now();
    CustomCa::parse(&[custom_file(now + years * YEAR)], now).unwrap().0
}

#[test]
fn a_custom_ca_outlasts_the_rotation_and_the_repair_of_the_generated_ones() {
    let custom = custom_ca(30);
    let keys = new_keys().with_custom_ca(custom.clone());
    for state in rotate(keys.clone(), RotationKind::Ca) {
        assert!(state.signers.cluster == custom);
        let repaired = state.repaired(SystemTime::now() + 11 * YEAR, Some(&custom_ca(40))).unwrap().unwrap();
        assert!(repaired.signers.cluster == custom && repaired.signers.store != keys.signers.store);
    }
}

#[test]
fn the_issuer_of_a_custom_ca_vouches_for_servers_and_never_for_clients() {
    let root = custom_ca(30);
    let custom = Authority { issuers: Some(vec![root.certificate.clone()]), ..custom_ca(20) };
    for state in rotate(new_keys().with_custom_ca(custom), RotationKind::Ca) {
        assert!(state.server_bundle().contains(&root.certificate));
        assert!(!state.bundle(|set| &set.cluster).contains(&root.certificate));
    }
}

#[test]
fn an_expired_custom_ca_is_repaired_only_with_its_replacement() {
    let now = SystemTime::now();
    let later = now + 2 * YEAR;
    let replacement = custom_ca(5);
    let signing = new_keys().with_custom_ca(custom_ca(1));
    let incoming = new_keys().begin_ca_rotation(Some(custom_ca(1)), now).unwrap();
    assert!(signing.signers.first_end() < later);

    for keys in [signing, incoming.advance_rotation(now).unwrap(), incoming] {
        assert!(keys.repaired(later, None).err().unwrap().to_string().contains("--ca-cert"));
        let in_files = keys.repaired(later, Some(&replacement)).unwrap().unwrap();
        let in_store = keys.repaired_like(later, &in_files).unwrap().unwrap();
        assert!(in_store.has_ca(&replacement) && in_store.signers.store == keys.signers.store);
    }
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_damaged_file_is_refused_without_its_key_or_gives_a_ca_that_works() {
    let now = SystemTime::now();
    let file = custom_file(now + YEAR);
    let secret = file.lines().rev().nth(3).unwrap();
    for (position, byte) in (0..file.len()).flat_map(|position| [(position, b'A'), (position, b'/')]) {
        let mut damaged = file.clone().into_bytes();
        damaged[position] = byte;
        for input in [&damaged[..], &damaged[..position]] {
            match CustomCa::parse(&[input], now) {
                Ok(CustomCa(custom)) => assert!(custom.is_intact() && verifies(&custom.certificate, &custom, &[])),
                Err(error) => assert!(!format!("{error:#}").contains(secret)),
            }
        }
    }
}

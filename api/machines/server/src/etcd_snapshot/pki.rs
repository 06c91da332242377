//! The cluster's keys as the files of kubeadm's folder `pki`.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result, bail, ensure};
use kelson_common::file::unless_absent;
use kelson_common::tls::{JwsPublicKey, pem_blocks};

use super::facts::ClusterFacts;
use crate::data_dir::write;
use crate::keys::{ClusterKeys, CustomCa, key_id};

fn read(folder: &Path, name: &str) -> Result<Option<String>> {
    let path = folder.join(name);
    unless_absent(fs::read_to_string(&path)).with_context(|| format!("cannot read {}", path.display()))
}

/// `None` for a folder without `ca.crt`. That file must be of the snapshot's cluster.
pub fn read_ca(folder: &Path, facts: &ClusterFacts) -> Result<Option<CustomCa>> {
    let Some(certificate) = read(folder, "ca.crt")? else { return Ok(None) };
    let files = Vec::from_iter(std::iter::once(certificate).chain(read(folder, "ca.key")?));
    let shown = folder.display();
    let custom = CustomCa::parse(&files, SystemTime::now())
        .with_context(|| format!("cannot use ca.crt and ca.key in {shown} (--ca-cert names another CA)"))?;

    let own = pem_blocks(custom.0.certificate.as_bytes());
    let has_own = |trusted: &str| pem_blocks(trusted.as_bytes()).iter().any(|block| own.contains(block));
    ensure!(
        facts.client_cas.as_deref().is_none_or(has_own),
        "{shown} has the CA of another cluster: correct --pki-dir, or choose that CA with --ca-cert and --ca-key"
    );
    Ok(Some(custom))
}

/// `sa.key` signs, and all keys in `sa.pub` verify. They must match each other, and the tokens in the snapshot.
pub fn add_account_keys(keys: ClusterKeys, folder: &Path, facts: &ClusterFacts) -> Result<ClusterKeys> {
    let shown = folder.display();
    let signing = read(folder, "sa.key")?;
    let signing = signing.with_context(|| format!("{shown} has no sa.key: give --pki-dir kubeadm's folder pki"))?;
    let verifying = read(folder, "sa.pub")?;
    let keys = keys.with_account_keys(&signing, verifying.as_slice());
    let keys = keys.with_context(|| format!("cannot use sa.key and sa.pub in {shown}"))?;

    if let Some(public) = verifying {
        let signer = key_id(&signing)?;
        ensure!(
            JwsPublicKey::read_all("sa.pub", public.as_bytes())?.iter().any(|key| key.fingerprint() == signer),
            "sa.key in {shown} does not match sa.pub: copy both files from a control plane node of the cluster"
        );
    }
    let invalid = invalid_tokens(&keys, facts);
    if let Some(secret) = invalid.first().filter(|_| invalid.len() == facts.token_signers.len()) {
        bail!(
            "sa.key in {shown} did not sign the snapshot's service account tokens: copy sa.key and sa.pub from a \
             control plane node of the cluster. If the tokens are left from a retired key, drop their Secrets, for \
             example with `--discard /registry/secrets/{secret}`"
        );
    }
    Ok(keys)
}

/// One token Secret for each signing key that `keys` lacks.
pub fn invalid_tokens<'a>(keys: &ClusterKeys, facts: &'a ClusterFacts) -> Vec<&'a str> {
    let known: Vec<String> = keys.verifying_keys().iter().filter_map(|key| key_id(key).ok()).collect();
    facts.token_signers.iter().filter(|(id, _)| !known.contains(id)).map(|(_, secret)| secret.as_str()).collect()
}

pub fn write_all(keys: &ClusterKeys, folder: &Path) -> Result<()> {
    let files = [
        ("ca.crt", &keys.bundle(|set| &set.cluster)),
        ("ca.key", &keys.signers.cluster.key),
        ("front-proxy-ca.crt", &keys.bundle(|set| &set.proxy)),
        ("front-proxy-ca.key", &keys.signers.proxy.key),
        ("sa.key", &keys.service_account_key),
        ("sa.pub", &keys.public_account_keys()?),
    ];
    files.into_iter().try_for_each(|(name, text)| write(&folder.join(name), text))
}

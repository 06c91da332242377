//! The cluster's keys as the files of kubeadm's folder `pki`.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use kelson_common::file::unless_absent;
use kelson_common::tls::pem_blocks;

use super::facts::ClusterFacts;
use crate::data_dir::write;
use crate::keys::{ClusterKeys, CustomCa};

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

/// `sa.key` signs, and all keys in `sa.pub` verify.
pub fn add_account_keys(keys: ClusterKeys, folder: &Path) -> Result<ClusterKeys> {
    let shown = folder.display();
    let signing = read(folder, "sa.key")?;
    let signing = signing.with_context(|| format!("{shown} has no sa.key: give --pki-dir kubeadm's folder pki"))?;
    let verifying = Vec::from_iter(read(folder, "sa.pub")?);
    keys.with_account_keys(&signing, &verifying).with_context(|| format!("cannot use sa.key and sa.pub in {shown}"))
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

//! The certificates of this server. It signs them itself, so a renewal needs neither another server nor a quorum.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use kelson_kube::pki::{Identity, kubeconfig};
use tokio::sync::watch;

use crate::data_dir::write;
use crate::keys::{Authority, ClusterKeys, LeafSpec};
use crate::options::ServerOptions;

/// Group of administrators.
pub const MASTERS: &str = "system:masters";
/// Time between two looks at the clock. A timer alone would miss a clock that is set, or a machine that sleeps.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Names of every API server.
const API_NAMES: [&str; 7] = [
    "localhost",
    "127.0.0.1",
    "::1",
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
];

/// The certificates of one renewal, and the keys that they were made of.
pub struct Credentials {
    pub keys: Arc<ClusterKeys>,
    /// Of the API server, followed by the cross-signed CAs.
    pub serving: Identity,
    pub kubelet_client: Identity,
    pub proxy_client: Identity,
    pub admin: Identity,
    store: Identity,
    issued: SystemTime,
    pub expires: SystemTime,
}

impl Credentials {
    /// Signs new certificates, and writes the files that the store and the administrator read.
    pub fn renew(keys: Arc<ClusterKeys>, options: &ServerOptions) -> Result<Credentials> {
        let credentials = Credentials::issue(keys, options, SystemTime::now())?;
        let (dir, keys) = (&options.data_dir, &credentials.keys);
        let bundle = keys.bundle(|set| &set.cluster);
        dir.save_keys(keys)?;
        write(&dir.store_bundle(), &keys.bundle(|set| &set.store))?;
        write(&dir.store_identity(), &format!("{}{}", credentials.store.certificate, credentials.store.key))?;
        write(&dir.pki().join("ca.crt"), &bundle)?;
        write(&dir.pki().join("kubelet-ca.crt"), &keys.bundle(|set| &set.kubelet))?;
        write(&dir.token(), &format!("{}\n", keys.server_token()?.reveal()))?;
        write(&dir.admin_kubeconfig(), &kubeconfig(&options.local_url(), &bundle, &credentials.admin))?;
        Ok(credentials)
    }

    fn issue(keys: Arc<ClusterKeys>, options: &ServerOptions, now: SystemTime) -> Result<Credentials> {
        let (signers, life) = (&keys.signers, options.certificate_lifetime);
        let client = |signer: &Authority, name: &str, group: Option<&str>| {
            signer.sign(LeafSpec { name, group, is_client: true, ..LeafSpec::default() }, now, life)
        };
        let addresses = [keys.settings.service_address(1), options.advertise, options.bind];
        let addresses = addresses.into_iter().filter(|address| !address.is_unspecified());
        let mut hosts = Vec::from(API_NAMES.map(String::from));
        hosts.extend(addresses.map(|address| address.to_string()).chain([options.name.clone()]));
        hosts.extend(options.tls_sans.iter().cloned());
        hosts.sort();
        hosts.dedup();
        let mut serving =
            signers.cluster.sign(LeafSpec { name: "kube-apiserver", hosts, ..LeafSpec::default() }, now, life)?;
        serving.certificate.push_str(&keys.cross_signed.concat());
        let hosts = vec![options.advertise.to_string()];
        let member = LeafSpec { name: "kelson-store-member", hosts, is_client: true, ..LeafSpec::default() };
        Ok(Credentials {
            serving,
            kubelet_client: client(&signers.cluster, "kube-apiserver-kubelet-client", Some(MASTERS))?,
            proxy_client: client(&signers.proxy, "front-proxy-client", None)?,
            admin: client(&signers.cluster, "kubernetes-admin", Some(MASTERS))?,
            store: signers.store.sign(member, now, life)?,
            issued: now,
            expires: now + life,
            keys,
        })
    }
}

/// Whether half of the life is over, or the clock was set back to before its beginning.
fn is_due(issued: SystemTime, life: Duration, now: SystemTime) -> bool {
    !now.duration_since(issued).is_ok_and(|age| age < life / 2)
}

/// Renews the certificates when they are due, and when the keys change. Runs until it is dropped.
pub async fn keep_fresh(
    options: Arc<ServerOptions>,
    mut keys: watch::Receiver<Arc<ClusterKeys>>,
    current: watch::Sender<Arc<Credentials>>,
) -> Result<()> {
    loop {
        let (wanted, present) = (keys.borrow_and_update().clone(), current.borrow().clone());
        if wanted != present.keys || is_due(present.issued, options.certificate_lifetime, SystemTime::now()) {
            let options = options.clone();
            match tokio::task::spawn_blocking(move || Credentials::renew(wanted, &options)).await? {
                Ok(renewed) => drop(current.send_replace(Arc::new(renewed))),
                Err(error) => tracing::error!("the certificates cannot be renewed: {error:#}"),
            }
        }
        if let Ok(changed) = tokio::time::timeout(CHECK_INTERVAL, keys.changed()).await {
            changed?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_due_at_half_of_their_life_and_after_the_clock_was_set_back() {
        let (issued, life, second) = (SystemTime::now(), Duration::from_secs(120), Duration::from_secs(1));
        assert!(!is_due(issued, life, issued) && !is_due(issued, life, issued + 59 * second));
        assert!(is_due(issued, life, issued + 60 * second) && is_due(issued, life, issued - second));
    }
}

//! The certificates of this server. It signs them itself, so a renewal needs neither another server nor a quorum.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use kelson_kube::pki::{Identity, kubeconfig};
use kelson_wire::kube::{Https, Kubeconfig};
use tokio::sync::watch;

use crate::data_dir::{DataDir, PREVIOUS_TOKEN, write};
use crate::health::TaskHealth;
use crate::key_management::failures::RENEWAL;
use crate::keys::{Authority, ClusterKeys, LeafSpec, SignedLeaf};
use crate::options::ServerOptions;

/// Group of administrators.
pub const MASTERS: &str = "system:masters";
const ADMIN: &str = "kubernetes-admin";
/// Time between two looks at the clock. A timer alone would miss a clock that is set, or a machine that sleeps.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Names of every API server, beside the one in the cluster domain.
const API_NAMES: [&str; 6] =
    ["localhost", "127.0.0.1", "::1", "kubernetes", "kubernetes.default", "kubernetes.default.svc"];

/// The certificates of one renewal, and the keys that they were made of.
pub struct Credentials {
    pub keys: Arc<ClusterKeys>,
    /// Of the API server, followed by the intermediate and the cross-signed CAs.
    pub serving: Identity,
    pub kubelet_client: Identity,
    pub proxy_client: Identity,
    pub admin: Identity,
    /// When the certificates in memory and the two in files were signed.
    issued: Vec<SystemTime>,
    /// The first end among them.
    pub expires: SystemTime,
    /// The address of the second family in `serving`. It can come after the start, and can change.
    second_address: Option<IpAddr>,
}

/// The certificates that are in files. They outlast a restart, so that a start needs no free disk space.
pub struct StoredCredentials {
    store: SignedLeaf,
    admin: SignedLeaf,
}

/// What these certificates and the kubeconfig say.
pub struct StoredSpec {
    /// Of the API server, for programs on this machine.
    pub url: String,
    /// Of the store member.
    pub address: IpAddr,
    pub life: Duration,
}

/// Which certificates in files are kept.
#[derive(Clone, Copy)]
pub enum Reuse {
    /// Those with the wanted life that are not due.
    Fresh,
    /// All that have not ended.
    Valid,
}

impl StoredCredentials {
    /// Brings the files of keys and certificates up to date. A file that is right already is not written.
    pub fn update(
        dir: &DataDir,
        keys: &ClusterKeys,
        spec: &StoredSpec,
        reuse: Reuse,
        now: SystemTime,
    ) -> Result<StoredCredentials> {
        let is_kept = |leaf: &SignedLeaf| match reuse {
            Reuse::Fresh => leaf.life.as_secs() == spec.life.as_secs() && !is_due(leaf.issued, leaf.life, now),
            Reuse::Valid => true,
        };
        let keep_or_sign = |signer: &Authority, wanted: LeafSpec<'_>, found: Option<Identity>| -> Result<SignedLeaf> {
            match found.and_then(|found| signer.recognize(found, &wanted, now)).filter(is_kept) {
                Some(kept) => Ok(kept),
                None => Ok(SignedLeaf { identity: signer.sign(wanted, now, spec.life)?, issued: now, life: spec.life }),
            }
        };

        let hosts = vec![spec.address.to_string()];
        let member = LeafSpec { name: "kelson-store-member", hosts, is_client: true, ..LeafSpec::default() };
        let store = keep_or_sign(&keys.signers.store, member, read_store_identity(dir))?;
        let admin = keep_or_sign(&keys.signers.cluster, client(ADMIN, Some(MASTERS)), read_admin(dir))?;

        let bundle = keys.server_bundle();
        dir.save_keys(keys)?;
        write(&dir.store_bundle(), &keys.bundle(|set| &set.store))?;
        write(&dir.store_identity(), &format!("{}{}", store.identity.certificate, store.identity.key))?;
        write(&dir.pki().join("ca.crt"), &bundle)?;
        write(&dir.pki().join("kubelet-ca.crt"), &keys.bundle(|set| &set.kubelet))?;
        update_previous_token(dir, keys)?;
        write(&dir.token(), &format!("{}\n", keys.server_token()?.reveal()))?;
        write(&dir.admin_kubeconfig(), &kubeconfig(&spec.url, &bundle, &admin.identity))?;
        Ok(StoredCredentials { store, admin })
    }
}

fn update_previous_token(dir: &DataDir, keys: &ClusterKeys) -> Result<()> {
    let path = dir.path().join(PREVIOUS_TOKEN);
    match keys.outgoing_token()? {
        Some(token) => write(&path, &format!("{}\n", token.reveal())),
        None if path.exists() => Ok(std::fs::remove_file(path)?),
        None => Ok(()),
    }
}

fn client<'a>(name: &'a str, group: Option<&'a str>) -> LeafSpec<'a> {
    LeafSpec { name, group, is_client: true, ..LeafSpec::default() }
}

fn read_store_identity(dir: &DataDir) -> Option<Identity> {
    let text = std::fs::read_to_string(dir.store_identity()).ok()?;
    let (certificate, key) = text.split_at(text.rfind("-----BEGIN")?);
    Some(Identity { certificate: certificate.into(), key: key.into() })
}

fn read_admin(dir: &DataDir) -> Option<Identity> {
    let config = Kubeconfig::load(&dir.admin_kubeconfig()).ok()?;
    let certificate = String::from_utf8(config.client_certificate).ok()?;
    let key = String::from_utf8(config.client_key).ok()?;
    Some(Identity { certificate, key })
}

impl Credentials {
    /// The certificates for a start. One that is due but cannot be written serves on, and [`keep_fresh`] replaces it.
    pub fn for_start(keys: Arc<ClusterKeys>, options: &ServerOptions) -> Result<Credentials> {
        let now = SystemTime::now();
        keys.check_validity(now)?;

        let renewed = Credentials::renew(keys.clone(), options, Reuse::Fresh, now);
        renewed.or_else(|_| Credentials::renew(keys, options, Reuse::Valid, now))
    }

    /// Signs new certificates, and writes the files that the store and the administrator read.
    fn renew(keys: Arc<ClusterKeys>, options: &ServerOptions, reuse: Reuse, now: SystemTime) -> Result<Credentials> {
        let life = options.certificate_lifetime;
        let spec = StoredSpec { url: options.local_url(), address: options.advertise, life };
        let stored = StoredCredentials::update(&options.data_dir, &keys, &spec, reuse, now)?;
        Credentials::sign(keys, options, stored.admin, now).map(|signed| signed.ending_with(&stored.store))
    }

    /// Certificates for checks. No file is written.
    pub fn in_memory(keys: Arc<ClusterKeys>, options: &ServerOptions) -> Result<Credentials> {
        let now = SystemTime::now();
        keys.check_validity(now)?;
        let life = options.certificate_lifetime;
        let identity = keys.signers.cluster.sign(client(ADMIN, Some(MASTERS)), now, life)?;
        Credentials::sign(keys, options, SignedLeaf { identity, issued: now, life }, now)
    }

    /// Calls to the server at `url`, as an administrator.
    pub fn connect(&self, url: &str) -> Result<Https> {
        let config = Kubeconfig {
            server: url.into(),
            certificate_authority: self.keys.bundle(|set| &set.cluster).into(),
            client_certificate: self.admin.certificate.clone().into(),
            client_key: self.admin.key.clone().into(),
            ..Kubeconfig::default()
        };
        Https::new(&config).map_err(anyhow::Error::from_boxed)
    }

    /// Makes the next renewal due with a further certificate.
    fn ending_with(mut self, other: &SignedLeaf) -> Credentials {
        self.issued.push(other.issued);
        self.expires = self.expires.min(other.issued + other.life);
        self
    }

    fn sign(
        keys: Arc<ClusterKeys>,
        options: &ServerOptions,
        admin: SignedLeaf,
        now: SystemTime,
    ) -> Result<Credentials> {
        let life = options.certificate_lifetime;
        let second_address = keys.settings.second_address();
        let addresses = [keys.settings.service_address(1), options.advertise, options.bind];
        let addresses = addresses.into_iter().chain(second_address).filter(|address| !address.is_unspecified());
        let mut hosts = Vec::from(API_NAMES.map(String::from));
        hosts.extend(
            addresses.map(|address| address.to_string()).chain([options.name.clone(), keys.settings.api_name()]),
        );
        hosts.extend(options.tls_sans.iter().cloned());
        hosts.sort();
        hosts.dedup();

        let signers = &keys.signers;
        let mut serving =
            signers.cluster.sign(LeafSpec { name: "kube-apiserver", hosts, ..LeafSpec::default() }, now, life)?;
        // OpenSSL follows only the first issuer that fits, so the way to a custom root comes first.
        serving.certificate.extend(signers.cluster.intermediates());
        serving.certificate.push_str(&keys.cross_signed.concat());

        Ok(Credentials {
            serving,
            kubelet_client: signers.cluster.sign(client("kube-apiserver-kubelet-client", Some(MASTERS)), now, life)?,
            proxy_client: signers.proxy.sign(client("front-proxy-client", None), now, life)?,
            issued: vec![now, admin.issued],
            expires: (now + life).min(admin.issued + admin.life),
            admin: admin.identity,
            second_address,
            keys,
        })
    }

    fn are_due(&self, life: Duration, now: SystemTime) -> bool {
        self.expires < now + life / 2 || self.issued.iter().any(|issued| is_due(*issued, life, now))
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
    health: TaskHealth,
) -> Result<()> {
    loop {
        let wanted = keys.borrow_and_update().clone();
        let present = current.borrow().clone();
        let has_moved = wanted.settings.second_address().is_some_and(|now| Some(now) != present.second_address);
        if wanted != present.keys || has_moved || present.are_due(options.certificate_lifetime, SystemTime::now()) {
            let options = options.clone();
            let renew = move || {
                let now = SystemTime::now();
                if let Err(error) = wanted.check_validity(now) {
                    tracing::error!("{error:#}");
                }
                Credentials::renew(wanted, &options, Reuse::Fresh, now)
            };
            let renewed = tokio::task::spawn_blocking(renew).await?;
            health.note(RENEWAL, &renewed);
            match renewed {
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
    use crate::keys::ClusterSettings;

    #[test]
    fn certificates_are_due_at_half_of_their_life_and_after_the_clock_was_set_back() {
        let issued = SystemTime::now();
        let life = Duration::from_secs(120);
        let second = Duration::from_secs(1);
        assert!(!is_due(issued, life, issued) && !is_due(issued, life, issued + 59 * second));
        assert!(is_due(issued, life, issued + 60 * second) && is_due(issued, life, issued - second));
    }

    #[test]
    fn certificates_in_files_are_replaced_only_when_they_no_longer_fit() {
        const DAY: Duration = Duration::from_secs(24 * 3600);
        let now = SystemTime::now();
        let keys = ClusterKeys::generate(ClusterSettings::default(), now).unwrap();
        let other_keys = ClusterKeys::generate(ClusterSettings::default(), now).unwrap();
        let spec = |last: u8, days: u32| StoredSpec {
            url: "https://127.0.0.1:6443".into(),
            address: [192, 0, 2, last].into(),
            life: days * DAY,
        };

        // Whether the files of the store member and of the administrator survive a second start.
        let kept = |keys_then: &ClusterKeys, spec_then: StoredSpec, reuse: Reuse, then: SystemTime| {
            let folder = tempfile::tempdir().unwrap();
            let dir = DataDir::new(folder.path());
            let files = || [dir.store_identity(), dir.admin_kubeconfig()].map(|path| std::fs::read(path).unwrap());
            StoredCredentials::update(&dir, &keys, &spec(1, 10), Reuse::Fresh, now).unwrap();
            let before = files();
            StoredCredentials::update(&dir, keys_then, &spec_then, reuse, then).unwrap();
            [0, 1].map(|file| before[file] == files()[file])
        };

        assert_eq!(kept(&keys, spec(1, 10), Reuse::Fresh, now + 4 * DAY), [true; 2]);
        assert_eq!(kept(&keys, spec(1, 10), Reuse::Fresh, now + 6 * DAY), [false; 2]);
        assert_eq!(kept(&keys, spec(1, 10), Reuse::Valid, now + 6 * DAY), [true; 2]);
        assert_eq!(kept(&keys, spec(1, 10), Reuse::Valid, now + 11 * DAY), [false; 2]);
        assert_eq!(kept(&keys, spec(1, 10), Reuse::Valid, now - DAY), [false; 2], "they are from the future");
        assert_eq!(kept(&keys, spec(1, 20), Reuse::Fresh, now), [false; 2]);
        assert_eq!(kept(&keys, spec(2, 10), Reuse::Fresh, now), [false, true]);
        assert_eq!(kept(&other_keys, spec(1, 10), Reuse::Valid, now), [false; 2]);
    }
}

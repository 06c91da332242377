//! The cluster's certificates, and the kubeconfigs made of them.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use kelson_common::cidr::IpNet;
use kelson_common::file::update_private;
use kelson_controllers::SigningAuthority;
use kelson_kube::KubeletClient;
use kelson_kube::pki::{Authority, Identity, ServerTls, kubeconfig};

/// The user as which simulated nodes call the API server.
pub const SIMULATED_NODES: &str = "kelson:simulated-nodes";

/// Components that reach the API server over HTTPS when they run as processes of their own.
const COMPONENTS: &[(&str, &str, &[&str])] = &[
    ("controllers", "system:kube-controller-manager", &[]),
    ("scheduler", "system:kube-scheduler", &[]),
    ("nodesim", SIMULATED_NODES, &[]),
];

/// Name of the certificate with which the members of a cluster's store know each other, and of its files.
pub const STORE_MEMBER: &str = "kelson-store-member";

/// The certificate authority of one cluster, and the address of its API server.
pub struct Certificates {
    authority: Authority,
    folder: PathBuf,
    /// Where the API server listens.
    address: SocketAddr,
    /// The first Service address.
    service_ip: IpAddr,
    /// Further names and addresses of the API server.
    names: Vec<String>,
}

impl Certificates {
    /// Opens the authority in `folder`, or makes one there, for an API server at `address`.
    ///
    /// # Errors
    /// If the folder cannot be used or holds something else.
    pub fn open(folder: &Path, address: SocketAddr) -> Result<Certificates> {
        let authority = Authority::open(folder).context("certificates")?;
        let service_ip = kelson_kube::Config::default().kubernetes_service_ip();
        Ok(Certificates { authority, folder: folder.to_path_buf(), address, service_ip, names: Vec::new() })
    }

    /// For an API server whose Services have addresses in this range.
    #[must_use]
    pub fn with_services(mut self, (service_network, service_prefix): (Ipv4Addr, u8)) -> Certificates {
        let config = kelson_kube::Config { service_network, service_prefix, ..kelson_kube::Config::default() };
        self.service_ip = config.kubernetes_service_ip();
        self
    }

    /// [`Certificates::with_services`] for ranges of any family, of which the first counts.
    #[must_use]
    pub(crate) fn with_service_ranges(mut self, ranges: &[IpNet]) -> Certificates {
        self.service_ip = kelson_kube::Config::default().with_service_ranges(ranges).kubernetes_service_ip();
        self
    }

    /// For an API server that clients also reach under these names or addresses.
    #[must_use]
    pub fn with_names(self, names: Vec<String>) -> Certificates {
        Certificates { names, ..self }
    }

    /// Opens the authority that an API server has made in `folder`.
    ///
    /// # Errors
    /// If there is none.
    pub fn existing(folder: &Path) -> Result<Certificates> {
        let found = folder.join("ca.crt").exists();
        ensure!(found, "{}: no ca.crt; name the API server's certificate dir", folder.display());
        Certificates::open(folder, SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))
    }

    /// The authority's certificate.
    pub fn ca_pem(&self) -> &str {
        self.authority.certificate()
    }

    /// The authority with its key, for CertificateSigningRequests.
    ///
    /// # Errors
    /// If the key cannot be read.
    pub(crate) fn signing_authority(&self) -> Result<SigningAuthority> {
        let file = self.folder.join("ca.key");
        let key_pem = std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
        Ok(SigningAuthority { certificate_pem: self.ca_pem().into(), key_pem })
    }

    /// The API server's certificate, for its addresses and for `host_name` unless that is empty.
    pub(crate) fn server_identity(&self, advertised: IpAddr, host_name: &str) -> Result<Identity> {
        let listening = self.address.ip().to_string();
        let advertised = advertised.to_string();
        let mut hosts = vec![listening.as_str(), advertised.as_str(), host_name];
        hosts.extend(self.names.iter().map(String::as_str));
        Ok(self.authority.server(&hosts, self.service_ip)?)
    }

    /// What the API server serves with, also where it is reached at another address than it listens on.
    pub fn server_tls(&self, advertised: IpAddr) -> Result<ServerTls> {
        let tls = self.authority.server_tls(&self.server_identity(advertised, "")?)?;
        tls.name_proxy_ca(&self.proxy_ca()?)?;
        Ok(tls)
    }

    /// The private key that signs tokens of service accounts, PEM. It stays the same for the life of the cluster.
    ///
    /// # Errors
    /// If it cannot be read or written.
    pub fn service_account_key(&self) -> Result<String> {
        self.authority.service_account_key().context("service account key")
    }

    /// How the API server calls kubelets.
    pub fn kubelet_client(&self) -> Result<KubeletClient> {
        let identity =
            self.authority.client("apiserver-kubelet-client", "kube-apiserver-kubelet-client", &["system:masters"])?;
        Ok(KubeletClient { identity, authority: self.ca_pem().into() })
    }

    /// The CA of proxies that may name users in headers. It is not the cluster's, which signs for nodes and users.
    pub(crate) fn proxy_ca(&self) -> Result<String> {
        Ok(self.authority.front_proxy()?.certificate().into())
    }

    /// Certificate by which aggregated API servers recognise the API server. One of another CA is replaced.
    pub fn proxy_client(&self) -> Result<Identity> {
        Ok(self.authority.front_proxy()?.client("front-proxy-client", "front-proxy-client", &[])?)
    }

    /// Certificate and key with which the simulated kubelets serve at `address`.
    pub(crate) fn kubelet_server(&self, address: IpAddr) -> Result<(Vec<u8>, Vec<u8>)> {
        let identity = self.authority.kubelet("kubelet", "simulated", &[&address.to_string()])?;
        Ok((identity.certificate.into(), identity.key.into()))
    }

    /// Makes the certificate of the members of the cluster's store on this machine.
    pub fn store_member(&self) -> Result<()> {
        self.authority.peer(STORE_MEMBER, STORE_MEMBER, &["127.0.0.1"])?;
        Ok(())
    }

    /// The administrator's kubeconfig. It lasts as long as the CA, because a region manages its clusters with it.
    pub fn admin(&self) -> Result<String> {
        let identity = self.authority.client("admin", "kubernetes-admin", &["system:masters"])?;
        Ok(kubeconfig(&self.server(), self.ca_pem(), &identity))
    }

    /// The kubeconfig of another user with all rights. `name` is also that of its files.
    pub fn superuser(&self, name: &str) -> Result<String> {
        Ok(kubeconfig(&self.server(), self.ca_pem(), &self.authority.client(name, name, &["system:masters"])?))
    }

    /// Writes the administrator's kubeconfig, readable by its owner alone, in place of whatever the file holds.
    ///
    /// # Errors
    /// If it cannot be written; the text names `--kubeconfig`.
    pub fn write_admin(&self, file: &Path) -> Result<()> {
        let named = || format!("cannot write {} (change it with --kubeconfig)", file.display());
        update_private(file, self.admin()?).with_context(named)
    }

    /// Writes `<component>.kubeconfig` for each component into the certificate folder.
    pub fn write_components(&self) -> Result<()> {
        for (component, user, groups) in COMPONENTS {
            let identity = self.authority.client(component, user, groups)?;
            let file = self.folder.join(format!("{component}.kubeconfig"));
            update_private(&file, kubeconfig(&self.server(), self.ca_pem(), &identity))
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
        Ok(())
    }

    /// URL of the API server; one that listens everywhere is reached at the loopback address.
    fn server(&self) -> String {
        let mut address = self.address;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        format!("https://{address}")
    }
}

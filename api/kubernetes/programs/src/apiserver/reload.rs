//! Reads certificates again when their files change. Installers and cert-manager replace them under a running server.

use std::time::Duration;

use anyhow::Result;
use kelson_kube::Gateway;
use kelson_kube::pki::{Identity, ServerTls};
use tokio_util::sync::CancellationToken;

use super::files::read;
use super::values::FlagValues;
use super::{certificates, serving};

/// Time between two reads of the files. Their contents are compared, which also notices an exchanged link.
const INTERVAL: Duration = Duration::from_secs(1);

/// What a group of files is for.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    Serving,
    ClientCa,
    ProxyCa,
    ProxyClient,
    KubeletClient,
}

/// Files that take effect together. A mistake in one group does not hold up the others.
struct FileGroup {
    purpose: Purpose,
    paths: Vec<String>,
    /// The contents that are in effect; `None` if a file was absent at the start.
    applied: Option<Vec<String>>,
    /// The last error, which is logged once.
    failure: String,
}

/// The certificate files that the flags name.
pub struct CertificateFiles {
    values: FlagValues,
    /// The serving certificate of `--manage-pki`. Its files are not followed: another server with the same directory
    /// may replace them by a certificate for its own addresses.
    managed_identity: Option<Identity>,
    groups: Vec<FileGroup>,
}

impl CertificateFiles {
    /// Notes the present contents. Call it before the server reads the files, so that no change is missed.
    ///
    /// # Errors
    /// If `--tls-sni-cert-key` is malformed.
    pub fn new(values: &FlagValues) -> Result<CertificateFiles> {
        let named = |flags: &[&str]| flags.iter().map(|flag| values.text(flag)).collect::<Vec<_>>();
        let kubelets = ["kubelet-client-certificate", "kubelet-client-key", "kubelet-certificate-authority"];
        let own_files =
            if values.switch("manage-pki") { Vec::new() } else { certificates::serving_files(values).into() };
        let groups = [
            (Purpose::Serving, [own_files, serving::named_files(values)?].concat()),
            (Purpose::ClientCa, named(&["client-ca-file"])),
            (Purpose::ProxyCa, named(&["requestheader-client-ca-file"])),
            (Purpose::ProxyClient, named(&["proxy-client-cert-file", "proxy-client-key-file"])),
            (Purpose::KubeletClient, named(&kubelets)),
        ];
        let groups = groups.into_iter().filter_map(|(purpose, mut paths)| {
            paths.retain(|path| !path.is_empty());
            let applied = read_all(&paths).ok();
            (!paths.is_empty()).then(|| FileGroup { purpose, paths, applied, failure: String::new() })
        });
        Ok(CertificateFiles { values: values.clone(), managed_identity: None, groups: groups.collect() })
    }

    /// Sets the serving certificate of `--manage-pki`, which stays when those of `--tls-sni-cert-key` change.
    pub fn keep_serving(&mut self, identity: Identity) {
        self.managed_identity = Some(identity);
    }

    /// Applies changes until `stop`. While new contents cannot be used, the earlier ones stay in effect.
    ///
    /// # Errors
    /// If the thread that reads the files panics.
    pub async fn follow(mut self, gateway: Gateway, tls: ServerTls, stop: CancellationToken) -> Result<()> {
        loop {
            let gateway = gateway.clone();
            let tls = tls.clone();
            let poll = async move {
                tokio::time::sleep(INTERVAL).await;
                tokio::task::spawn_blocking(move || self.poll(&gateway, &tls)).await
            };
            let Some(files) = stop.run_until_cancelled(poll).await else { return Ok(()) };
            self = files?;
        }
    }

    fn poll(mut self, gateway: &Gateway, tls: &ServerTls) -> CertificateFiles {
        for group in &mut self.groups {
            let updated = group.update(&self.values, self.managed_identity.as_ref(), gateway, tls);
            let failure = updated.err().map(|error| format!("{error:#}"));
            if let Some(error) = failure.as_ref().filter(|failure| **failure != group.failure) {
                let files = group.paths.join(",");
                tracing::warn!(files, error, "Keeping the earlier certificates until the files are corrected");
            }
            group.failure = failure.unwrap_or_default();
        }
        self
    }
}

impl FileGroup {
    fn update(
        &mut self,
        values: &FlagValues,
        managed_identity: Option<&Identity>,
        gateway: &Gateway,
        tls: &ServerTls,
    ) -> Result<()> {
        let contents = read_all(&self.paths)?;
        if self.applied.as_ref() == Some(&contents) {
            return Ok(());
        }
        let pair = || Identity { certificate: contents[0].clone(), key: contents.get(1).cloned().unwrap_or_default() };
        match self.purpose {
            Purpose::Serving => {
                let identity = managed_identity.cloned().unwrap_or_else(pair);
                tls.replace_certificates(&identity, &serving::named_identities(values)?)?;
            }
            Purpose::ClientCa => gateway.replace_client_ca(tls, &contents[0])?,
            Purpose::ProxyCa => gateway.replace_proxy_ca(tls, &contents[0])?,
            Purpose::ProxyClient => gateway.replace_proxy_client(pair())?,
            Purpose::KubeletClient => {
                if let Some(client) = certificates::kubelet_client(values, None)? {
                    gateway.replace_kubelet_client(client)?;
                }
            }
        }
        if self.applied.replace(contents).is_some() {
            tracing::info!(files = self.paths.join(","), "Loaded new certificates");
        }
        Ok(())
    }
}

fn read_all(paths: &[String]) -> Result<Vec<String>> {
    paths.iter().map(|path| read(path)).collect()
}

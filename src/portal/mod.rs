//! The web portal of `kelson dev` and `kelson cloud`: where it listens, and what it is given.

mod cluster;
mod link;
mod prices;
mod region;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use clap::Args;
use kelson_portal::Portal;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::listen;
use cluster::SchedulerReasons;
pub use cluster::{new as of_cluster, store_access};
use link::LinkSocket;
pub use link::{PortalCommand, run};
use prices::ListPrices;
pub use region::new as of_region;

/// Address of the portal unless a flag names another one.
const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 6480);
/// Variable with a folder of scripts and styles that are served in place of the compiled ones.
const ASSETS: &str = "KELSON_PORTAL_ASSETS";

#[derive(Args)]
pub struct PortalListen {
    /// Address of the web portal [default: 127.0.0.1:6480, or a free port if it is taken].
    #[arg(long, value_name = "ADDR")]
    pub portal_listen: Option<SocketAddr>,
    /// Certificate chain of the portal in PEM. With it the portal serves HTTPS only.
    #[arg(long, value_name = "FILE", requires = "portal_tls_private_key_file")]
    portal_tls_cert_file: Option<PathBuf>,
    /// Private key of that certificate in PEM.
    #[arg(long, value_name = "FILE", requires = "portal_tls_cert_file")]
    portal_tls_private_key_file: Option<PathBuf>,
    /// Host name in the portal's links, such as that of its certificate [default: the address].
    #[arg(long, value_name = "NAME")]
    portal_host: Option<String>,
}

/// The socket of a portal.
pub struct PortalSocket {
    listener: TcpListener,
    tls: Option<TlsFiles>,
    /// `https://host:port`.
    origin: String,
}

/// The contents of a certificate file and a key file.
struct TlsFiles {
    certificates: Vec<u8>,
    key: Vec<u8>,
}

/// Makes the path of a link that signs in as administrator.
type SignIn = Arc<dyn Fn(&Portal) -> String + Send + Sync>;

/// A portal with its administrator.
pub struct Site {
    portal: Portal,
    sign_in: SignIn,
}

impl PortalListen {
    /// Opens the socket of the portal.
    ///
    /// # Errors
    /// If the named address cannot be used, the loopback interface has no free port, or a file cannot be read.
    pub async fn open(&self) -> Result<PortalSocket> {
        let read = |file: &Path| std::fs::read(file).with_context(|| format!("cannot read {}", file.display()));
        let tls = match (&self.portal_tls_cert_file, &self.portal_tls_private_key_file) {
            (Some(certificates), Some(key)) => Some(TlsFiles { certificates: read(certificates)?, key: read(key)? }),
            _ => None,
        };
        let listener = match self.portal_listen {
            Some(address) => listen::on(address, "--portal-listen")?,
            None => match TcpListener::bind(ADDRESS).await {
                Ok(listener) => listener,
                Err(_) => TcpListener::bind((ADDRESS.ip(), 0)).await.context("the portal finds no free port")?,
            },
        };
        let address = listener.local_addr()?;
        if tls.is_none() && !address.ip().to_canonical().is_loopback() {
            tracing::warn!(
                "--portal-listen {address}: credentials and Secrets cross the network unencrypted; add \
                 --portal-tls-cert-file and --portal-tls-private-key-file"
            );
        }
        let authority = match &self.portal_host {
            Some(host) => format!("{host}:{}", address.port()),
            None => SocketAddr::new(listen::reachable(address.ip()), address.port()).to_string(),
        };
        let origin = format!("{}://{authority}", if tls.is_some() { "https" } else { "http" });
        Ok(PortalSocket { listener, tls, origin })
    }
}

impl Site {
    /// The site and its first link.
    fn new(mut portal: Portal, socket: &PortalSocket, sign_in: SignIn) -> Result<(Site, String)> {
        if let Some(tls) = &socket.tls {
            portal = portal
                .with_tls(&tls.certificates, &tls.key)
                .map_err(|error| anyhow::anyhow!("--portal-tls-cert-file: {error}"))?;
        }
        let link = format!("{}{}", socket.origin, sign_in(&portal));
        Ok((Site { portal, sign_in }, link))
    }

    /// Serves the portal, and new links on a socket in the data directory. That socket exists when this call returns.
    pub fn serve(
        self,
        socket: PortalSocket,
        folder: &Path,
        stop: CancellationToken,
    ) -> impl Future<Output = std::io::Result<()>> + use<> {
        let links =
            LinkSocket::open(folder).inspect_err(|error| tracing::warn!(%error, "`kelson portal link` cannot work"));
        async move {
            let new_link = || format!("{}{}", socket.origin, (self.sign_in)(&self.portal));
            let answer = async {
                match &links {
                    Ok(links) => links.serve(new_link).await,
                    Err(_) => std::future::pending().await,
                }
            };
            tokio::select! {
                ended = self.portal.clone().serve(socket.listener, stop) => ended,
                () = answer => Ok(()),
            }
        }
    }
}

fn assets() -> Option<PathBuf> {
    std::env::var_os(ASSETS).filter(|folder| !folder.is_empty()).map(PathBuf::from)
}

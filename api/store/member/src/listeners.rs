//! The listeners for peers, clients and metrics, with their TLS.

use std::sync::Arc;

use kelson_etcd::{Listener, OptionalTls, Serves};
use serde_json::Value as Json;

use crate::log;
use crate::settings::MemberSettings;
use crate::sockets::{self, Port};
use crate::tls::{self, TlsSide};
use crate::url::{Url, texts};

/// Log fields of a listener that has started to serve.
#[derive(Clone)]
pub struct ListenerAddress {
    pub serves: Serves,
    pub is_secure: bool,
    /// Whether clients without TLS are served.
    pub is_plain: bool,
    pub address: String,
}

/// Binds every URL. Peers come first, as in etcd, so that what is reported of several mistakes is the same.
///
/// # Errors
/// etcd's text for a URL that cannot be bound, or lacks its certificate.
pub fn bind(settings: &mut MemberSettings) -> Result<(Vec<Listener>, Vec<ListenerAddress>), String> {
    tls::generate(settings, TlsSide::Peer)?;
    tls::generate(settings, TlsSide::Client)?;
    let settings = &*settings;
    let split = !settings.listen_client_http_urls.is_empty();
    let clients = if split { Serves::Grpc } else { Serves::Everything };
    let taken = settings.listen_client_urls.iter().map(Url::address).collect::<Vec<_>>();
    if let Some(url) = settings.listen_client_http_urls.iter().find(|url| taken.contains(&url.address())) {
        return Err(format!(
            "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url {url}"
        ));
    }
    let mut listeners = Vec::new();
    let mut addresses = Vec::new();
    for (urls, side, serves) in [
        (&settings.listen_peer_urls, TlsSide::Peer, Serves::Peers),
        (&settings.listen_client_urls, TlsSide::Client, clients),
        (&settings.listen_client_http_urls, TlsSide::Client, Serves::Http),
        (&settings.listen_metrics_urls, TlsSide::Client, Serves::Metrics),
    ] {
        check_tls(settings, urls, side, serves)?;
        log_urls(urls, serves);
        let tls = if urls.iter().any(Url::is_secure) { tls::source(settings, side)? } else { None };
        let are_shared = matches!(serves, Serves::Everything | Serves::Grpc | Serves::Http);
        for Port { url, is_secure, is_plain } in sockets::ports(urls, are_shared) {
            let (socket, address) = sockets::listen(url, settings.reuse_port)?;
            let tls = tls.clone().filter(|_| is_secure).map(|tls| match is_plain {
                true => Arc::new(OptionalTls(tls)),
                false => tls,
            });
            addresses.push(ListenerAddress { serves, is_secure: tls.is_some(), is_plain, address });
            listeners.push(Listener { socket, serves, tls });
        }
    }
    Ok((listeners, addresses))
}

/// A URL with TLS needs a certificate; a certificate without such a URL gives a warning.
fn check_tls(settings: &MemberSettings, urls: &[Url], side: TlsSide, serves: Serves) -> Result<(), String> {
    let (tls, name, flag) = match side {
        TlsSide::Client => (&settings.client_tls, "client-url", "--client-cert-auth"),
        TlsSide::Peer => (&settings.peer_tls, "peer-url", "--peer-client-cert-auth"),
    };
    for url in urls {
        if url.is_secure() && tls.is_empty() {
            return Err(match (serves, side) {
                (Serves::Metrics, _) => {
                    "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url".into()
                }
                (_, TlsSide::Client) => format!(
                    "TLS key/cert (--cert-file, --key-file) must be provided for client url {url} with HTTPS scheme"
                ),
                (_, TlsSide::Peer) => {
                    format!("cannot listen on TLS for {}: KeyFile and CertFile are not presented", url.address())
                }
            });
        }
        if !url.is_secure() && serves != Serves::Metrics {
            let what = if side == TlsSide::Peer { "HTTP" } else { "http or unix" };
            let fields = [(name, Json::from(url.to_string()))];
            if !tls.is_empty() {
                let end = "while key and cert files are present; ignoring key and cert files";
                log::warn(&format!("scheme is {what} {end}"), &fields);
            }
            if tls.client_cert_auth {
                let end = format!("while {flag} is enabled; ignoring client cert auth for this URL");
                log::warn(&format!("scheme is {what} {end}"), &fields);
            }
        }
    }
    Ok(())
}

fn log_urls(urls: &[Url], serves: Serves) {
    match serves {
        Serves::Peers => log::info("configuring peer listeners", &[("listen-peer-urls", texts(urls))]),
        Serves::Everything | Serves::Grpc => {
            log::info("configuring client listeners", &[("listen-client-urls", texts(urls))]);
        }
        Serves::Http | Serves::Metrics => {}
    }
}

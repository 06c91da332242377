//! Health and metrics over HTTPS.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::FutureExt;
use http::{Method, Request, Response};
use kelson_common::file::replace_private;
use kelson_common::tasks::Tasks;
use kelson_kube::pki::{Authority, Identity, ServerTls, TlsOptions};
use kelson_process::listen;
use kelson_process::status::{self, Client, Metrics};
use kelson_wire::debug_pages;
use kelson_wire::kube::{Body, full};
use kelson_wire::serve::{ConnectionLimits, ResponseFuture};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::access::Access;
use super::metrics::MeasuredPages;
use super::pages::Pages;
use super::pod_resources;
use crate::apiserver::files::pair;
use crate::apiserver::serving::{key_exchange_groups, tls_options};
use crate::flags::values::FlagValues;

/// Longest life of a connection. Its client certificate is only checked in the handshake.
const MAX_CONNECTION: Duration = Duration::from_secs(600);

/// A server that listens and does not answer yet.
pub struct SecureServer {
    listener: TcpListener,
    tls: ServerTls,
    access: Access,
    /// Lists the pods for `/metrics/resources`. Only the scheduler has it.
    pub pod_reader: Option<kelson_wire::kube::Client>,
}

/// What all connections share.
struct Routes {
    tls: ServerTls,
    access: Access,
    metrics: Metrics,
    pages: Arc<MeasuredPages>,
    pod_reader: Option<kelson_wire::kube::Client>,
}

impl SecureServer {
    /// Listens as the flags say. `None` for the port 0.
    pub async fn open(values: &FlagValues) -> Result<Option<SecureServer>> {
        let port = u16::try_from(values.number("secure-port")).context("--secure-port must be between 0 and 65535")?;
        if port == 0 {
            return Ok(None);
        }
        let address = SocketAddr::new(values.text("bind-address").parse().context("--bind-address")?, port);
        let access = Access::new(values)?;
        let clients = match access.client_ca(values).await? {
            Some(clients) => clients,
            // No certificate comes from this authority: its key is dropped here.
            None => Authority::ephemeral()?.certificate().to_owned(),
        };
        let options = TlsOptions { is_http1_only: true, ..tls_options(values)? };
        let tls = ServerTls::with_groups(&identity(values)?, &clients, &options, &key_exchange_groups(values)?)?;
        Ok(Some(SecureServer { listener: listen::on(address, "--secure-port")?, tls, access, pod_reader: None }))
    }

    /// Starts to answer, as one of `tasks`.
    pub fn start(self, metrics: Metrics, pages: Pages, tasks: &mut Tasks) {
        self.serve(metrics, Some(pages), tasks);
    }

    fn serve(self, own_metrics: Metrics, pages: Option<Pages>, tasks: &mut Tasks) {
        let SecureServer { listener, tls, access, pod_reader } = self;
        let pages = Arc::new(MeasuredPages::new(pages));
        let health = pages.clone();
        let metrics: Metrics = Arc::new(move || own_metrics() + &health.results());
        let routes = Arc::new(Routes { tls, access, metrics, pages, pod_reader });
        // A server can start its components again, and an open connection must not keep the earlier ones.
        let stop = tasks.token();
        let handle = move |stream, client| {
            stop.clone().run_until_cancelled_owned(connection(stream, client, routes.clone())).map(drop)
        };
        tasks.start("secure serving", status::accept(listener, tasks.token(), handle));
    }
}

/// Serves health and metrics of a component inside of `kelson server`, as one of `tasks`. `tls` is that of the API
/// port, and the API server of `reviewer` checks tokens and rights.
pub fn serve_embedded(
    listener: TcpListener,
    tls: &ServerTls,
    reviewer: kelson_wire::kube::Client,
    metrics: Metrics,
    tasks: &mut Tasks,
) {
    let access = Access::delegated_to(reviewer);
    SecureServer { listener, tls: tls.for_http1(), access, pod_reader: None }.serve(metrics, None, tasks);
}

/// Like [`serve_embedded`], and also serves `/metrics/resources` with the pods that `reviewer` lists.
pub fn serve_embedded_scheduler(
    listener: TcpListener,
    tls: &ServerTls,
    reviewer: kelson_wire::kube::Client,
    metrics: Metrics,
    tasks: &mut Tasks,
) {
    let access = Access::delegated_to(reviewer.clone());
    SecureServer { listener, tls: tls.for_http1(), access, pod_reader: Some(reviewer) }.serve(metrics, None, tasks);
}

/// Returns the certificate of the flags, that of `--cert-dir`, or a new one, which is kept in that directory.
fn identity(values: &FlagValues) -> Result<Identity> {
    if let Some(named) = pair(values, "tls-cert-file", "tls-private-key-file")? {
        return Ok(named);
    }
    let directory = values.text("cert-dir");
    let files = ["crt", "key"].map(|kind| Path::new(&directory).join(format!("{}.{kind}", values.program.command)));
    if !directory.is_empty()
        && let [Ok(certificate), Ok(key)] = files.each_ref().map(fs::read_to_string)
    {
        return Ok(Identity { certificate, key });
    }
    let authority = Authority::ephemeral()?;
    let mut identity = authority.server(&[&values.text("bind-address")], Ipv4Addr::LOCALHOST.into())?;
    identity.certificate.push_str(authority.certificate());
    if !directory.is_empty() {
        let written = fs::create_dir_all(&directory)
            .and_then(|()| fs::write(&files[0], &identity.certificate))
            .and_then(|()| replace_private(&files[1], &identity.key));
        written.with_context(|| format!("unable to generate self signed cert in {directory}"))?;
    }
    Ok(identity)
}

async fn connection(stream: TcpStream, client: Client, routes: Arc<Routes>) {
    let limits = ConnectionLimits::default();
    let Ok(Ok((stream, user))) = timeout(limits.header_timeout, routes.tls.accept(stream)).await else { return };

    let service = move |request: Request<Body>| -> ResponseFuture {
        let routes = routes.clone();
        let user = user.clone();
        let client = client.clone();
        let (request, body) = request.into_parts();
        Box::pin(async move {
            match routes.access.check(user, &request).await {
                Ok(()) if debug_pages::is_served(request.uri.path()) => debug_pages::answer(&request, body).await,
                Ok(()) => match (routes.pages.answer(&request), &routes.pod_reader) {
                    (Some(page), _) => page.map(full),
                    (None, Some(reader))
                        if request.method == Method::GET && request.uri.path() == pod_resources::PATH =>
                    {
                        client.metrics(pod_resources::page(reader)).await
                    }
                    (None, _) => client.answer(&request.method, request.uri.path(), &routes.metrics).await,
                },
                Err(status) => {
                    let mut response = Response::new(full(format!("{status}\n")));
                    *response.status_mut() = status;
                    response
                }
            }
        })
    };

    let _ = timeout(MAX_CONNECTION, limits.serve_http1(stream, service, CancellationToken::new())).await;
}

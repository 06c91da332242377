//! The transport over TLS: one pool of HTTP/2 (or 1.1) connections to one API server.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::request::Parts;
use http::uri::{Authority, Scheme};
use http::{Method, Uri};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use kelson_common::tls::{Verifier, client_config, load_certificate, system_authorities};
use parking_lot::RwLock;
use rustls::pki_types::ServerName;
use tower::ServiceExt;

use super::client_metrics::ClientMetrics;
use super::credential_plugin::Credential;
use super::kubeconfig::Kubeconfig;
use super::transport::{Body, BoxError, Transport};
use crate::http2::connection::client::{ClientPool, Outgoing};
use crate::http2::connection::fields::Block;
use crate::http2::connection::{ConnectionError, Settings};
use crate::proxy::Proxy;
use crate::tls_connector::TlsConnector;

const SETTINGS: Settings = Settings {
    // Large, because one connection carries every watch of a component.
    stream_window: 4 << 20,
    connection_window: 32 << 20,
    max_streams: 100,
    max_header_list: 256 << 10,
    // A dead peer is noticed after interval plus timeout.
    ping_interval: Duration::from_secs(30),
    ping_timeout: Duration::from_secs(15),
    idle_timeout: Some(Duration::from_secs(90)),
};
/// Further connections are made when all have as many streams as the server allows: 100 with kube-apiserver.
const MAX_CONNECTIONS: usize = 64;
/// Maximum duration until a TCP connection is established.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Time after which a token file is read again.
const TOKEN_FILE_PERIOD: Duration = Duration::from_secs(60);

/// Buffer for each direction of an upgraded connection, in bytes.
const RELAY_BUFFER: usize = 32 << 10;

/// HTTPS to one API server as one identity.
///
/// A request with the [`OnUpgrade`] of a client's connection asks the server for another protocol (`exec` over a
/// WebSocket). Once the server accepts, the bytes of both connections are passed on.
pub struct Https {
    config: Kubeconfig,
    proxy: Option<Proxy>,
    authority: Authority,
    /// Path of the server's URL, which precedes the path of each request.
    prefix: String,
    impersonation: http::HeaderMap,
    session: RwLock<Arc<Session>>,
    /// Held while credentials are renewed, so that one plugin runs at a time.
    renewal: tokio::sync::Mutex<()>,
    metrics: Arc<ClientMetrics>,
}

/// Connections with one client certificate.
struct Pools {
    http2: ClientPool,
    /// Whether the server has chosen HTTP/1.1 in a handshake. `client` takes all requests from then on.
    lacks_http2: Arc<AtomicBool>,
    client: HttpClient<TlsConnector, Full<Bytes>>,
    /// HTTP/1.1 only: other protocols cannot follow HTTP/2.
    upgrades: HttpClient<TlsConnector, Full<Bytes>>,
}

/// Credentials, and the connections that use them.
struct Session {
    pools: Arc<Pools>,
    credential: Credential,
    authorization: Option<http::HeaderValue>,
    /// Whether the server has answered with 401.
    is_rejected: AtomicBool,
}

impl Pools {
    fn new(config: &Kubeconfig, proxy: Option<&Proxy>, credential: &Credential) -> Result<Arc<Pools>, BoxError> {
        let verifier = match system_authorities().filter(|_| config.certificate_authority.is_empty()) {
            _ if config.options.insecure_skip_tls_verify => Verifier::accept_any(),
            Some(bundle) => Verifier::new("the system's authorities", &std::fs::read(bundle)?)?,
            None => Verifier::new("certificate-authority", &config.certificate_authority)?,
        };
        let identity = match credential.certificate.as_slice() {
            [] => None,
            chain => Some(load_certificate("client-certificate", chain, "client-key", &credential.key)?),
        };
        let name = Some(config.options.tls_server_name.clone()).filter(|name| !name.is_empty());
        let name = name.map(ServerName::try_from).transpose()?;
        let tls = client_config(verifier, identity)?;
        let connector = |protocols: &[&str]| {
            let mut tls = tls.clone();
            tls.alpn_protocols = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
            let connector = TlsConnector::new(tls, CONNECT_TIMEOUT).with_proxy(proxy.cloned());
            name.iter().cloned().fold(connector, TlsConnector::with_server_name)
        };
        let any_version = connector(&["h2", "http/1.1"]);
        let lacks_http2 = Arc::new(AtomicBool::new(false));
        let dialler = any_version.clone();
        let refusal = lacks_http2.clone();
        let server = config.server.parse::<Uri>()?;
        let http2 = ClientPool::new(SETTINGS, MAX_CONNECTIONS, move || {
            let dialler = dialler.clone();
            let refusal = refusal.clone();
            let server = server.clone();
            Box::pin(async move {
                let stream =
                    dialler.clone().oneshot(server).await.map_err(|error| ConnectionError::connect(&*error))?;
                if stream.is_http2() {
                    return Ok(stream.into_socket());
                }
                dialler.put_back(stream);
                refusal.store(true, Ordering::Relaxed);
                Err(ConnectionError::Connect("the server does not offer HTTP/2".into()))
            })
        });
        Ok(Arc::new(Pools {
            http2,
            lacks_http2,
            upgrades: HttpClient::builder(TokioExecutor::new())
                .pool_max_idle_per_host(0)
                .build(connector(&["http/1.1"])),
            client: HttpClient::builder(TokioExecutor::new())
                .timer(TokioTimer::new())
                .http2_initial_stream_window_size(SETTINGS.stream_window)
                .http2_initial_connection_window_size(SETTINGS.connection_window)
                .http2_keep_alive_interval(SETTINGS.ping_interval)
                .http2_keep_alive_timeout(SETTINGS.ping_timeout)
                .build(any_version),
        }))
    }
}

impl Session {
    fn new(pools: Arc<Pools>, credential: Credential) -> Result<Arc<Session>, BoxError> {
        let authorization = match credential.token.as_str() {
            "" => None,
            token => {
                let mut value = http::HeaderValue::from_str(&format!("Bearer {token}"))?;
                value.set_sensitive(true);
                Some(value)
            }
        };
        Ok(Arc::new(Session { pools, credential, authorization, is_rejected: AtomicBool::new(false) }))
    }

    fn is_outdated(&self) -> bool {
        self.is_rejected.load(Ordering::Relaxed) || self.credential.expires.is_some_and(|at| at <= SystemTime::now())
    }
}

/// Whether the credentials come from a token file or a plugin.
fn is_renewed(config: &Kubeconfig) -> bool {
    let options = &config.options;
    config.token.is_empty()
        && (options.token_file.is_some() || options.plugin.is_some() && config.client_certificate.is_empty())
}

impl Https {
    /// A transport as the kubeconfig says. Connects when first used.
    ///
    /// # Errors
    /// If the server is not an `https://` URL, or a certificate or key cannot be read.
    pub fn new(config: &Kubeconfig) -> Result<Https, BoxError> {
        Https::through(config, None)
    }

    /// [`Https::new`] whose connections are tunnels through a proxy, if there is one.
    ///
    /// # Errors
    /// As above.
    pub fn through(config: &Kubeconfig, proxy: Option<Proxy>) -> Result<Https, BoxError> {
        let uri: http::Uri = config.server.parse()?;
        if uri.scheme() != Some(&Scheme::HTTPS) {
            return Err(format!("server {} is not an https:// URL", config.server).into());
        }
        let mut impersonation = http::HeaderMap::new();
        for (name, value) in &config.options.impersonation {
            impersonation.append(http::HeaderName::try_from(name)?, value.parse()?);
        }
        let credential = Credential {
            token: config.token.clone(),
            certificate: config.client_certificate.clone(),
            key: config.client_key.clone(),
            expires: is_renewed(config).then_some(SystemTime::UNIX_EPOCH),
        };
        let authority = uri.authority().ok_or("the server URL has no host")?;
        // The label must not have the credentials of the URL.
        let host = authority.as_str().rsplit('@').next().unwrap_or_default();
        Ok(Https {
            metrics: ClientMetrics::of_host(host),
            authority: authority.clone(),
            prefix: uri.path().trim_end_matches('/').to_string(),
            impersonation,
            session: RwLock::new(Session::new(Pools::new(config, proxy.as_ref(), &credential)?, credential)?),
            renewal: tokio::sync::Mutex::default(),
            config: config.clone(),
            proxy,
        })
    }

    /// Returns the current credentials. Those of a token file or plugin are renewed if they are outdated.
    async fn session(&self) -> Result<Arc<Session>, BoxError> {
        let current = self.session.read().clone();
        if !is_renewed(&self.config) || !current.is_outdated() {
            return Ok(current);
        }
        Box::pin(self.renewed_session(current)).await
    }

    async fn renewed_session(&self, current: Arc<Session>) -> Result<Arc<Session>, BoxError> {
        let _renewing = self.renewal.lock().await;
        let latest = self.session.read().clone();
        if !Arc::ptr_eq(&current, &latest) {
            return Ok(latest);
        }
        let credential = self.renew(&current.credential).await?;
        // A connection keeps the certificate of its handshake.
        let pools = match credential.certificate == current.credential.certificate {
            true => current.pools.clone(),
            false => Pools::new(&self.config, self.proxy.as_ref(), &credential)?,
        };
        let session = Session::new(pools, credential)?;
        *self.session.write() = session.clone();
        Ok(session)
    }

    async fn renew(&self, old: &Credential) -> Result<Credential, BoxError> {
        let file = match (&self.config.options.token_file, &self.config.options.plugin) {
            (Some(file), _) => file,
            (None, Some(plugin)) => return Ok(plugin.run().await?),
            (None, None) => return Ok(old.clone()),
        };
        let token = match tokio::fs::read_to_string(file).await {
            Ok(text) if !text.trim().is_empty() => text.trim().to_string(),
            // The file may be in the middle of its replacement.
            _ if !old.token.is_empty() => old.token.clone(),
            Ok(_) => return Err(format!("read empty token from file {}", file.display()).into()),
            Err(error) => return Err(format!("failed to read token file {}: {error}", file.display()).into()),
        };
        Ok(Credential { token, expires: Some(SystemTime::now() + TOKEN_FILE_PERIOD), ..old.clone() })
    }
}

#[async_trait::async_trait]
impl Transport for Https {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        let session = self.session().await?;
        let (mut parts, body) = request.into_parts();
        if let Some(value) = &session.authorization {
            parts.headers.insert(http::header::AUTHORIZATION, value.clone());
        }
        if !self.impersonation.is_empty() {
            parts.headers.extend(self.impersonation.clone());
        }
        let pending = self.metrics.begin(&parts.method);
        let response: Result<_, BoxError> = async {
            Ok(match self.call_http2(&session.pools, &parts, &body).await? {
                Some(response) => response,
                None => Box::pin(self.call_http1(&session.pools, parts, body)).await?,
            })
        }
        .await;
        pending.end(response.as_ref().ok().map(http::Response::status));
        let response = response?;
        if response.status() == http::StatusCode::UNAUTHORIZED {
            session.is_rejected.store(true, Ordering::Relaxed);
        }
        Ok(response)
    }
}

impl Https {
    /// The path and query of a request at the server.
    fn target<'a>(&self, uri: &'a Uri) -> Cow<'a, str> {
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        if self.prefix.is_empty() { path.into() } else { format!("{}{path}", self.prefix).into() }
    }

    /// `None` if the request or the server needs HTTP/1.1.
    async fn call_http2(
        &self,
        pools: &Pools,
        parts: &Parts,
        body: &Bytes,
    ) -> Result<Option<http::Response<Body>>, ConnectionError> {
        if parts.extensions.get::<OnUpgrade>().is_some() || pools.lacks_http2.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let mut head = Block::request(&parts.method, &Scheme::HTTPS, self.authority.as_str(), &self.target(&parts.uri));
        let has_length = !body.is_empty() || !matches!(parts.method, Method::GET | Method::HEAD | Method::DELETE);
        head.add_all(&parts.headers, has_length.then_some(body.len() as u64));
        let is_head = parts.method == Method::HEAD;
        let request =
            Outgoing { head: head.0.into(), body: body.clone(), stays_open: false, is_head, held_until: None };
        // A server that stops may cut the connection of a request. A read can be repeated, as in client-go.
        let mut can_repeat = parts.method == Method::GET;
        loop {
            match pools.http2.send(&request).await {
                Ok(response) => return Ok(Some(response.map(BodyExt::boxed_unsync))),
                Err(ConnectionError::Connect(_)) if pools.lacks_http2.load(Ordering::Relaxed) => return Ok(None),
                Err(error) if can_repeat && error.may_have_effect() => can_repeat = false,
                Err(error) => return Err(error),
            }
        }
    }

    async fn call_http1(&self, pools: &Pools, mut parts: Parts, body: Bytes) -> Result<http::Response<Body>, BoxError> {
        let uri = Uri::builder().scheme(Scheme::HTTPS).authority(self.authority.clone());
        parts.uri = uri.path_and_query(self.target(&parts.uri).into_owned()).build()?;
        if let Some(client) = parts.extensions.remove::<OnUpgrade>() {
            let response = pools.upgrades.request(http::Request::from_parts(parts, Full::new(body))).await?;
            return Ok(relay(client, response));
        }
        let again = (parts.method == Method::GET).then(|| parts.clone());
        let mut response = pools.client.request(http::Request::from_parts(parts, Full::new(body.clone()))).await;
        if let (Err(error), Some(parts)) = (&response, again)
            && !error.is_connect()
        {
            response = pools.client.request(http::Request::from_parts(parts, Full::new(body))).await;
        }
        Ok(response?.map(|body| body.map_err(BoxError::from).boxed_unsync()))
    }
}

/// Connects a client with the server that accepted its request for another protocol.
fn relay(client: OnUpgrade, mut response: http::Response<Incoming>) -> http::Response<Body> {
    if response.status() == http::StatusCode::SWITCHING_PROTOCOLS {
        let server = hyper::upgrade::on(&mut response);
        tokio::spawn(async move {
            let (Ok(client), Ok(server)) = tokio::join!(client, server) else { return };
            let mut client = TokioIo::new(client);
            let mut server = TokioIo::new(server);
            // Either side may go away at any time.
            let _ =
                tokio::io::copy_bidirectional_with_sizes(&mut client, &mut server, RELAY_BUFFER, RELAY_BUFFER).await;
        });
    }
    response.map(|body| body.map_err(BoxError::from).boxed_unsync())
}

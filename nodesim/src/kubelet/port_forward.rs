//! `/portForward`: connections to the ports of simulated pods, on which a small HTTP server or a process answers.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kelson_objects::core::{Container, Pod};
use kelson_wire::kube::Gvr;
use kelson_wire::spdy::Stream;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::messages::{Answer, PodRequest};
use super::routes::Routes;
use super::streams::Upgrade;
use crate::driver::shared::SimulatorState;
use crate::node::Mode;
use crate::pod::Phase;
use crate::simulation::answers::{CalledPod, HttpRule};

/// The protocol inside of SPDY.
const PROTOCOLS: &[&str] = &["portforward.k8s.io"];
/// Buffer per direction in bytes.
const BUFFER: usize = 16 << 10;
/// Maximum number of connections whose second stream has not come yet.
const MAX_PENDING: usize = 64;

/// The servers of a pod.
#[derive(Clone)]
struct Server {
    shared: Arc<SimulatorState>,
    pod: CalledPod,
    /// Declared ports of the containers.
    ports: Arc<[u16]>,
}

impl Server {
    /// Adds the ports, which only the pod's object has.
    fn with_ports(self, pod: &Pod) -> Server {
        let declared = pod.spec().containers().iter().flat_map(Container::ports);
        let ports = declared.filter_map(|port| u16::try_from(port.container_port()).ok());
        Server { ports: ports.collect(), ..self }
    }

    /// Whether a container listens on a port. Without any declared port all of them are open.
    fn listens(&self, port: u16) -> bool {
        self.ports.is_empty()
            || self.ports.contains(&port)
            || self.shared.core.lock().agents.runtime.simulation.opens_port(&self.pod, port)
    }

    async fn answer(&self, port: u16, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let (request, mut body) = request.into_parts();
        // A client that still sends would take an early response for a broken connection.
        while let Some(Ok(_)) = body.frame().await {}

        let known = self.scripted(port, &request.method, &request.uri).or_else(|| self.built_in(&request.uri));
        if known.is_none() {
            self.pod.report_request(&self.shared.client, &request.method, request.uri.path()).await;
        }
        let not_found =
            || (StatusCode::NOT_FOUND, HeaderValue::from_static("text/plain"), "404 page not found\n".into());
        let (status, kind, text) = known.unwrap_or_else(not_found);

        let mut response = Response::new(Full::new(text.into()));
        *response.status_mut() = status;
        response.headers_mut().insert(http::header::CONTENT_TYPE, kind);
        response
    }

    fn scripted(&self, port: u16, method: &Method, uri: &Uri) -> Option<(StatusCode, HeaderValue, String)> {
        let core = self.shared.core.lock();
        core.agents.runtime.simulation.http_rule(&self.pod, port, method, uri).map(HttpRule::response)
    }

    fn built_in(&self, uri: &Uri) -> Option<(StatusCode, HeaderValue, String)> {
        let is_nginx = self.pod.images.iter().any(|image| image.contains("nginx"));
        let query = uri.query().unwrap_or("");
        let message = query.split('&').find_map(|pair| pair.strip_prefix("msg="));
        let (kind, text) = match uri.path() {
            "/" if is_nginx => ("text/html", "<h1>Welcome to nginx!</h1>\n".to_string()),
            "/" | "/hostname" => ("text/plain", self.pod.name.to_string()),
            "/healthz" | "/readyz" | "/livez" => ("text/plain", "ok".to_string()),
            "/echo" => {
                let message = message.unwrap_or("").replace('+', " ");
                ("text/plain", percent_decode_str(&message).decode_utf8_lossy().into_owned())
            }
            _ => return None,
        };
        Some((StatusCode::OK, HeaderValue::from_static(kind), text))
    }
}

/// Starts to forward ports of a pod.
pub(super) fn port_forward(shared: &Arc<SimulatorState>, routes: &Arc<Routes>, request: PodRequest<'_>) -> Answer {
    let PodRequest { namespace, pod: name, .. } = request;
    let server = {
        let core = shared.core.lock();
        let found = core.agents.find(namespace, name).filter(|(_, node)| node.mode == Mode::Up);
        let (pod, _) =
            found.ok_or_else(|| (StatusCode::NOT_FOUND, format!("pod {name}_{namespace} does not exist")))?;
        if pod.phase != Phase::Running && routes.get(&pod.uid).is_none() {
            let message =
                format!("unable to forward port because pod is not running. Current status={}", pod.phase.name());
            return Err((StatusCode::INTERNAL_SERVER_ERROR, message));
        }
        let images = pod.plan.containers.iter().map(|plan| plan.image.clone());
        let pod = CalledPod {
            namespace: namespace.into(),
            name: name.into(),
            uid: pod.uid.clone(),
            images: images.collect(),
        };
        Server { shared: shared.clone(), pod, ports: Arc::default() }
    };
    let (response, upgrade) = Upgrade::accept(request.http, PROTOCOLS)?;
    let routes = routes.clone();
    let client = shared.client.clone();
    let namespace = namespace.to_string();
    tokio::spawn(async move {
        let Some((session, mut incoming)) = upgrade.session().await else { return };
        // If the object cannot be read, all ports are open.
        let pod = client.get::<Pod>(&Gvr::PODS, &namespace, &server.pod.name).await.unwrap_or_default();
        let server = server.with_ports(&pod);
        let mut pending: HashMap<String, Stream> = HashMap::new();
        // Each connection has a stream for errors and one for data with the same request ID.
        while let Some(stream) = incoming.recv().await {
            let id = stream.header("requestid").to_string();
            let Some(other) = pending.remove(&id) else {
                if pending.len() < MAX_PENDING {
                    pending.insert(id, stream);
                }
                continue;
            };
            let (data, error) = if stream.header("streamtype") == "data" { (stream, other) } else { (other, stream) };
            match routes.get(&server.pod.uid) {
                Some(route) => tokio::spawn(route.forward(data, error)),
                None => tokio::spawn(forward(server.clone(), data, error)),
            };
        }
        drop(session);
    });
    Ok(response)
}

async fn forward(server: Server, data: Stream, error: Stream) {
    let port = data.header("port").parse::<u16>().unwrap_or(0);
    if !server.listens(port) {
        let message = format!(
            "error forwarding port {port} to pod {}: failed to connect to localhost:{port} inside namespace: connection \
             refused",
            server.pod.name
        );
        let _ = error.writer.write(message.into()).await;
        error.writer.finish().await;
        data.writer.finish().await;
        return;
    }
    let (near, far) = tokio::io::duplex(BUFFER);
    let Stream { mut reader, writer, .. } = data;
    let (mut input, mut output) = tokio::io::split(far);
    let server = &server;
    let service = service_fn(move |request| async move { Ok::<_, Infallible>(server.answer(port, request).await) });
    let serve = async {
        let _ = hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(near), service).await;
    };
    let receive = async {
        while let Some(data) = reader.next().await {
            if output.write_all(&data).await.is_err() {
                return;
            }
        }
        let _ = output.shutdown().await;
    };
    let send = async {
        let mut buffer = vec![0; BUFFER];
        while let Ok(count @ 1..) = input.read(&mut buffer).await {
            if writer.write(Bytes::copy_from_slice(&buffer[..count])).await.is_err() {
                return;
            }
        }
        writer.finish().await;
    };
    // The server ends first, then the client.
    tokio::join!(serve, receive, send);
    error.writer.finish().await;
}

//! The pods that local processes play, and the connections to their ports.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use http::StatusCode;
use kelson_wire::spdy::{Session, Stream, StreamReader, StreamWriter};
use parking_lot::Mutex;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::messages::{Answer, Refusal, text};
use crate::driver::shared::SimulatorState;
use crate::local_process::protocol::{PORT, STALL_TIMEOUT};

/// Most local processes at a time. Further ones are refused.
const MAX_ROUTES: usize = 64;

/// Routes by the UID of their pod.
#[derive(Default)]
pub(super) struct Routes(Mutex<HashMap<Arc<str>, Arc<Route>>>);

pub(super) struct Route {
    namespace: String,
    /// Set when the process has its setup. Until then the pod counts as only simulated.
    session: OnceLock<Session>,
    ended: CancellationToken,
}

/// The right to play a pod. The route and its connections end when this is dropped.
pub(super) struct RouteClaim {
    routes: Arc<Routes>,
    route: Arc<Route>,
    pub uid: Arc<str>,
}

impl RouteClaim {
    pub fn open(&self, session: &Session) {
        self.route.session.get_or_init(|| session.clone());
    }
}

impl Drop for RouteClaim {
    fn drop(&mut self) {
        self.routes.0.lock().remove(&self.uid);
        self.route.ended.cancel();
    }
}

impl Routes {
    /// # Errors
    /// Another process has the pod, or there are too many.
    pub fn claim(self: &Arc<Routes>, namespace: &str, uid: Arc<str>) -> Result<RouteClaim, Refusal> {
        let mut routes = self.0.lock();
        if routes.contains_key(&uid) {
            return Err((StatusCode::CONFLICT, "another `kelson run` plays it; end that one, or add a replica".into()));
        }
        if routes.len() >= MAX_ROUTES {
            return Err((StatusCode::CONFLICT, format!("{MAX_ROUTES} pods are played already; end a `kelson run`")));
        }

        let route = Route { namespace: namespace.into(), session: OnceLock::new(), ended: CancellationToken::new() };
        let route = Arc::new(route);
        routes.insert(uid.clone(), route.clone());
        Ok(RouteClaim { routes: self.clone(), route, uid })
    }

    /// The open route of a pod.
    pub fn get(&self, uid: &str) -> Option<Arc<Route>> {
        self.0.lock().get(uid).filter(|route| route.session.get().is_some()).cloned()
    }

    /// `/simulation/NAMESPACE/NODE,NODE`: confirms that the nodes are simulated, before the API server skips a call.
    pub fn confirm(&self, shared: &SimulatorState, namespace: &str, nodes: &str) -> Answer {
        if !shared.settings_known.is_cancelled() {
            return Err((StatusCode::SERVICE_UNAVAILABLE, "the settings of the simulation are not known yet".into()));
        }
        let calls = {
            let agents = &shared.core.lock().agents;
            if let Some(other) = nodes.split(',').find(|node| !agents.names.contains_key(*node)) {
                return Err((StatusCode::NOT_FOUND, format!("node {other:?} is not simulated here")));
            }
            agents.runtime.simulation.calls
        };

        let routes = self.0.lock();
        let open = routes.iter().filter(|(_, route)| route.namespace == namespace && route.session.get().is_some());
        let played: Vec<&str> = open.map(|(uid, _)| &**uid).collect();
        Ok(text(StatusCode::OK, "application/json", json!({"calls": calls, "played": played}).to_string()))
    }
}

impl Route {
    /// Connects the streams of a `portForward` with the process.
    pub async fn forward(self: Arc<Route>, data: Stream, error: Stream) {
        let relay = async {
            let process = self.session.get()?.open(&[(PORT, data.header(PORT))]).await.ok()?;
            let broken = CancellationToken::new();
            tokio::join!(copy(data.reader, process.writer, &broken), copy(process.reader, data.writer, &broken));
            Some(())
        };
        self.ended.run_until_cancelled(relay).await;
        error.writer.finish().await;
    }
}

/// Copies one direction of a connection. A failure in one direction ends both through `broken`.
async fn copy(mut reader: StreamReader, writer: StreamWriter, broken: &CancellationToken) {
    while let Some(Some(data)) = broken.run_until_cancelled(reader.next()).await {
        if tokio::time::timeout(STALL_TIMEOUT, writer.write(data)).await != Ok(Ok(())) {
            broken.cancel();
        }
    }
    drop(reader);
    writer.finish().await;
}

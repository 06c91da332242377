//! Observes the requests of a rehearsal, and keeps those that delete or restart something.

use std::collections::{BTreeSet, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::BodyExt;
use kelson_kube::User;
use kelson_kube::interceptor::{ApiFailure, InterceptedRequest, Interceptor};
use kelson_objects::json_object;
use kelson_objects::meta::ObjectMeta;
use kelson_wire::kube::{Body, Gvr, ObjectKey, full};
use kelson_wire::store::Store;
use serde_json::json;

/// The user whose requests are not recorded.
pub const ADMINISTRATOR: &str = "kelson:rehearsal";
const MAX_ACTIONS: usize = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// A deletion or an eviction.
    Delete,
    /// The removal of the last finalizer of an object whose deletion has begun.
    Finalize,
    /// A new revision of a workload, which replaces its pods.
    RollOut,
    /// A new pod of a workload.
    CreatePods,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Action {
    pub effect: Effect,
    /// The name of the service account, or `apiserver`.
    pub controller: String,
    /// The kind of the deleted object or of the workload.
    pub kind: String,
    /// Its `NAMESPACE/NAME`. The name of a whole collection is `*`.
    pub key: String,
    /// The path of what was deleted, or of the new revision.
    pub path: String,
    /// The UID of the deleted object, if the response has it.
    pub uid: String,
}

/// An object, or the `Status` of a deletion.
#[json_object]
struct Written {
    metadata: ObjectMeta,
    details: Details,
}

#[json_object]
struct Details {
    uid: String,
}

#[derive(Default)]
pub struct Recorder(Mutex<State>);

#[derive(Default)]
struct State {
    actions: BTreeSet<Action>,
    /// Verbs and paths. A request that is merely repeated, such as a retry, is not progress.
    requests: HashSet<(&'static str, String)>,
    has_progress: bool,
    /// The UIDs of the objects that only the copy has.
    created: HashSet<String>,
}

impl Recorder {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether anything new has happened since the last call.
    pub fn take_progress(&self) -> bool {
        std::mem::take(&mut self.state().has_progress)
    }

    /// The actions, and whether these are all.
    pub fn take_actions(&self) -> (Vec<Action>, bool) {
        let actions = Vec::from_iter(std::mem::take(&mut self.state().actions));
        let has_all = actions.len() < MAX_ACTIONS;
        (actions, has_all)
    }
}

impl State {
    fn note_request(&mut self, request: InterceptedRequest<'_>) {
        self.has_progress |= self.requests.insert((request.verb(), request.parts().uri.path().to_owned()));
    }

    fn note_write(&mut self, request: InterceptedRequest<'_>, written: &Written) {
        if request.verb() == "create" && request.subresource().is_empty() {
            self.has_progress |= self.created.insert(written.metadata().uid().to_owned());
        }
        if let Some(action) = self.action(request, written).filter(|_| self.actions.len() < MAX_ACTIONS) {
            self.has_progress |= self.actions.insert(action);
        }
    }

    fn action(&self, request: InterceptedRequest<'_>, written: &Written) -> Option<Action> {
        let metadata = written.metadata();
        let namespace = if request.resource() == "namespaces" { "" } else { request.namespace() };
        let is_released = metadata.deletion_timestamp().is_some() && metadata.finalizers().is_empty();
        let own_path = request.parts().uri.path().to_owned();
        let (effect, path) = match (request.verb(), request.resource(), request.subresource()) {
            ("delete" | "deletecollection", ..) => (Effect::Delete, own_path),
            ("create", "pods", "eviction") => (Effect::Delete, Gvr::PODS.path(namespace, request.name(), "")),
            ("update" | "patch", resource, "") if is_released && resource != "pods" => (Effect::Finalize, own_path),
            ("create", "replicasets", "") => (Effect::RollOut, Gvr::REPLICA_SETS.path(namespace, metadata.name(), "")),
            ("create", "controllerrevisions", "") => {
                (Effect::RollOut, Gvr::CONTROLLER_REVISIONS.path(namespace, metadata.name(), ""))
            }
            ("create", "pods", "") => (Effect::CreatePods, String::new()),
            _ => return None,
        };
        let (kind, name, uid) = if matches!(effect, Effect::Delete | Effect::Finalize) {
            let uid = if metadata.uid().is_empty() { written.details().uid() } else { metadata.uid() };
            (request.kind(), if request.name().is_empty() { "*" } else { request.name() }, uid)
        } else {
            let owner = metadata.owner_references().first().filter(|owner| !self.created.contains(owner.uid()))?;
            (owner.kind(), owner.name(), "")
        };
        let controller = request.user().name.rsplit(':').next().unwrap_or_default().to_owned();
        let key = ObjectKey { namespace, name }.to_string();
        Some(Action { effect, controller, kind: kind.into(), key, path, uid: uid.into() })
    }
}

#[async_trait::async_trait]
impl Interceptor for Recorder {
    fn wrap_store(&self, store: Arc<dyn Store>) -> Arc<dyn Store> {
        store
    }

    fn selects(&self, request: InterceptedRequest<'_>) -> bool {
        let user = &*request.user().name;
        // Each API server registers itself and the versions that it serves.
        let is_registration = user == "system:apiserver" && matches!(request.resource(), "apiservices" | "leases");
        user != ADMINISTRATOR && !is_registration && request.resource() != "events" && !request.is_long_running()
    }

    async fn intercept(&self, request: InterceptedRequest<'_>) -> Result<Response<Body>, ApiFailure> {
        self.state().note_request(request);
        // A real token would be valid in the cluster too.
        if (request.resource(), request.subresource()) == ("serviceaccounts", "token") {
            return Ok(Response::new(full(json!({"status": {"token": request.name()}}).to_string())));
        }
        let response = request.run().await?;
        let is_write = !matches!(request.verb(), "get" | "list") && request.parameter("dryRun").is_empty();
        if !is_write || !response.status().is_success() {
            return Ok(response);
        }
        let (parts, body) = response.into_parts();
        let body = body
            .collect()
            .await
            .map_err(|error| ApiFailure::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", &error.to_string()))?;
        let body = body.to_bytes();
        self.state().note_write(request, &serde_json::from_slice::<Written>(&body).unwrap_or_default());
        Ok(Response::from_parts(parts, full(body)))
    }

    async fn answer_path(&self, _: &User, _: &Parts) -> Option<Result<Response<Body>, ApiFailure>> {
        None
    }
}

//! `/kelson/v1/` on the API port: which client may call what.

mod cordons;
mod health;
pub mod hosted;
mod keys;
mod kubernetes;
mod log;
mod members;
mod nodes;
mod refusal;
mod request;
mod status;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use kelson_kube::{Extension, User};
use kelson_node::discovery::{CA_PATH, CLUSTER_PATH, ClusterResponse, TUNNEL_PATH};
use kelson_node::password::NODES_PATH;
use kelson_node::tunnel::TunnelServer;
use kelson_wire::kube::Body;
use subtle::ConstantTimeEq;

use crate::context::{AUTHENTICATED, ServerContext};
use crate::cordon::CORDONS_PATH;
use crate::credentials::MASTERS;
use crate::key_management::protocol::{KEY_USES_PATH, KEYS_PATH};
use crate::key_management::status::own_uses;
use crate::keys::RotationKind;
use crate::preshared_token::SignedCaHash;
use crate::protocol::{
    BACKUPS_PATH, HEALTH_PATH, JOIN_PATH, KEY_FAILURES_PATH, KUBERNETES_PATH, LOG_PATH, METRICS_PATH, MOVE_CHECK_PATH,
    PREFIX, ROTATION_PATH, SECRET_HEADER, SERVERS_PATH, TIMEOUT,
};
use crate::{monitoring, progress};
use refusal::{Refusal, ca_bundle, json, response};
use request::{read_body, refuse_impersonation, require, require_node, split_path};

/// How long a request waits for its backup. It is answered within [`TIMEOUT`].
const BACKUP_WAIT: Duration = Duration::from_secs(55);

/// The routes of one server.
pub struct Routes {
    pub context: Arc<ServerContext>,
    pub tunnels: TunnelServer,
}

#[async_trait::async_trait]
impl Extension for Routes {
    fn prefix(&self) -> &'static str {
        PREFIX
    }

    async fn answer(&self, user: Option<Arc<User>>, request: Request<Body>) -> Response<Body> {
        let answered = tokio::time::timeout(TIMEOUT, self.route(user.as_deref(), request)).await;
        answered.unwrap_or_else(|elapsed| Err(elapsed.into())).unwrap_or_else(Refusal::response)
    }
}

impl Routes {
    async fn route(&self, user: Option<&User>, request: Request<Body>) -> Result<Response<Body>, Refusal> {
        let context = &*self.context;
        let method = request.method().clone();
        let uri = request.uri().clone();
        refuse_impersonation(&request)?;
        let (route, item) = split_path(uri.path());
        match (method, route, item) {
            (Method::GET, CA_PATH, None) => Ok(ca_bundle(context.keys().bundle(|set| &set.cluster))),
            (Method::GET, CLUSTER_PATH, None) => {
                require(user, AUTHENTICATED)?;
                let keys = context.keys();
                let cluster = ClusterResponse::new(context.info(), keys.announced_key()?);
                json(&cluster.with_domain(keys.settings.cluster_domain.clone()))
            }
            (Method::GET, TUNNEL_PATH, None) if context.keys().settings.is_enabled("tunnel") => {
                let (user, node) = require_node(user)?;
                let peer = request.extensions().get::<SocketAddr>().map(|peer| peer.ip().to_canonical());
                let revoked = context.gateway.credential_ended(user, request.extensions());
                Ok(self.tunnels.accept_until(node, request, peer, revoked))
            }
            (Method::POST, NODES_PATH, Some(name)) => {
                let user = require(user, AUTHENTICATED)?;
                nodes::check_families(context, request.headers())?;
                nodes::check_domain(context, request.headers())?;
                json(&nodes::claim(context, user, name, &read_body(request).await?).await?)
            }
            (Method::GET, METRICS_PATH, None) => self.metrics(require(user, AUTHENTICATED)?).await,
            (Method::GET, JOIN_PATH, None) => {
                self.require_secret(&request)?;
                json(&members::join_response(context, &context.keys())?)
            }
            (Method::GET, JOIN_PATH, Some("ca")) => {
                let keys = context.keys();
                let hash = keys.server_token()?.ca_hash;
                json(&SignedCaHash::for_request(request.headers(), keys.token_secret(), hash).ok_or_else(wrong_token)?)
            }
            (Method::POST, JOIN_PATH, None) => {
                self.require_secret(&request)?;
                json(&members::add(context, &read_body(request).await?).await?)
            }
            (Method::PUT, JOIN_PATH, Some(id)) => {
                self.require_secret(&request)?;
                json(&members::relocate(context, id, read_body(request).await?).await?)
            }
            (Method::DELETE, JOIN_PATH, Some(id)) => {
                self.require_secret(&request)?;
                json(&members::withdraw(context, id).await?)
            }
            (Method::GET, SERVERS_PATH, None) => {
                require(user, MASTERS)?;
                json(&status::cluster(context).await)
            }
            (Method::DELETE, SERVERS_PATH, Some(name)) => {
                let user = &require(user, MASTERS)?.name;
                members::remove(context, name).await?;
                tracing::info!(user, "the server {name} is removed");
                json(&())
            }
            (Method::GET, KUBERNETES_PATH, None) => {
                require(user, MASTERS)?;
                json(&kubernetes::versions(context).await?)
            }
            (Method::GET, KUBERNETES_PATH, Some(version)) => {
                require(user, MASTERS)?;
                json(&kubernetes::check(context, version).await?)
            }
            (Method::GET, MOVE_CHECK_PATH, Some(version)) => {
                require(user, MASTERS)?;
                json(&kubernetes::check_move(context, version).await?.to_string())
            }
            (method @ (Method::PUT | Method::DELETE), CORDONS_PATH, Some(node)) => {
                require(user, MASTERS)?;
                json(&cordons::set(context, node, method == Method::PUT).await?)
            }
            (Method::POST, KUBERNETES_PATH, Some(version)) => {
                let user = &require(user, MASTERS)?.name;
                kubernetes::move_to(context, version).await?;
                tracing::info!(user, "each server takes Kubernetes {version} at its next start");
                json(&())
            }
            (Method::GET, BACKUPS_PATH, None) => require(user, MASTERS).and_then(|_| json(&context.backups.status())),
            (Method::GET, HEALTH_PATH, None) => require(user, MASTERS).and_then(|_| json(&health::check(context)?)),
            (Method::POST, BACKUPS_PATH, None) => {
                require(user, MASTERS)?;
                let failed = |error: anyhow::Error| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}"));
                let slow = |_| Refusal::conflict("the backup takes long, and continues: see `kelson server backups`");
                let made = tokio::time::timeout(BACKUP_WAIT, context.backups.back_up()).await.map_err(slow)?;
                json(&made.map_err(failed)?)
            }
            (Method::GET, LOG_PATH, None) => require(user, MASTERS).and_then(|_| json(&log::filter()?)),
            (Method::PUT, LOG_PATH, None) => {
                let user = require(user, MASTERS)?;
                json(&log::change(user, read_body(request).await?)?)
            }
            (Method::GET, KEYS_PATH, None) => {
                require(user, MASTERS)?;
                json(&keys::status(context).await?)
            }
            (Method::POST, KEYS_PATH, None) => {
                let user = &require(user, MASTERS)?.name;
                json(&keys::change(context, user, read_body(request).await?).await?)
            }
            (Method::GET, KEY_USES_PATH, None) => require(user, MASTERS).and_then(|_| json(&own_uses(context))),
            (Method::GET, KEY_FAILURES_PATH, None) => {
                require(user, MASTERS)?;
                json(&progress::failures(context).await)
            }
            (Method::GET, KEY_FAILURES_PATH, Some("own")) => {
                require(user, MASTERS)?;
                json(&context.health.key_failures())
            }
            (Method::GET, ROTATION_PATH, None) => {
                require(user, MASTERS)?;
                json(&status::rotation(context).await?)
            }
            (Method::POST, ROTATION_PATH, Some(kind)) => {
                let user = &require(user, MASTERS)?.name;
                if let Some(kind) = RotationKind::parse(kind) {
                    keys::check_rotation(context, kind).await?;
                }
                status::begin_rotation(context, kind).await?;
                tracing::info!(user, "rotation of the {kind}: requested");
                json(&())
            }
            _ => Err(Refusal::new(StatusCode::NOT_FOUND, "the server could not find the requested resource")),
        }
    }

    fn require_secret(&self, request: &Request<Body>) -> Result<(), Refusal> {
        let sent = request.headers().get(SECRET_HEADER).map_or(&[][..], |value| value.as_bytes());
        if bool::from(sent.ct_eq(self.context.keys().token_secret().as_bytes())) {
            return Ok(());
        }
        Err(wrong_token())
    }

    /// For the users that may read the API server's own metrics.
    async fn metrics(&self, user: &User) -> Result<Response<Body>, Refusal> {
        let allowed = self.context.gateway.handle(user, Request::get("/metrics").body(Bytes::new())?).await;
        if !allowed.status().is_success() {
            return Ok(allowed);
        }
        let mut text = monitoring::controllers_page(&self.context);
        text.push_str(&without_families_of(&text, &self.context.scheduler_metrics.text()));
        text.push_str(&without_families_of(&text, &self.context.metrics.store.metrics()));
        Ok(response("text/plain; version=0.0.4", text))
    }
}

fn wrong_token() -> Refusal {
    Refusal::new(StatusCode::UNAUTHORIZED, "the token is wrong: `kelson server token` prints it on a server")
}

/// The lines of `second` without the metric families that `first` has. Some counters belong to the process.
fn without_families_of(first: &str, second: &str) -> String {
    let family = |line: &str| {
        let comment = line.strip_prefix("# HELP ").or_else(|| line.strip_prefix("# TYPE "));
        comment.and_then(|rest| rest.split(' ').next()).map(String::from)
    };
    let taken: Vec<String> = first.lines().filter_map(family).collect();
    let mut is_taken = false;
    let is_kept = |line: &&str| {
        is_taken = family(line).map_or(is_taken, |name| taken.contains(&name));
        !is_taken
    };
    second.split_inclusive('\n').filter(is_kept).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_family_of_both_components_appears_once() {
        let shared = "# HELP panics Panics.\n# TYPE panics counter\npanics 0\n";
        let own = "# HELP pending Pods.\n# TYPE pending gauge\npending 2\n";
        assert_eq!(without_families_of(shared, &format!("{own}{shared}{own}")), own.repeat(2));
    }
}

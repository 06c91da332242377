//! The path, the user and the body of a request.

use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use kelson_kube::User;
use kelson_wire::kube::Body;
use serde::de::DeserializeOwned;

use super::refusal::Refusal;
use crate::context::{AUTHENTICATED, NODES_GROUP};
use crate::protocol::MAX_BODY_BYTES;

/// The route, which has three segments, and the item that a fourth one names.
pub fn split_path(path: &str) -> (&str, Option<&str>) {
    match path.match_indices('/').nth(3) {
        Some((at, _)) => (&path[..at], Some(&path[at + 1..])),
        None => (path, None),
    }
}

pub fn refuse_impersonation(request: &Request<Body>) -> Result<(), Refusal> {
    if request.headers().keys().any(|name| name.as_str().starts_with("impersonate-")) {
        return Err(Refusal::new(StatusCode::BAD_REQUEST, "these paths do not support impersonation"));
    }
    Ok(())
}

/// The user, if it is a kubelet, and the name of its node.
pub fn require_node(user: Option<&User>) -> Result<(&User, &str), Refusal> {
    let user = require(user, NODES_GROUP)?;
    let node = user.name.strip_prefix("system:node:");
    Ok((user, node.ok_or_else(|| Refusal::new(StatusCode::FORBIDDEN, "only nodes open tunnels"))?))
}

/// The user, if it is in `group`.
pub fn require<'a>(user: Option<&'a User>, group: &str) -> Result<&'a User, Refusal> {
    let is_in = |user: &User, group: &str| user.groups.iter().any(|own| own == group);
    match user {
        Some(user) if is_in(user, group) => Ok(user),
        Some(user) if is_in(user, AUTHENTICATED) => {
            Err(Refusal::new(StatusCode::FORBIDDEN, format!("User {:?} is not in the group {group}", user.name)))
        }
        _ => Err(Refusal::new(StatusCode::UNAUTHORIZED, "Unauthorized")),
    }
}

pub async fn read_body<T: DeserializeOwned>(request: Request<Body>) -> Result<T, Refusal> {
    let malformed = |why: &dyn std::fmt::Display| Refusal::new(StatusCode::BAD_REQUEST, format!("bad request: {why}"));
    let body: Body = Limited::new(request.into_body(), MAX_BODY_BYTES).boxed_unsync();
    let body = body.collect().await.map_err(|error| malformed(&error))?;
    serde_json::from_slice(&body.to_bytes()).map_err(|error| malformed(&error))
}

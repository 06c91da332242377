//! Roles and their bindings: decisions follow a write when it is answered.

use futures_util::future::BoxFuture;

use super::hooks::KindHooks;
use crate::request::ApiRequest;

pub(super) const HOOKS: KindHooks = KindHooks { wait_applied: Some(wait_authorized), ..KindHooks::NONE };

fn wait_authorized<'a>(request: &'a ApiRequest<'_>, revision: i64) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        match request.cache().wait_for(&*request.cluster.store, revision).await {
            Ok(()) => request.access.rbac.refresh(),
            Err(error) => tracing::warn!(message = error.message(), "a role or binding is not in effect yet"),
        }
    })
}

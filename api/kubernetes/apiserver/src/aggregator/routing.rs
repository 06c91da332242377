//! The present aggregated APIs, and the one that a path belongs to.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio_util::sync::CancellationToken;

use super::AggregatedApi;
use super::resource_metrics::ResourceMetrics;
use crate::registry::{Catalog, Resource};
use crate::request::info::RequestInfo;
use crate::request::route::Route;

/// The aggregated APIs of a gateway.
#[derive(Default)]
pub(crate) struct Aggregator {
    pub(super) apis: ArcSwap<Vec<Arc<AggregatedApi>>>,
    /// APIs of simulated pods. They are not in discovery, and requests for them are refused with the reason.
    pub(super) skipped: ArcSwap<Vec<Arc<AggregatedApi>>>,
    pub(super) metrics: ResourceMetrics,
    /// Cancelled after the first attempt to write the APIServices of this server.
    pub registered: CancellationToken,
}

impl Aggregator {
    /// All aggregated APIs.
    pub fn apis(&self) -> Arc<Vec<Arc<AggregatedApi>>> {
        self.apis.load_full()
    }

    /// The aggregated API that a request is for. `None` for the APIs of this server.
    pub fn route(&self, catalog: &Catalog, info: &RequestInfo<'_>) -> Option<Arc<AggregatedApi>> {
        let api = self.find(info)?;
        let own = catalog.group(&api.group).find(|entry| entry.version == api.version);
        let is_own = match info.route {
            Route::GroupVersion(..) => own.is_some_and(|own| own.is_builtin() || !api.is_remote() || api.is_skipped()),
            Route::OpenApiV3(_) => !api.is_remote() || api.is_skipped(),
            _ => false,
        };
        (!is_own).then_some(api)
    }

    /// Whether a resource is a custom one in a group version that is built in, or that another server has.
    pub fn is_hidden(&self, catalog: &Catalog, resource: &Resource) -> bool {
        let Resource { group, version, .. } = resource;
        resource.codec.is_some()
            && (catalog.group(group).any(|entry| entry.version == *version && entry.is_builtin())
                || self.apis.load().iter().any(|api| api.is_remote() && api.group == *group && api.version == *version))
    }

    /// The API of a path that this server does not have itself.
    fn find(&self, info: &RequestInfo<'_>) -> Option<Arc<AggregatedApi>> {
        let (group, version) = match &info.route {
            Route::Unknown => info.resource.map(|path| (path.group, path.version))?,
            Route::GroupVersion(group, version) => (group.as_str(), version.as_str()),
            Route::OpenApiV3(path) => path.strip_prefix("apis/")?.split_once('/')?,
            _ => return None,
        };
        // The other server must find the resource in the path that was authorized.
        if group.is_empty() || !info.is_clean() {
            return None;
        }
        [&self.apis, &self.skipped]
            .into_iter()
            .find_map(|apis| apis.load().iter().find(|api| api.group == group && api.version == version).cloned())
    }
}

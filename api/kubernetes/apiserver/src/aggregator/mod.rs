//! API aggregation: APIService objects, and the APIs of other servers under this server's address.
//!
//! Each group version that this server has gets an APIService without a Service. An APIService that names a Service is
//! served by it: requests are forwarded with the user in `X-Remote-*` headers.

mod api;
mod availability;
mod controller;
mod discovery;
mod forward;
mod openapi;
mod priorities;
mod registration;
mod resource_metrics;
mod resources;
mod routing;
mod trust;

pub(crate) use api::{AggregatedApi, ApiBackend};
pub(crate) use controller::run;
pub(crate) use discovery::{ServedGroup, ServedVersion, groups};
pub(crate) use forward::{ForwardedRequest, forward, forward_to};
pub(crate) use resources::DiscoveredResource;
pub(crate) use routing::Aggregator;

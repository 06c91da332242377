//! The state of a whole gateway. Lower layers get only the parts that they need.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kelson_generic::flow::FlowControl;
use kelson_generic::traces::Tracer;
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

use super::body::BodyBudget;
use super::delivery::ResponseBudgets;
use super::discovery::DiscoveryCache;
use super::inflight::InflightLimits;
use super::metrics::Metrics;
use super::offload::Offload;
use super::openapi::OpenApiCache;
use crate::admission::AdmissionState;
use crate::aggregator::Aggregator;
use crate::audit::AuditRecorder;
use crate::auth::AccessControl;
use crate::cluster::ClusterState;
use crate::controlplane::progress::StartProgress;
use crate::interceptor::Interceptor;
use crate::peers::Peers;
use crate::upgrade_check::RecentRequests;

/// State shared by all requests of a gateway.
pub(crate) struct ServerState {
    pub cluster: ClusterState,
    pub access: AccessControl,
    pub admission: AdmissionState,
    pub aggregator: Aggregator,
    pub peers: Peers,
    /// Only test clusters have one.
    pub interceptor: Option<Arc<dyn Interceptor>>,
    pub discovery: DiscoveryCache,
    pub openapi: OpenApiCache,
    pub audit: Option<Arc<AuditRecorder>>,
    pub tracer: Option<Arc<Tracer>>,
    pub metrics: Metrics,
    /// `None` in the newest version of Kubernetes.
    pub recent_requests: Option<RecentRequests>,
    /// Priority and Fairness, if it is enabled.
    pub flow: Option<FlowControl>,
    /// Reports changes of its objects.
    pub flow_changes: Arc<Notify>,
    /// For clients in this process, and for all if there is no `flow`.
    pub limits: InflightLimits,
    pub bodies: BodyBudget,
    pub responses: ResponseBudgets,
    pub offload: Offload,
    pub progress: StartProgress,
    /// Whether the gateway has given up its endpoint, as it is about to end.
    pub has_left: AtomicBool,
    /// Tasks that end with the gateway.
    pub _background: Vec<AbortOnDropHandle<()>>,
}

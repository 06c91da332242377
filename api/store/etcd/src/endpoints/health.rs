//! Health of this member, for gRPC and for the HTTP endpoints.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::{Stream, StreamExt, stream};
use kelson_engine::AlarmKind;
use kelson_engine::command::{KeyRange, RangeRequest};
use kelson_raft::Error;
use kelson_wire::pb::health::health_check_response::ServingStatus;
use kelson_wire::pb::health::health_server::Health;
use kelson_wire::pb::health::{HealthCheckRequest, HealthCheckResponse};
use tonic::{Request, Response, Status};

use crate::context::Context;
use crate::rpc_errors::{self, RpcResult};

/// One health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Check {
    /// No alarm reports differing data.
    DataCorruption,
    /// This member's own state can be read.
    SerializableRead,
    /// A linearizable read succeeds, and no write to the disk hangs.
    LinearizableRead,
    /// This member is a voter, so it serves all requests.
    NonLearner,
}

impl Check {
    /// Checks of `/livez` and `/readyz`, in the order of the report.
    pub(crate) const LIVE: &[Check] = &[Check::SerializableRead];
    pub(crate) const READY: &[Check] =
        &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

    /// Index of the check in the metrics; the checks of `/livez` come first.
    pub(crate) fn place(self, live: bool) -> usize {
        let kind = if live { Check::LIVE } else { Check::READY };
        let before = if live { 0 } else { Check::LIVE.len() };
        before + kind.iter().position(|check| *check == self).unwrap_or(0)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
        }
    }

    /// Runs the check; the error describes the problem.
    pub(crate) async fn run(self, context: &Context) -> Result<(), String> {
        match self {
            Check::DataCorruption => {
                let alarms = context.node.reader().alarms();
                let corrupt = alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt);
                if corrupt { Err("alarm activated: CORRUPT".into()) } else { Ok(()) }
            }
            Check::SerializableRead => read(context, true).await,
            Check::LinearizableRead => read(context, false).await,
            Check::NonLearner if context.node.status().is_learner => Err("not supported for learner".into()),
            Check::NonLearner => Ok(()),
        }
    }
}

/// Reads one key. A learner can do this, too.
pub(crate) async fn read(context: &Context, serializable: bool) -> Result<(), String> {
    // Liveness probes are serializable. A restart would interrupt all keys, and repair no damaged value.
    let failure = if serializable { context.node.liveness_failure() } else { context.node.status().failure };
    if let Some(failure) = failure {
        return Err(failure);
    }
    let range = KeyRange { start: "health".into(), end: Default::default() };
    let request = RangeRequest { limit: 1, keys_only: true, ..RangeRequest::whole(range, 0) };
    let reads = &context.reads;
    // etcd's linearizable reads wait for a running sync. Those of clients do not here, so the check asks the storage.
    let confirmed = match serializable {
        true => Ok(()),
        false => tokio::try_join!(reads.confirm_leader(), context.node.confirm_storage()).map(drop),
    };
    let answer = match confirmed {
        Ok(()) => reads.local(request).await.map(drop),
        // The read waited for the full request timeout, and etcd reports a timeout.
        Err(Error::NoLeader) => Err(Error::Timeout),
        Err(error) => Err(error),
    };
    answer.map_err(|error| error.to_string())
}

/// The standard gRPC health service. It knows one service, with the empty name: the whole server.
pub(crate) struct HealthService {
    pub(crate) context: Arc<Context>,
}

impl HealthService {
    fn serving(&self) -> HealthCheckResponse {
        let stopped = self.context.shutdown.is_cancelled() || self.context.node.status().failure.is_some();
        let status = if stopped { ServingStatus::NotServing } else { ServingStatus::Serving };
        HealthCheckResponse { status: status.into() }
    }
}

#[tonic::async_trait]
impl Health for HealthService {
    async fn check(&self, request: Request<HealthCheckRequest>) -> RpcResult<HealthCheckResponse> {
        let is_known = request.get_ref().service.is_empty();
        if is_known { Ok(Response::new(self.serving())) } else { Err(Status::not_found("unknown service")) }
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    /// Sends the current status, and ends the stream when the server stops.
    async fn watch(&self, request: Request<HealthCheckRequest>) -> RpcResult<Self::WatchStream> {
        let first = if request.into_inner().service.is_empty() {
            self.serving()
        } else {
            HealthCheckResponse { status: ServingStatus::ServiceUnknown.into() }
        };
        let shutdown = self.context.shutdown.clone();
        let end = stream::once(async move {
            shutdown.cancelled().await;
            Err(Status::unavailable(rpc_errors::STOPPED))
        });
        Ok(Response::new(Box::pin(stream::iter([Ok(first)]).chain(end))))
    }
}

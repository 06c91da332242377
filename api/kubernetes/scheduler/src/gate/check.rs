//! The dry runs that precede evictions.

use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use futures_util::{FutureExt, TryFutureExt};
use kelson_sched::PodId;
use kelson_wire::kube::{ApiError, Client};

use crate::binder;
use crate::binding::{Eviction, EvictionCause, PodBinding};
use crate::gate::held::PlanId;
use crate::retry::error_message;

/// Most requests of one check in flight.
const MAX_REQUESTS: usize = 16;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub enum Subject {
    Plan(PlanId),
    /// The pod is tested again, without evictions.
    Refused(PodId),
}

/// Bindings, and the evictions that make room for them.
#[derive(Debug)]
pub struct Check {
    pub subject: Subject,
    pub bindings: Vec<PodBinding>,
    pub evictions: Vec<Eviction>,
}

/// The request that has failed, with its message.
#[derive(Debug)]
pub enum Objection {
    /// Has an index of [`Check::bindings`].
    Binding(usize, String),
    Deletion(PodId, String),
}

async fn in_time(request: impl Future<Output = Result<(), ApiError>>) -> Result<(), String> {
    match tokio::time::timeout(REQUEST_TIMEOUT, request).await {
        Ok(answer) => answer.map_err(error_message),
        Err(_) => Err("the request timed out".into()),
    }
}

impl Check {
    /// Whether a queue has chosen victims. A preemption by priority tries only its bindings: it would not choose other
    /// victims, and its report has the nomination.
    fn is_for_queue(&self) -> bool {
        self.evictions.iter().any(|one| !matches!(one.cause, EvictionCause::Pod | EvictionCause::Group))
    }

    /// Tries all requests without effect. If they pass, it writes the nominations, so that a scheduler which starts
    /// after the evictions finds them.
    ///
    /// # Errors
    /// Returns the first failure. One without a definite answer counts too: the real request would not end either.
    pub async fn run(&self, client: &Client) -> Result<(), Objection> {
        let mut requests: Vec<BoxFuture<'_, Result<(), Objection>>> = Vec::new();
        for (at, binding) in self.bindings.iter().enumerate() {
            let request = in_time(binder::try_binding(client, binding));
            requests.push(request.map_err(move |why| Objection::Binding(at, why)).boxed());
        }
        let is_for_queue = self.is_for_queue();
        for eviction in self.evictions.iter().filter(|_| is_for_queue) {
            let request = in_time(binder::try_deletion(client, eviction));
            requests.push(request.map_err(move |why| Objection::Deletion(eviction.id, why)).boxed());
        }
        for batch in requests.chunks_mut(MAX_REQUESTS) {
            try_join_all(batch).await?;
        }
        if !is_for_queue {
            return Ok(());
        }

        let mut writes: Vec<BoxFuture<'_, Result<(), Objection>>> = Vec::new();
        for binding in &self.bindings {
            writes.push(in_time(binder::announce(client, binding).map(Ok)).map(|_| Ok(())).boxed());
        }
        for batch in writes.chunks_mut(MAX_REQUESTS) {
            try_join_all(batch).await?;
        }
        Ok(())
    }
}

//! The event loop, and the tasks that make the API calls of the agents.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kelson_wire::clock;
use kelson_wire::kube::{ApiError, Client, Gvr, ObjectKey, ObjectReference, PatchKind};
use kelson_wire::panics;
use serde_json::json;

use super::shared::{COMPONENT, SimulatorState, TIMER_RESOLUTION, contain, log_panic};
use super::{kwok, source_watch};
use crate::Millis;
use crate::agents::{Agents, Call, CallError, Request};
use crate::node::lease;
use crate::pod::events::PodEvent;
use crate::view::Written;

/// Timeout of an API call. Its result is unknown afterwards.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest time between two rounds of the loop.
const MAX_PAUSE: Millis = 60_000;

impl SimulatorState {
    /// Event loop.
    pub(super) async fn run_loop(self: &Arc<SimulatorState>) {
        loop {
            let (wake_at, stop_at, begin, events, sources) = {
                let mut core = self.core.lock();
                let now = core.catch_up(&self.clock);
                contain(|| core.agents.advance(now));
                let begin = core.agents.backlog().min(self.concurrency - core.callers.min(self.concurrency));
                core.callers += begin;
                let due = core.agents.next_deadline().unwrap_or(Millis::MAX);
                let wake_at = due.checked_next_multiple_of(TIMER_RESOLUTION).unwrap_or(Millis::MAX);
                let stop_at = if clock::is_held() { next_stop(&mut core.agents, now) } else { wake_at };
                core.skips_heartbeats = stop_at > wake_at;
                let wake_at = wake_at.min(stop_at);
                self.sleeps_until.store(wake_at, Ordering::Relaxed);
                let runtime = &mut core.agents.runtime;
                (wake_at, stop_at, begin, runtime.events.take(), runtime.sources.take_requested())
            };
            for kind in sources {
                self.source_watches.lock().spawn(source_watch::run(self.clone(), kind));
            }
            for _ in 0..begin {
                tokio::spawn(self.clone().run_caller());
            }
            for event in events {
                self.record(event);
            }
            let due = self.clock.instant(wake_at.min(self.clock.now() + MAX_PAUSE));
            let stop = self.clock.instant(stop_at);
            tokio::select! {
                biased;
                () = self.wake.notified() => {}
                () = clock::sleep_at_least("simulated nodes", due, Some(stop)) => {}
            }
        }
    }

    /// Caller task: makes calls until the queue is empty.
    async fn run_caller(self: Arc<SimulatorState>) {
        loop {
            let call = {
                let mut core = self.core.lock();
                let now = core.catch_up(&self.clock);
                let Some(call) = contain(|| if core.has_ended { None } else { core.agents.next_call(now) }) else {
                    continue;
                };
                if call.is_none() {
                    core.callers -= 1;
                }
                call
            };
            let Some(call) = call else { break };
            let executed = panics::catch_future(COMPONENT, self.execute(&call));
            let response = match tokio::time::timeout(CALL_TIMEOUT, executed).await {
                Ok(Ok(response)) => response.map_err(|error| classify(&call, &error)),
                Ok(Err(panic)) => {
                    log_panic(&panic);
                    Err(CallError::Retry)
                }
                Err(_) => Err(CallError::Retry),
            };
            self.update_agents(|agents, now| agents.handle_response(now, &call, response));
        }
        self.wake.notify_one();
    }

    async fn execute(&self, call: &Call) -> Result<Written, ApiError> {
        let own = self.node_connections.get().and_then(|connections| {
            let node = self.core.lock().agents.caller(call)?;
            Some((connections, connections.client(&node)?, node))
        });
        let Some((connections, client, node)) = own else { return self.send(&self.client, call).await };
        self.send(&client, call).await.inspect(|_| connections.start_watches(&node))
    }

    async fn send(&self, client: &Client, call: &Call) -> Result<Written, ApiError> {
        match &call.request {
            Request::CreateNode(node) => client.create(&Gvr::NODES, "", node).await,
            Request::NodeStatus { name, patch } => {
                client.patch(&Gvr::NODES, "", name, "status", PatchKind::Strategic, patch).await
            }
            Request::CreateLease(lease) => client.create_brief(&Gvr::LEASES, lease::NAMESPACE, lease).await,
            Request::RenewLease { name, lease } => {
                client.update_brief(&Gvr::LEASES, lease::NAMESPACE, name, lease).await
            }
            Request::ReadLease { name } => client.get(&Gvr::LEASES, lease::NAMESPACE, name).await,
            // Boxed, because the future of each call is as large as that of the largest one.
            Request::KwokLease(lease) => Box::pin(kwok::hold_lease(client, lease)).await,
            Request::ListPods { node } => Box::pin(kwok::list_pods(self, node)).await,
            Request::PodStatus { key, patch } => {
                let ObjectKey { namespace, name } = ObjectKey::parse(key);
                let patched = client.patch_status(&Gvr::PODS, namespace, name, PatchKind::Strategic, patch).await;
                patched.map(|()| Written::default())
            }
            Request::DeletePod { key, uid } => {
                let ObjectKey { namespace, name } = ObjectKey::parse(key);
                let options = json!({
                    "apiVersion": "v1", "kind": "DeleteOptions",
                    "gracePeriodSeconds": 0, "preconditions": {"uid": &**uid},
                });
                client.delete(&Gvr::PODS, namespace, name, &options).await.map(|()| Written::default())
            }
        }
    }

    fn record(&self, event: PodEvent) {
        let ObjectKey { namespace, name } = ObjectKey::parse(&event.key);
        let regarding = ObjectReference {
            api_version: "v1".into(),
            kind: "Pod".into(),
            namespace: namespace.into(),
            name: name.into(),
            uid: event.uid,
            field_path: match &*event.container {
                "" => String::new(),
                container => format!("spec.containers{{{container}}}"),
            },
        };
        let kind = if event.warning { "Warning" } else { "Normal" };
        self.recorder.event_from(&regarding, kind, event.reason, &event.message, &event.node);
    }
}

/// The time at which an advance of the clock has to stop for the agents. Heartbeats are sent at other stops.
fn next_stop(agents: &mut Agents, now: Millis) -> Millis {
    let mount = agents.runtime.sources.inline.next_attempt().map(|at| at.max(now + TIMER_RESOLUTION));
    agents.next_change().into_iter().chain(mount).min().unwrap_or(Millis::MAX)
}

fn classify(call: &Call, error: &ApiError) -> CallError {
    let failed = match error {
        error if error.is_not_found() => CallError::NotFound,
        error if error.is_already_exists() => CallError::Exists,
        error if error.is_conflict() => CallError::Conflict,
        ApiError::Status { code: 409, .. } => CallError::Conflict,
        // The answer cannot be parsed. The call may have succeeded, so it is retried.
        ApiError::Status { code: 400 | 405 | 413 | 415 | 422, .. } => CallError::Refused,
        _ => CallError::Retry,
    };
    tracing::debug!(job = ?call.job, ?failed, %error, "API call failed");
    failed
}

//! Decides which calls of a container's run cannot succeed: those to a Service that is missing, lacks the port, or has
//! no ready endpoint for it.
//!
//! A run is computed at its start, and again whenever its log is read. So the first decision about each destination is
//! kept, with the time from which a refused one has accepted calls.

use parking_lot::Mutex;

use crate::Millis;
use crate::plan::client_call::{ClientCall, FailedCall};
use crate::sources::{Found, ServicePorts, Source, SourceKind, SourceTable};

/// Most destinations of a run. The results of calls to further ones are guessed.
const MAX_DESTINATIONS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    MissingService,
    WrongPort,
    NoReadyEndpoint,
}

/// A port of what may be a Service.
#[derive(Debug, PartialEq, Eq)]
struct Destination {
    /// `namespace/name`.
    service: String,
    port: u16,
    /// Whether the host can only be a Service. `example.com` may be one, or a host outside of the cluster.
    is_internal: bool,
}

impl Destination {
    fn of(call: &ClientCall, own_namespace: &str) -> Option<Destination> {
        let labels: Vec<&str> = call.host.trim_end_matches('.').split('.').collect();
        let (name, namespace) = match labels[..] {
            [name] if name != "localhost" => (name, own_namespace),
            [name, namespace] | [name, namespace, "svc"] | [name, namespace, "svc", "cluster", "local"] => {
                (name, namespace)
            }
            _ => return None,
        };
        let is_name = name.starts_with(|first: char| first.is_ascii_lowercase())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        let service = format!("{namespace}/{name}");
        is_name.then_some(Destination { service, port: call.port, is_internal: labels.len() != 2 })
    }

    /// Why a call fails now. `None` if it may succeed.
    fn refusal(&self, sources: &SourceTable) -> Option<Cause> {
        let service = match sources.get(SourceKind::Service, &self.service) {
            Found::Present(service) => service,
            Found::Missing => return self.is_internal.then_some(Cause::MissingService),
            Found::Unknown => return None,
        };
        let port_name = match &*service {
            Source::Service(ServicePorts::Headless) => None,
            Source::Service(ServicePorts::Proxied(ports)) => match ports.iter().find(|(port, _)| *port == self.port) {
                Some((_, name)) => Some(name),
                None => return Some(Cause::WrongPort),
            },
            _ => return None,
        };

        let has_endpoint = match sources.get(SourceKind::Endpoints, &self.service) {
            Found::Present(ready) => {
                matches!(&*ready, Source::Endpoints(names) if port_name.is_none_or(|name| names.contains(name)))
            }
            Found::Missing => false,
            Found::Unknown => true,
        };
        (!has_endpoint).then_some(Cause::NoReadyEndpoint)
    }
}

#[derive(Debug)]
struct Decision {
    destination: Destination,
    /// `None` if calls may succeed from the start.
    cause: Option<Cause>,
    /// Offset in the run from which they may succeed in spite of `cause`.
    accepts_from: Option<Millis>,
}

impl Decision {
    fn is_refused(&self) -> bool {
        self.cause.is_some() && self.accepts_from.is_none()
    }
}

/// The decisions about the calls of one run.
#[derive(Debug, Default)]
pub(crate) struct CallLog(Mutex<Vec<Decision>>);

impl CallLog {
    /// How a call at this offset in the run fails. `None` if it may succeed.
    pub fn failure(
        &self,
        call: &ClientCall,
        offset: Millis,
        own_namespace: &str,
        sources: &SourceTable,
    ) -> Option<FailedCall> {
        let destination = Destination::of(call, own_namespace)?;
        let mut decisions = self.0.lock();
        let known = decisions.iter().position(|known| known.destination == destination);
        let at = known.unwrap_or(decisions.len());
        if known.is_none() && at < MAX_DESTINATIONS {
            decisions.push(Decision { cause: destination.refusal(sources), destination, accepts_from: None });
        }
        let decision = decisions.get(at)?;
        if decision.accepts_from.is_some_and(|from| from <= offset.saturating_add(call.duration)) {
            return None;
        }

        let (unknown_host, refused) = call.exit_codes;
        let (exit_code, problem) = match decision.cause? {
            Cause::MissingService => (unknown_host, "does not exist"),
            Cause::WrongPort => (refused, "does not have this port"),
            Cause::NoReadyEndpoint => (refused, "has no ready endpoint"),
        };
        let service = &decision.destination.service;
        Some(FailedCall {
            exit_code,
            duration: call.duration,
            message: format!(
                "kelson: cannot connect to {}:{}: the Service {service} {problem}\n",
                call.host, call.port
            ),
            output: call.output.clone(),
            is_lasting: decision.is_refused(),
        })
    }

    /// Notes the destinations that accept calls from this offset on. Returns whether there are any.
    pub fn review(&self, offset: Millis, sources: &SourceTable) -> bool {
        let mut has_changed = false;
        for decision in self.0.lock().iter_mut() {
            if decision.is_refused() && decision.destination.refusal(sources).is_none() {
                decision.accepts_from = Some(offset);
                has_changed = true;
            }
        }
        has_changed
    }

    /// The keys of the Services that still refuse calls.
    pub fn refusing_services(&self) -> Vec<String> {
        let decisions = self.0.lock();
        decisions.iter().filter(|known| known.is_refused()).map(|known| known.destination.service.clone()).collect()
    }
}

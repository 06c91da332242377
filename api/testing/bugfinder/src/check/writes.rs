//! Names the operator's writes so that another run finds them again.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::faults::TracedRequest;
use crate::oracle::is_custom_group;

/// A request that changes an object, or a read that can fail. As a pattern, its name can end with `*`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Write {
    pub verb: String,
    /// With group and subresource, as in `deployments.apps/status`.
    pub resource: String,
    pub name: String,
    /// Whether `name` is a `generateName`.
    pub is_generated: bool,
}

/// The write that matches a pattern for the nth time, from 1.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct WritePoint {
    pub pattern: Write,
    pub occurrence: usize,
}

/// A write of a clean run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SeenWrite {
    pub write: Write,
    pub step: usize,
    pub has_precondition: bool,
    pub is_ignored: bool,
}

impl Write {
    pub fn of(request: &TracedRequest) -> Option<Write> {
        let id = request.write.as_ref().filter(|_| request.changed && !is_background(request))?;
        let resource = resource_of(request);
        Some(Write { verb: id.verb.to_string(), resource, name: id.name.clone(), is_generated: id.is_generated })
    }

    pub fn is_read(&self) -> bool {
        matches!(&*self.verb, "get" | "list")
    }

    /// Whether its resource belongs to a project other than Kubernetes.
    pub fn is_of_custom_resource(&self) -> bool {
        is_custom(self.resource.split('/').next().unwrap_or_default())
    }

    pub fn matches(&self, write: &Write) -> bool {
        let has_name =
            self.name.strip_suffix('*').map_or(self.name == write.name, |start| write.name.starts_with(start));
        has_name
            && self.verb == write.verb
            && self.resource == write.resource
            && self.is_generated == write.is_generated
    }

    /// Patterns that match this write, from the narrowest. A name is cut only after a separator.
    pub fn patterns(&self) -> impl Iterator<Item = Write> {
        // Names of roles can have characters that the text of a rule cannot.
        let is_odd = |letter: char| !letter.is_ascii_alphanumeric() && !"-.:_".contains(letter);
        let plain = self.name.split(is_odd).next().unwrap_or_default();
        let exact = (plain == self.name && !plain.is_empty()).then(|| self.name.clone());
        let starts = plain.rmatch_indices(['-', '.', ':']).map(move |(at, _)| format!("{}*", &plain[..=at]));
        exact.into_iter().chain(starts).chain(["*".into()]).map(|name| Write { name, ..self.clone() })
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Write { verb, resource, name, is_generated } = self;
        let key = if *is_generated { "generate-name" } else { "name" };
        write!(f, "verb={verb} resource={resource} {key}={name}")
    }
}

impl fmt::Display for WritePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = if self.pattern.is_read() { "read" } else { "write" };
        write!(f, "{} {key}={}", self.pattern, self.occurrence)
    }
}

pub(super) fn resource_of(request: &TracedRequest) -> String {
    format!("{}/{}", request.resource, request.subresource).trim_end_matches('/').into()
}

/// An object as findings name it, such as `Service default/web`.
pub(super) fn label(kind: &str, namespace: &str, name: &str) -> String {
    format!("{kind} {}", format!("{namespace}/{name}").trim_matches('/'))
}

pub(super) fn is_lease(request: &TracedRequest) -> bool {
    request.resource == "leases.coordination.k8s.io"
}

/// Takes a resource with its group.
pub(super) fn is_custom(resource: &str) -> bool {
    resource.split_once('.').is_some_and(|(_, group)| is_custom_group(group))
}

/// Whether the request goes on to a pod or a Service.
pub(super) fn is_call(request: &TracedRequest) -> bool {
    matches!(&*request.subresource, "exec" | "attach" | "portforward" | "proxy")
}

/// Leader election and Events are independent of the operator's work.
pub(super) fn is_background(request: &TracedRequest) -> bool {
    is_lease(request) || request.is_leader_lock || matches!(&*request.resource, "events" | "events.events.k8s.io")
}

/// The writes of the longest run, each with the narrowest pattern that has a match in all runs. So names that the
/// operator chooses at random lose their random part.
pub(super) fn points(runs: &[&[SeenWrite]]) -> Vec<(WritePoint, SeenWrite)> {
    let longest = runs.iter().copied().max_by_key(|run| run.len()).unwrap_or_default();
    let distinct = Vec::from_iter(runs.iter().map(|run| BTreeSet::from_iter(run.iter().map(|seen| &seen.write))));
    let is_common = |pattern: &Write| distinct.iter().all(|run| run.iter().any(|write| pattern.matches(write)));

    let point = |(at, seen): (usize, &SeenWrite)| {
        let pattern = seen.write.patterns().find(is_common).or_else(|| seen.write.patterns().next())?;
        let occurrence = longest[..=at].iter().filter(|earlier| pattern.matches(&earlier.write)).count();
        Some((WritePoint { pattern, occurrence }, seen.clone()))
    };
    longest.iter().enumerate().filter_map(point).collect()
}

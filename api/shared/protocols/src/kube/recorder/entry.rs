//! An Event from its recording until it is written.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::SystemTime;

use serde::Serialize;

use crate::kube::timestamp;

/// What an event is about.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ObjectReference {
    pub api_version: String,
    pub kind: String,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub uid: Arc<str>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub field_path: String,
}

pub(super) struct Entry {
    pub regarding: ObjectReference,
    pub kind: &'static str,
    pub reason: &'static str,
    pub message: String,
    pub host: String,
    pub at: SystemTime,
    /// Occurrences up to this one, and the time of the first.
    pub count: u32,
    pub first_at: SystemTime,
    /// Real time of the first occurrence. It makes the name unique, also while the cluster's clock is held.
    pub real_time: SystemTime,
    /// Whether it stands for all Events of its object with its reason.
    pub is_combined: bool,
}

/// Hash of what some events have in common.
pub(super) type EventHash = u64;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Event<'a> {
    api_version: &'a str,
    count: u32,
    event_time: (),
    first_timestamp: String,
    involved_object: &'a ObjectReference,
    kind: &'a str,
    last_timestamp: String,
    message: &'a str,
    metadata: Metadata<'a>,
    reason: &'a str,
    reporting_component: &'a str,
    reporting_instance: &'a str,
    source: Source<'a>,
    r#type: &'a str,
}

#[derive(Serialize)]
struct Metadata<'a> {
    name: &'a str,
    namespace: &'a str,
}

#[derive(Serialize)]
struct Source<'a> {
    component: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    host: &'a str,
}

impl Entry {
    /// A first occurrence, without a host.
    pub fn new(
        regarding: ObjectReference,
        kind: &'static str,
        reason: &'static str,
        message: String,
        at: SystemTime,
    ) -> Entry {
        let host = String::new();
        Entry { regarding, kind, reason, message, host, at, count: 1, first_at: at, real_time: at, is_combined: false }
    }

    /// The same for the events of one object with one type.
    pub fn object_hash(&self) -> EventHash {
        self.hash_with(())
    }

    /// The same for those that also have one reason.
    pub fn reason_hash(&self) -> EventHash {
        self.hash_with(self.reason)
    }

    /// The same for equal events.
    pub fn event_hash(&self) -> EventHash {
        self.hash_with((self.reason, &self.regarding.field_path, &self.message))
    }

    fn hash_with(&self, more: impl Hash) -> EventHash {
        let about = &self.regarding;
        let mut hasher = DefaultHasher::new();
        (&about.kind, &about.namespace, &about.name, &about.uid, self.kind, &self.host, more).hash(&mut hasher);
        hasher.finish()
    }

    /// The namespace of the Event.
    pub fn namespace(&self) -> &str {
        if self.regarding.namespace.is_empty() { "default" } else { &self.regarding.namespace }
    }

    /// The name of the Event.
    pub fn name(&self) -> String {
        let nanos = self.real_time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos();
        format!("{}.{nanos:x}", self.regarding.name)
    }

    /// Whether two events of one object report the same step for different names, as `Created pod: web-1` does. Their
    /// order has no meaning.
    pub fn is_parallel_to(&self, other: &Entry) -> bool {
        match (self.message.rsplit_once(": "), other.message.rsplit_once(": ")) {
            (Some((step, name)), Some((other_step, other_name))) => {
                let are_names = name != other_name && !name.contains(' ') && !other_name.contains(' ');
                self.reason == other.reason && step == other_step && are_names && !self.is_combined
            }
            _ => false,
        }
    }

    /// The body that creates the Event.
    pub fn render<'a>(&'a self, component: &'a str, name: &'a str) -> impl Serialize + Send + Sync + 'a {
        Event {
            api_version: "v1",
            count: self.count,
            event_time: (),
            first_timestamp: timestamp::format(self.first_at),
            involved_object: &self.regarding,
            kind: "Event",
            last_timestamp: timestamp::format(self.at),
            message: &self.message,
            metadata: Metadata { name, namespace: self.namespace() },
            reason: self.reason,
            reporting_component: component,
            reporting_instance: &self.host,
            source: Source { component, host: &self.host },
            r#type: self.kind,
        }
    }
}

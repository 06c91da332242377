//! The results of the check, as the API server sends them.

use serde::{Deserialize, Serialize};

/// The report on one page of the stored objects. The parameter `continue` selects a further page.
pub const OBJECTS_PATH: &str = "/debug/upgrade/objects";
/// The report on the requests that one API server has answered.
pub const REQUESTS_PATH: &str = "/debug/upgrade/requests";

/// What was checked, and what was found.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct UpgradeReport {
    pub objects: Vec<ObjectFinding>,
    pub requests: Vec<RequestFinding>,
    pub checked_objects: u64,
    pub checked_requests: u64,
    /// Requests that the record had no room for, and patches that no longer apply.
    pub unchecked_requests: u64,
    /// Empty on the last page.
    #[serde(rename = "continue", skip_serializing_if = "String::is_empty")]
    pub next_page: String,
}

/// What the next version does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FindingEffect {
    /// It does not serve the API.
    Removed,
    /// It refuses the request, or to create the object again.
    Refused,
    /// It has another result.
    Changed,
}

/// One difference between the versions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    pub effect: FindingEffect,
    /// Empty if it concerns no single field.
    pub field: String,
    pub detail: String,
}

/// A difference for a stored object.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ObjectFinding {
    /// Plural name and group: `deployments.apps`.
    pub resource: String,
    pub namespace: String,
    pub name: String,
    #[serde(flatten)]
    pub finding: Finding,
}

/// A difference for some requests of one client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RequestFinding {
    pub user: String,
    pub user_agent: String,
    pub verb: String,
    pub api_version: String,
    /// Plural name and group.
    pub resource: String,
    #[serde(flatten)]
    pub finding: Finding,
    pub count: u64,
    /// RFC 3339.
    pub last_seen: String,
}

impl Finding {
    pub(super) fn new(effect: FindingEffect, field: &str, detail: impl Into<String>) -> Finding {
        Finding { effect, field: field.into(), detail: detail.into() }
    }
}

impl UpgradeReport {
    /// Adds the report on a further page, or that of another API server.
    pub fn add(&mut self, other: UpgradeReport) {
        self.objects.extend(other.objects);
        self.requests.extend(other.requests);
        self.checked_objects += other.checked_objects;
        self.checked_requests += other.checked_requests;
        self.unchecked_requests += other.unchecked_requests;
        self.next_page = other.next_page;
        self.combine_requests();
    }

    /// Sums up the findings that differ only in count and time.
    pub(super) fn combine_requests(&mut self) {
        let identity = |one: &RequestFinding| RequestFinding { count: 0, last_seen: String::new(), ..one.clone() };
        kelson_common::sort::by(&mut self.requests, Ord::cmp);
        self.requests.dedup_by(|further, kept| {
            let is_same = identity(further) == identity(kept);
            if is_same {
                kept.count += further.count;
                kept.last_seen = kept.last_seen.as_str().max(&further.last_seen).into();
            }
            is_same
        });
    }
}

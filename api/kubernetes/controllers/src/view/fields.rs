//! Fields that several resources have.

use std::time::SystemTime;

use kelson_objects::json_view;
use kelson_wire::clock;
use kelson_wire::kube::timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Port number. The type is that of the API, because not all fields with ports are validated.
pub(crate) type Port = i32;

/// Seconds since 1970.
pub(crate) type Seconds = i64;

/// Parses a timestamp. Returns 0 if it is missing or invalid.
pub(crate) fn seconds(text: Option<&str>) -> Seconds {
    text.and_then(timestamp::parse).map_or(0, since_epoch)
}

/// Converts a time to seconds since 1970.
pub(crate) fn since_epoch(at: SystemTime) -> Seconds {
    at.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |age| i64::try_from(age.as_secs()).unwrap_or(i64::MAX))
}

/// Returns the time of the cluster's clock.
pub(crate) fn now_seconds() -> Seconds {
    since_epoch(clock::now())
}

/// Formats seconds since 1970 as a Kubernetes timestamp.
pub(crate) fn rfc3339(at: Seconds) -> String {
    timestamp::format(SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(u64::try_from(at).unwrap_or(0)))
}

/// Condition of a status. Fields that a resource does not have stay empty.
#[json_view]
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub(crate) struct Condition {
    #[serde(rename = "type")]
    pub kind: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_update_time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_heartbeat_time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_probe_time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_transition_time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
}

impl Condition {
    /// Creates a condition that has had its status since a time.
    pub(crate) fn new(kind: &str, status: &str, reason: &str, message: String, since: String) -> Condition {
        Condition {
            kind: kind.into(),
            status: status.into(),
            last_transition_time: Some(since),
            reason: reason.into(),
            message,
            ..Condition::default()
        }
    }
}

/// Returns the condition of a type.
pub(crate) fn condition<'a>(conditions: &'a [Condition], kind: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.kind == kind)
}

/// Whether the condition of a type has the status `True`.
pub(crate) fn is_true(conditions: &[Condition], kind: &str) -> bool {
    condition(conditions, kind).is_some_and(|found| found.status == "True")
}

/// Returns since when the condition of a type has this status, which is `now` if the status is new.
pub(crate) fn transition_time(conditions: &[Condition], kind: &str, status: &str, now: Seconds) -> String {
    let unchanged = condition(conditions, kind).filter(|known| known.status == status);
    unchanged.and_then(|known| known.last_transition_time.clone()).unwrap_or_else(|| rfc3339(now))
}

/// Number or percentage.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) enum IntOrPercent {
    Int(i64),
    Percent(String),
}

// An untagged enum would compile serde's own tree of values.
impl TryFrom<Value> for IntOrPercent {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<IntOrPercent, &'static str> {
        match value {
            Value::String(text) => Ok(IntOrPercent::Percent(text)),
            number => number.as_i64().map(IntOrPercent::Int).ok_or("expected a number or a percentage"),
        }
    }
}

impl IntOrPercent {
    /// Returns the number, or the percentage of `total`. Invalid percentages count as 0; the API server rejects them.
    pub(crate) fn of(&self, total: i64, round_up: bool) -> i64 {
        match self {
            IntOrPercent::Int(number) => *number,
            IntOrPercent::Percent(text) => {
                let percent: i64 = text.strip_suffix('%').and_then(|digits| digits.parse().ok()).unwrap_or(0);
                let product = percent.saturating_mul(total);
                if round_up { product.saturating_add(99) / 100 } else { product / 100 }
            }
        }
    }
}

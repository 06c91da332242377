//! A hash of the parts of a pod's status that its kubelet owns. It is the same for a patch and for its result, so an
//! agent sees that another client has changed a status without keeping a copy of it.

use std::borrow::Cow;
use std::fmt;
use std::hash::BuildHasher;

use kelson_tree::Value;
use rustc_hash::FxBuildHasher;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer};

/// Conditions that the kubelet writes.
pub(crate) const CONDITIONS: [&str; 4] = ["PodReadyToStartContainers", "Initialized", "ContainersReady", "Ready"];
/// The scheduler sets this condition, and the kubelet keeps it true.
pub(crate) const SCHEDULED: &str = "PodScheduled";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StatusDigest {
    pub hash: u64,
    /// `None` unless the phase is terminal.
    pub has_succeeded: Option<bool>,
}

impl StatusDigest {
    /// Reads the JSON text of a status.
    pub fn of_status(text: &str) -> StatusDigest {
        serde_json::from_str::<Status>(text).unwrap_or_default().digest()
    }

    /// Reads the JSON text of a pod or of a patch.
    pub fn of_pod(text: &str) -> StatusDigest {
        serde_json::from_str::<Pod>(text).unwrap_or_default().status.digest()
    }

    /// Reads the tree of a pod.
    pub fn of_tree(pod: &Value) -> StatusDigest {
        Pod::deserialize(pod).unwrap_or_default().status.digest()
    }
}

/// A scalar, whatever escapes its text had. The values that an API server may leave out are all `Absent`.
#[derive(Default, Hash)]
pub(crate) enum Scalar<'a> {
    #[default]
    Absent,
    /// `true` is 1.
    Number(i64),
    Text(Cow<'a, str>),
}

impl Scalar<'_> {
    fn text(&self) -> &str {
        if let Scalar::Text(text) = self { text } else { "" }
    }
}

impl<'a> From<&'a str> for Scalar<'a> {
    fn from(text: &'a str) -> Scalar<'a> {
        if text.is_empty() { Scalar::Absent } else { Scalar::Text(text.into()) }
    }
}

impl From<i64> for Scalar<'_> {
    fn from(number: i64) -> Self {
        if number == 0 { Scalar::Absent } else { Scalar::Number(number) }
    }
}

impl From<bool> for Scalar<'_> {
    fn from(value: bool) -> Self {
        i64::from(value).into()
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Scalar<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Scalar<'a>, D::Error> {
        deserializer.deserialize_any(ScalarVisitor)
    }
}

struct ScalarVisitor;

impl<'de> Visitor<'de> for ScalarVisitor {
    type Value = Scalar<'de>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string, an integer, a boolean or null")
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Scalar<'de>, E> {
        Ok(text.into())
    }

    fn visit_str<E>(self, text: &str) -> Result<Scalar<'de>, E> {
        Ok(if text.is_empty() { Scalar::Absent } else { Scalar::Text(text.to_string().into()) })
    }

    fn visit_i64<E>(self, number: i64) -> Result<Scalar<'de>, E> {
        Ok(number.into())
    }

    fn visit_u64<E>(self, number: u64) -> Result<Scalar<'de>, E> {
        Ok((number as i64).into())
    }

    fn visit_bool<E>(self, value: bool) -> Result<Scalar<'de>, E> {
        Ok(value.into())
    }

    fn visit_unit<E>(self) -> Result<Scalar<'de>, E> {
        Ok(Scalar::Absent)
    }
}

macro_rules! borrowed {
    ($($name:ident { $($(#[$attr:meta])* $field:ident: $type:ty,)* })*) => {
        $(#[derive(Default, Hash, Deserialize)]
        #[serde(rename_all = "camelCase", default, bound(deserialize = "'de: 'a"))]
        pub(crate) struct $name<'a> {
            $($(#[$attr])* pub $field: $type,)*
        })*
    };
}

borrowed! {
    Pod { status: Status<'a>, }
    Status {
        phase: Scalar<'a>,
        start_time: Scalar<'a>,
        #[serde(rename = "hostIP")] host_ip: Scalar<'a>,
        #[serde(rename = "podIP")] pod_ip: Scalar<'a>,
        conditions: Vec<Condition<'a>>,
        init_container_statuses: Vec<Container<'a>>,
        container_statuses: Vec<Container<'a>>,
        ephemeral_container_statuses: Vec<Container<'a>>,
    }
    Condition { r#type: Scalar<'a>, status: Scalar<'a>, reason: Scalar<'a>, message: Scalar<'a>, }
    Container {
        name: Scalar<'a>,
        image: Scalar<'a>,
        #[serde(rename = "containerID")] container_id: Scalar<'a>,
        ready: Scalar<'a>,
        started: Scalar<'a>,
        restart_count: Scalar<'a>,
        state: State<'a>,
        last_state: State<'a>,
    }
    State { waiting: Details<'a>, running: Details<'a>, terminated: Details<'a>, }
    Details { reason: Scalar<'a>, exit_code: Scalar<'a>, started_at: Scalar<'a>, }
}

impl Status<'_> {
    pub fn digest(mut self) -> StatusDigest {
        self.conditions.retain(|Condition { r#type: kind, status, .. }| {
            CONDITIONS.contains(&kind.text()) || kind.text() == SCHEDULED && status.text() != "True"
        });
        let rank = |condition: &Condition<'_>| CONDITIONS.iter().position(|kind| *kind == condition.r#type.text());
        kelson_common::sort::by_key(&mut self.conditions, rank);
        let phase = self.phase.text();
        let has_succeeded = matches!(phase, "Succeeded" | "Failed").then(|| phase == "Succeeded");
        StatusDigest { hash: FxBuildHasher.hash_one(&self), has_succeeded }
    }
}

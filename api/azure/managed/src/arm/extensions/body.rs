//! The bodies of these requests. Unknown fields are refused.

use std::ops::RangeInclusive;
use std::time::Duration;

use kelson_common::duration::GoDuration;
use kelson_wire::kube::timestamp;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::arm::request::Request;
use crate::backup::{RestorePoint, micros};
use crate::error::{ArmError, ArmResult};
use crate::resource::documents::Properties;

pub const SECOND: Duration = Duration::from_secs(1);
pub const YEAR: Duration = Duration::from_secs(366 * 24 * 3600);

pub fn decode<T: DeserializeOwned>(body: Value) -> ArmResult<T> {
    let invalid = |error| ArmError::bad("InvalidRequestContent", format!("The request content is invalid: {error}."));
    serde_json::from_value(body).map_err(invalid)
}

/// The properties of a `PUT`, without those that only the region sets.
pub fn properties<T: DeserializeOwned>(request: &Request, read_only: &[&str]) -> ArmResult<T> {
    let mut properties = Value::of_resource_mut(&mut request.json()?).take();
    if let Some(fields) = properties.as_object_mut() {
        fields.retain(|name, _| name != "provisioningState" && !read_only.contains(&name.as_str()));
    }
    decode(properties)
}

/// A duration in Go's notation.
pub fn duration(name: &str, text: &str, allowed: RangeInclusive<Duration>) -> ArmResult<Duration> {
    let parsed = GoDuration::parse(text).ok().and_then(GoDuration::non_negative);
    parsed.filter(|duration| allowed.contains(duration)).ok_or_else(|| {
        let least = GoDuration::from(*allowed.start());
        let most = GoDuration::from(*allowed.end());
        ArmError::parameter(name, format!("{name} must be a duration from {least} to {most}, not {text:?}."))
    })
}

/// The point that the fields `backup` and `time` name, if one of them is there.
pub fn restore_point(backup: Option<String>, time: Option<String>) -> ArmResult<Option<RestorePoint>> {
    match (backup, time) {
        (Some(_), Some(_)) => Err(ArmError::parameter("time", "Name either a backup or a time.")),
        (Some(name), None) => Ok(Some(RestorePoint::Backup(name.to_lowercase()))),
        (None, Some(text)) => match timestamp::parse(&text) {
            Some(time) => Ok(Some(RestorePoint::Time(micros(time)))),
            None => Err(ArmError::parameter("time", format!("{text:?} is not a time such as 2026-12-01T08:30:00Z."))),
        },
        (None, None) => Ok(None),
    }
}

//! The parts of timestamps and durations. Without a time zone, those of a timestamp are in UTC.

use chrono::{Datelike, NaiveDateTime, TimeDelta, Timelike};
use chrono_tz::Tz;
use kelson_common::strconv::quote;

use super::declaration::{Invocation, Library};
use crate::error::{EvaluationError, Outcome, fail};
use crate::value::Value;
use crate::value::time::{SECOND, Timestamp};

pub(super) const LIBRARY: Library = Library {
    signatures: "
        timestamp . get{FullYear|Month|DayOfYear|DayOfMonth|Date|DayOfWeek}({|string}) int
        timestamp . get{Hours|Minutes|Seconds|Milliseconds}({|string}) int
        duration . get{Hours|Minutes|Seconds|Milliseconds}() int",
    run,
};

/// The time in a zone such as `Europe/Berlin` or `-02:30`.
fn local(time: &Timestamp, zone: &str) -> Outcome<NaiveDateTime> {
    let Some((hours, minutes)) = zone.split_once(':') else {
        return match zone.parse::<Tz>() {
            Ok(zone) => Ok(time.with_timezone(&zone).naive_local()),
            Err(_) if matches!(zone, "" | "Local") => Ok(time.naive_utc()),
            Err(_) => fail(format!("unknown time zone {zone}")),
        };
    };
    let number = |text: &str| {
        let invalid = |_| EvaluationError::new(format!("strconv.Atoi: parsing {}: invalid syntax", quote(text)));
        text.parse::<i32>().map(i64::from).map_err(invalid)
    };
    let minutes = number(hours)? * 60 + number(minutes)? * if zone.starts_with('-') { -1 } else { 1 };
    time.naive_utc().checked_add_signed(TimeDelta::minutes(minutes)).map_or_else(|| fail("timestamp overflow"), Ok)
}

fn run<'v>(call: &Invocation<'_, 'v>) -> Outcome<Value<'v>> {
    let time = match call.arguments {
        [Value::Timestamp(time)] => time.naive_utc(),
        [Value::Timestamp(time), Value::String(zone)] => local(time, zone)?,
        [Value::Duration(nanos)] => {
            let unit = match call.name {
                "getHours" => 3600 * SECOND,
                "getMinutes" => 60 * SECOND,
                "getSeconds" => SECOND,
                _ => SECOND / 1000,
            };
            return Ok(Value::Int(nanos / unit));
        }
        _ => return call.mismatch(),
    };
    Ok(Value::Int(match call.name {
        "getFullYear" => time.year().into(),
        "getMonth" => time.month0().into(),
        "getDayOfYear" => time.ordinal0().into(),
        "getDayOfMonth" => time.day0().into(),
        "getDate" => time.day().into(),
        "getDayOfWeek" => time.weekday().num_days_from_sunday().into(),
        "getHours" => time.hour().into(),
        "getMinutes" => time.minute().into(),
        "getSeconds" => time.second().into(),
        _ => (time.nanosecond() / 1_000_000).into(),
    }))
}

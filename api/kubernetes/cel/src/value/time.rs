//! Timestamps and durations as Go and Kubernetes' schemas write them.

use std::ops::RangeInclusive;

use chrono::{DateTime, FixedOffset, Timelike};
use kelson_common::duration::GoDuration;

use crate::error::{Outcome, fail};

/// A time keeps the offset that it was written with, which only `string()` shows.
pub type Timestamp = DateTime<FixedOffset>;

pub const SECOND: i64 = 1_000_000_000;
/// The years 1 to 9999, in seconds since 1970.
const SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

/// The units of the format `duration`: their abbreviations, the start of their word, and their nanoseconds.
const UNITS: [(&[&str], &str, i64); 8] = [
    (&["ns"], "nano", 1),
    (&["us", "µs"], "micro", 1000),
    (&["ms"], "milli", 1_000_000),
    (&["s"], "sec", SECOND),
    (&["m"], "min", 60 * SECOND),
    (&["h", "hr"], "hour", 3600 * SECOND),
    (&["d"], "day", 86_400 * SECOND),
    (&["w", "wk"], "week", 7 * 86_400 * SECOND),
];

pub fn in_range(time: Timestamp) -> Outcome<Timestamp> {
    if SECONDS.contains(&time.timestamp()) { Ok(time) } else { fail("timestamp overflow") }
}

pub fn from_seconds(seconds: i64) -> Outcome<Timestamp> {
    DateTime::from_timestamp(seconds, 0)
        .map_or_else(|| fail("timestamp overflow"), |time| in_range(time.fixed_offset()))
}

/// RFC 3339 as Go reads it: with capital letters, and without leap seconds.
pub fn parse(text: &str) -> Option<Timestamp> {
    let time = DateTime::parse_from_rfc3339(&text.replacen(',', ".", 1)).ok()?;
    let is_plain = text.is_ascii() && !text.contains(['t', 'z', ' ']);
    (is_plain && i64::from(time.nanosecond()) < SECOND).then_some(time)
}

pub fn parse_date(text: &str) -> Option<Timestamp> {
    parse(&format!("{text}T00:00:00Z"))
}

pub fn format(time: &Timestamp) -> String {
    let fraction = format!(".{:09}", time.nanosecond());
    let zone = if time.offset().local_minus_utc() == 0 { "Z".to_string() } else { time.format("%:z").to_string() };
    format!("{}{}{zone}", time.format("%Y-%m-%dT%H:%M:%S"), fraction.trim_end_matches('0').trim_end_matches('.'))
}

pub fn seconds(nanos: i64) -> f64 {
    (nanos / SECOND) as f64 + (nanos % SECOND) as f64 / SECOND as f64
}

pub fn parse_duration(text: &str) -> Option<i64> {
    GoDuration::parse(text).ok().map(|duration| duration.0)
}

/// The sum of the numbers with a known unit in a text, such as `1d` or `2 weeks, 3 days`.
pub fn parse_worded_duration(mut text: &str) -> Option<i64> {
    let mut sum = None;
    while let Some(start) = text.find(|next: char| next.is_ascii_digit()) {
        let number = &text[start..];
        let behind = number.trim_start_matches(|next: char| next.is_ascii_digit());
        let unit = behind.trim_start_matches(|next: char| next.is_ascii_whitespace());
        text = unit.trim_start_matches(|next: char| next.is_ascii_alphabetic() || next == 'µ');
        let unit = unit[..unit.len() - text.len()].to_ascii_lowercase();
        if let Some((.., nanos)) =
            UNITS.iter().find(|(short, word, _)| short.contains(&&*unit) || unit.starts_with(word))
        {
            let count: i64 = number[..number.len() - behind.len()].parse().ok()?;
            sum = Some(count.wrapping_mul(*nanos).wrapping_add(sum.unwrap_or(0)));
        }
    }
    sum
}

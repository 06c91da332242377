//! Functions of times, with the format strings of .NET.

use chrono::{DateTime, Datelike, FixedOffset, Timelike};
use serde_json::Value;

use super::call::Call;
use crate::template::fault::{Outcome, invalid};

/// The default format of `utcNow`.
pub const COMPACT: &str = "yyyyMMddTHHmmssZ";
const ISO: &str = "yyyy-MM-ddTHH:mm:ssZ";

pub fn call(call: &Call<'_>) -> Outcome<Option<Value>> {
    let time = || parse(call.text(0)?).map_or_else(|| call.wrong("a time in ISO 8601"), Ok);
    Ok(Some(match (call.name, call.arguments) {
        ("datetimefromepoch", [_]) => format(call.int(0)?, ISO)?.into(),
        ("datetimetoepoch", [_]) => time()?.timestamp().into(),
        ("datetimeadd", [_, _] | [_, _, _]) => {
            let Some(sum) = add(time()?, call.text(1)?) else { return call.wrong("a duration in ISO 8601") };
            format(sum, call.optional_text(2)?.unwrap_or(ISO))?.into()
        }
        _ => return Ok(None),
    }))
}

/// RFC 3339, or a time in UTC with other separators or none.
fn parse(text: &str) -> Option<DateTime<FixedOffset>> {
    DateTime::parse_from_rfc3339(text).ok().or_else(|| {
        let digits: String = text.chars().filter(char::is_ascii_digit).collect();
        let digits = [8, 12, 14].contains(&digits.len()).then(|| format!("{digits:0<14}"))?;
        let part = |at: usize| &digits[at..at + 2];
        let text = format!("{}-{}-{}T{}:{}:{}Z", &digits[..4], part(4), part(6), part(8), part(10), part(12));
        DateTime::parse_from_rfc3339(&text).ok()
    })
}

/// Seconds since 1970 after a duration such as `-P1Y2DT3H`. As in Azure, a month has 30 days and a year 365.
fn add(time: DateTime<FixedOffset>, duration: &str) -> Option<i64> {
    const DAY: i64 = 86_400;
    let sign = if duration.starts_with('-') { -1 } else { 1 };
    let duration = duration.trim_start_matches('-').strip_prefix('P')?;
    let (date, clock) = duration.split_once('T').unwrap_or((duration, ""));
    let mut seconds = time.timestamp();
    for (is_date, parts) in [(true, date), (false, clock)] {
        for part in parts.split_inclusive(|letter: char| letter.is_ascii_alphabetic()) {
            let (number, unit) = part.split_at_checked(part.len() - 1)?;
            let factor = match (is_date, unit) {
                (true, "Y") => 365 * DAY,
                (true, "M") => 30 * DAY,
                (true, "W") => 7 * DAY,
                (true, "D") => DAY,
                (false, "H") => 3600,
                (false, "M") => 60,
                (false, "S") => 1,
                _ => return None,
            };
            seconds = seconds.checked_add(sign * factor * i64::from(number.parse::<u32>().ok()?))?;
        }
    }
    Some(seconds)
}

/// Formats seconds since 1970.
pub fn format(seconds: i64, pattern: &str) -> Outcome<String> {
    let time = DateTime::from_timestamp(seconds, 0).filter(|time| (0..=9999).contains(&time.year()));
    let Some(time) = time else { return invalid("a time is out of range") };
    let mut rest = match pattern {
        "u" => "yyyy-MM-dd HH:mm:ssZ",
        "s" => "yyyy-MM-ddTHH:mm:ss",
        "o" | "O" => "yyyy-MM-ddTHH:mm:ss.fffffffZ",
        "d" => "MM/dd/yyyy",
        custom => custom,
    };
    let mut text = String::new();
    while let Some(letter) = rest.chars().next() {
        let run = &rest[..rest.len() - rest.trim_start_matches(letter).len()];
        let width = run.len().min(7);
        let number = match letter {
            'y' if width <= 2 => Some(time.year().unsigned_abs() % 100),
            'y' => Some(time.year().unsigned_abs()),
            'M' => Some(time.month()),
            'd' => Some(time.day()),
            'H' => Some(time.hour()),
            'h' => Some(time.hour12().1),
            'm' => Some(time.minute()),
            's' => Some(time.second()),
            'f' => Some(0),
            _ => None,
        };
        text.push_str(&number.map_or_else(|| run.to_owned(), |number| format!("{number:0width$}")));
        rest = &rest[run.len()..];
    }
    Ok(text)
}

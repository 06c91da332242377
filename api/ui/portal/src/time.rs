//! Ages as kubectl prints them, and back.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kelson_wire::kube::timestamp;
use maud::{Html, html};

/// Seconds since 1970.
pub fn unix(at: SystemTime) -> i64 {
    at.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as i64)
}

/// The present, in seconds since 1970.
pub fn now() -> i64 {
    unix(SystemTime::now())
}

/// Reads an RFC 3339 time.
pub fn parse(text: &str) -> Option<i64> {
    timestamp::parse(text).map(unix)
}

fn rfc3339(at: i64) -> String {
    timestamp::format(UNIX_EPOCH + Duration::from_secs(at.max(0) as u64))
}

/// `2026-12-21`.
pub fn date(at: i64) -> String {
    rfc3339(at).chars().take(10).collect()
}

/// `2026-12-21 11:35`, in UTC.
pub fn minute(at: i64) -> String {
    rfc3339(at).chars().take(16).collect::<String>().replace('T', " ")
}

/// `45s`, `12m`, `5h30m`, `3d4h`, `2y10d`.
pub fn duration(seconds: i64) -> String {
    let pair = |whole: i64, unit: &str, rest: i64, small: &str| {
        if rest > 0 { format!("{whole}{unit}{rest}{small}") } else { format!("{whole}{unit}") }
    };
    match seconds.max(0) {
        s @ 0..120 => format!("{s}s"),
        s @ 120..600 => pair(s / 60, "m", s % 60, "s"),
        s @ 600..10_800 => format!("{}m", s / 60),
        s @ 10_800..28_800 => pair(s / 3600, "h", s % 3600 / 60, "m"),
        s @ 28_800..172_800 => format!("{}h", s / 3600),
        s @ 172_800..691_200 => pair(s / 86_400, "d", s % 86_400 / 3600, "h"),
        s @ 691_200..63_072_000 => format!("{}d", s / 86_400),
        s => pair(s / 31_536_000, "y", s % 31_536_000 / 86_400, "d"),
    }
}

/// Seconds of a duration that [`duration`] or kubectl printed. `None` for other text (`<unknown>`).
pub fn parse_duration(text: &str) -> Option<i64> {
    let mut total = 0_i64;
    let mut number = None;
    for c in text.chars() {
        if let Some(digit) = c.to_digit(10) {
            number = Some(number.unwrap_or(0_i64).checked_mul(10)?.checked_add(i64::from(digit))?);
            continue;
        }
        let unit = match c {
            's' => 1,
            'm' => 60,
            'h' => 3600,
            'd' => 86_400,
            'y' => 31_536_000,
            _ => return None,
        };
        total = total.checked_add(number.take()?.checked_mul(unit)?)?;
    }
    (number.is_none() && !text.is_empty()).then_some(total)
}

/// The age of `at`, with the full time on hover.
pub fn age(at: i64, now: i64) -> Html {
    let full = rfc3339(at);
    html! { time datetime=(full) title=(full) { (duration(now - at)) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_kubectl_and_can_be_read_back() {
        let cases = [
            (5, "5s"),
            (119, "119s"),
            (150, "2m30s"),
            (660, "11m"),
            (12_600, "3h30m"),
            (90_000, "25h"),
            (180_000, "2d2h"),
            (864_000, "10d"),
            (94_608_000, "3y"),
        ];
        for (seconds, text) in cases {
            assert_eq!(duration(seconds), text);
            assert_eq!(parse_duration(text), Some(seconds), "{text}");
        }
        for text in ["", "<unknown>", "5", "m", "99999999999999999999s"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}

//! Dates, times and durations.

use kelson_common::duration::GoDuration;

use super::is_space;

/// Units of a duration that must be the whole word.
const SHORT_UNITS: [&str; 11] = ["ns", "us", "µs", "ms", "s", "m", "h", "hr", "d", "w", "wk"];
/// Units with which a word may begin.
const LONG_UNITS: [&str; 8] = ["nano", "micro", "milli", "sec", "min", "hour", "day", "week"];

/// The numbers of a text such as `12:30:00`, each with exactly its number of digits.
fn numbers<const N: usize>(text: &str, separator: char, widths: [usize; N]) -> Option<[u32; N]> {
    let mut parts = text.split(separator);
    let mut numbers = [0; N];
    for (number, width) in numbers.iter_mut().zip(widths) {
        *number = parts.next().filter(|part| part.len() == width && is_digits(part))?.parse().ok()?;
    }
    parts.next().is_none().then_some(numbers)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// `2026-02-28`, from the year 0 on.
pub fn is_date(text: &str) -> bool {
    let Some([year, month, day]) = numbers(text, '-', [4, 2, 2]) else { return false };
    let is_leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    let days = match month {
        2 => 28 + u32::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => 0,
    };
    (1..=days).contains(&day)
}

/// RFC 3339 in either case, without leap seconds. Any character can stand before the fraction, the offset has no limit,
/// and what follows a second `T` is ignored.
pub fn is_date_time(text: &str) -> bool {
    let mut parts = text.split(['t', 'T']);
    let (Some(date), Some(time)) = (parts.next(), parts.next()) else { return false };
    let without_offset = || {
        let (before, offset) = time.split_at_checked(time.len().checked_sub(6)?)?;
        numbers(offset.strip_prefix(['+', '-'])?, ':', [2, 2]).map(|_| before)
    };
    let local = time.strip_suffix(['z', 'Z']).or_else(without_offset);
    let Some((clock, fraction)) = local.and_then(|local| local.split_at_checked(8)) else { return false };
    is_date(date)
        && matches!(numbers(clock, ':', [2, 2, 2]), Some([0..=23, 0..=59, 0..=59]))
        && (fraction.is_empty() || fraction.strip_prefix(|letter| letter != '\n').is_some_and(is_digits))
}

/// A duration of Go, or any text that has a number with a unit somewhere, such as `3 days`.
pub fn is_duration(text: &str) -> bool {
    if GoDuration::parse(text).is_ok() {
        return true;
    }
    let mut rest = text;
    let mut has_unit = false;
    while let Some(start) = rest.find(|letter: char| letter.is_ascii_digit()) {
        let after = rest[start..].trim_start_matches(|letter: char| letter.is_ascii_digit());
        let count = &rest[start..rest.len() - after.len()];
        let word = after.trim_start_matches(is_space);
        rest = word.trim_start_matches(|letter: char| letter.is_ascii_alphabetic() || letter == 'µ');
        let unit = word[..word.len() - rest.len()].to_ascii_lowercase();
        if !unit.is_empty() && count.parse::<i64>().is_err() {
            return false;
        }
        has_unit |= SHORT_UNITS.contains(&unit.as_str()) || LONG_UNITS.iter().any(|long| unit.starts_with(long));
    }
    has_unit
}

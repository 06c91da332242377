//! Dates and lengths of time, as programs and spreadsheets write them. All results are in milliseconds.

use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime, Weekday};
use kelson_common::duration::GoDuration;
use kelson_wire::kube::timestamp;

/// Longest time in seconds: 300 years, so that seconds since 1970 fit.
const MAX_SECONDS: f64 = 1e10;
const DAY_SECONDS: f64 = 86_400.0;
/// The days that spreadsheets count for the years 1970 to 2099.
pub(super) const SERIAL_DAYS: std::ops::Range<f64> = 25_569.0..73_051.0;

/// Forms that can be read in only one way.
const DATES: [&str; 11] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
    "%d.%m.%Y",
    "%d.%m.%y",
    "%d-%B-%Y",
    "%d-%B-%y",
    "%d %B %Y",
    "%B %d, %Y",
    "%B %d %Y",
    "%Y%m%dT",
];
const TIMES: [&str; 5] = ["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M", "%H%M%S"];

/// The order of the numbers in a date such as 01/02/26.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DateOrder {
    DayMonthYear,
    MonthDayYear,
    YearMonthDay,
}

impl DateOrder {
    pub const ALL: [DateOrder; 3] = [DateOrder::DayMonthYear, DateOrder::MonthDayYear, DateOrder::YearMonthDay];

    /// The unit in a mapping of columns.
    pub fn name(self) -> &'static str {
        match self {
            DateOrder::DayMonthYear => "dmy",
            DateOrder::MonthDayYear => "mdy",
            DateOrder::YearMonthDay => "ymd",
        }
    }

    fn formats(self) -> &'static [&'static str] {
        match self {
            DateOrder::DayMonthYear => &["%d/%m/%Y", "%d-%m-%Y", "%d/%m/%y", "%d-%m-%y"],
            DateOrder::MonthDayYear => &["%m/%d/%Y", "%m-%d-%Y", "%m/%d/%y", "%m-%d-%y"],
            DateOrder::YearMonthDay => &["%y/%m/%d", "%y-%m-%d", "%Y%m%d"],
        }
    }
}

/// Converts seconds. `None` if they are negative, too many, or no number.
pub(super) fn from_seconds(seconds: f64) -> Option<u64> {
    (0.0..=MAX_SECONDS).contains(&seconds).then(|| (seconds * 1000.0).round() as u64)
}

/// Converts the days that a spreadsheet counts to a time since 1970.
pub(super) fn from_serial(days: f64) -> Option<u64> {
    from_seconds((days - SERIAL_DAYS.start) * DAY_SECONDS)
}

/// Parses a time of RFC 3339 into the time since 1970.
pub(super) fn rfc3339(text: &str) -> Option<u64> {
    from_seconds(timestamp::parse(text)?.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs_f64())
}

/// Parses a date with an optional time into the time since 1970. Without a zone it is in UTC.
pub(super) fn date(text: &str, order: Option<DateOrder>) -> Option<u64> {
    let is_filler = |word: &str| matches!(word, "UTC" | "GMT") || word.trim_end_matches(',').parse::<Weekday>().is_ok();
    let words: Vec<&str> = text.split_whitespace().filter(|word| !is_filler(word)).collect();
    let text = words.join(" ");

    let read = |format: &&str| {
        let (day, rest) = NaiveDate::parse_and_remainder(&text, format).ok()?;
        let (time, zone_seconds) = time_of_day(rest.trim_start_matches(['T', ',', ' ']))?;
        since_1970(day.and_time(time), zone_seconds)
    };
    let ordered = order.map_or(&[][..], DateOrder::formats);
    let of_ctime = || since_1970(NaiveDateTime::parse_from_str(&text, "%B %d %H:%M:%S %Y").ok()?, 0);
    DATES.iter().chain(ordered).find_map(read).or_else(of_ctime)
}

/// Returns the time, and the seconds by which its zone is ahead of UTC.
fn time_of_day(text: &str) -> Option<(NaiveTime, i32)> {
    if text.is_empty() {
        return Some((NaiveTime::MIN, 0));
    }
    TIMES.iter().find_map(|format| match NaiveTime::parse_and_remainder(text, format).ok()? {
        (time, "") => Some((time, 0)),
        (time, zone) => {
            let zoned = DateTime::parse_from_str(&format!("2000-01-01 00:00 {zone}"), "%F %R %#z").ok()?;
            Some((time, zoned.offset().local_minus_utc()))
        }
    })
}

/// `%Y` also takes a day or a year of two digits. Such a date is before 1970, so the next format is tried.
fn since_1970(local: NaiveDateTime, zone_seconds: i32) -> Option<u64> {
    from_seconds(local.and_utc().timestamp_millis() as f64 / 1000.0 - f64::from(zone_seconds))
}

/// Parses seconds, `1h30m`, `1:30:00`, or one of these after days: `2d12h`, Slurm's `2-12:00:00`, `2 days 12:00:00`.
pub(super) fn length(text: &str) -> Option<u64> {
    let go = |text: &str| Some(GoDuration::parse(text).ok()?.non_negative()?.as_secs_f64());
    let marks = [" days", " day", if text.contains(':') { "-" } else { "d" }];
    let (days, text) = match marks.iter().find_map(|mark| text.split_once(mark)) {
        Some((days, "")) => (go(&format!("{days}s"))?, "0"),
        Some((days, rest)) => (go(&format!("{days}s"))?, rest.trim_start_matches(". ").trim_start()),
        None => (0.0, text),
    };
    let seconds = match text.splitn(4, ':').collect::<Vec<_>>()[..] {
        [hours, minutes, seconds] => go(&format!("{hours}h{minutes}m{seconds}s"))?,
        _ => text.parse::<f64>().ok().filter(|_| days == 0.0).or_else(|| go(text))?,
    };
    from_seconds(seconds + DAY_SECONDS * days)
}

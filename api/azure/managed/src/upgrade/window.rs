//! Maintenance windows: when automatic upgrades of a cluster may begin.

use serde_json::Value;
use time::macros::format_description;
use time::{Date, Duration, OffsetDateTime, Time, UtcOffset, Weekday};

/// Whether a maintenance configuration allows an upgrade at a time. `properties` are those of the resource.
pub fn is_open(properties: &Value, now: OffsetDateTime) -> bool {
    let window = &properties["maintenanceWindow"];
    if window.is_object() {
        return is_within(window, now);
    }
    // The older form: hours of a week, in UTC.
    let slots = properties["timeInWeek"].as_array().into_iter().flatten();
    slots.into_iter().any(|slot| {
        let hours = slot["hourSlots"].as_array().into_iter().flatten();
        is_day(&slot["day"], now.weekday()) && hours.into_iter().any(|hour| *hour == now.hour())
    })
}

fn is_day(name: &Value, day: Weekday) -> bool {
    name.as_str().is_some_and(|name| name.eq_ignore_ascii_case(&day.to_string()))
}

fn date(value: &Value) -> Option<Date> {
    Date::parse(value.as_str()?, format_description!("[year]-[month]-[day]")).ok()
}

/// `+05:30`.
fn offset(value: &Value) -> UtcOffset {
    let parse = || {
        let (sign, rest) = value.as_str()?.split_at_checked(1)?;
        let (hours, minutes) = rest.split_once(':')?;
        let hours: i8 = hours.parse().ok()?;
        let minutes: i8 = minutes.parse().ok()?;
        let sign = if sign == "-" { -1 } else { 1 };
        UtcOffset::from_hms(sign * hours, sign * minutes, 0).ok()
    };
    parse().unwrap_or(UtcOffset::UTC)
}

fn is_within(window: &Value, now: OffsetDateTime) -> bool {
    let now = now.to_offset(offset(&window["utcOffset"]));
    let start = window["startTime"].as_str().and_then(|time| {
        let (hour, minute) = time.split_once(':')?;
        Time::from_hms(hour.parse().ok()?, minute.parse().ok()?, 0).ok()
    });
    let start = start.unwrap_or(Time::MIDNIGHT);
    let length = Duration::hours(window["durationHours"].as_i64().unwrap_or(4));
    let first = date(&window["startDate"]);
    let is_excluded = |day: Date| {
        let spans = window["notAllowedDates"].as_array().into_iter().flatten();
        spans.into_iter().any(|span| match (date(&span["start"]), date(&span["end"])) {
            (Some(start), Some(end)) => (start..=end).contains(&day),
            _ => false,
        })
    };
    // A window that began yesterday may still be open.
    let days = [Some(now.date()), now.date().previous_day()].into_iter().flatten();
    days.into_iter().any(|day| {
        let begin = day.with_time(start).assume_offset(now.offset());
        now >= begin
            && now < begin + length
            && first.is_none_or(|first| day >= first)
            && !is_excluded(day)
            && is_scheduled(&window["schedule"], day, first)
    })
}

fn is_scheduled(schedule: &Value, day: Date, first: Option<Date>) -> bool {
    let first = first.unwrap_or(Date::MIN);
    let every = |passed: i64, interval: &Value| passed % interval.as_i64().unwrap_or(1).max(1) == 0;
    let days = i64::from(day.to_julian_day()) - i64::from(first.to_julian_day());
    let months = |date: Date| i64::from(date.year()) * 12 + i64::from(u8::from(date.month()));
    let months = months(day) - months(first);
    let is_last = |step: i64| (day + Duration::days(step)).month() != day.month();
    let daily = &schedule["daily"];
    let weekly = &schedule["weekly"];
    let absolute = &schedule["absoluteMonthly"];
    let relative = &schedule["relativeMonthly"];
    if daily.is_object() {
        every(days, &daily["intervalDays"])
    } else if weekly.is_object() {
        is_day(&weekly["dayOfWeek"], day.weekday()) && every(days / 7, &weekly["intervalWeeks"])
    } else if absolute.is_object() {
        // The 31st of a shorter month is its last day.
        let wanted = absolute["dayOfMonth"].as_u64().unwrap_or(1);
        let is_wanted = wanted == u64::from(day.day()) || (wanted > u64::from(day.day()) && is_last(1));
        is_wanted && every(months, &absolute["intervalMonths"])
    } else if relative.is_object() {
        let week = match relative["weekIndex"].as_str().unwrap_or_default() {
            "First" => day.day() <= 7,
            "Second" => (8..=14).contains(&day.day()),
            "Third" => (15..=21).contains(&day.day()),
            "Fourth" => (22..=28).contains(&day.day()),
            _ => is_last(7),
        };
        week && is_day(&relative["dayOfWeek"], day.weekday()) && every(months, &relative["intervalMonths"])
    } else {
        false
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use time::macros::datetime;

    use super::*;

    fn window(schedule: Value) -> Value {
        json!({"maintenanceWindow": {"schedule": schedule, "durationHours": 8, "startTime": "22:00", "utcOffset": "+02:00"}})
    }

    #[test]
    fn a_window_is_open_into_the_next_day() {
        // 2026-12-25 is a Friday.
        let weekly = window(json!({"weekly": {"intervalWeeks": 1, "dayOfWeek": "Friday"}}));
        for (at, open) in [
            (datetime!(2026-12-25 19:59 UTC), false),
            (datetime!(2026-12-25 20:00 UTC), true),
            (datetime!(2026-12-26 03:59 UTC), true),
            (datetime!(2026-12-26 04:00 UTC), false),
            (datetime!(2026-12-24 20:00 UTC), false),
        ] {
            assert_eq!(is_open(&weekly, at), open, "{at}");
        }
        let mut excluded = weekly;
        excluded["maintenanceWindow"]["notAllowedDates"] = json!([{"start": "2026-12-24", "end": "2026-12-26"}]);
        assert!(!is_open(&excluded, datetime!(2026-12-25 20:00 UTC)));
    }

    #[test]
    fn months_are_counted_by_day_or_by_week() {
        let last_day = window(json!({"absoluteMonthly": {"intervalMonths": 1, "dayOfMonth": 31}}));
        assert!(is_open(&last_day, datetime!(2026-11-30 21:00 UTC)));
        assert!(!is_open(&last_day, datetime!(2026-12-30 21:00 UTC)));
        let last_friday = json!({"relativeMonthly": {"intervalMonths": 1, "weekIndex": "Last", "dayOfWeek": "Friday"}});
        assert!(is_open(&window(last_friday.clone()), datetime!(2026-12-25 21:00 UTC)));
        assert!(!is_open(&window(last_friday), datetime!(2026-12-18 21:00 UTC)));
    }

    #[test]
    fn hours_of_a_week_are_in_utc() {
        let hours = json!({"timeInWeek": [{"day": "Friday", "hourSlots": [1, 2]}]});
        assert!(is_open(&hours, datetime!(2026-12-25 02:30 UTC)));
        assert!(!is_open(&hours, datetime!(2026-12-25 03:00 UTC)));
        assert!(!is_open(&json!({}), datetime!(2026-12-25 03:00 UTC)));
    }
}

//! Time of invoices: whole seconds in UTC.

use time::{Date, Month, OffsetDateTime};

/// Seconds since 1970.
pub type Timestamp = i64;

/// From its first second to before its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    pub from: Timestamp,
    pub to: Timestamp,
}

impl Period {
    /// The calendar month that contains a time.
    pub fn month_of(at: Timestamp) -> Option<Period> {
        let at = OffsetDateTime::from_unix_timestamp(at).ok()?;
        Period::calendar_month(at.year(), at.month())
    }

    /// `2026-12`.
    ///
    /// # Errors
    /// If the text is anything else.
    pub fn parse_month(text: &str) -> Result<Period, String> {
        let parse = || {
            let (year, month) = text.split_once('-')?;
            let month = Month::try_from(month.parse::<u8>().ok()?).ok()?;
            Period::calendar_month(year.parse().ok().filter(|year| (1970..=9998).contains(year))?, month)
        };
        parse().ok_or_else(|| format!("{text:?} is not a month such as 2026-12"))
    }

    fn calendar_month(year: i32, month: Month) -> Option<Period> {
        let first = Date::from_calendar_date(year, month, 1).ok()?;
        let next_year = if month == Month::December { year + 1 } else { year };
        let next = Date::from_calendar_date(next_year, month.next(), 1).ok()?;
        let start = |date: Date| date.midnight().assume_utc().unix_timestamp();
        Some(Period { from: start(first), to: start(next) })
    }

    /// Its length.
    pub fn seconds(&self) -> u64 {
        u64::try_from(self.to - self.from).unwrap_or_default()
    }

    /// What two periods share; empty if nothing.
    pub fn overlap(&self, from: Timestamp, to: Timestamp) -> Period {
        let from = self.from.max(from);
        Period { from, to: self.to.min(to).max(from) }
    }
}

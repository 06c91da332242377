//! Durations as Go reads and writes them: `1h30m`, `100ms`, `2h0m0s`.

use std::time::Duration;

/// Go's `time.Duration`: signed nanoseconds, up to 292 years.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GoDuration(pub i64);

/// Reason why a text is not a duration, in Go's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// The text is malformed, or the duration is out of range.
    #[error("time: invalid duration {text:?}")]
    Invalid { text: String },
    #[error("time: missing unit in duration {text:?}")]
    MissingUnit { text: String },
    #[error("time: unknown unit {unit:?} in duration {text:?}")]
    UnknownUnit { unit: String, text: String },
}

const SECOND: i64 = 1_000_000_000;
const UNITS: &[(&str, i64)] = &[
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("μs", 1_000),
    ("ms", 1_000_000),
    ("s", SECOND),
    ("m", 60 * SECOND),
    ("h", 3_600 * SECOND),
];

impl GoDuration {
    /// Creates a duration of whole milliseconds.
    pub const fn millis(millis: i64) -> GoDuration {
        GoDuration(millis * 1_000_000)
    }

    /// Converts to the standard type. Negative durations become zero.
    pub fn std(self) -> Duration {
        self.non_negative().unwrap_or_default()
    }

    /// Converts to the standard type. Returns `None` for a negative duration.
    pub fn non_negative(self) -> Option<Duration> {
        u64::try_from(self.0).ok().map(Duration::from_nanos)
    }

    /// Returns the whole seconds, rounded towards zero.
    pub const fn whole_seconds(self) -> i64 {
        self.0 / SECOND
    }

    /// Parses a text as Go's `time.ParseDuration` does: `-1.5h`, `300ms`, `1h15m30.918s`, `0`.
    ///
    /// # Errors
    /// If the text is malformed, or the duration is out of range.
    pub fn parse(text: &str) -> Result<GoDuration, DurationError> {
        let invalid = || DurationError::Invalid { text: text.into() };
        let (negative, mut rest) = crate::strconv::split_sign(text);
        if rest == "0" {
            return Ok(GoDuration(0));
        }
        if rest.is_empty() {
            return Err(invalid());
        }
        let mut total: i128 = 0;
        while !rest.is_empty() {
            let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
            let whole = digits(rest);
            let fraction = match rest[whole..].strip_prefix('.') {
                Some(after) => digits(after) + 1,
                None => 0,
            };
            if whole + fraction.saturating_sub(1) == 0 {
                return Err(invalid());
            }
            let (number, after) = rest.split_at(whole + fraction);
            let end = after.find(|c: char| c == '.' || c.is_ascii_digit()).unwrap_or(after.len());
            let (unit, after) = after.split_at(end);
            if unit.is_empty() {
                return Err(DurationError::MissingUnit { text: text.into() });
            }
            let Some((_, scale)) = UNITS.iter().find(|(name, _)| *name == unit) else {
                return Err(DurationError::UnknownUnit { unit: unit.into(), text: text.into() });
            };
            total = total.saturating_add(scaled(number, *scale).ok_or_else(invalid)?);
            rest = after;
        }
        let total = if negative { -total } else { total };
        i64::try_from(total).map(GoDuration).map_err(|_| invalid())
    }
}

/// Converts a decimal number of units of `scale` nanoseconds. Returns `None` if its whole part is too large.
fn scaled(number: &str, scale: i64) -> Option<i128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let whole: i128 = if whole.is_empty() { 0 } else { whole.parse::<u64>().ok()?.into() };
    // Go computes the fraction in floating point, from the digits that fit into 63 bits.
    let mut numerator = 0_i64;
    let mut denominator = 1.0;
    for digit in fraction.bytes() {
        let Some(next) = numerator.checked_mul(10).and_then(|tens| tens.checked_add((digit - b'0').into())) else {
            break;
        };
        (numerator, denominator) = (next, denominator * 10.0);
    }
    Some(whole * i128::from(scale) + (numerator as f64 * (scale as f64 / denominator)) as i128)
}

/// Durations of more than 292 years become the longest one.
impl From<Duration> for GoDuration {
    fn from(duration: Duration) -> GoDuration {
        GoDuration(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
    }
}

impl std::fmt::Display for GoDuration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let nanos = self.0.unsigned_abs();
        if self.0 < 0 {
            f.write_str("-")?;
        }
        let second = SECOND.unsigned_abs();
        match nanos {
            0 => f.write_str("0s"),
            1..1_000 => write!(f, "{nanos}ns"),
            1_000..1_000_000 => write!(f, "{}µs", decimal(nanos, 1_000)),
            1_000_000..1_000_000_000 => write!(f, "{}ms", decimal(nanos, 1_000_000)),
            _ => {
                let minutes = nanos / (60 * second);
                let left = nanos % (60 * second);
                if minutes >= 60 {
                    write!(f, "{}h", minutes / 60)?;
                }
                if minutes > 0 {
                    write!(f, "{}m", minutes % 60)?;
                }
                write!(f, "{}s", decimal(left, second))
            }
        }
    }
}

fn decimal(value: u64, unit: u64) -> String {
    let fraction = value % unit;
    if fraction == 0 {
        return (value / unit).to_string();
    }
    let width = unit.to_string().len() - 1;
    format!("{}.{}", value / unit, format!("{fraction:0width$}").trim_end_matches('0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_and_writes_as_go_does() {
        for (text, nanos, written) in [
            ("0", 0, "0s"),
            ("5s", 5 * SECOND, "5s"),
            ("100ms", 100_000_000, "100ms"),
            ("1.5h", 5_400 * SECOND, "1h30m0s"),
            ("-1m", -60 * SECOND, "-1m0s"),
            ("1h15m30.918s", 4_530_918_000_000, "1h15m30.918s"),
            (".5s", 500_000_000, "500ms"),
            ("1500us", 1_500_000, "1.5ms"),
            ("7ns", 7, "7ns"),
            ("500ms", 500_000_000, "500ms"),
            ("+1μs", 1_000, "1µs"),
            ("0.3333333333333333333h", 1_200 * SECOND, "20m0s"),
            ("-9223372036854775808ns", i64::MIN, "-2562047h47m16.854775808s"),
        ] {
            assert_eq!(GoDuration::parse(text), Ok(GoDuration(nanos)), "{text}");
            assert_eq!(GoDuration(nanos).to_string(), written);
        }
    }

    #[test]
    fn refuses_in_gos_words() {
        for (text, error) in [
            ("", "time: invalid duration \"\""),
            ("abc", "time: invalid duration \"abc\""),
            ("-5", "time: missing unit in duration \"-5\""),
            ("5x", "time: unknown unit \"x\" in duration \"5x\""),
            ("9999999h", "time: invalid duration \"9999999h\""),
            (".", "time: invalid duration \".\""),
        ] {
            assert_eq!(GoDuration::parse(text).unwrap_err().to_string(), error);
        }
    }

    #[test]
    fn conversions_saturate() {
        assert_eq!((GoDuration(-1).std(), GoDuration(-1).non_negative()), (Duration::ZERO, None));
        assert_eq!(GoDuration::from(Duration::MAX), GoDuration(i64::MAX));
        assert_eq!(GoDuration::from(Duration::from_millis(61_999)).whole_seconds(), 61);
    }
}

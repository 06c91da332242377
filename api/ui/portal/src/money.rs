//! Amounts for people.

use crate::prices::NanoUsd;

pub const NANOS_PER_CENT: i64 = 10_000_000;

/// `$1,234.50`, rounded to the cent.
pub fn usd(amount: NanoUsd) -> String {
    cents((amount.abs() + NANOS_PER_CENT / 2) / NANOS_PER_CENT * amount.signum())
}

/// The same of an amount in cents.
pub fn cents(amount: i64) -> String {
    let sign = if amount < 0 { "−" } else { "" };
    let whole = crate::format::number(usize::try_from(amount.unsigned_abs() / 100).unwrap_or(usize::MAX));
    format!("{sign}${whole}.{:02}", amount.unsigned_abs() % 100)
}

/// Cents of an amount such as `1234.50`, as the region prints it.
pub fn parse(text: &str) -> i64 {
    let (whole, cents) = text.split_once('.').unwrap_or((text, "0"));
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let whole = whole.trim_start_matches('-').parse::<i64>().unwrap_or(0);
    sign * (whole.saturating_mul(100) + cents.parse::<i64>().unwrap_or(0))
}

/// A price for an hour: `$0.0912`.
pub fn hourly(price: NanoUsd) -> String {
    format!("${}.{:04}", price / 1_000_000_000, price % 1_000_000_000 / 100_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_rounded_and_read_back() {
        assert_eq!(usd(1_234_567_890_000), "$1,234.57");
        assert_eq!((cents(5), cents(-123_456)), ("$0.05".into(), "−$1,234.56".into()));
        assert_eq!((parse("1234.50"), parse("-0.07"), parse("12")), (123_450, -7, 1200));
        assert_eq!(hourly(91_200_000), "$0.0912");
    }
}

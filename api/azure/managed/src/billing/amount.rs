//! Exact amounts of money.

use std::fmt;
use std::iter::Sum;
use std::ops::{Add, AddAssign, Sub};

use kelson_common::sort;

use crate::catalogue::NanoUsd;

/// Hours of a month in monthly prices.
const HOURS_PER_MONTH: i128 = 730;
/// Units of a billionth dollar: seconds of such a month, so that hourly and monthly prices have a whole price per
/// second.
const UNITS_PER_NANO: i128 = HOURS_PER_MONTH * 3600;
const UNITS_PER_CENT: i128 = UNITS_PER_NANO * 10_000_000;

/// An amount in US dollars, exact for every number of seconds at any price of the catalogue. `Display` rounds to the
/// cent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Amount(i128);

impl Amount {
    /// A price per hour, for some seconds.
    pub fn hourly(price: NanoUsd, seconds: u64) -> Amount {
        Amount(i128::from(price) * i128::from(seconds) * HOURS_PER_MONTH)
    }

    /// A price per month of 730 hours, for some seconds.
    pub fn monthly(price: NanoUsd, seconds: u64) -> Amount {
        Amount(i128::from(price) * i128::from(seconds))
    }

    /// Whole cents, half a cent rounded away from zero.
    pub fn cents(self) -> i128 {
        (self.0.abs() + UNITS_PER_CENT / 2) / UNITS_PER_CENT * self.0.signum()
    }

    /// Dollars with nine digits behind the point, cut off behind them: `1.234567890`.
    pub fn to_exact_string(self) -> String {
        let nanos = self.0 / UNITS_PER_NANO;
        let sign = if nanos < 0 { "-" } else { "" };
        format!("{sign}{}.{:09}", nanos.abs() / 1_000_000_000, nanos.abs() % 1_000_000_000)
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let cents = self.cents();
        let sign = if cents < 0 { "-" } else { "" };
        formatter.pad(&format!("{sign}{}.{:02}", cents.abs() / 100, cents.abs() % 100))
    }
}

impl Add for Amount {
    type Output = Amount;

    fn add(self, other: Amount) -> Amount {
        Amount(self.0 + other.0)
    }
}

impl Sub for Amount {
    type Output = Amount;

    fn sub(self, other: Amount) -> Amount {
        Amount(self.0 - other.0)
    }
}

impl AddAssign for Amount {
    fn add_assign(&mut self, other: Amount) {
        self.0 += other.0;
    }
}

impl Sum for Amount {
    fn sum<I: Iterator<Item = Amount>>(amounts: I) -> Amount {
        amounts.fold(Amount::default(), Amount::add)
    }
}

/// Cents for each amount of a list, so that they add up to the rounded total: the amounts that lose most by cutting get
/// the cents that are left over (largest remainder).
pub fn split_cents(amounts: &[Amount]) -> Vec<i128> {
    let total = amounts.iter().copied().sum::<Amount>().cents();
    let mut cents: Vec<i128> = amounts.iter().map(|amount| amount.0.div_euclid(UNITS_PER_CENT)).collect();
    let mut by_remainder: Vec<usize> = (0..amounts.len()).collect();
    sort::by_key(&mut by_remainder, |at| std::cmp::Reverse(amounts[*at].0.rem_euclid(UNITS_PER_CENT)));
    let left_over = usize::try_from(total - cents.iter().sum::<i128>()).unwrap_or_default();
    for at in by_remainder.into_iter().take(left_over) {
        cents[at] += 1;
    }
    cents
}

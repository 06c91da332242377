//! Amounts of resources.
//!
//! Go keeps a quantity as 64 bits with a power of ten if its text is short, and as a large decimal otherwise. Only the
//! first form with a power of at least 0 is an integer for `isInteger`, so `1000m` and `1.5Gi` are none.

use kelson_wire::kube::amount::{self, QuantityError};

const NANO_POWER: i32 = -9;

/// An amount of a resource.
#[derive(Clone, Copy, Debug)]
pub struct Quantity {
    pub(crate) nanos: i128,
    /// The power of ten of the short form.
    power: Option<i32>,
}

/// The power of ten of a quantity that has the short form.
fn short_power(text: &str) -> Option<i32> {
    let text = text.trim_start_matches(['+', '-']).trim_start_matches('0');
    let (number, suffix) =
        text.split_at(text.find(|next: char| !next.is_ascii_digit() && next != '.').unwrap_or(text.len()));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let whole = i32::try_from(whole.len().max(1)).ok()?;
    let fraction = i32::try_from(fraction.len()).ok()?;
    let place = |suffixes: &[&str]| (0..).zip(suffixes).find(|(_, known)| **known == suffix).map(|(at, _)| at);
    if let Some(at) = place(&["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"]) {
        return (fraction == 0 && whole + 3 * (at + 1) <= 14).then_some(0);
    }
    let power = place(&["n", "u", "m", "", "k", "M", "G", "T", "P", "E"]).map(|at| 3 * at + NANO_POWER);
    let power = power.or_else(|| suffix.get(1..)?.parse::<i32>().ok())?.checked_sub(fraction)?;
    (whole + fraction <= 18 && power >= NANO_POWER).then_some(power)
}

impl Quantity {
    /// Reads a quantity.
    ///
    /// # Errors
    /// If the text is none.
    pub fn parse(text: &str) -> Result<Quantity, QuantityError> {
        Ok(Quantity { nanos: amount::nanos(text)?, power: short_power(text) })
    }

    /// A whole number.
    pub fn count(number: i64) -> Quantity {
        Quantity { nanos: i128::from(number) * 1_000_000_000, power: Some(0) }
    }

    /// The factor of a power of ten, if it has at most 64 bits.
    fn digits(self, power: i32) -> Option<i64> {
        let unit = 10i128.checked_pow(u32::try_from(power.checked_sub(NANO_POWER)?).ok()?)?;
        i64::try_from(self.nanos / unit).ok()
    }

    /// The sum with `sign` times the other quantity.
    pub(crate) fn add(self, other: Quantity, sign: i128) -> Quantity {
        let power = self.power.zip(other.power).map(|(ours, theirs)| match (self.nanos, other.nanos) {
            (_, 0) => ours,
            (0, _) => theirs,
            _ => ours.min(theirs),
        });
        let sum = Quantity { nanos: self.nanos.saturating_add(other.nanos.saturating_mul(sign)), power };
        Quantity { power: power.filter(|power| sum.digits(*power).is_some()), ..sum }
    }

    pub(crate) fn integer(self) -> Option<i64> {
        self.power.filter(|power| *power >= 0).and_then(|_| self.digits(0))
    }

    pub(crate) fn approximate(self) -> f64 {
        match self.power.and_then(|power| Some((self.digits(power)?, power))) {
            Some((digits, power)) if power >= 0 => digits as f64 * 10f64.powi(power),
            Some((digits, power)) => digits as f64 * (1.0 / 10f64.powi(-power)),
            None => self.nanos as f64 * 1e-9,
        }
    }
}

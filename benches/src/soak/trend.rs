//! The rule for a flat figure.
//!
//! The first quarter of the rounds is the warm-up. A figure is flat if its median over the last quarter is at most a
//! factor times its median over the second quarter, plus a margin. Medians ignore single slow rounds, and the rise and
//! fall between two collections. A figure that grows steadily from zero has a quotient of 2.3.

use serde::Serialize;

use crate::report::figures::median;

/// Fewest rounds for a verdict: five in each quarter.
pub const MIN_ROUNDS: usize = 20;

#[derive(Clone, Copy)]
pub struct Tolerance {
    factor: f64,
    /// In the unit of the figure.
    margin: f64,
}

/// In MiB.
pub const MEMORY: Tolerance = Tolerance { factor: 1.1, margin: 8.0 };
/// In MiB. Disk space is allocated and freed in whole files.
pub const DISK: Tolerance = Tolerance { factor: 1.1, margin: 32.0 };
/// In milliseconds. Latency also depends on the other work of the machine.
pub const LATENCY: Tolerance = Tolerance { factor: 1.5, margin: 2.0 };

#[derive(Serialize)]
pub struct Trend {
    pub figure: String,
    pub second_quarter: f64,
    pub last_quarter: f64,
    pub limit: f64,
    pub is_flat: bool,
}

impl Trend {
    /// Judges a figure by its value in each round. `None` with fewer than [`MIN_ROUNDS`].
    pub fn of(figure: String, values: &[f64], tolerance: Tolerance) -> Option<Trend> {
        if values.len() < MIN_ROUNDS {
            return None;
        }
        let quarter = values.len() / 4;
        let second_quarter = median(values[quarter..2 * quarter].to_vec())?;
        let last_quarter = median(values[values.len() - quarter..].to_vec())?;
        let limit = second_quarter * tolerance.factor + tolerance.margin;
        Some(Trend { figure, second_quarter, last_quarter, limit, is_flat: last_quarter <= limit })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::scatter;

    /// The verdict on 60 rounds, which must be the same with any noise of up to 3 %.
    fn is_flat(tolerance: Tolerance, figure: fn(f64) -> f64) -> bool {
        let verdict = |seed: u64| {
            let noise = |round: u64| 0.97 + (scatter(seed * 60 + round) % 61) as f64 / 1e3;
            let values: Vec<_> = (0..60).map(|round| figure(round as f64) * noise(round)).collect();
            Trend::of(String::new(), &values, tolerance).unwrap().is_flat
        };
        (1..100).for_each(|seed| assert_eq!(verdict(seed), verdict(0), "seed {seed}"));
        verdict(0)
    }

    #[test]
    fn a_warm_up_a_sawtooth_a_spike_and_a_decline_are_flat() {
        assert!(is_flat(MEMORY, |round| 10.0 * round.min(15.0)));
        assert!(is_flat(DISK, |round| 200.0 + 30.0 * (round % 4.0)));
        assert!(is_flat(LATENCY, |round| if round > 57.0 { 900.0 } else { 3.0 }));
        assert!(is_flat(MEMORY, |round| 200.0 - round));
    }

    #[test]
    fn a_leak_a_rising_sawtooth_and_a_lasting_step_are_not() {
        assert!(!is_flat(MEMORY, |round| 80.0 + round));
        assert!(!is_flat(DISK, |round| 200.0 + 30.0 * (round % 4.0) + 5.0 * round));
        assert!(!is_flat(LATENCY, |round| if round > 50.0 { 8.0 } else { 3.0 }));
    }

    #[test]
    fn a_short_run_has_no_verdict() {
        assert!(Trend::of(String::new(), &[1.0; MIN_ROUNDS - 1], MEMORY).is_none());
        assert!(Trend::of(String::new(), &[1.0; MIN_ROUNDS], MEMORY).is_some());
    }
}

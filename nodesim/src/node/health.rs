//! Condition of a node: memory and disk pressure, and failures that a test asks for.
//!
//! The annotation `sim.kelson.dev/chaos` of a Node makes its simulated node `lost`, `slow` or `full`, or lets it reboot
//! (`reboot`, also with a suffix such as `reboot=2` to do it again). Without the annotation the node recovers.

use crate::Millis;
use crate::config::Timings;

/// Annotation of a Node with a failure.
pub(crate) const CHAOS: &str = "sim.kelson.dev/chaos";
/// Free memory below which pods are evicted, in bytes. It is part of what the node reserves.
pub(crate) const MEMORY_THRESHOLD: i64 = 100 << 20;
/// Time between two evictions of a node.
pub(crate) const EVICTION_INTERVAL: Millis = 10_000;
/// Time for which a pressure is reported after its end.
const TRANSITION_PERIOD: Millis = 300_000;
/// Time that a reboot takes.
pub(crate) const REBOOT_TIME: Millis = 20_000;
/// Factor of all durations on a slow node.
const SLOWNESS: Millis = 10;

/// Failure of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Chaos {
    #[default]
    None,
    /// No connection to the API server. The pods continue.
    Lost,
    /// All actions take longer.
    Slow,
    /// The disk is full.
    Full,
    /// The node restarts. The text distinguishes several reboots.
    Reboot(Box<str>),
}

impl Chaos {
    /// Parses the annotation. Unknown values are ignored.
    pub fn of(text: Option<&str>) -> Chaos {
        match text.unwrap_or_default() {
            "lost" => Chaos::Lost,
            "slow" => Chaos::Slow,
            "full" => Chaos::Full,
            text if text == "reboot" || text.starts_with("reboot=") => Chaos::Reboot(text.into()),
            _ => Chaos::None,
        }
    }
}

/// Condition that is true while a resource is scarce.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pressure {
    /// Time at which the resource was scarce the last time.
    seen: Option<Millis>,
    /// Time of the latest transition of the condition.
    pub since: Option<Millis>,
}

impl Pressure {
    /// Applies an observation. Returns whether the condition changes.
    pub fn observe(&mut self, is_low: bool, now: Millis) -> bool {
        if is_low {
            return self.seen.replace(now).is_none() && self.since.replace(now) != Some(now);
        }
        let ends = self.seen.is_some_and(|seen| seen + TRANSITION_PERIOD <= now);
        if ends {
            (self.seen, self.since) = (None, Some(now));
        }
        ends
    }

    /// Whether the pressure is reported.
    pub fn is_reported(self) -> bool {
        self.seen.is_some()
    }
}

/// State of a node beside its pods.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    pub chaos: Chaos,
    /// Memory that all pods use, in bytes.
    pub memory_used: i64,
    pub memory: Pressure,
    pub disk: Pressure,
    /// Whether a timer for the next check is set.
    pub is_checked: bool,
    /// Number of reboots.
    pub boots: u32,
}

impl Health {
    /// Whether actions take longer.
    pub fn is_slow(&self) -> bool {
        self.chaos == Chaos::Slow
    }
}

/// Returns the durations on a slow node.
pub(crate) fn slow(timings: &Timings) -> Timings {
    Timings {
        pull: (timings.pull.0 * SLOWNESS, timings.pull.1 * SLOWNESS),
        pull_error: timings.pull_error * SLOWNESS,
        sandbox: timings.sandbox * SLOWNESS,
        start: timings.start * SLOWNESS,
        stop: timings.stop * SLOWNESS,
        work: timings.work * SLOWNESS,
        ..timings.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pressure_is_reported_for_five_minutes_after_its_end() {
        let mut pressure = Pressure::default();
        assert!(!pressure.observe(false, 0) && pressure.observe(true, 1000));
        assert!(!pressure.observe(true, 2000) && !pressure.observe(false, 3000) && pressure.is_reported());
        assert!(pressure.observe(false, 2000 + TRANSITION_PERIOD) && !pressure.is_reported());
    }

    #[test]
    fn unknown_failures_are_ignored() {
        assert_eq!([Chaos::of(None), Chaos::of(Some("flood"))], [Chaos::None, Chaos::None]);
        assert_eq!(Chaos::of(Some("reboot=2")), Chaos::Reboot("reboot=2".into()));
    }
}

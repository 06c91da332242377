//! The values of all gates in one API server.

use std::collections::BTreeMap;
use std::fmt;

use tokio::task::futures::TaskLocalFuture;

use super::stage::{Maturity, Stage};
use super::table::Gate;
use crate::versions::RELEASES;

/// Released command lines name the gates of this version without a version. So later versions accept them, too.
const ACCEPTED_SINCE: u32 = 36;

tokio::task_local! {
    static CURRENT: FeatureGates;
}

/// Whether a feature is on for the request that this task handles. Outside of requests, the defaults hold.
pub fn enabled(gate: impl Into<Gate>) -> bool {
    FeatureGates::current().is_on(gate.into())
}

/// The value of each gate, and the minor version of Kubernetes that is emulated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct FeatureGates {
    minor: u32,
    /// One bit for each feature.
    bits: [u64; Gate::ALL.len().div_ceil(64)],
}

/// Why gates cannot have the values that were asked for, in the words of kube-apiserver.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GateError {
    #[error("emulation version 1.{0} is not between [1.{oldest}.0, 1.{newest}.{patch}]",
        oldest = FeatureGates::OLDEST_MINOR, newest = FeatureGates::NEWEST_MINOR,
        patch = RELEASES[RELEASES.len() - 1].1)]
    Version(u32),
    #[error("unrecognized feature gate: {0}")]
    Unknown(String),
    #[error("cannot set feature gate {name} to {wanted}, feature is locked to {locked}", locked = !.wanted)]
    Locked { name: &'static str, wanted: bool },
    #[error("cannot set feature gate {name} to {wanted}, feature is PreAlpha at emulated version 1.{minor}")]
    TooNew { name: &'static str, wanted: bool, minor: u32 },
    #[error("{name} is enabled, but depends on features that are disabled: [{}]", .disabled.join(" "))]
    Dependencies { name: &'static str, disabled: Vec<&'static str> },
}

impl FeatureGates {
    /// The minor version of Kubernetes that is implemented.
    pub const NEWEST_MINOR: u32 = RELEASES[RELEASES.len() - 1].0;
    /// The oldest minor version that can be emulated.
    pub const OLDEST_MINOR: u32 = RELEASES[0].0;
    /// The gates of a server without flags.
    pub const DEFAULT: FeatureGates = FeatureGates::of_version(Self::NEWEST_MINOR);

    const fn of_version(minor: u32) -> FeatureGates {
        let mut gates = FeatureGates { minor, bits: [0; Gate::ALL.len().div_ceil(64)] };
        let mut at = 0;
        while at < Gate::ALL.len() {
            if let Some(stage) = stage_at(Gate::ALL[at], minor) {
                gates = gates.with_gate(Gate::ALL[at], stage.is_on());
            }
            at += 1;
        }
        gates
    }

    /// The defaults of Kubernetes 1.`minor`, changed by `wanted`. `AllAlpha` and `AllBeta` stand for the gates of
    /// that stage which are not named.
    ///
    /// # Errors
    /// The first rule that is broken.
    pub fn new(minor: u32, wanted: &BTreeMap<String, bool>) -> Result<FeatureGates, GateError> {
        if !(Self::OLDEST_MINOR..=Self::NEWEST_MINOR).contains(&minor) {
            return Err(GateError::Version(minor));
        }
        let mut gates = FeatureGates::of_version(minor);
        let groups = [("AllAlpha", Maturity::Alpha), ("AllBeta", Maturity::Beta)];
        for (name, maturity) in groups {
            let Some(is_on) = wanted.get(name) else { continue };
            let is_member = |feature: &&Gate| {
                minor < feature.removed() && stage_at(**feature, minor).is_some_and(|at| at.maturity == maturity)
            };
            gates = Gate::ALL.iter().filter(is_member).fold(gates, |gates, feature| gates.with_gate(*feature, *is_on));
        }
        for (name, &wanted) in wanted.iter().filter(|(name, _)| groups.iter().all(|(group, _)| group != name)) {
            let known = Gate::named(name).filter(|gate| minor.min(ACCEPTED_SINCE) < gate.removed());
            let feature = known.ok_or_else(|| GateError::Unknown(name.clone()))?;
            let name = feature.name();
            let stage = stage_at(feature, minor).ok_or(GateError::TooNew { name, wanted, minor })?;
            if stage.is_locked() && stage.is_on() != wanted {
                return Err(GateError::Locked { name, wanted });
            }
            gates = gates.with_gate(feature, wanted);
        }
        for feature in Gate::ALL.iter().filter(|feature| gates.is_on(**feature)) {
            let missing = feature
                .dependencies()
                .iter()
                .filter(|(needed, versions)| versions.contains(&minor) && !gates.is_on(*needed));
            let mut disabled: Vec<_> = missing.map(|(needed, _)| needed.name()).collect();
            disabled.sort_unstable();
            if !disabled.is_empty() {
                return Err(GateError::Dependencies { name: feature.name(), disabled });
            }
        }
        Ok(gates)
    }

    /// The gates of the request that this task handles.
    pub fn current() -> FeatureGates {
        CURRENT.try_with(|gates| *gates).unwrap_or(FeatureGates::DEFAULT)
    }

    /// The minor version of Kubernetes whose features and APIs are served.
    pub const fn emulated_minor(&self) -> u32 {
        self.minor
    }

    pub const fn is_on(&self, feature: Gate) -> bool {
        self.bits[feature as usize / 64] & (1 << (feature as usize % 64)) != 0
    }

    /// These gates with one of them set, whatever its lock and its dependencies say.
    #[must_use]
    pub const fn with_gate(mut self, feature: Gate, is_on: bool) -> FeatureGates {
        let word = feature as usize / 64;
        let bit = 1 << (feature as usize % 64);
        self.bits[word] = if is_on { self.bits[word] | bit } else { self.bits[word] & !bit };
        self
    }

    /// The gates whose value is not the default of the emulated version.
    pub fn changed_gates(self) -> impl Iterator<Item = Gate> {
        let defaults = FeatureGates::of_version(self.minor);
        Gate::ALL.iter().copied().filter(move |feature| self.is_on(*feature) != defaults.is_on(*feature))
    }

    /// Makes these the gates that [`enabled`] reads while `work` is polled. Tasks that it spawns do not inherit them.
    pub fn scope<F: Future>(self, work: F) -> TaskLocalFuture<FeatureGates, F> {
        CURRENT.scope(self, work)
    }

    /// [`FeatureGates::scope`] for a function.
    pub fn sync_scope<R>(self, work: impl FnOnce() -> R) -> R {
        CURRENT.sync_scope(self, work)
    }
}

impl Default for FeatureGates {
    fn default() -> FeatureGates {
        FeatureGates::DEFAULT
    }
}

impl fmt::Debug for FeatureGates {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "1.{} ", self.minor)?;
        out.debug_map().entries(self.changed_gates().map(|feature| (feature, self.is_on(feature)))).finish()
    }
}

impl Gate {
    /// The gate of a name.
    pub fn named(name: &str) -> Option<Gate> {
        Gate::ALL.iter().copied().find(|feature| feature.name() == name)
    }

    /// Whether Kubernetes 1.`minor` has removed this gate.
    pub const fn is_removed_in(self, minor: u32) -> bool {
        minor >= self.removed()
    }
}

/// The stage of a feature in Kubernetes 1.`minor`; `None` before its first one. The last one outlasts the gate.
const fn stage_at(feature: Gate, minor: u32) -> Option<Stage> {
    let mut stages = feature.stages();
    while let [earlier @ .., last] = stages {
        if last.since <= minor {
            return Some(*last);
        }
        stages = earlier;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gates(minor: u32, wanted: &[(&str, bool)]) -> Result<FeatureGates, GateError> {
        FeatureGates::new(minor, &wanted.iter().map(|(name, is_on)| (name.to_string(), *is_on)).collect())
    }

    #[test]
    fn defaults_follow_the_emulated_version() {
        let is_on = |minor| gates(minor, &[]).unwrap().is_on(Gate::WatchList);
        assert_eq!([33, 34, 35, 36].map(is_on), [false, true, true, true]);
        assert_eq!(gates(37, &[]), Ok(FeatureGates::DEFAULT));
    }

    #[test]
    fn a_named_gate_outranks_its_stage() {
        let gates = gates(36, &[("AllAlpha", true), ("AllBeta", true), ("MemoryQoS", false)]).unwrap();
        assert!(gates.is_on(Gate::PodsAPI) && !gates.is_on(Gate::MemoryQoS));
    }

    #[test]
    fn locks_versions_and_dependencies_hold() {
        let refusal = |minor, name, is_on| gates(minor, &[(name, is_on)]).unwrap_err().to_string();
        assert_eq!(refusal(36, "Nonsense", true), "unrecognized feature gate: Nonsense");
        let locked = "cannot set feature gate JobManagedBy to false, feature is locked to true";
        assert_eq!(refusal(35, "JobManagedBy", false), locked);
        assert!(gates(34, &[("JobManagedBy", false)]).is_ok());
        assert!(refusal(33, "EnvFiles", true).contains("is PreAlpha at emulated version 1.33"));
        let needs = "GangScheduling is enabled, but depends on features that are disabled: [GenericWorkload]";
        assert_eq!(refusal(36, "GangScheduling", true), needs);
        assert_eq!(gates(32, &[]), Err(GateError::Version(32)));
    }

    #[test]
    fn a_removed_gate_keeps_its_value_and_released_flags_keep_working() {
        assert!(gates(33, &[("CPUManagerPolicyOptions", true), ("CustomResourceFieldSelectors", true)]).is_ok());
        for gate in Gate::ALL.iter().filter(|gate| gate.removed() <= FeatureGates::NEWEST_MINOR) {
            let last = gates(gate.removed() - 1, &[]).unwrap().is_on(*gate);
            assert_eq!(FeatureGates::DEFAULT.is_on(*gate), last);
            assert!(gates(gate.removed() - 1, &[(gate.name(), last)]).is_ok(), "{gate:?}");
            let is_released = crate::features::Feature::named(gate.name()).is_some();
            assert_eq!(gates(FeatureGates::NEWEST_MINOR, &[(gate.name(), last)]).is_ok(), is_released, "{gate:?}");
        }
    }

    #[test]
    fn a_scope_ends_with_its_work() {
        let off = FeatureGates::DEFAULT.with_gate(Gate::WatchList, false);
        assert!(!off.sync_scope(|| enabled(Gate::WatchList)) && enabled(Gate::WatchList));
    }
}

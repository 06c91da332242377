//! Limits how fast an autoscaler changes the number of replicas: stabilization windows and scaling policies.

use crate::view::{Behavior, ScalingPolicy, ScalingRules, Seconds};

/// Recommendation or change with its time.
#[derive(Clone, Copy, Debug)]
struct Entry {
    replicas: i64,
    at: Seconds,
}

/// Latest recommendations and changes of one autoscaler. Entries older than all windows are dropped.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    recommendations: Vec<Entry>,
    added: Vec<Entry>,
    removed: Vec<Entry>,
    /// Since when, during an advance of the clock, neither the pods nor the status have changed.
    pub steady_since: Option<Seconds>,
    /// The time of the last run, if those after it are left out.
    pub paused_at: Option<Seconds>,
}

/// Reason why a number of replicas was limited or not.
pub(super) type Reason = (&'static str, &'static str);

const IN_RANGE: Reason = ("DesiredWithinRange", "the desired count is within the acceptable range");
const TOO_FEW: Reason = ("TooFewReplicas", "the desired replica count is less than the minimum replica count");
const TOO_MANY: Reason = ("TooManyReplicas", "the desired replica count is more than the maximum replica count");
const UP_LIMIT: Reason = ("ScaleUpLimit", "the desired replica count is increasing faster than the maximum scale rate");
const DOWN_LIMIT: Reason =
    ("ScaleDownLimit", "the desired replica count is decreasing faster than the maximum scale rate");
const READY: Reason = ("ReadyForNewScale", "recommended size matches current size");
const UP_STABILIZED: Reason = (
    "ScaleUpStabilized",
    "recent recommendations were lower than current one, applying the lowest recent recommendation",
);
const DOWN_STABILIZED: Reason = (
    "ScaleDownStabilized",
    "recent recommendations were higher than current one, applying the highest recent recommendation",
);

/// Whether a condition with this reason waits for the end of a window or of a policy's period.
pub(super) fn is_temporary(reason: &str) -> bool {
    [UP_LIMIT, DOWN_LIMIT, UP_STABILIZED, DOWN_STABILIZED].iter().any(|(temporary, _)| *temporary == reason)
}

/// Limits of an autoscaler.
pub(super) struct Limits<'a> {
    pub min: i64,
    pub max: i64,
    pub behavior: Option<&'a Behavior>,
    /// Window for removals if the behavior has none, in seconds.
    pub down_window: Seconds,
}

/// Number of replicas after all limits.
#[derive(Debug, PartialEq)]
pub(super) struct Normalized {
    pub replicas: i64,
    /// Reason of the condition `AbleToScale`.
    pub able: Reason,
    /// Status and reason of the condition `ScalingLimited`.
    pub limited: (bool, Reason),
}

/// Policies of rules that have none.
fn policies(rules: &ScalingRules, is_up: bool) -> Vec<ScalingPolicy> {
    let percent = ScalingPolicy { kind: "Percent".into(), value: 100, period_seconds: 15 };
    match &rules.policies {
        Some(policies) if !policies.is_empty() => policies.clone(),
        _ if is_up => vec![ScalingPolicy { kind: "Pods".into(), value: 4, period_seconds: 15 }, percent],
        _ => vec![percent],
    }
}

fn since(entries: &[Entry], from: Seconds) -> i64 {
    entries.iter().filter(|entry| entry.at > from).map(|entry| entry.replicas).sum()
}

impl History {
    /// Records the number of replicas at the first run, so that a new process does not scale down at once.
    pub(super) fn begin(&mut self, replicas: i64, now: Seconds) {
        if self.recommendations.is_empty() {
            self.recommendations.push(Entry { replicas, at: now });
        }
    }

    /// Ends a pause. The runs up to `last_skipped` would have repeated the recommendation from before it.
    pub(super) fn resume(&mut self, last_skipped: Seconds) {
        let paused_at = self.paused_at.take();
        if let Some(last) = self.recommendations.last_mut().filter(|last| Some(last.at) == paused_at) {
            last.at = last.at.max(last_skipped);
        }
    }

    /// Records a change of the number of replicas.
    pub(super) fn scaled(&mut self, from: i64, to: i64, now: Seconds) {
        let entry = Entry { replicas: (to - from).abs(), at: now };
        if to > from { self.added.push(entry) } else { self.removed.push(entry) }
    }

    /// Returns the number of replicas that the autoscaler sets, for a recommendation of the metrics.
    pub(super) fn normalize(&mut self, current: i64, desired: i64, limits: &Limits<'_>, now: Seconds) -> Normalized {
        let (up_window, down_window) = match limits.behavior {
            None => (0, limits.down_window),
            Some(behavior) => (
                behavior.scale_up.stabilization_window_seconds.unwrap_or(0),
                behavior.scale_down.stabilization_window_seconds.unwrap_or(limits.down_window),
            ),
        };
        let stable = self.stabilize(current, desired, up_window, down_window, limits.behavior.is_some(), now);
        let able = match desired >= current {
            _ if stable == desired => READY,
            true if limits.behavior.is_some() => UP_STABILIZED,
            _ => DOWN_STABILIZED,
        };
        let (replicas, reason) = match limits.behavior {
            None => limit_by_default(current, stable, limits),
            Some(behavior) => self.limit_by_policies(current, stable, behavior, limits, now),
        };
        Normalized { replicas, able, limited: (replicas != stable, reason) }
    }

    /// Returns the lowest recent recommendation for growth, and the highest one for shrinkage.
    fn stabilize(
        &mut self,
        current: i64,
        desired: i64,
        up_window: Seconds,
        down_window: Seconds,
        has_behavior: bool,
        now: Seconds,
    ) -> i64 {
        let recent = |window: Seconds| {
            self.recommendations.iter().filter(move |entry| entry.at > now - window).map(|entry| entry.replicas)
        };
        let lowest = recent(up_window).fold(desired, i64::min);
        let highest = recent(down_window).fold(desired, i64::max);
        self.recommendations.retain(|entry| entry.at > now - up_window.max(down_window));
        self.recommendations.push(Entry { replicas: desired, at: now });
        if has_behavior { current.max(lowest).min(highest) } else { highest }
    }

    fn limit_by_policies(
        &mut self,
        current: i64,
        desired: i64,
        behavior: &Behavior,
        limits: &Limits<'_>,
        now: Seconds,
    ) -> (i64, Reason) {
        let up = policies(&behavior.scale_up, true);
        let down = policies(&behavior.scale_down, false);
        let longest = up.iter().chain(&down).map(|policy| policy.period_seconds).max().unwrap_or(0);
        self.added.retain(|entry| entry.at > now - longest);
        self.removed.retain(|entry| entry.at > now - longest);
        if desired > current {
            let limit = self.limit(current, &behavior.scale_up, &up, true, now).max(current);
            let (most, reason) = if limits.max > limit { (limit, UP_LIMIT) } else { (limits.max, TOO_MANY) };
            if desired > most {
                return (most, reason);
            }
        } else if desired < current {
            let limit = self.limit(current, &behavior.scale_down, &down, false, now).min(current);
            let (least, reason) = if limits.min < limit { (limit, DOWN_LIMIT) } else { (limits.min, TOO_FEW) };
            if desired < least {
                return (least, reason);
            }
        }
        (desired, IN_RANGE)
    }

    /// Returns the highest or lowest number of replicas that the policies allow now.
    fn limit(&self, current: i64, rules: &ScalingRules, policies: &[ScalingPolicy], is_up: bool, now: Seconds) -> i64 {
        let proposals = policies.iter().map(|policy| {
            let from = now - policy.period_seconds;
            let start = current - since(&self.added, from) + since(&self.removed, from);
            match (policy.kind == "Percent", is_up) {
                (false, true) => start + policy.value,
                (false, false) => start - policy.value,
                (true, true) => (start as f64 * (1.0 + policy.value as f64 / 100.0)).ceil() as i64,
                (true, false) => (start as f64 * (1.0 - policy.value as f64 / 100.0)) as i64,
            }
        });
        // `Min` selects the smallest change, which is the lowest number when growing and the highest when shrinking.
        let limit = match rules.select_policy.as_deref() {
            Some("Disabled") => None,
            Some("Min") if is_up => proposals.min(),
            Some("Min") => proposals.max(),
            _ if is_up => proposals.max(),
            _ => proposals.min(),
        };
        limit.unwrap_or(current)
    }
}

/// Limits for autoscalers without a behavior: at most twice the replicas, or four.
fn limit_by_default(current: i64, desired: i64, limits: &Limits<'_>) -> (i64, Reason) {
    let rate = (2 * current).max(4);
    let (most, reason) = if limits.max > rate { (rate, UP_LIMIT) } else { (limits.max, TOO_MANY) };
    if desired < limits.min {
        (limits.min, TOO_FEW)
    } else if desired > most {
        (most, reason)
    } else {
        (desired, IN_RANGE)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NOW: Seconds = 10_000;

    fn limits(behavior: Option<&Behavior>) -> Limits<'_> {
        Limits { min: 1, max: 100, behavior, down_window: 300 }
    }

    #[test]
    fn the_highest_recent_recommendation_delays_removals() {
        let mut history = History::default();
        history.begin(10, NOW);
        let early = history.normalize(10, 2, &limits(None), NOW + 200);
        assert_eq!((early.replicas, early.able.0, early.limited.0), (10, "ScaleDownStabilized", false));
        let late = history.normalize(10, 2, &limits(None), NOW + 301);
        assert_eq!((late.replicas, late.able.0), (2, "ReadyForNewScale"));
    }

    #[test]
    fn growth_is_limited_to_twice_the_replicas() {
        let reason = |current, desired| {
            let normalized = History::default().normalize(current, desired, &limits(None), NOW);
            (normalized.replicas, normalized.limited.1.0)
        };
        assert_eq!(reason(1, 50), (4, "ScaleUpLimit"));
        assert_eq!(reason(10, 50), (20, "ScaleUpLimit"));
        assert_eq!(reason(60, 500), (100, "TooManyReplicas"));
        assert_eq!(reason(1, 0), (1, "TooFewReplicas"));
        assert_eq!(reason(2, 3), (3, "DesiredWithinRange"));
    }

    #[test]
    fn policies_limit_the_change_in_a_period() {
        let behavior: Behavior = serde_json::from_value(json!({
            "scaleUp": {"policies": [{"type": "Pods", "value": 2, "periodSeconds": 60}]},
            "scaleDown": {"stabilizationWindowSeconds": 0, "selectPolicy": "Min", "policies": [
                {"type": "Percent", "value": 50, "periodSeconds": 60}, {"type": "Pods", "value": 1, "periodSeconds": 60},
            ]},
        }))
        .unwrap();
        let mut history = History::default();
        let first = history.normalize(10, 20, &limits(Some(&behavior)), NOW);
        assert_eq!((first.replicas, first.limited), (12, (true, UP_LIMIT)));
        history.scaled(10, 12, NOW);
        assert_eq!(history.normalize(12, 20, &limits(Some(&behavior)), NOW + 30).replicas, 12);
        assert_eq!(history.normalize(12, 20, &limits(Some(&behavior)), NOW + 61).replicas, 14);
        let down = History::default().normalize(10, 1, &limits(Some(&behavior)), NOW);
        assert_eq!((down.replicas, down.limited.1), (9, DOWN_LIMIT), "the smaller change is selected");
    }

    #[test]
    fn rules_without_policies_have_defaults_and_can_be_disabled() {
        let behavior = |text| serde_json::from_value::<Behavior>(text).unwrap();
        let any = behavior(json!({"scaleDown": {"stabilizationWindowSeconds": 0}}));
        assert_eq!(History::default().normalize(10, 50, &limits(Some(&any)), NOW).replicas, 20);
        assert_eq!(History::default().normalize(1, 50, &limits(Some(&any)), NOW).replicas, 5);
        assert_eq!(History::default().normalize(10, 2, &limits(Some(&any)), NOW).replicas, 2);
        let off = behavior(json!({"scaleDown": {"stabilizationWindowSeconds": 0, "selectPolicy": "Disabled"}}));
        assert_eq!(History::default().normalize(10, 2, &limits(Some(&off)), NOW).replicas, 10);
    }
}

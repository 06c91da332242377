//! The members of `metadata` in which a deletion is recorded, and the rules by which they change.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kelson_tree::Value;
use kelson_wire::clock;
use kelson_wire::kube::timestamp;

use crate::kinds::DeletionStep;
use crate::object::{FOREGROUND, ORPHAN, metadata_mut, with_collector_finalizer};
use crate::registry::Resource;
use crate::request::DeleteOptions;
use crate::status::ApiResult;

/// The members that a deletion may change. An absent one is null.
#[derive(Clone, PartialEq)]
pub(super) struct DeletionMarks {
    grace: Value,
    end: Value,
    finalizers: Value,
    generation: Value,
}

impl DeletionMarks {
    /// In alphabetical order.
    pub const NAMES: [&str; 4] = ["deletionGracePeriodSeconds", "deletionTimestamp", "finalizers", "generation"];

    /// `values` are in the order of [`DeletionMarks::NAMES`].
    pub fn new(values: [Value; 4]) -> DeletionMarks {
        let [grace, end, finalizers, generation] = values;
        DeletionMarks { grace, end, finalizers, generation }
    }

    pub fn of(object: &Value) -> DeletionMarks {
        DeletionMarks::new(DeletionMarks::NAMES.map(|name| object["metadata"][name].clone()))
    }

    /// The members that are present, in the order of their names.
    pub fn members(&self) -> impl Iterator<Item = (&'static str, &Value)> {
        let values = [&self.grace, &self.end, &self.finalizers, &self.generation];
        DeletionMarks::NAMES.into_iter().zip(values).filter(|(_, value)| !value.is_null())
    }

    /// A copy of an object with these members.
    ///
    /// # Errors
    /// 500 if it is no object.
    pub fn written_to(&self, object: &Value) -> ApiResult<Value> {
        let mut copy = object.clone();
        let metadata = metadata_mut(&mut copy)?;
        metadata.retain(|name, _| !DeletionMarks::NAMES.contains(&name.as_str()));
        metadata.extend(self.members().map(|(name, value)| (name, value.clone())));
        Ok(copy)
    }

    /// The grace period in seconds that is running, if there is one.
    fn running_grace(&self, resource: &Resource) -> Option<i64> {
        let is_running = resource.strategy.graceful && self.end.is_string();
        self.grace.as_i64().filter(|grace| is_running && *grace != 0).map(positive)
    }

    /// Whether a deletion changes nothing: a grace period can only be made shorter.
    pub fn is_pending(&self, resource: &Resource, options: &DeleteOptions) -> bool {
        let asked = options.grace_period_seconds.map(positive);
        self.running_grace(resource).is_some_and(|running| asked.is_none_or(|asked| asked >= running))
    }

    /// What an ordinary deletion does. `first_grace` returns the seconds for an object whose deletion begins.
    pub fn next_step(
        &self,
        resource: &Resource,
        options: &DeleteOptions,
        first_grace: impl FnOnce() -> i64,
    ) -> DeletionStep<DeletionMarks> {
        if self.is_pending(resource, options) {
            return DeletionStep::Leave;
        }
        let now = clock::now();
        let terminating = self.end.as_str().map(|end| timestamp::parse(end).unwrap_or(now));
        let (end, grace) = match (terminating, self.running_grace(resource)) {
            (None, _) => {
                let grace = if resource.strategy.graceful { first_grace() } else { 0 };
                (after(now, grace), grace)
            }
            (Some(end), None) => (end.min(now), 0),
            (Some(end), Some(running)) => {
                let grace = options.grace_period_seconds.map_or(0, positive);
                // An end that the calendar has cut short does not say when the deletion began.
                let began = end.checked_sub(Duration::from_secs(running.unsigned_abs()));
                let end = after(began.filter(|began| *began >= UNIX_EPOCH && end < last_time()).unwrap_or(now), grace);
                if end < now { (now, grace.min(1)) } else { (end, grace) }
            }
        };
        let finalizers = with_collector_finalizer(&self.finalizers, self.collector_finalizer(resource, options));
        if grace == 0 && finalizers.is_null() {
            return DeletionStep::Remove;
        }
        let marked = self.ending(end, grace, finalizers);
        if marked == *self { DeletionStep::Leave } else { DeletionStep::Mark(marked) }
    }

    /// Whether a removal begins or shortens a grace period. Its [`DeletionMarks::last_state`] is then stored first.
    pub fn precede_removal(&self, resource: &Resource) -> bool {
        resource.strategy.graceful && (self.end.is_null() || self.running_grace(resource).is_some())
    }

    /// The marks of a removed object of a kind with graceful deletion. They show that its period is over.
    pub fn last_state(&self, resource: &Resource) -> DeletionMarks {
        // An object whose period had already ended is returned with the finalizers that it had.
        let finalizers = match self.precede_removal(resource) {
            true => with_collector_finalizer(&self.finalizers, None),
            false => self.finalizers.clone(),
        };
        self.ending(clock::now(), 0, finalizers)
    }

    /// The marks with an end. The first one counts as a new generation.
    fn ending(&self, end: SystemTime, grace: i64, finalizers: Value) -> DeletionMarks {
        let counted = self.generation.as_i64().filter(|number| self.end.is_null() && *number > 0);
        let generation = counted.map_or_else(|| self.generation.clone(), |number| number.saturating_add(1).into());
        DeletionMarks { grace: grace.into(), end: timestamp::format(end).into(), finalizers, generation }
    }

    /// The finalizer of garbage collection that the object gets or keeps.
    fn collector_finalizer(&self, resource: &Resource, options: &DeleteOptions) -> Option<&'static str> {
        match (options.propagation_policy.as_deref(), options.orphan_dependents) {
            // The garbage collector does not look at Events: it would never take a finalizer off.
            _ if resource.strategy.expires => None,
            (Some("Orphan"), _) | (None, Some(true)) => Some(ORPHAN),
            (Some("Foreground"), _) => Some(FOREGROUND),
            (Some(_), _) | (None, Some(false)) => None,
            (None, None) => {
                let mut present = self.finalizers.as_array().into_iter().flatten();
                let first = present.find_map(|one| [ORPHAN, FOREGROUND].into_iter().find(|name| one == *name));
                first.or(resource.strategy.orphans.then_some(ORPHAN))
            }
        }
    }
}

/// A negative grace period means "at once, but let the agent know".
pub(super) fn positive(grace: i64) -> i64 {
    if grace < 0 { 1 } else { grace }
}

/// The last time that a timestamp can express: the end of the year 9999.
fn last_time() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(253_402_300_799)
}

/// The end of a grace period.
fn after(start: SystemTime, seconds: i64) -> SystemTime {
    start.checked_add(Duration::from_secs(seconds.unsigned_abs())).unwrap_or_else(last_time)
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;

    use super::*;
    use crate::kinds::{self, GraceInputs};
    use crate::registry;

    fn step(plural: &str, options: Value, value: &Value) -> Option<Value> {
        let options = DeleteOptions::from_value(options).unwrap();
        let resource = registry::find("", plural);
        let grace = || (kinds::hooks(&resource).grace_period)(&options, GraceInputs::of(value));
        match DeletionMarks::of(value).next_step(&resource, &options, grace) {
            DeletionStep::Leave => Some(Value::Null),
            DeletionStep::Mark(marks) => Some(marks.written_to(value).unwrap()),
            DeletionStep::Remove => None,
        }
    }

    #[test]
    fn pods_get_their_grace_once() {
        let pod = json!({"metadata": {"name": "a", "generation": 1}, "spec": {"nodeName": "n", "terminationGracePeriodSeconds": 10}});
        let marked = step("pods", json!({}), &pod).unwrap();
        assert_eq!(marked["metadata"]["deletionGracePeriodSeconds"], 10);
        assert_eq!(marked["metadata"]["generation"], 2);
        assert_eq!(step("pods", json!({}), &marked), Some(Value::Null));
        assert_eq!(step("pods", json!({"gracePeriodSeconds": 20}), &marked), Some(Value::Null));
        let shorter = step("pods", json!({"gracePeriodSeconds": 5}), &marked).unwrap();
        assert_eq!(shorter["metadata"]["deletionGracePeriodSeconds"], 5);
        assert!(shorter["metadata"]["deletionTimestamp"].as_str() < marked["metadata"]["deletionTimestamp"].as_str());
        assert_eq!(step("pods", json!({"gracePeriodSeconds": 0}), &marked), None);
    }

    #[test]
    fn nothing_to_wait_for_means_at_once() {
        assert_eq!(step("pods", json!({}), &json!({"metadata": {}, "spec": {}})), None);
        let done = json!({"metadata": {}, "spec": {"nodeName": "n"}, "status": {"phase": "Succeeded"}});
        assert_eq!(step("pods", json!({}), &done), None);
        assert_eq!(step("configmaps", json!({"gracePeriodSeconds": 9}), &json!({"metadata": {}})), None);
    }

    #[test]
    fn propagation_becomes_a_finalizer() {
        let object = json!({"metadata": {"finalizers": ["a/b", "orphan"]}});
        let marked = step("configmaps", json!({"propagationPolicy": "Foreground"}), &object).unwrap();
        assert_eq!(marked["metadata"]["finalizers"], json!(["a/b", "foregroundDeletion"]));
        assert_eq!(marked["metadata"]["deletionGracePeriodSeconds"], 0);
        let background = step("configmaps", json!({"propagationPolicy": "Background"}), &object).unwrap();
        assert_eq!(background["metadata"]["finalizers"], json!(["a/b"]));
        let plain = json!({"metadata": {}});
        assert!(step("configmaps", json!({"propagationPolicy": "Orphan"}), &plain).is_some());
        assert!(step("configmaps", json!({}), &plain).is_none());
    }
}

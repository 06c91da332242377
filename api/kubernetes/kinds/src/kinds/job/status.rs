//! The states of a Job, and the transitions between them. Controllers other than the built-in one write them, too.
//!
//! Most rules apply only to a write that changes what they read, so that a status from before a rule stays writable.

use std::collections::HashSet;

use kelson_tree::Value;

use super::{indexes, is_indexed};
use crate::validate::check::non_negative;
use crate::validate::meta::IMMUTABLE;
use crate::validate::read::{boolean, child, has_condition, int, list, text};
use crate::validate::{Errors, Path};

const COMPLETE: &str = "Complete";
const FAILED: &str = "Failed";
const FAILURE_TARGET: &str = "FailureTarget";
const SUCCESS: &str = "SuccessCriteriaMet";

/// The members of the spec that these rules read.
pub(super) const SPEC_INPUTS: &[&str] =
    &["backoffLimitPerIndex", "completionMode", "completions", "parallelism", "successPolicy", "suspend"];

fn is_finished(status: &Value) -> bool {
    has_condition(status, COMPLETE, "True") || has_condition(status, FAILED, "True")
}

fn count(status: &Value, name: &str) -> i64 {
    int(status, name).unwrap_or_default()
}

/// A write of a Job's status.
struct Transition<'a> {
    spec: &'a Value,
    status: &'a Value,
    old: &'a Value,
    path: &'a Path<'a>,
}

/// The rules of a status on its own.
pub(super) fn validate(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    non_negative(status, &["active", "succeeded", "failed", "ready", "terminating"], path, errors);
    let uncounted_path = path.field("uncountedTerminatedPods");
    let mut seen = HashSet::new();
    for name in ["succeeded", "failed"] {
        let path = uncounted_path.field(name);
        for (at, uid) in list(&status["uncountedTerminatedPods"], name).iter().filter_map(Value::as_str).enumerate() {
            if uid.is_empty() {
                errors.invalid(&path.index(at), uid, "must not be empty");
            } else if !seen.insert(uid) {
                errors.duplicate(&path.index(at), uid);
            }
        }
    }
    let is = |kind: &str| has_condition(status, kind, "True");
    let path = path.field("conditions");
    for kind in [FAILED, FAILURE_TARGET].into_iter().filter(|kind| is(kind) && is(SUCCESS)) {
        errors.invalid_without_value(&path, format!("cannot set {SUCCESS}=True and {kind}=true conditions"));
    }
}

/// The rules that depend on the old status, or on the spec, which such a write keeps.
pub(super) fn validate_update(job: &Value, old: &Value, errors: &mut Errors) {
    let path = &Path::ROOT.field("status");
    let write = Transition { spec: child(old, "spec"), status: child(job, "status"), old: child(old, "status"), path };
    write.conditions(errors);
    write.times(errors);
    write.pods(errors);
    write.indexes(errors);
}

impl Transition<'_> {
    fn is(&self, condition: &str) -> bool {
        has_condition(self.status, condition, "True")
    }

    fn was(&self, condition: &str) -> bool {
        has_condition(self.old, condition, "True")
    }

    /// Whether the write changes one of these conditions and fields.
    fn changes(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.status.get(name) != self.old.get(name) || self.is(name) != self.was(name))
    }

    /// Whether the Job is finished, and the write finishes it or changes the field.
    fn is_final(&self, field: &str) -> bool {
        is_finished(self.status) && (!is_finished(self.old) || self.changes(&[field]))
    }

    fn refuse(&self, field: &str, detail: impl Into<String>, errors: &mut Errors) {
        let shown = self.status.get(field).cloned().unwrap_or_default();
        errors.invalid(&self.path.field(field), shown, detail);
    }

    fn conditions(&self, errors: &mut Errors) {
        let path = self.path.field("conditions");
        let mut refuse = |detail: String| errors.invalid_without_value(&path, detail);
        let lacks_success = self.is(COMPLETE) && !self.is(SUCCESS);
        if self.spec.get("successPolicy").is_some() && lacks_success && self.changes(&[COMPLETE, SUCCESS]) {
            refuse("cannot set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True".to_owned());
        }
        for kind in [FAILED, FAILURE_TARGET] {
            if self.is(COMPLETE) && self.is(kind) && self.changes(&[COMPLETE, kind]) {
                refuse(format!("cannot set Complete=True and {kind}=true conditions"));
            }
        }
        for (kind, needed, trigger) in [(FAILED, FAILURE_TARGET, "failedIndexes"), (COMPLETE, SUCCESS, SUCCESS)] {
            if self.is(kind) && !self.is(needed) && self.changes(&[kind, trigger]) {
                refuse(format!("cannot set {kind}=True condition without the {needed}=true condition"));
            }
        }
        for kind in [FAILED, COMPLETE, FAILURE_TARGET, SUCCESS] {
            if self.was(kind) && !self.is(kind) {
                let terminal = if kind == SUCCESS { "" } else { "terminal " };
                refuse(format!("cannot disable the {terminal}{kind}=True condition"));
            }
        }
        if self.was(COMPLETE) && !self.was(SUCCESS) && self.is(SUCCESS) {
            refuse("cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions".to_owned());
        }
    }

    /// Times are in UTC and of one length, so that their texts have their order.
    fn times(&self, errors: &mut Errors) {
        const START: &str = "startTime";
        const END: &str = "completionTime";
        let start = text(self.status, START);
        let end = text(self.status, END);
        if self.changes(&[COMPLETE, END]) {
            if self.is(COMPLETE) && end.is_empty() {
                errors.required(&self.path.field(END), "completionTime is required for Complete jobs");
            } else if !self.is(COMPLETE) && !end.is_empty() {
                self.refuse(END, "cannot set completionTime when there is no Complete=True condition", errors);
            }
        }
        if !end.is_empty() && end < start && self.changes(&[START, END]) {
            self.refuse(END, "must be equal to or after `startTime`", errors);
        }
        if !end.is_empty() && self.old.get(END).is_some() && self.changes(&[END]) {
            self.refuse(END, IMMUTABLE, errors);
        }
        let is_suspended = boolean(self.spec, "suspend");
        let never_starts = is_suspended && self.spec["completions"] == 0;
        if start.is_empty() && !never_starts && self.is_final(START) {
            errors.required(&self.path.field(START), "startTime is required for finished job");
        }
        let resumes = self.was("Suspended") && has_condition(self.status, "Suspended", "False");
        if self.old.get(START).is_some() && !is_suspended && !resumes && self.changes(&[START]) {
            self.refuse(START, "field is immutable for unsuspended job once set", errors);
        }
    }

    fn pods(&self, errors: &mut Errors) {
        const UNCOUNTED: &str = "uncountedTerminatedPods";
        for name in ["active", "terminating"] {
            if count(self.status, name) > 0 && self.is_final(name) {
                self.refuse(name, format!("{name}>0 is invalid for finished job"), errors);
            }
        }
        let uncounted = child(self.status, UNCOUNTED);
        if ["succeeded", "failed"].iter().any(|name| !list(uncounted, name).is_empty()) && self.is_final(UNCOUNTED) {
            let detail = "must be empty for finished job";
            errors.invalid_internal(&self.path.field(UNCOUNTED), uncounted, "batch/UncountedTerminatedPods", detail);
        }
        if int(self.status, "ready") > Some(count(self.status, "active")) && self.changes(&["ready", "active"]) {
            self.refuse("ready", "cannot set more ready pods than active", errors);
        }
        // An elastic Job loses the successes of the indexes by which it is scaled down.
        let is_elastic = is_indexed(self.spec) && self.spec["completions"] == self.spec["parallelism"];
        for name in ["failed", "succeeded"].into_iter().filter(|name| *name == "failed" || !is_elastic) {
            let now = count(self.status, name);
            if now < count(self.old, name) {
                errors.invalid(&self.path.field(name), now, format!("cannot decrease the {name} counter"));
            }
        }
    }

    fn indexes(&self, errors: &mut Errors) {
        const COMPLETED: &str = "completedIndexes";
        const FAILED_INDEXES: &str = "failedIndexes";
        let completed = text(self.status, COMPLETED);
        let failed = text(self.status, FAILED_INDEXES);
        let limits_each_index = self.spec.get("backoffLimitPerIndex").is_some();
        if !is_indexed(self.spec) && !completed.is_empty() && self.changes(&[COMPLETED]) {
            self.refuse(COMPLETED, "cannot set non-empty completedIndexes when non-indexed completion mode", errors);
        }
        if !limits_each_index && self.status.get(FAILED_INDEXES).is_some() && self.changes(&[FAILED_INDEXES]) {
            self.refuse(FAILED_INDEXES, "cannot set non-null failedIndexes when backoffLimitPerIndex is null", errors);
        }
        let Some(completions) = int(self.spec, "completions") else { return };
        for name in [COMPLETED, FAILED_INDEXES].into_iter().filter(|name| *name == COMPLETED || limits_each_index) {
            if self.changes(&[name])
                && let Err(why) = indexes::count(text(self.status, name), completions)
            {
                self.refuse(name, format!("error parsing {name}: {why}"), errors);
            }
        }
        if self.changes(&[COMPLETED, FAILED_INDEXES])
            && let Some(index) = indexes::first_shared(completed, failed, completions)
        {
            let detail = format!("failedIndexes and completedIndexes overlap at index: {index}");
            self.refuse(FAILED_INDEXES, detail, errors);
        }
    }
}

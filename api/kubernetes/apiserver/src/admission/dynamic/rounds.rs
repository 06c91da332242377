//! Reinvocation: mutating hooks may run a second time, after others have changed the object.

use std::collections::BTreeSet;

use kelson_tree::Value;

/// Which hooks ran already, and which of them have to run again after later changes.
#[derive(Default)]
pub(super) struct Invocations {
    /// The object after the last of them.
    pub(super) output: Option<Value>,
    pub(super) done: BTreeSet<String>,
    again: BTreeSet<String>,
}

impl Invocations {
    /// Begins a round: the second one repeats hooks if the object has changed since.
    pub fn begin(&mut self, is_second: bool, object: &Value) {
        if is_second && self.output.as_ref() != Some(object) {
            self.repeat();
        }
    }

    /// Earlier hooks want to see what has changed.
    pub fn repeat(&mut self) {
        self.again.append(&mut self.done);
    }

    pub fn skips(&self, is_second: bool, name: &str) -> bool {
        is_second && !self.again.contains(name)
    }
}

/// The mutating phase of one request, of one or two rounds.
#[derive(Default)]
pub struct MutationRounds {
    pub(super) is_second: bool,
    /// Whether a hook changed the object, so that the other plugins have to see it again.
    pub changed: bool,
    pub(super) webhooks: Invocations,
    pub(super) policies: Invocations,
}

impl MutationRounds {
    /// Begins the second round.
    pub fn repeat(&mut self) {
        self.is_second = true;
        self.changed = false;
    }
}

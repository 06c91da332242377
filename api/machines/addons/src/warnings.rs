//! Events of a controller that looks at all objects in each run.

use std::collections::HashMap;
use std::sync::Arc;

use kelson_wire::kube::{Gvr, ObjectMeta, ObjectReference, Recorder};

/// Records a warning when it appears or changes, and not in each run.
pub struct Warnings {
    recorder: Recorder,
    resource: Gvr,
    /// Messages by the UID of their object, of the last run and of this one.
    earlier: HashMap<Arc<str>, String>,
    current: HashMap<Arc<str>, String>,
}

impl Warnings {
    pub fn new(recorder: Recorder, resource: Gvr) -> Warnings {
        Warnings { recorder, resource, earlier: HashMap::new(), current: HashMap::new() }
    }

    pub fn warn(&mut self, object: &ObjectMeta, reason: &'static str, message: String) {
        if self.earlier.get(&object.uid) != Some(&message) {
            let reference = ObjectReference {
                api_version: self.resource.api_version(),
                kind: self.resource.kind.into(),
                namespace: object.namespace.clone(),
                name: object.name.clone(),
                uid: object.uid.clone(),
                field_path: String::new(),
            };
            self.recorder.event(&reference, "Warning", reason, &message);
        }
        self.current.insert(object.uid.clone(), message);
    }

    pub fn end_run(&mut self) {
        self.earlier = std::mem::take(&mut self.current);
    }
}

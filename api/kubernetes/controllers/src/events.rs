//! Events about the objects that controllers manage.

use kelson_wire::kube::{Client, Gvr, ObjectMeta, ObjectReference, Recorder};

/// An event that a plan asks for.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Notice {
    kind: &'static str,
    pub reason: &'static str,
    pub message: String,
}

impl Notice {
    pub(crate) fn normal(reason: &'static str, message: impl Into<String>) -> Notice {
        Notice { kind: "Normal", reason, message: message.into() }
    }

    pub(crate) fn warning(reason: &'static str, message: impl Into<String>) -> Notice {
        Notice { kind: "Warning", reason, message: message.into() }
    }
}

/// Event recorder of one controller. Recording never blocks, and events can be lost.
pub(crate) struct Events {
    recorder: Recorder,
}

impl Events {
    /// Creates the recorder for a component such as `replicaset-controller`.
    pub(crate) fn new(client: &Client, component: &'static str) -> Events {
        Events { recorder: Recorder::per_object(client.clone(), component) }
    }

    /// Records a planned event.
    pub(crate) fn record(&self, gvr: &Gvr, about: &ObjectMeta, notice: &Notice) {
        self.recorder.event(&reference(gvr, about), notice.kind, notice.reason, &notice.message);
    }

    /// Records an event of type `Normal`.
    pub(crate) fn normal(&self, gvr: &Gvr, about: &ObjectMeta, reason: &'static str, message: &str) {
        self.recorder.event(&reference(gvr, about), "Normal", reason, message);
    }

    /// Records an event of type `Warning`.
    pub(crate) fn warning(&self, gvr: &Gvr, about: &ObjectMeta, reason: &'static str, message: &str) {
        self.recorder.event(&reference(gvr, about), "Warning", reason, message);
    }
}

fn reference(gvr: &Gvr, about: &ObjectMeta) -> ObjectReference {
    ObjectReference {
        api_version: gvr.api_version(),
        kind: gvr.kind.to_string(),
        namespace: about.namespace.clone(),
        name: about.name.clone(),
        uid: about.uid.clone(),
        field_path: String::new(),
    }
}

//! Which writes a full store accepts.

use kelson_tree::Value;
use kelson_wire::space::WritePriority::{self, Critical, High, Normal};

/// Resources without which nodes cannot join or renew their certificates, Services lose their backends, volumes stay
/// where they are, or a workload controller stops before it scales down.
const HIGH_PRIORITY_RESOURCES: &[&str] = &[
    "certificatesigningrequests/",
    "controllerrevisions/",
    "csinodes/",
    "endpointslices/",
    "leases/",
    "minions/",
    "podcertificaterequests/",
    "replicasets/",
    "services/endpoints/",
    "volumeattachments/",
];
/// Fields of the metadata that the API server changes along with other ones.
const SYSTEM_FIELDS: [&str; 4] = ["managedFields", "generation", "resourceVersion", "deletionGracePeriodSeconds"];
/// Growth in bytes that may accompany a change, such as the annotations of a controller.
const MAX_SIDE_EFFECT: usize = 1 << 10;
/// Size in bytes up to which a Lease can always be changed.
const MAX_LEASE: usize = 4 << 10;
/// The same for a Node without its status, and for a status. That of a Job lists up to 500 pods.
const MAX_NODE: usize = 32 << 10;
const MAX_STATUS: usize = 32 << 10;

fn is_below(key: &[u8], directory: &str) -> bool {
    key.strip_prefix(b"/registry/").is_some_and(|rest| rest.starts_with(directory.as_bytes()))
}

/// The keys of custom resources start with their API group.
fn is_custom(key: &[u8]) -> bool {
    key.split(|byte| *byte == b'/').nth(2).is_some_and(|directory| directory.contains(&b'.'))
}

/// The least priority of any write to a key.
pub(super) fn of_resource(key: &[u8]) -> WritePriority {
    if is_below(key, "ranges/") {
        // The deletion of a Service releases its node ports in this bitmap.
        return Critical;
    }
    if HIGH_PRIORITY_RESOURCES.iter().any(|directory| is_below(key, directory)) { High } else { Normal }
}

/// An object, split into the parts that the rules compare.
struct Parts {
    metadata: Value,
    /// Everything but the metadata and the status.
    content: Value,
    /// Bytes of these two.
    size: usize,
    status_size: usize,
}

impl Parts {
    fn of(mut content: Value) -> Parts {
        let take = |from: &mut Value, name: &str| from.as_object_mut().and_then(|fields| fields.remove(name));
        let status_size = take(&mut content, "status").map_or(0, |status| status.to_string().len());
        let mut metadata = take(&mut content, "metadata").unwrap_or_default();
        for name in SYSTEM_FIELDS {
            take(&mut metadata, name);
        }
        Parts { size: metadata.to_string().len() + content.to_string().len(), metadata, content, status_size }
    }

    fn spec(&self, field: &str) -> &Value {
        &self.content["spec"][field]
    }

    fn is_terminating(&self) -> bool {
        !self.metadata["deletionTimestamp"].is_null()
    }

    fn finalizers(&self) -> usize {
        self.metadata["finalizers"].as_array().map_or(0, Vec::len)
    }
}

fn scales_down(old: &Parts, new: &Parts) -> bool {
    let is_lower =
        |field: &str| old.spec(field).as_u64().is_some_and(|was| new.spec(field).as_u64().unwrap_or(0) < was);
    let suspends = *new.spec("suspend") == true && *old.spec("suspend") != true;
    suspends || ["replicas", "parallelism", "minReplicas", "maxReplicas"].into_iter().any(is_lower)
}

/// The priority that an update has for what it changes.
pub(super) fn of_update(key: &[u8], old: Value, new: Value) -> WritePriority {
    let (old, new) = (Parts::of(old), Parts::of(new));
    // Only a further deletion can add a finalizer to a terminating object.
    if new.is_terminating() && (!old.is_terminating() || new.finalizers() != old.finalizers()) {
        return Critical;
    }
    // A rollout would remove pods whose replacements cannot be created.
    let starts_rollout = old.spec("template") != new.spec("template") && *new.spec("replicas") != 0;
    if starts_rollout || new.size > old.size + MAX_SIDE_EFFECT {
        return Normal;
    }
    let max_status = if is_custom(key) && !new.is_terminating() { 0 } else { MAX_STATUS };
    if new.status_size > old.status_size.max(max_status) {
        return High;
    }

    let keeps_content = old.content == new.content;
    let frees_space = new.size < old.size || new.finalizers() < old.finalizers() || scales_down(&old, &new);
    let reports_status = new.size == old.size && keeps_content;
    let binds_pod = is_below(key, "pods/") && old.spec("nodeName") != new.spec("nodeName");
    let keeps_alive =
        is_below(key, "leases/") && new.size <= MAX_LEASE || is_below(key, "minions/") && new.size <= MAX_NODE;
    if frees_space || reports_status || binds_pod || keeps_alive {
        Critical
    } else if keeps_content || new.size == old.size || new.is_terminating() {
        High
    } else {
        Normal
    }
}

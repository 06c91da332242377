//! The switch and the counter of each fast path, and what they keep between requests.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use http::HeaderValue;
use kelson_common::prometheus::{Kind, TextWriter};
use parking_lot::Mutex;

use crate::auth::User;

/// The environment variable that turns fast paths off: `all`, or their names with commas between them.
const SWITCH: &str = "KELSON_FAST_PATHS_OFF";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum FastPath {
    RepeatedPod,
    Binding,
    Status,
    Deletion,
    Event,
    Lease,
    ManagedFields,
    Members,
}

impl FastPath {
    /// Each one with its name.
    pub const ALL: [(FastPath, &str); 8] = [
        (FastPath::RepeatedPod, "repeated_pod"),
        (FastPath::Binding, "binding"),
        (FastPath::Status, "status"),
        (FastPath::Deletion, "deletion"),
        (FastPath::Event, "event"),
        (FastPath::Lease, "lease"),
        (FastPath::ManagedFields, "managed_fields"),
        (FastPath::Members, "members"),
    ];
}

/// The fast paths of one server. By default all are on.
#[derive(Default)]
pub(crate) struct FastPaths {
    is_off: [bool; FastPath::ALL.len()],
    taken: [AtomicU64; FastPath::ALL.len()],
    /// The pods that controllers created last, the newest first.
    pub(super) pod_models: Mutex<VecDeque<Arc<PodModel>>>,
}

impl FastPaths {
    /// # Errors
    /// As for [`FastPaths::without`].
    pub fn from_environment() -> Result<FastPaths, String> {
        FastPaths::without(&std::env::var_os(SWITCH).unwrap_or_default().to_string_lossy())
    }

    /// All paths but those that a value of [`SWITCH`] names.
    ///
    /// # Errors
    /// For an unknown name.
    pub fn without(names: &str) -> Result<FastPaths, String> {
        let mut paths = FastPaths::default();
        for name in names.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            match FastPath::ALL.into_iter().find(|(_, own)| *own == name) {
                Some((path, _)) => paths.is_off[path as usize] = true,
                None if name == "all" => paths.is_off.fill(true),
                None => {
                    let known = FastPath::ALL.map(|(_, name)| name).join(", ");
                    return Err(format!("{SWITCH}: the fast path {name:?} is unknown; use all, or some of {known}"));
                }
            }
        }
        Ok(paths)
    }

    pub(super) fn is_on(&self, path: FastPath) -> bool {
        !self.is_off[path as usize]
    }

    /// Counts a write that has taken a path.
    pub fn count(&self, path: FastPath) {
        self.taken[path as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub fn write_metric(&self, out: &mut TextWriter<'_>) {
        let metric = "kelson_fast_path_writes_total";
        out.describe(metric, Kind::Counter, "Writes that took a fast path of the API server, by path.");
        for (path, name) in FastPath::ALL {
            out.sample(metric, &[("path", &name)], self.taken[path as usize].load(Ordering::Relaxed));
        }
    }
}

/// A pod that others are copied from.
pub struct PodModel {
    pub user: User,
    /// It names the manager in `managedFields`.
    pub user_agent: Option<HeaderValue>,
    pub namespace: String,
    pub body: Bytes,
    /// See [`crate::admission::Steps::inputs`].
    pub inputs: u64,
    /// `generateName`.
    pub prefix: String,
    pub text: Bytes,
    /// Where in the text time, name and uid are, with their quotes.
    pub slots: [Range<usize>; 3],
    /// Where the time of the creator's entry in `managedFields` is, with its quotes.
    pub entry_time: Range<usize>,
    /// Where the name of the token's volume is, with its quotes, if admission has chosen it.
    pub volumes: Vec<Range<usize>>,
    pub warnings: Vec<String>,
    /// For the audit event.
    pub annotations: Vec<(String, String)>,
}

//! The pods that controllers created last. `repeated_pod.rs` copies further ones from them.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use http::HeaderValue;
use parking_lot::Mutex;

use crate::auth::User;

/// Bodies that are kept: one for each workload that grows at the moment.
const CAPACITY: usize = 32;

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

/// The models, the newest first.
#[derive(Default)]
pub struct PodModels(Mutex<VecDeque<Arc<PodModel>>>);

impl PodModels {
    /// The newest model that `is_wanted`.
    pub fn find(&self, is_wanted: impl Fn(&PodModel) -> bool) -> Option<Arc<PodModel>> {
        self.0.lock().iter().find(|model| is_wanted(model)).cloned()
    }

    /// Adds a model in the place of those that are `is_replaced`. Beyond [`CAPACITY`] the oldest one is dropped.
    pub fn insert(&self, model: PodModel, is_replaced: impl Fn(&PodModel) -> bool) {
        let mut models = self.0.lock();
        models.retain(|known| !is_replaced(known));
        models.truncate(CAPACITY - 1);
        models.push_front(Arc::new(model));
    }
}

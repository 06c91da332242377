//! The metrics `workqueue_*` of all controllers in the process.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use kelson_common::prometheus::TextWriter;
use kelson_wire::kube::queue_metrics;
use kelson_wire::kube::work_queue::QueueStatistics;
use parking_lot::Mutex;

use crate::controller::AnyController;

static QUEUES: Mutex<Vec<Weak<dyn AnyController>>> = Mutex::new(Vec::new());

/// Shows a queue for as long as its owner exists.
pub(crate) fn register(owner: &Arc<dyn AnyController>) {
    let mut queues = QUEUES.lock();
    queues.retain(|owner| owner.strong_count() > 0);
    queues.push(Arc::downgrade(owner));
}

pub(crate) fn write(text: &mut String) {
    let owners = QUEUES.lock().clone();
    let mut queues: BTreeMap<String, QueueStatistics> = BTreeMap::new();
    for owner in owners.iter().filter_map(Weak::upgrade) {
        let name = owner.name().to_lowercase().replace([' ', '-'], "_");
        // Some controllers run several times, each for another resource.
        let mut free = (1..).map(|count| if count == 1 { name.clone() } else { format!("{name}_{count}") });
        let name = free.find(|name| !queues.contains_key(name)).unwrap_or_default();
        queues.insert(name, owner.work_queue().statistics());
    }
    queue_metrics::write(&mut TextWriter::new(text), &queues);
}

//! Passes the objects of a watch as trees, if the API server is in the same process.

use std::collections::VecDeque;
use std::sync::Arc;

use kelson_tree::Value;
use parking_lot::Mutex;

/// Most trees that wait in one channel. The server sends further objects as text.
const MAX_WAITING: usize = 4_096;

/// Extension of a watch request, with a queue that belongs to this request alone.
///
/// For any `ADDED`, `MODIFIED` or `DELETED` event, a server in the same process may [offer](TreeChannel::offer) the
/// whole object, and then send the usual line with [`TreeChannel::PLACEHOLDER`] as its object. Trees and placeholders
/// must have the same order. All other events are text.
#[derive(Clone, Default)]
pub struct TreeChannel(Arc<Mutex<VecDeque<Value>>>);

impl TreeChannel {
    /// The object of an event whose tree is in the channel.
    pub const PLACEHOLDER: &'static str = "{}";

    /// Queues the object of the next placeholder. Returns false if 4,096 trees are waiting: the object must then be
    /// sent as text.
    pub fn offer(&self, object: Value) -> bool {
        let mut waiting = self.0.lock();
        let has_room = waiting.len() < MAX_WAITING;
        if has_room {
            waiting.push_back(object);
        }
        has_room
    }

    /// Takes the tree that has waited longest.
    pub fn take(&self) -> Option<Value> {
        self.0.lock().pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_keeps_its_order_and_refuses_trees_while_it_is_full() {
        let channel = TreeChannel::default();
        assert!((0..MAX_WAITING).all(|at| channel.clone().offer(at.into())));
        assert!(!channel.offer(Value::Null));
        assert!((0..MAX_WAITING).all(|at| channel.take() == Some(at.into())));
        assert!(channel.take().is_none() && channel.offer(Value::Null));
    }
}

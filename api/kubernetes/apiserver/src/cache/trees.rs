//! The trees of the objects that are in use. The cache has the text of all objects, and the tree of a few.
//!
//! A write hands its tree to the cache, where the next write and the informers of this process find it. Any other
//! object is parsed beside a model: the last one that was parsed of the same workload. It then shares most of its
//! nodes, and with them all that they remember.
//!
//! All tables are bounded for the whole server, and empty soon after the last write. None has a Secret.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, Hash, RandomState};
use std::mem::take;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use kelson_tree::Value;
use parking_lot::Mutex;

use super::entry::Entry;

/// Bytes of text whose trees each table and generation has at most. A tree takes a fraction of its text if it has
/// siblings, and up to ten times as much without.
const MAX_BYTES: usize = 8 << 20;
/// Bytes that an object counts as at least, which bounds their number.
const MIN_WEIGHT: usize = 2 << 10;
/// Writes at most whose change has not reached the cache. A failed one stays until it is pushed out or expires.
const MAX_EXPECTED: usize = 512;
/// A tree goes after one to two of these periods.
const PERIOD: Duration = Duration::from_secs(5);

const SECRETS: &[u8] = b"/registry/secrets/";

pub struct Trees {
    max_bytes: usize,
    /// Clients choose the names of models, and must not be able to make them collide.
    hasher: RandomState,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Keys, texts and trees on their way through the store.
    expected: Queue<(Bytes, Bytes, Value)>,
    /// The entries that have their tree.
    holders: Queue<Weak<Entry>>,
    models: Models,
    older_models: Models,
    /// Whether the task that empties the tables runs.
    is_expiring: bool,
}

#[derive(Default)]
struct Models {
    by_name: HashMap<u64, Value>,
    bytes: usize,
}

/// Items with their weights in bytes, the oldest first.
struct Queue<T> {
    items: VecDeque<(T, usize)>,
    bytes: usize,
    /// Number of those that were there at the end of the last period.
    old: usize,
}

impl<T> Default for Queue<T> {
    fn default() -> Queue<T> {
        Queue { items: VecDeque::new(), bytes: 0, old: 0 }
    }
}

impl<T> Queue<T> {
    /// Returns the items that make room. The newest one always stays.
    fn push(&mut self, item: T, weight: usize, (max_items, max_bytes): (usize, usize)) -> Vec<T> {
        self.items.push_back((item, weight));
        self.bytes += weight;
        let is_full =
            |queue: &Self| queue.items.len() > max_items || (queue.bytes > max_bytes && queue.items.len() > 1);
        std::iter::from_fn(|| if is_full(self) { self.remove(0) } else { None }).collect()
    }

    fn remove(&mut self, at: usize) -> Option<T> {
        let (item, weight) = self.items.remove(at)?;
        self.bytes -= weight;
        self.old -= usize::from(at < self.old);
        Some(item)
    }

    /// Ends a period, and returns the items of the one before it.
    fn expire(&mut self) -> Vec<T> {
        let expired = (0..self.old).filter_map(|_| self.remove(0)).collect();
        self.old = self.items.len();
        self.items.shrink_to_fit();
        expired
    }
}

impl Default for Trees {
    fn default() -> Trees {
        Trees { max_bytes: MAX_BYTES, hasher: RandomState::new(), state: Mutex::default() }
    }
}

impl Trees {
    /// Keeps no tree, so that each write works on fresh ones.
    #[cfg(test)]
    pub fn none() -> Trees {
        Trees { max_bytes: 0, ..Trees::default() }
    }

    fn may_keep(&self, key: &[u8]) -> bool {
        self.max_bytes > 0 && !key.starts_with(SECRETS)
    }

    /// Announces a write. `text` must be the text of `tree`.
    pub fn expect(self: &Arc<Self>, key: &Bytes, text: &Bytes, tree: &Value) {
        if self.may_keep(key) {
            let write = (key.clone(), text.clone(), tree.clone());
            self.change(|state| state.expected.push(write, text.len(), (MAX_EXPECTED, self.max_bytes)));
        }
    }

    /// The tree of a stored text, if this server has written it.
    pub(super) fn take_expected(&self, key: &[u8], text: &[u8]) -> Option<Value> {
        let mut state = self.state.lock();
        let is_it = |(own_key, own_text, _): &(Bytes, Bytes, Value)| own_key == key && own_text == text;
        let at = state.expected.items.iter().position(|(write, _)| is_it(write))?;
        state.expected.remove(at).map(|(_, _, tree)| tree)
    }

    /// Counts an entry that has a tree, and takes those of the oldest entries away.
    pub(super) fn hold(self: &Arc<Self>, entry: &Arc<Entry>) {
        let weight = entry.size().max(MIN_WEIGHT);
        let limits = (usize::MAX, 2 * self.max_bytes);
        drop_trees(self.change(|state| state.holders.push(Arc::downgrade(entry), weight, limits)));
    }

    /// The object of an entry without its resource version, and its text with it. `None` if it is too deep for the
    /// parser.
    pub fn of_entry(self: &Arc<Self>, entry: &Entry) -> Option<(Value, Bytes)> {
        let text = entry.object();
        if let Some(tree) = entry.tree() {
            return Some((tree, text));
        }
        let mut tree = self.parse_stored(&entry.key, &text).ok()?;
        tree.get_mut("metadata")?.as_object_mut()?.remove("resourceVersion");
        Some((tree, text))
    }

    /// Parses the text of the object with this key.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn parse_stored(self: &Arc<Self>, key: &[u8], text: &[u8]) -> serde_json::Result<Value> {
        if !self.may_keep(key) {
            return kelson_tree::parse(text);
        }
        // Objects whose names begin alike usually have one origin. The first one takes after another of its namespace.
        let names = [memchr::memrchr2(b'-', b'/', key), memchr::memrchr(b'/', key)].map(|end| &key[..end.unwrap_or(0)]);
        let model = names.iter().find_map(|name| self.model(name));
        let tree = kelson_tree::parse_beside(text, model.as_ref().unwrap_or_default())?;
        for name in &names[..if model.is_some() { 1 } else { 2 }] {
            self.set_model(name, &tree, text.len());
        }
        Ok(tree)
    }

    /// The tree that was last set for a name. Its equal parts can be shared, and it means nothing beyond that.
    pub fn model(&self, name: impl Hash) -> Option<Value> {
        let name = self.hasher.hash_one(name);
        let state = self.state.lock();
        state.models.by_name.get(&name).or_else(|| state.older_models.by_name.get(&name)).cloned()
    }

    /// `length` is that of the tree's text, in bytes.
    pub fn set_model(self: &Arc<Self>, name: impl Hash, tree: &Value, length: usize) {
        if self.max_bytes == 0 {
            return;
        }
        let name = self.hasher.hash_one(name);
        self.change(|state| {
            let replaced = state.models.by_name.insert(name, tree.clone());
            let weight = |length: usize| length.max(MIN_WEIGHT);
            let freed = replaced.as_ref().map_or(0, |replaced| weight(replaced.text_length()));
            state.models.bytes = (state.models.bytes + weight(length)).saturating_sub(freed);
            let is_full = state.models.bytes > self.max_bytes;
            (replaced, is_full.then(|| state.next_models()))
        });
    }

    /// Drops what is older than the last period. Returns whether nothing is left.
    fn end_period(&self) -> bool {
        let mut state = self.state.lock();
        let (holders, _writes, _models) = (state.holders.expire(), state.expected.expire(), state.next_models());
        let is_done = state.is_empty();
        state.is_expiring = !is_done;
        drop(state);
        drop_trees(holders);
        is_done
    }

    /// What `change` returns is dropped after the lock is released.
    fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        if !state.is_expiring
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            state.is_expiring = true;
            runtime.spawn(expire(Arc::downgrade(self)));
        }
        change(&mut state)
    }
}

impl State {
    /// Begins a generation of models, and returns the one that goes.
    fn next_models(&mut self) -> Models {
        std::mem::replace(&mut self.older_models, take(&mut self.models))
    }

    fn is_empty(&self) -> bool {
        self.expected.items.is_empty() && self.holders.items.is_empty() && self.older_models.by_name.is_empty()
    }
}

fn drop_trees(holders: Vec<Weak<Entry>>) {
    holders.iter().filter_map(Weak::upgrade).for_each(|entry| entry.drop_tree());
}

/// Ends when the tables are empty, so that an idle server does not wake up for it.
async fn expire(trees: Weak<Trees>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        if trees.upgrade().is_none_or(|trees| trees.end_period()) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use kelson_tree::json;
    use kelson_wire::store::Object;

    use super::*;
    use crate::cache::EventKind;
    use crate::registry::find;

    /// Writes a ConfigMap or Secret as a handler and the cache do, and parses it as another server would.
    fn write(trees: &Arc<Trees>, plural: &str, number: usize) -> Arc<Entry> {
        let tree = json!({"data": {format!("key-{number}"): "x".repeat(10_000)}, "metadata": {"name": "a"}});
        let (key, value) = (Bytes::from(format!("/registry/{plural}/n{number}/a")), Bytes::from(tree.to_bytes()));
        trees.expect(&key, &value, &tree);
        trees.expect(&key, &Bytes::from("a write that fails"), &tree);
        trees.parse_stored(&key, &value).unwrap();
        let object = Object { key, value, mod_revision: 1, create_revision: 1, lease: 0 };
        let entry = Arc::new(Entry::received(&find("", plural), &object, EventKind::Added, trees).unwrap());
        trees.hold(&entry);
        entry
    }

    #[test]
    fn the_tables_are_bounded_and_become_empty() {
        let trees = Arc::new(Trees { max_bytes: 100_000, ..Trees::default() });
        let entries: Vec<_> = (0..1_000).map(|number| write(&trees, "configmaps", number)).collect();
        let held = || entries.iter().filter(|entry| entry.tree().is_some()).count();
        assert!((10..=20).contains(&held()) && entries[999].tree().is_some(), "{}", held());
        let models = |state: &State| state.models.by_name.len() + state.older_models.by_name.len();
        assert!(models(&trees.state.lock()) <= 22 && trees.state.lock().expected.items.len() <= MAX_EXPECTED);

        assert_eq!([trees.end_period(), trees.end_period()], [false, true]);

        let state = trees.state.lock();
        assert!(state.is_empty() && !state.is_expiring && held() == 0);
        assert_eq!(models(&state) + state.expected.items.capacity() + state.holders.items.capacity(), 0);
    }

    #[test]
    fn no_table_has_a_secret() {
        let trees = Arc::new(Trees::default());
        assert!(write(&trees, "secrets", 0).tree().is_none());
        let state = trees.state.lock();
        assert!(state.expected.items.is_empty() && state.models.by_name.is_empty());
    }

    #[test]
    fn another_text_of_the_key_does_not_get_the_tree() {
        let trees = Arc::new(Trees::default());
        trees.expect(&"key".into(), &"[1]".into(), &json!([1]));
        assert_eq!(
            [b"[2]", b"[1]", b"[1]"].map(|text| trees.take_expected(b"key", text)),
            [None, Some(json!([1])), None]
        );
    }
}

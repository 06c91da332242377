//! The shared allocation behind an array or a map.

use triomphe::Arc;

use crate::memo::Memo;

#[derive(Default)]
struct Node<T> {
    items: T,
    memo: Memo,
}

/// A copy is about to change, so it remembers nothing.
impl<T: Clone> Clone for Node<T> {
    fn clone(&self) -> Node<T> {
        Node { items: self.items.clone(), memo: Memo::default() }
    }
}

/// Items that are copied before a change unless they have one owner. An empty collection needs no allocation, and
/// most maps in `managedFields` are empty.
#[derive(Clone, Default)]
pub(crate) struct Shared<T>(Option<Arc<Node<T>>>);

impl<T> Shared<T> {
    pub const EMPTY: Shared<T> = Shared(None);

    #[inline]
    pub fn new(items: T) -> Shared<T> {
        Shared(Some(Arc::new(Node { items, memo: Memo::default() })))
    }

    #[inline]
    pub fn items(&self) -> Option<&T> {
        self.0.as_ref().map(|node| &node.items)
    }

    #[inline]
    pub fn memo(&self) -> Option<&Memo> {
        self.0.as_ref().map(|node| &node.memo)
    }

    #[inline]
    pub fn is_shared(&self) -> bool {
        self.0.as_ref().is_some_and(|node| !node.is_unique())
    }

    #[inline]
    pub fn is_same(&self, other: &Shared<T>) -> bool {
        match (&self.0, &other.0) {
            (Some(own), Some(other)) => Arc::ptr_eq(own, other),
            (own, other) => own.is_none() && other.is_none(),
        }
    }
}

impl<T: Clone + Default> Shared<T> {
    /// The only way to change the items, so nothing that is remembered about them can be outdated.
    pub fn items_mut(&mut self) -> &mut T {
        let node = Arc::make_mut(self.0.get_or_insert_with(Arc::default));
        node.memo = Memo::default();
        &mut node.items
    }

    pub fn into_items(self) -> T {
        self.0.map(|node| Arc::unwrap_or_clone(node).items).unwrap_or_default()
    }
}

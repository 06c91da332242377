//! Index of objects by their controller.

use std::sync::Arc;

use kelson_wire::kube::informer::{Index, Informer};
use kelson_wire::kube::{Keyed, ObjectMeta, OwnerReference};
use serde::de::DeserializeOwned;

#[derive(Clone, PartialEq, Eq, Hash)]
enum Group {
    /// Namespace and uid of the controller. A reference from another namespace is invalid, and does not count.
    Owner(Arc<str>, Arc<str>),
    /// Namespace of objects without a controller.
    Orphans(Arc<str>),
}

/// Objects by the uid of their controller, and those without one by namespace. Both are in one index, so that an
/// object that is being adopted or released is in exactly one group at each moment.
pub(crate) struct DependentIndex<T>(Arc<Index<Group, T>>);

/// Objects that an owner has or may adopt, at one moment.
pub(crate) struct Candidates<T> {
    pub owned: Vec<Arc<T>>,
    /// Objects of the owner's namespace without a controller.
    pub orphans: Vec<Arc<T>>,
}

impl<T: Keyed + DeserializeOwned + Send + Sync + 'static> DependentIndex<T> {
    /// Adds the index to an informer. `controller` returns the controller reference of an object.
    pub(crate) fn new(informer: &Informer<T>, controller: fn(&T) -> Option<&OwnerReference>) -> Arc<Self> {
        Arc::new(DependentIndex(informer.index(move |object| {
            Some(match controller(object) {
                Some(owner) => Group::Owner(object.meta().namespace.clone(), owner.uid.as_str().into()),
                None => Group::Orphans(object.meta().namespace.clone()),
            })
        })))
    }

    /// Returns the objects of the controller with this uid.
    pub(crate) fn get(&self, namespace: &Arc<str>, uid: &str) -> Vec<Arc<T>> {
        self.0.get(&Group::Owner(namespace.clone(), uid.into()))
    }

    /// Returns the number of objects of the controller with this uid.
    pub(crate) fn count(&self, namespace: &Arc<str>, uid: &str) -> usize {
        self.0.count(&Group::Owner(namespace.clone(), uid.into()))
    }

    /// Returns the objects that `owner` has or may adopt.
    pub(crate) fn candidates(&self, owner: &ObjectMeta) -> Candidates<T> {
        let groups =
            [Group::Owner(owner.namespace.clone(), owner.uid.clone()), Group::Orphans(owner.namespace.clone())];
        let [owned, orphans] = self.0.get_many(&groups);
        Candidates { owned, orphans }
    }
}

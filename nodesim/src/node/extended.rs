//! Extended resources that a client advertises in the capacity of a Node, and the amounts that its pods request.

/// Most names of one node. Further resources are not checked.
const MAX_NAMES: usize = 256;

struct Resource {
    name: Box<str>,
    /// `None` if the Node does not have the resource.
    capacity: Option<i64>,
    used: i64,
}

/// A node has this table only once it or one of its pods names an extended resource.
#[derive(Default)]
pub(crate) struct ExtendedResources(Vec<Resource>);

impl ExtendedResources {
    fn entry(&mut self, name: &str) -> Option<&mut Resource> {
        if self.0.len() < MAX_NAMES && self.0.iter().all(|known| *known.name != *name) {
            self.0.push(Resource { name: name.into(), capacity: None, used: 0 });
        }
        self.0.iter_mut().find(|known| *known.name == *name)
    }

    /// Replaces the capacities of all resources.
    pub fn advertise(&mut self, capacities: &[(&str, i64)]) {
        self.0.retain_mut(|known| {
            known.capacity = None;
            known.used > 0
        });
        for (name, capacity) in capacities {
            if let Some(resource) = self.entry(name) {
                resource.capacity = Some(*capacity);
            }
        }
    }

    /// Adds the request of a pod. A negative amount removes it.
    pub fn add_use(&mut self, name: &str, amount: i64) {
        if let Some(resource) = self.entry(name) {
            resource.used = resource.used.saturating_add(amount).max(0);
        }
    }

    /// The used amount and the capacity of an advertised resource.
    pub fn get(&self, name: &str) -> Option<(i64, i64)> {
        let resource = self.0.iter().find(|known| *known.name == *name)?;
        Some((resource.used, resource.capacity?))
    }
}

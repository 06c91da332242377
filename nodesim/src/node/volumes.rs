//! Persistent volumes that are attached to a node, and those that its pods use.

use std::sync::Arc;

/// Persistent volumes of a node.
#[derive(Debug, Default)]
pub(crate) struct NodeVolumes {
    /// `status.volumesAttached`, written by the attachment controller.
    pub attached: Box<[Box<str>]>,
    /// Mounted volumes with the number of pods that use them.
    in_use: Vec<(Arc<str>, u32)>,
    /// Whether `status.volumesInUse` was ever written, so that it must be written when it becomes empty.
    pub is_reported: bool,
    /// Whether the Node has volumes in `status.volumesInUse`. An earlier process may have reported them.
    pub is_listed: bool,
}

impl NodeVolumes {
    /// Adds the volumes of a pod.
    pub fn mount(&mut self, volumes: &[Arc<str>]) {
        for volume in volumes {
            match self.in_use.iter_mut().find(|(known, _)| known == volume) {
                Some((_, users)) => *users += 1,
                None => self.in_use.push((volume.clone(), 1)),
            }
        }
        self.is_reported |= !volumes.is_empty();
    }

    /// Removes the volumes of a pod.
    pub fn unmount(&mut self, volumes: &[Arc<str>]) {
        self.in_use.retain_mut(|(known, users)| {
            *users -= u32::from(volumes.contains(known));
            *users > 0
        });
    }

    /// Returns the names of mounted volumes.
    pub fn in_use(&self) -> Vec<&str> {
        self.in_use.iter().map(|(name, _)| &**name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_in_use_until_its_last_pod_ends() {
        let mut volumes = NodeVolumes::default();
        let names: Vec<Arc<str>> = vec!["a".into(), "b".into()];
        volumes.mount(&names);
        volumes.mount(&names[..1]);
        volumes.unmount(&names);
        assert_eq!(volumes.in_use(), ["a"]);
        volumes.unmount(&names[..1]);
        assert!(volumes.in_use().is_empty() && volumes.is_reported);
    }
}

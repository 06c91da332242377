//! ConfigMaps, Secrets, volumes and their claims: objects that pods refer to.
//!
//! A resource is watched from the first pod on that refers to one of its objects. Pods that miss an object wait here,
//! and are woken when it changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_wire::kube::meta::StringMap;
use parking_lot::RwLock;
use rustc_hash::FxHashMap;

use crate::inline_volume::InlineVolumes;

/// Many charts leave a password or the certificate of their webhook to a hook or an operator.
const SECRET_REMEDY: &str =
    " (simulated pods write no Secrets: create it, or run its writer on a real node or with `kelson run`)";

/// Resource of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum SourceKind {
    ConfigMap,
    Secret,
    Claim,
    Volume,
    Driver,
    /// NetworkPolicy. Pods wait for all of them at once, by the empty key.
    Policy,
    /// ClusterTrustBundle. Pods wait for a change of any, by the empty key.
    TrustBundle,
    Service,
    /// The EndpointSlices of a Service, by its key. A change wakes the pods that wait for the Service.
    Endpoints,
    /// Content of an inline volume. It comes from the CSI driver in place of a watch.
    Inline,
    /// Attachment of a volume to a node: `NODE/VOLUME`. It is part of the node's status and needs no watch.
    Attachment,
}

/// Resources that are watched, in the order of [`SourceKind`].
pub(crate) const WATCHED: [SourceKind; 9] = [
    SourceKind::ConfigMap,
    SourceKind::Secret,
    SourceKind::Claim,
    SourceKind::Volume,
    SourceKind::Driver,
    SourceKind::Policy,
    SourceKind::TrustBundle,
    SourceKind::Service,
    SourceKind::Endpoints,
];

impl SourceKind {
    /// Returns the name in messages.
    pub fn name(self) -> &'static str {
        match self {
            SourceKind::ConfigMap => "configmap",
            SourceKind::Secret => "secret",
            SourceKind::Claim => "persistentvolumeclaim",
            SourceKind::Volume => "persistentvolume",
            SourceKind::Driver => "csidriver",
            SourceKind::Policy => "networkpolicy",
            SourceKind::TrustBundle => "clustertrustbundle.certificates.k8s.io",
            SourceKind::Service => "service",
            SourceKind::Endpoints => "endpointslice",
            SourceKind::Inline => "volume",
            SourceKind::Attachment => "volumeattachment",
        }
    }
}

/// Object that pods refer to, reduced to what they use. Only tests print it, as its content can be secret.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub(crate) enum Source {
    /// Content of a ConfigMap or Secret by key.
    Data(BTreeMap<Box<str>, Box<[u8]>>),
    /// Name of the volume of a bound claim.
    Claim(Option<Box<str>>),
    /// CSI driver of a volume, and the name of the volume in the status of nodes. `None` for other volumes.
    Volume(Option<(Box<str>, Box<str>)>),
    /// Whether volumes of the driver must be attached before a node mounts them.
    Driver {
        attach: bool,
    },
    /// A ClusterTrustBundle.
    TrustBundle {
        signer: Box<str>,
        labels: StringMap,
        pem: Box<str>,
    },
    /// Why the driver has no content for an inline volume.
    Failure(Box<str>),
    Service(ServicePorts),
    /// Names of the ports of a Service that have a ready endpoint. A Service without ready endpoints has no entry.
    Endpoints(Box<[Box<str>]>),
}

/// The ports at which a Service accepts connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ServicePorts {
    /// Numbers and names of the ports of its cluster IP.
    Proxied(Box<[(u16, Box<str>)]>),
    /// Any port of its endpoints.
    Headless,
    /// Those of a host outside of the cluster.
    External,
}

impl Source {
    /// Returns the content of a ConfigMap or Secret.
    pub fn data(&self) -> Option<&BTreeMap<Box<str>, Box<[u8]>>> {
        match self {
            Source::Data(data) => Some(data),
            _ => None,
        }
    }
}

/// Why a container cannot start yet, or a volume cannot be mounted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SourceError {
    /// An object exists, but its state does not allow it yet, or it is not known whether it exists.
    Waiting,
    /// Message of the state `CreateContainerConfigError`, or of the event `FailedMount`.
    Failed(String),
}

/// Result of looking up an object.
pub(crate) enum Found {
    Present(Arc<Source>),
    Missing,
    /// The resource is not watched yet, or its first list is not complete.
    Unknown,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum WatchState {
    #[default]
    Unused,
    Requested,
    Synced,
}

#[derive(Default)]
struct Table {
    objects: FxHashMap<(SourceKind, Arc<str>), Arc<Source>>,
    /// Of the watched resources, and of [`SourceKind::Inline`].
    states: [WatchState; WATCHED.len() + 1],
}

/// Objects by kind and `namespace/name`. Programs of containers read from it while they run.
#[derive(Default)]
pub(crate) struct SourceTable(RwLock<Table>);

impl SourceTable {
    /// Returns the objects of a resource with their keys. `None` until its first list is complete.
    pub fn all(&self, kind: SourceKind) -> Option<Vec<(Arc<str>, Arc<Source>)>> {
        let table = self.0.read();
        let of_kind = table.objects.iter().filter(|((found, _), _)| *found == kind);
        let is_synced = table.states.get(kind as usize) == Some(&WatchState::Synced);
        is_synced.then(|| of_kind.map(|((_, key), source)| (key.clone(), source.clone())).collect())
    }

    /// Returns an object.
    pub fn get(&self, kind: SourceKind, key: &str) -> Found {
        let table = self.0.read();
        if table.states.get(kind as usize) != Some(&WatchState::Synced) {
            return Found::Unknown;
        }
        table.objects.get(&(kind, Arc::from(key))).cloned().map_or(Found::Missing, Found::Present)
    }
}

/// Table of objects, and the pods that wait for them.
#[derive(Default)]
pub(crate) struct Sources {
    pub table: Arc<SourceTable>,
    pub inline: InlineVolumes,
    /// Keys of waiting pods by the object that they wait for. A pod that has ended is dropped when it is woken.
    waiting: BTreeMap<(SourceKind, Arc<str>), Vec<Arc<str>>>,
    /// Resources whose watch has to be started.
    requested: Vec<SourceKind>,
}

impl Sources {
    /// Returns an object. An object that is missing or unknown wakes the pod when it appears.
    pub fn get_or_wait(&mut self, kind: SourceKind, key: &str, pod: &Arc<str>) -> Found {
        let found = self.table.get(kind, key);
        if matches!(found, Found::Unknown) {
            self.request(kind);
        }
        if !matches!(found, Found::Present(_)) {
            self.wait(kind, key, pod);
        }
        found
    }

    /// Wakes the pod when a required object appears, and returns why it waits.
    pub fn wait_for_missing(&mut self, kind: SourceKind, key: &str, pod: &Arc<str>) -> SourceError {
        let Found::Missing = self.get_or_wait(kind, key, pod) else { return SourceError::Waiting };
        let name = key.split_once('/').map_or(key, |(_, name)| name);
        let remedy = if kind == SourceKind::Secret { SECRET_REMEDY } else { "" };
        SourceError::Failed(format!("{} \"{name}\" not found{remedy}", kind.name()))
    }

    /// Asks for the watch of a resource, unless it has one.
    pub fn request(&mut self, kind: SourceKind) {
        let mut table = self.table.0.write();
        if table.states[kind as usize] == WatchState::Unused {
            table.states[kind as usize] = WatchState::Requested;
            self.requested.push(kind);
        }
    }

    /// Asks for the watch of a resource, and returns whether its first list is complete.
    pub fn is_synced(&mut self, kind: SourceKind) -> bool {
        self.request(kind);
        self.table.0.read().states[kind as usize] == WatchState::Synced
    }

    /// Whether a resource has objects. `None` until its first list is complete.
    pub fn has_any(&mut self, kind: SourceKind) -> Option<bool> {
        self.is_synced(kind).then(|| self.table.0.read().objects.keys().any(|(found, _)| *found == kind))
    }

    /// Wakes the pod when an object changes.
    pub fn wait(&mut self, kind: SourceKind, key: &str, pod: &Arc<str>) {
        let pods = self.waiting.entry((kind, key.into())).or_default();
        if !pods.contains(pod) {
            pods.push(pod.clone());
        }
    }

    /// Undoes [`Sources::wait`].
    pub fn stop_waiting(&mut self, kind: SourceKind, key: &str, pod: &Arc<str>) {
        let mut pods = self.wake(kind, key);
        pods.retain(|waiting| waiting != pod);
        if !pods.is_empty() {
            self.waiting.insert((kind, key.into()), pods);
        }
    }

    /// Sets or removes an object. Returns the keys of the pods to wake.
    pub fn set(&mut self, kind: SourceKind, key: Arc<str>, source: Option<Source>) -> Vec<Arc<str>> {
        let entry = (kind, key);
        match source {
            Some(source) => self.table.0.write().objects.insert(entry.clone(), Arc::new(source)),
            None => self.table.0.write().objects.remove(&entry),
        };
        match kind {
            SourceKind::TrustBundle => self.wake(kind, ""),
            SourceKind::Endpoints => self.wake(SourceKind::Service, &entry.1),
            _ => self.waiting.remove(&entry).unwrap_or_default(),
        }
    }

    /// Returns the pods that wait for an object, and forgets them.
    pub fn wake(&mut self, kind: SourceKind, key: &str) -> Vec<Arc<str>> {
        self.waiting.remove(&(kind, key.into())).unwrap_or_default()
    }

    /// Called when the first list of a resource is complete. Returns the keys of the pods to wake.
    pub fn synced(&mut self, kind: SourceKind) -> Vec<Arc<str>> {
        self.table.0.write().states[kind as usize] = WatchState::Synced;
        let keys: Vec<_> = self.waiting.keys().filter(|(waiting, _)| *waiting == kind).cloned().collect();
        keys.into_iter().filter_map(|key| self.waiting.remove(&key)).flatten().collect()
    }

    /// Whether the first list of a requested resource is still missing.
    pub fn is_listing(&self) -> bool {
        self.table.0.read().states[..WATCHED.len()].contains(&WatchState::Requested)
    }

    /// Whether a watch has to be started.
    pub fn is_requested(&self) -> bool {
        !self.requested.is_empty()
    }

    /// Returns the resources whose watch has to be started.
    pub fn take_requested(&mut self) -> Vec<SourceKind> {
        std::mem::take(&mut self.requested)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resource_is_requested_once_and_wakes_its_pods() {
        let mut sources = Sources::default();
        let pods: Vec<Arc<str>> = vec!["n/a".into(), "n/b".into()];
        for pod in &pods {
            assert!(matches!(sources.get_or_wait(SourceKind::ConfigMap, "n/x", pod), Found::Unknown));
        }
        assert_eq!(sources.take_requested(), [SourceKind::ConfigMap]);
        assert!(sources.take_requested().is_empty());
        assert!(sources.set(SourceKind::ConfigMap, "n/y".into(), Some(Source::Data(BTreeMap::new()))).is_empty());
        assert_eq!(sources.synced(SourceKind::ConfigMap), pods);
        assert!(matches!(sources.get_or_wait(SourceKind::ConfigMap, "n/x", &pods[0]), Found::Missing));
        assert!(matches!(sources.get_or_wait(SourceKind::ConfigMap, "n/y", &pods[1]), Found::Present(_)));
        assert_eq!(sources.set(SourceKind::ConfigMap, "n/x".into(), Some(Source::Claim(None))), pods[..1]);
    }
}

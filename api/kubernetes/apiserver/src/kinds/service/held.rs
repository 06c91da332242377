//! What a Service holds, and the records in the store that name it as the owner.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use kelson_common::cidr::parse_ip_sloppy;
use kelson_kinds::validate::read::list;
use kelson_tree::{Value, json};
use kelson_wire::clock;
use kelson_wire::kube::timestamp;
use kelson_wire::store::{BackendError, Written};

use crate::cache::Cache;
use crate::cluster::ClusterState;
use crate::object::{metadata_text, new_uid};
use crate::protobuf;

/// Addresses and node ports.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Held {
    pub addresses: BTreeSet<IpAddr>,
    pub ports: BTreeSet<u16>,
}

impl Held {
    /// What a Service with this spec holds.
    pub fn of(spec: &Value) -> Held {
        if spec["type"] == "ExternalName" {
            return Held::default();
        }
        let addresses = list(spec, "clusterIPs").iter().chain([&spec["clusterIP"]]).filter_map(Value::as_str);
        let ports = list(spec, "ports").iter().map(|port| &port["nodePort"]).chain([&spec["healthCheckNodePort"]]);
        Held {
            addresses: addresses.filter_map(parse_ip_sloppy).map(|address| address.to_canonical()).collect(),
            ports: ports.filter_map(|port| u16::try_from(port.as_i64()?).ok()).filter(|port| *port > 0).collect(),
        }
    }
}

/// A Service, by its name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Owner {
    pub namespace: String,
    pub name: String,
}

impl Owner {
    pub fn of(service: &Value) -> Owner {
        Owner { namespace: metadata_text(service, "namespace").into(), name: metadata_text(service, "name").into() }
    }

    /// A record of an allocation to this Service. `record` has its kind and labels.
    pub fn record(&self, name: &str, mut record: Value) -> Value {
        record["metadata"]["name"] = name.into();
        record["metadata"]["uid"] = new_uid().into();
        record["metadata"]["creationTimestamp"] = timestamp::now().into();
        record["spec"] = json!({"parentRef": {"resource": "services", "namespace": self.namespace, "name": self.name}});
        record
    }

    /// What the Service holds in the store; `None` if it cannot be decoded.
    pub async fn holds(&self, cluster: &ClusterState) -> Result<Option<Held>, BackendError> {
        let key = cluster.core.services.resource.key(&self.namespace, &self.name);
        let Some(object) = cluster.store.get(key.into()).await?.object else { return Ok(Some(Held::default())) };
        Ok(parse(&object.value).map(|service| Held::of(&service["spec"])))
    }
}

/// A stored record of an allocation.
pub(super) struct Record(pub Value);

impl Record {
    /// A record that cannot be decoded has no owner, and never grows old.
    pub fn parse(stored: &Bytes) -> Record {
        Record(parse(stored).unwrap_or_default())
    }

    /// `None` if its parent is no Service.
    pub fn owner(&self) -> Option<Owner> {
        let text = |name: &str| self.0["spec"]["parentRef"][name].as_str().unwrap_or_default();
        let is_service = text("group").is_empty() && text("resource") == "services";
        is_service.then(|| Owner { namespace: text("namespace").into(), name: text("name").into() })
    }

    /// Whether the write that made it is over, and its Service holds nothing that `is_used` accepts.
    pub async fn is_abandoned(
        &self,
        cluster: &ClusterState,
        is_used: impl Fn(&Held) -> bool,
    ) -> Result<bool, BackendError> {
        let created = timestamp::parse(metadata_text(&self.0, "creationTimestamp"));
        let age = created.and_then(|created| clock::now().duration_since(created).ok());
        // A write takes real time, so an advance of the clock does not end it.
        if clock::is_held() || age.is_none_or(|age| age < longest_write(cluster)) {
            return Ok(false);
        }
        let Some(owner) = self.owner() else { return Ok(true) };
        Ok(owner.holds(cluster).await?.is_some_and(|held| !is_used(&held)))
    }
}

/// Deletes an object if `can_go` accepts its text. The store is read only if the cache is behind or does not agree.
pub(super) async fn delete_if(
    cluster: &ClusterState,
    cache: &Cache,
    key: Bytes,
    can_go: impl Fn(&Bytes) -> bool,
) -> Result<(), BackendError> {
    let stored = match cache.get(&key).filter(|entry| can_go(&entry.object())).map(|entry| entry.revision) {
        Some(revision) => match cluster.store.try_delete(key, revision).await? {
            Written::Done { .. } => None,
            Written::Conflict { current, .. } => current,
        },
        None => cluster.store.get(key).await?.object,
    };
    if let Some(object) = stored.filter(|object| can_go(&object.value)) {
        cluster.store.try_delete(object.key, object.mod_revision).await?;
    }
    Ok(())
}

/// Longest time between an allocation and the write of its Service.
pub(super) fn longest_write(cluster: &ClusterState) -> Duration {
    cluster.config.request_timeout.saturating_mul(2)
}

fn parse(stored: &Bytes) -> Option<Value> {
    serde_json::from_slice(&protobuf::stored_json(stored).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_holds_each_address_and_port_once() {
        let ports = json!([{"nodePort": 30000}, {"nodePort": 30000, "protocol": "UDP"}, {"port": 1}]);
        let held = Held::of(&json!({
            "clusterIP": "10.96.0.010", "clusterIPs": ["10.96.0.10", "FD00::1"], "healthCheckNodePort": 30001,
            "ports": ports,
        }));
        assert_eq!(held.addresses, ["10.96.0.10", "fd00::1"].map(|address| address.parse().unwrap()).into());
        assert_eq!(held.ports, [30000, 30001].into());
        assert_eq!(Held::of(&json!({"clusterIP": "None"})), Held::default());
    }
}

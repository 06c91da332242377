//! ServiceCIDRs: the condition `Ready`, and protection of those whose addresses Services still use.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kelson_common::cidr::{IpNet, parse_sloppy};
use kelson_objects::json_view;
use kelson_objects::networking::{ServiceCIDRSpec, ServiceCIDRStatus};
use kelson_wire::keyed;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, ListParams, ObjectMeta, timestamp};
use serde_json::json;

use crate::context::ControllerContext;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::{PartialObject, now_seconds, seconds};

const FIELD_MANAGER: &str = "service-cidr-controller";
const FINALIZER: &str = "networking.k8s.io/service-cidr-finalizer";
/// Time after a deletion in which API servers notice it and allocate no more addresses.
const GRACE: i64 = 10;
/// Time between two checks whether the addresses of a terminating ServiceCIDR are released.
const RECHECK: Duration = Duration::from_secs(5);

/// A ServiceCIDR.
#[json_view]
#[derive(Clone, Debug)]
pub(crate) struct ServiceCidr {
    metadata: ObjectMeta,
    spec: ServiceCIDRSpec,
    status: ServiceCIDRStatus,
}

keyed!(ServiceCidr);

fn networks(cidr: &ServiceCidr) -> impl Iterator<Item = IpNet> {
    cidr.spec.cidrs().iter().filter_map(parse_sloppy)
}

/// Whether a ServiceCIDR can be deleted: others contain its ranges, or each used address.
fn is_deletable(cidr: &ServiceCidr, all: &[Arc<ServiceCidr>], used: &[IpAddr]) -> bool {
    let others = || {
        let others =
            all.iter().filter(|other| other.metadata.name != cidr.metadata.name && !other.metadata.is_terminating());
        others.flat_map(|other| networks(other))
    };
    let is_covered = |own: IpNet| others().any(|other| other.contains(&own));
    networks(cidr).all(is_covered)
        || !used.iter().any(|address| {
            networks(cidr).any(|own| own.contains(address)) && !others().any(|other| other.contains(address))
        })
}

/// The controller. Its keys are names.
pub(crate) struct ServiceCidrs {
    context: Arc<ControllerContext>,
    cidrs: Arc<Informer<ServiceCidr>>,
    queue: WorkQueue,
}

impl ServiceCidrs {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<ServiceCidrs> {
        let this = Arc::new(ServiceCidrs {
            context: context.clone(),
            cidrs: context.watch(Gvr::SERVICE_CIDRS),
            queue: WorkQueue::new(Duration::ZERO),
        });
        this.on_change(&this.cidrs, |this, delta| this.queue.add(delta.latest().metadata.name.clone()));
        this
    }

    async fn used_addresses(&self) -> Result<Vec<IpAddr>, Error> {
        let all = self.context.client.list::<PartialObject>(&Gvr::IP_ADDRESSES, "", &ListParams::default()).await?;
        Ok(all.items.iter().filter_map(|object| object.metadata.name.parse().ok()).collect())
    }

    async fn set_ready(&self, cidr: &ServiceCidr, status: &str, reason: &str, message: &str) -> Result<(), Error> {
        let known = cidr.status.conditions().iter().find(|one| one.r#type() == "Ready");
        if known.is_some_and(|one| (one.status(), one.reason(), one.message()) == (status, reason, message)) {
            return Ok(());
        }
        let since = known.filter(|one| one.status() == status).and_then(|one| one.last_transition_time());
        let condition = json!({
            "type": "Ready", "status": status, "reason": reason, "message": message,
            "lastTransitionTime": since.map_or_else(timestamp::now, str::to_string),
        });
        let fields = json!({"status": {"conditions": [condition]}});
        self.context.api(&Gvr::SERVICE_CIDRS).apply(&cidr.metadata, "status", FIELD_MANAGER, fields).await
    }
}

queued!(ServiceCidrs, "service CIDR");

impl Controller for ServiceCidrs {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let Some(cidr) = self.cidrs.get(key) else { return Ok(None) };
        let meta = &cidr.metadata;
        let has_finalizer = control::has_finalizer(meta, FINALIZER);
        if !meta.is_terminating() {
            if !has_finalizer {
                // The update queues the key again.
                return self.context.api(&Gvr::SERVICE_CIDRS).add_finalizer(meta, FINALIZER).await.map(|()| None);
            }
            return self.set_ready(&cidr, "True", "", "Kubernetes Service CIDR is ready").await.map(|()| None);
        }
        if !has_finalizer {
            return Ok(None);
        }
        if !is_deletable(&cidr, &self.cidrs.all(), &self.used_addresses().await?) {
            let message = "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new \
                           ServiceCIDR";
            self.set_ready(&cidr, "False", "Terminating", message).await?;
            return Ok(Some(RECHECK));
        }
        let left = seconds(meta.deletion_timestamp.as_deref()) + GRACE - now_seconds();
        if left > 0 {
            return Ok(Some(Duration::from_secs(left.unsigned_abs())));
        }
        self.context.api(&Gvr::SERVICE_CIDRS).remove_finalizer(meta, FINALIZER).await?;
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cidr(name: &str, cidrs: &[&str]) -> Arc<ServiceCidr> {
        let text = json!({"metadata": {"name": name}, "spec": {"cidrs": cidrs}});
        Arc::new(serde_json::from_str(&text.to_string()).unwrap())
    }

    #[test]
    fn networks_contain_addresses_of_their_family() {
        let is_needed = |range: &str, used: &str| !is_deletable(&cidr("a", &[range]), &[], &[used.parse().unwrap()]);
        assert!(is_needed("10.96.3.4/16", "10.96.0.0") && is_needed("10.96.3.4/16", "10.96.255.1"));
        assert!(!is_needed("10.96.3.4/16", "10.97.0.1") && !is_needed("10.96.3.4/16", "::a60:1"));
        assert!(is_needed("::/0", "fd00::1") && is_needed("010.0.0.0/08", "10.0.0.1"));
        assert_eq!(networks(&cidr("a", &["10.0.0.0", "10.0.0.0/33", "x/8", "::/129"])).count(), 0);
    }

    #[test]
    fn used_addresses_keep_the_last_range_that_has_them() {
        let first = cidr("a", &["10.0.0.0/24"]);
        let second = cidr("b", &["10.0.0.0/25"]);
        let used = |address: &str| [address.parse().unwrap()];
        let both = [first.clone(), second.clone()];
        assert!(is_deletable(&first, &both, &used("10.0.0.1")), "the other one has the address");
        assert!(!is_deletable(&first, &both, &used("10.0.0.200")));
        assert!(is_deletable(&second, &both, &used("10.0.0.1")), "it is part of the other one");
        assert!(!is_deletable(&first, &both[..1], &used("10.0.0.1")));
        assert!(is_deletable(&first, &both[..1], &[]));
    }
}

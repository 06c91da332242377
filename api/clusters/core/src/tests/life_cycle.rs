//! The life of a plain cluster on a host whose addresses are not local.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelson_wire::kube::{Body, BoxError, Kubeconfig, Transport, full};
use kelson_wire::model::ModelStore;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::cluster::{PlainCluster, pool};
use crate::cluster::kubernetes::Kubernetes;
use crate::error::ClusterResult;
use crate::plain::Shape;
use crate::pool::{NodeSpec, RealVmPlan, SimulatedVm};
use crate::region::{
    Address, ControlPlane, Fleet, Host, HostError, OperationKind, OperationStatus, Provider, async_trait,
};

/// Host, provider and API server of one cluster. Each VM is a Ready node at once.
#[derive(Clone, Default)]
struct Lab {
    address: Arc<Mutex<Option<Address>>>,
    nodes: Arc<Mutex<Vec<NodeSpec>>>,
}

#[async_trait]
impl Transport for Lab {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        let node = |node: &NodeSpec| json!({"metadata": {"name": node.name, "labels": node.labels}, "status": ready});
        let items: Vec<Value> = match request.uri().path() {
            "/api/v1/nodes" => self.nodes.lock().iter().map(node).collect(),
            _ => Vec::new(),
        };
        Ok(http::Response::new(full(json!({"metadata": {}, "items": items}).to_string())))
    }
}

#[async_trait]
impl Host for Lab {
    fn allocate_address(&self, uid: &str, _: Option<u16>) -> Result<Address, HostError> {
        Ok(Address { host: format!("api-{uid}.invalid"), port: 443 })
    }

    async fn start(&self, control_plane: &ControlPlane) -> Result<Kubeconfig, HostError> {
        *self.address.lock() = Some(control_plane.address.clone());
        Ok(Kubeconfig::default())
    }

    fn credentials(&self, _: &str) -> Option<Kubeconfig> {
        self.address.lock().is_some().then(Kubeconfig::default)
    }

    fn connect(&self, _: &Kubeconfig) -> Result<Kubernetes, HostError> {
        Ok(Kubernetes::with_transport(Arc::new(self.clone())))
    }

    async fn kubectl(&self, _: &str, _: &[String]) -> Result<(i32, String), HostError> {
        Err(HostError("this host has no kubectl".into()))
    }

    async fn set_simulated_vms(&self, _: &str, vms: Vec<SimulatedVm>) -> Result<(), HostError> {
        *self.nodes.lock() = vms.into_iter().map(|vm| vm.node).collect();
        Ok(())
    }

    async fn stop(&self, _: &str) {
        *self.address.lock() = None;
        self.nodes.lock().clear();
    }

    async fn delete(&self, uid: &str) -> Result<(), HostError> {
        self.stop(uid).await;
        Ok(())
    }
}

impl Provider<PlainCluster> for Lab {
    fn wanted_control_plane(&self, cluster: &PlainCluster) -> ClusterResult<ControlPlane> {
        Ok(ControlPlane {
            uid: cluster.uid.clone(),
            id: cluster.name.clone(),
            name: cluster.name.clone(),
            address: self.allocate_address(&cluster.uid, None).unwrap(),
            version: cluster.pools[0].target_version.clone(),
            location: cluster.location.clone(),
            service_cidr: "10.0.0.0/16".into(),
            pod_cidr: "10.128.0.0/9".into(),
            real_pod_cidr: None,
            ipv6: None,
            members: 1,
            issuer: None,
            reviews: None,
            rotations: Default::default(),
        })
    }

    fn real_vm_plan(&self, _: &PlainCluster, _: Vec<NodeSpec>) -> Option<RealVmPlan> {
        None
    }
}

/// Opens the store as a new process would, and runs a region until this operation has succeeded.
async fn operate(
    store: &Arc<ModelStore>,
    lab: &Arc<Lab>,
    kind: OperationKind,
    change: impl FnOnce(&mut PlainCluster),
) -> Arc<Fleet<PlainCluster>> {
    let (earlier, _) = Fleet::<PlainCluster>::open(store.clone(), lab.clone(), None).await.unwrap();
    let begun = earlier.begin("c", kind, |record| {
        change(record.get_or_insert_default());
        Ok(())
    });
    let (_, id) = begun.await.unwrap();
    let refused = earlier.begin("c", kind, |_| Ok(())).await.unwrap_err();
    assert!(refused.message.contains("operation on the cluster"), "{refused}");

    // The process that has begun the operation ends before its first step.
    let (fleet, begun) = Fleet::open(store.clone(), lab.clone(), None).await.unwrap();
    fleet.attach(Arc::<Lab>::downgrade(lab));
    let mut changes = fleet.changed.subscribe();
    let running = tokio::spawn(fleet.clone().run(begun, Vec::new(), CancellationToken::new()));
    let operation = || fleet.operations.get(&id).unwrap();
    while operation().ended.is_none() {
        tokio::time::timeout(Duration::from_secs(60), changes.changed()).await.unwrap().unwrap();
    }
    running.abort();
    assert_eq!(operation().status, OperationStatus::Succeeded, "{:?}", operation());
    fleet
}

#[tokio::test]
async fn a_plain_cluster_is_created_scaled_upgraded_stopped_and_deleted() {
    const TYPE: &str = "node.kubernetes.io/instance-type";
    let store = Arc::new(ModelStore::new());
    let lab = Arc::new(Lab::default());
    let nodes = || lab.nodes.lock().clone();

    let pools = [json!({"name": "a", "count": 1001, "vmSize": "3cpu-700mi-5gpu", "nodeLabels": {TYPE: "m5.large"}})];
    operate(&store, &lab, OperationKind::Create, |cluster| *cluster = PlainCluster::new(&pools)).await;
    assert_eq!(lab.address.lock().as_ref().unwrap().host, "api-1.invalid");
    let NodeSpec { name, size, labels, .. } = nodes().pop().unwrap();
    assert_eq!((name.as_str(), labels[TYPE].as_str()), ("a-001000", "m5.large"));
    assert_eq!((nodes().len(), size.vcpus, size.memory_mib, size.gpus), (1001, 3, 700, 5));

    operate(&store, &lab, OperationKind::Scale, |cluster| cluster.pools[0].pool.count = 2).await;
    operate(&store, &lab, OperationKind::Upgrade, |cluster| cluster.pools[0].target_version = "1.36.0".into()).await;
    let upgraded = nodes();
    assert_eq!(upgraded.iter().map(|node| &node.version).collect::<Vec<_>>(), ["1.36.0"; 2]);

    operate(&store, &lab, OperationKind::Stop, |cluster| cluster.stopped = true).await;
    assert!(nodes().is_empty());
    operate(&store, &lab, OperationKind::Start, |cluster| cluster.stopped = false).await;
    assert_eq!(nodes(), upgraded);

    let fleet = operate(&store, &lab, OperationKind::Delete, |cluster| cluster.deleting = true).await;
    assert!(nodes().is_empty() && fleet.clusters.list("").is_empty() && fleet.nodes.list("").is_empty());
}

#[test]
fn a_plain_pool_is_refused_only_for_what_no_node_can_have() {
    for (field, value) in [
        ("name", json!("A")),
        ("vmSize", json!("0cpu-1gi")),
        ("vmSize", json!("1cpu-1mi")),
        ("nodeLabels", json!({"a b": ""})),
        ("nodeLabels", json!({"a..b/c": ""})),
        ("maxPods", json!(u32::MAX)),
        ("nodeTaints", json!(["a:Never"])),
        ("availabilityZones", json!(["a/b"])),
        ("count", json!(9001)),
    ] {
        let mut request = json!({"name": "a", "enableAutoScaling": true, "minCount": 0, "maxCount": 9000});
        pool(&request).unwrap();
        request[field] = value;
        assert_eq!(pool(&request).unwrap_err().target, field);
    }
    for text in ["4cpu", "4cpu-8", "4cpu-8gi-", "4cpu-4194304gi", "4cpu-8gi-1gpu-1gpu"] {
        assert_eq!(Shape::parse(text), None, "{text}");
    }
}

//! The objects that kubeadm and kind create. As there, they are created once: what the user deletes stays away.

use kelson_common::yaml;
use kelson_objects::Object;
use kelson_objects::apps::Deployment;
use kelson_objects::core::Service;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_objects::storage::StorageClass;
use kelson_wire::kube::{ApiError, Client, Gvr};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::system_pods;
use crate::cluster::kubernetes::{failed, unless_absent};
use crate::cluster::objects::{NAMESPACE, cluster_scoped, namespaced};
use crate::error::{ClusterError, ClusterResult};
use crate::pool::REAL_LABEL;
use crate::test_cluster::{ProxyMode, TestProfile};

/// The provisioner of kind's storage class. The simulated CSI driver serves its claims.
pub const LOCAL_PATH_PROVISIONER: &str = "rancher.io/local-path";
/// That driver. It creates a class with the name [`CLASS`] at its start, unless there is one.
const SIMULATED_DRIVER: &str = "disk.sim.kelson.dev";
const CLASS: &str = "standard";
/// The ConfigMap that is created last, and so shows that the cluster has got all objects.
const KUBEADM_CONFIG: &str = "kubeadm-config";

const RBAC: &str = "rbac.authorization.k8s.io";
const RESOURCES: [Gvr; 10] = [
    Gvr::NAMESPACES,
    Gvr::DAEMON_SETS,
    Gvr::SERVICE_ACCOUNTS,
    Gvr::CONFIG_MAPS,
    Gvr::SERVICES,
    Gvr::DEPLOYMENTS,
    Gvr::CLUSTER_ROLES,
    cluster_scoped(RBAC, "clusterrolebindings", "ClusterRoleBinding"),
    namespaced(RBAC, "roles", "Role"),
    namespaced(RBAC, "rolebindings", "RoleBinding"),
];

/// The settings that the objects show.
pub struct KindObjects<'a> {
    pub name: &'a str,
    /// Without a leading `v`.
    pub version: &'a str,
    /// `HOST:PORT` at which nodes reach the API server.
    pub endpoint: String,
    /// The certificate of the cluster's CA: PEM in base64.
    pub authority: String,
    /// The IPv4 ranges.
    pub pod_cidr: &'a str,
    pub service_cidr: &'a str,
    pub dns_address: &'a str,
    pub profile: &'a TestProfile,
}

impl KindObjects<'_> {
    /// Creates the objects in a new cluster. After a failure the next call goes on.
    ///
    /// # Errors
    /// What the API server refuses.
    pub async fn install(&self, client: &Client) -> ClusterResult<()> {
        if exists(client, &Gvr::CONFIG_MAPS, NAMESPACE, KUBEADM_CONFIG).await.map_err(failed)? {
            return Ok(());
        }

        replace_class(client).await?;
        for object in self.objects()? {
            let document = PartialObjectMetadata::of(&object);
            let metadata = document.metadata();
            let gvr = RESOURCES.iter().find(|gvr| document.kind() == gvr.kind);
            let gvr = gvr.ok_or_else(|| ClusterError::internal(format!("{} has an unknown kind", metadata.name())))?;
            // A second creation of the DNS Service would fail on its address, and not on its name.
            if !exists(client, gvr, metadata.namespace(), metadata.name()).await.map_err(failed)? {
                client.create::<IgnoredAny>(gvr, metadata.namespace(), &object).await.map_err(failed)?;
            }
        }
        Ok(())
    }

    fn objects(&self) -> ClusterResult<Vec<Value>> {
        let mut objects: Vec<Value> = yaml::decode(include_bytes!("system.yaml")).map_err(internal)?;
        for object in &mut objects {
            let is_kind = |gvr: Gvr| PartialObjectMetadata::of(object).kind() == gvr.kind;
            if is_kind(Gvr::SERVICES) {
                Service::of_mut(object).spec_mut().set_cluster_ip(self.dns_address);
            } else if is_kind(Gvr::DEPLOYMENTS) && self.profile.has_real_nodes() {
                require_real_node(Deployment::of_mut(object));
            }
        }

        objects.extend(self.profile.kind_cluster.iter().flat_map(system_pods::workloads));
        objects.push(config_map("kube-public", "cluster-info", "kubeconfig", &self.cluster_info())?);
        if !self.profile.kind_cluster.as_ref().is_some_and(|kind| kind.disable_kube_proxy) {
            let mut proxy = config_map(NAMESPACE, "kube-proxy", "config.conf", &self.proxy_configuration())?;
            PartialObjectMetadata::of_mut(&mut proxy).metadata_mut().labels_mut().insert("app", "kube-proxy");
            // kube-proxy runs outside of its pod and does not read it, so an edit must not seem to work.
            proxy["immutable"] = true.into();
            objects.push(proxy);
        }
        objects.push(config_map(NAMESPACE, KUBEADM_CONFIG, "ClusterConfiguration", &self.cluster_configuration())?);
        Ok(objects)
    }

    /// The ranges of all families, separated by commas.
    fn pod_subnet(&self) -> String {
        self.profile.ipv6.map_or_else(|| self.pod_cidr.into(), |ipv6| format!("{},{}", self.pod_cidr, ipv6.pods))
    }

    fn service_subnet(&self) -> String {
        let first = self.service_cidr;
        self.profile.ipv6.map_or_else(|| first.into(), |ipv6| format!("{first},{}", ipv6.services))
    }

    fn cluster_info(&self) -> Value {
        let cluster =
            json!({"server": format!("https://{}", self.endpoint), "certificate-authority-data": self.authority});
        json!({"apiVersion": "v1", "kind": "Config", "clusters": [{"name": "", "cluster": cluster}]})
    }

    fn proxy_configuration(&self) -> Value {
        let mut fields = self.profile.kube_proxy_config.clone();
        fields.insert("apiVersion".into(), "kubeproxy.config.k8s.io/v1alpha1".into());
        fields.insert("kind".into(), "KubeProxyConfiguration".into());
        fields.insert("mode".into(), json!(self.profile.kube_proxy_mode.unwrap_or(ProxyMode::Iptables)));
        fields.entry("clusterCIDR").or_insert_with(|| self.pod_subnet().into());
        fields.into()
    }

    /// Network plugins read their ranges here.
    fn cluster_configuration(&self) -> Value {
        json!({
            "apiVersion": "kubeadm.k8s.io/v1beta4",
            "kind": "ClusterConfiguration",
            "clusterName": self.name,
            "controlPlaneEndpoint": self.endpoint,
            "imageRepository": "registry.k8s.io",
            "kubernetesVersion": format!("v{}", self.version),
            "networking": {
                "dnsDomain": "cluster.local", "podSubnet": self.pod_subnet(), "serviceSubnet": self.service_subnet(),
            },
        })
    }
}

fn internal(error: impl ToString) -> ClusterError {
    ClusterError::internal(error.to_string())
}

/// A ConfigMap with one document in YAML.
fn config_map(namespace: &str, name: &str, key: &str, document: &Value) -> ClusterResult<Value> {
    let text = String::from_utf8(yaml::from_json(document).map_err(internal)?).map_err(internal)?;
    let metadata = json!({"name": name, "namespace": namespace});
    Ok(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {key: text}}))
}

/// A simulated pod answers no query.
fn require_real_node(deployment: &mut Deployment) {
    let terms = json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": REAL_LABEL, "operator": "Exists"}]}]});
    let affinity = deployment.spec_mut().template_mut().spec_mut().affinity_mut().node_affinity_mut();
    *affinity.required_during_scheduling_ignored_during_execution_mut() = terms.into();
}

async fn exists(client: &Client, gvr: &Gvr, namespace: &str, name: &str) -> Result<bool, ApiError> {
    match client.get::<IgnoredAny>(gvr, namespace, name).await {
        Err(error) if error.is_not_found() => Ok(false),
        found => found.map(|_| true),
    }
}

/// Puts kind's class in the place of that of the simulated driver. The provisioner of a class cannot change.
async fn replace_class(client: &Client) -> ClusterResult<()> {
    let gvr = Gvr::STORAGE_CLASSES;
    let class = json!({
        "apiVersion": gvr.api_version(), "kind": gvr.kind,
        "metadata": {"name": CLASS, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": LOCAL_PATH_PROVISIONER, "reclaimPolicy": "Delete", "volumeBindingMode": "WaitForFirstConsumer",
    });
    match client.create::<IgnoredAny>(&gvr, "", &class).await {
        Err(error) if error.is_already_exists() => {}
        created => return created.map(drop).map_err(failed),
    }

    let found: StorageClass = client.get(&gvr, "", CLASS).await.map_err(failed)?;
    if found.provisioner() != SIMULATED_DRIVER {
        return Ok(());
    }
    unless_absent(client.delete(&gvr, "", CLASS, &json!({})).await)?;
    client.create::<IgnoredAny>(&gvr, "", &class).await.map(drop).map_err(failed)
}

//! The invariants of skipped webhooks, on the real API server. All addresses are those of this test's own sockets.

use std::sync::Arc;

use kelson_kube::pki::Authority;
use kelson_kube::{Gateway, KubeletClient, User};
use kelson_wire::kube::{Client, Gvr, ListParams};
use kelson_wire::model::ModelStore;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::poll;
use crate::digest::mix;
use crate::{Config, KubeletConfig, Simulator};

const WEBHOOKS: Gvr = Gvr {
    group: "admissionregistration.k8s.io",
    resource: "validatingwebhookconfigurations",
    kind: "ValidatingWebhookConfiguration",
    ..Gvr::NODES
};
const SIMULATED: &str = "node-00000";
/// A Node without a kubelet.
const REAL: &str = "real";
/// A Node with the provider ID, labels and address of the simulated one.
const COPY: &str = "copy";

struct Cluster {
    client: Client,
    stop: CancellationToken,
    simulator: JoinHandle<()>,
}

impl Cluster {
    async fn start(change: fn(&mut kelson_kube::Config)) -> Cluster {
        let authority = Authority::ephemeral().unwrap();
        let mut config = kelson_kube::Config::without_controllers();
        let identity = authority.client("client", "client", &["system:masters"]).unwrap();
        config.kubelet_client = Some(KubeletClient { identity, authority: authority.certificate().into() });
        config.pods_through_kubelets = true;
        change(&mut config);
        let gateway = Gateway::start(Arc::new(ModelStore::new()), config).await.unwrap();
        let client = Client::new(gateway.transport(User::new("tester", &["system:masters"])), "tester");

        let server = authority.kubelet("kubelet", "simulated", &["127.0.0.1"]).unwrap();
        let kubelet = KubeletConfig {
            listen: ([127, 0, 0, 1], 0).into(),
            cert_pem: server.certificate.into(),
            key_pem: server.key.into(),
            client_ca_pem: authority.certificate().into(),
            max_connections: 16,
        };
        let config = Config { nodes: 1, kubelet: Some(kubelet), ..Config::default() };
        let (simulator, _) = Simulator::new(client.clone(), config).await.unwrap();
        let stop = CancellationToken::new();
        let cluster = Cluster { client, simulator: tokio::spawn(simulator.run(stop.clone())), stop };

        let get = async || cluster.client.get(&Gvr::NODES, "", SIMULATED).await.map_err(|error| error.to_string());
        let mut copy: Value = poll::until("a node", get).await;
        copy["metadata"] = json!({"name": COPY, "labels": copy["metadata"]["labels"]});
        cluster.create(&Gvr::NODES, "", copy).await;
        cluster.create(&Gvr::NODES, "", json!({"metadata": {"name": REAL}})).await;
        cluster
    }

    /// Returns when the API server's cache has the object, which a list waits for.
    async fn create(&self, gvr: &Gvr, namespace: &str, object: Value) {
        self.client.create::<Value>(gvr, namespace, &object).await.unwrap();
        let params = ListParams { label_selector: "absent".into(), ..ListParams::default() };
        self.client.list::<Value>(gvr, namespace, &params).await.unwrap();
    }

    /// Adds a webhook for the Secrets with the label `app`, and its Service, which has no pod yet.
    async fn webhook(&self, app: &str, selector: Value) {
        let spec = json!({"selector": selector, "ports": [{"port": 443}]});
        self.create(&Gvr::SERVICES, "default", json!({"metadata": {"name": app}, "spec": spec})).await;
        let webhook = json!({
            "name": "secrets.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": {"service": {"namespace": "default", "name": app}},
            "objectSelector": {"matchLabels": {"app": app}},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}],
        });
        self.create(&WEBHOOKS, "", json!({"metadata": {"name": app}, "webhooks": [webhook]})).await;
        assert!(!self.is_skipped(app).await);
    }

    async fn pod(&self, namespace: &str, app: &str, node: &str) {
        let spec = json!({"nodeName": node, "containers": [{"name": "c", "image": "operator"}]});
        let metadata = json!({"generateName": "pod-", "labels": {"app": app}});
        self.create(&Gvr::PODS, namespace, json!({"metadata": metadata, "spec": spec})).await;
    }

    /// Adds an endpoint that claims to be of this kind, on the simulated node. It has no port, so it is never dialled.
    async fn endpoint(&self, app: &str, kind: &str) {
        let slice = json!({
            "metadata": {"generateName": "slice-", "labels": {"kubernetes.io/service-name": app}},
            "addressType": "IPv4",
            "endpoints": [{"addresses": ["192.0.2.1"], "nodeName": SIMULATED, "targetRef": {"kind": kind}}],
        });
        self.create(&Gvr::ENDPOINT_SLICES, "default", slice).await;
    }

    /// No server answers, so a request passes only if its webhook is skipped.
    async fn is_skipped(&self, app: &str) -> bool {
        let secret = json!({"metadata": {"generateName": "secret-", "labels": {"app": app}}});
        let created = self.client.create::<Value>(&Gvr::SECRETS, "default", &secret).await;
        created.inspect_err(|error| assert!(error.to_string().contains("failed calling webhook"), "{error}")).is_ok()
    }

    async fn skips_a_simulated_pod(&self) -> bool {
        self.webhook("hook", json!({"app": "hook"})).await;
        self.pod("default", "hook", SIMULATED).await;
        self.is_skipped("hook").await
    }
}

#[tokio::test]
async fn a_webhook_is_skipped_exactly_if_its_service_has_only_simulated_pods() {
    let cluster = Cluster::start(|_| {}).await;
    let mut skips = 0;
    for seed in 0..40 {
        let app = format!("hook-{seed}");
        let has_selector = seed % 10 != 0;
        cluster.webhook(&app, if has_selector { json!({"app": app}) } else { json!({}) }).await;

        let mut steps = Vec::new();
        for index in 0..4 {
            let step = mix(seed, &format!("step {index}")) % 10;
            match step {
                0..=2 => cluster.pod("default", &app, SIMULATED).await,
                3 => cluster.pod("default", &app, REAL).await,
                4 => cluster.pod("default", &app, COPY).await,
                5 => cluster.endpoint(&app, "Machine").await,
                // These have no effect on the decision.
                6 => cluster.endpoint(&app, "Pod").await,
                7 => cluster.pod("kube-public", &app, SIMULATED).await,
                8 => cluster.pod("default", &format!("{app}-other"), SIMULATED).await,
                _ => cluster.pod("default", &app, "").await,
            }
            steps.push(step);

            let has_simulated = has_selector && steps.iter().any(|step| *step <= 2);
            let expected = has_simulated && !steps.iter().any(|step| (3..=5).contains(step));
            assert_eq!(cluster.is_skipped(&app).await, expected, "seed {seed}, steps {steps:?}");
            skips += usize::from(expected);
        }
    }
    assert!(skips >= 20, "{skips}");
}

#[tokio::test]
async fn beside_a_real_node_a_pod_that_could_run_there_is_not_skipped() {
    let cluster = Cluster::start(|_| {}).await;
    assert!(cluster.skips_a_simulated_pod().await);
    let node = json!({"metadata": {"name": "joined", "labels": {"kelson.dev/containers": "real"}}});
    cluster.create(&Gvr::NODES, "", node).await;
    assert!(!cluster.is_skipped("hook").await);
}

#[tokio::test]
async fn a_server_that_reaches_pods_directly_skips_nothing() {
    let cluster = Cluster::start(|config| config.pods_through_kubelets = false).await;
    assert!(!cluster.skips_a_simulated_pod().await);
}

#[tokio::test]
async fn a_kubelet_that_is_not_verified_causes_no_skip() {
    let unchecked = Cluster::start(|config| config.kubelet_client.as_mut().unwrap().authority.clear()).await;
    assert!(!unchecked.skips_a_simulated_pod().await);

    let foreign = Cluster::start(|config| {
        config.kubelet_client.as_mut().unwrap().authority = Authority::ephemeral().unwrap().certificate().into();
    });
    assert!(!foreign.await.skips_a_simulated_pod().await);
}

#[tokio::test]
async fn skips_end_with_the_simulator() {
    let mut cluster = Cluster::start(|_| {}).await;
    assert!(cluster.skips_a_simulated_pod().await);

    cluster.stop.cancel();
    (&mut cluster.simulator).await.unwrap();
    poll::until("refused", async || if cluster.is_skipped("hook").await { Err("skipped".into()) } else { Ok(()) })
        .await;
}

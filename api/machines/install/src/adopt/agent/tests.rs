//! The report: settings of public installers, and rehearsals against a cluster in this process.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use kelson_kube::pki::{Authority, kubeconfig};
use kelson_kube::{Config, Gateway, User};
use kelson_programs::rehearsal::Rehearsal;
use kelson_programs::standalone::trial::of_controller_manager;
use kelson_wire::kube::{Client, Gvr};
use kelson_wire::model::ModelStore;
use kelson_wire::store::{ListOptions, Store};
use serde_json::{Value, json};

use super::data_copy::DataCopy;
use super::{cluster, rehearsal, settings};
use crate::adopt::layout::{API_SERVER, CONTROLLER_MANAGER, Direction, ETCD, Manifests, SCHEDULER};
use crate::adopt::protocol::{Finding, Layout, Risk};
use crate::adopt::static_pod::StaticPod;
use crate::adopt::tests::{arrange, kubeadm, plan, pod};

/// Adds flags, and variables as `NAME=VALUE`.
fn extend(pod: &mut StaticPod, settings: &str) {
    for word in settings.split_whitespace() {
        match word.split_once('=').filter(|_| !word.starts_with("--")) {
            Some((name, value)) => {
                let container = pod.pod_mut().spec_mut().containers_mut().iter_mut().next().unwrap();
                container.env_mut().push(json!({"name": name, "value": value}));
            }
            None => pod.set_command([pod.command(), vec![word.into()]].concat()),
        }
    }
}

fn machine_with(name: &str, settings: &str) -> Manifests {
    let mut manifests = kubeadm(0);
    extend(&mut manifests.get_mut(name).unwrap().pod, settings);
    manifests
}

fn text(findings: &[Finding]) -> String {
    findings.iter().map(|finding| finding.line("m", &[]) + "\n").collect()
}

fn etcd_report(settings: &str) -> String {
    let present = machine_with(ETCD, settings);
    let adopted = arrange(&present, Layout::Adopted).unwrap();
    text(&settings::of_store(&present[ETCD].pod, &adopted[ETCD].pod))
        + &text(&settings::of_variables(&present[ETCD].pod))
}

#[track_caller]
fn assert_line(report: &str, start: &str, part: &str) {
    assert!(report.lines().any(|line| line.starts_with(start) && line.contains(part)), "{start} {part}:\n{report}");
}

#[test]
fn settings_of_earlier_etcd_releases_are_translated_and_come_back() {
    let settings = "ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME=4h --proxy-refresh-interval=70000 ETCD_METRICS=extensive \
                    --experimental-compact-hash-check-enabled --feature-gates=SetMemberLocalAddr=false \
                    ETCD_INITIAL_CLUSTER_STATE=new --enable-v2=false --v2-deprecation=not-yet \
                    --cors=* --force-new-cluster=false";
    let present = machine_with(ETCD, settings);
    let adopted = arrange(&present, Layout::Adopted).unwrap();
    let store = &adopted[ETCD].pod;
    assert_eq!(store.flag("corrupt-check-time"), Some("4h"));
    let gates = "InitialCorruptCheck=true,CompactHashCheck=true,SetMemberLocalAddr=false";
    assert_eq!(store.flag("feature-gates"), Some(gates));
    assert_eq!(
        (store.variable("ETCD_METRICS"), store.variable("ETCD_INITIAL_CLUSTER_STATE")),
        (Some("extensive"), None)
    );
    assert_eq!(StaticPod::parse(&store.to_yaml().unwrap()).unwrap().original().unwrap(), present[ETCD].pod);
    assert_eq!(arrange(&adopted, Layout::Adopted).unwrap(), adopted);

    let relay = plan(&present, |planner| planner.member(Direction::FromEtcd)).unwrap();
    assert_eq!((relay.flag("feature-gates"), relay.variable("ETCD_INITIAL_CLUSTER_STATE")), (Some(gates), None));
    let report = etcd_report(settings);
    assert!(!report.contains("blocker") && !report.contains("ETCD_METRICS"), "{report}");
}

#[test]
fn a_manifest_of_the_previous_release_gets_its_renamed_flag_back() {
    let mut adopted = pod(ETCD, "--feature-gates=InitialCorruptCheck=true");
    let changes = json!({"program": null, "flags": {"feature-gates": "--experimental-initial-corrupt-check=true"}});
    adopted.pod_mut().metadata_mut().annotations_mut().insert("kelson.dev/adopted", changes.to_string());
    assert_eq!(adopted.original().unwrap(), pod(ETCD, "--experimental-initial-corrupt-check=true"));
}

#[test]
fn each_setting_of_etcd_that_is_not_carried_over_is_named() {
    let idle = "--proxy=off --experimental-enable-lease-checkpoint=true --experimental-memory-mlock=true \
                --experimental-stop-grpc-service-on-defrag=true --feature-gates=LeaseCheckpoint=true ETCD_MAX_WALS=9 \
                ETCD_UNSUPPORTED_ARCH=arm GOMAXPROCS=2 HTTPS_PROXY=proxy.test";
    let refused = "--enable-v2=true ETCD_WAL_DIR=/wal ETCD_CONFIG_FILE=/etcd.yaml ETCD_CLIENT_CRL_FILE=/crl \
                   ETCD_TLS_MAX_VERSION=TLS1.3";
    for (start, settings) in [("warning", idle), ("blocker", refused)] {
        for setting in settings.split_whitespace() {
            let report = etcd_report(setting);
            assert_line(&report, start, setting.split('=').next().unwrap());
            assert_eq!(report.contains("blocker"), start == "blocker", "{report}");
        }
    }
}

#[test]
fn variables_and_flags_of_the_api_server_that_lose_their_effect_are_named_without_values() {
    let report = |settings: &str| {
        let manifests = machine_with(API_SERVER, settings);
        let pod = &manifests[API_SERVER].pod;
        text(&[settings::of_variables(pod), settings::of_api_server(pod)].concat())
    };
    assert_eq!(report("SSL_CERT_FILE=/ca.crt no_proxy=.svc LEVEL=2 --v=$(LEVEL)"), "");
    for (start, setting) in [
        ("warning", "GOMEMLIMIT=hush"),
        ("warning", "https_proxy=http://user:hush@proxy.test"),
        ("blocker", "HTTPS_PROXY=ftp://user:hush@proxy.test"),
        ("blocker", "GODEBUG=hush=1,fips140=on"),
        ("blocker", "--endpoint-reconciler-type=none"),
        ("blocker", "--kubernetes-service-node-port=30443"),
    ] {
        assert_line(&report(setting), start, setting.split('=').next().unwrap());
        assert!(!report(setting).contains("hush"), "{setting}");
    }
}

#[test]
fn an_extender_behind_a_proxy_is_a_blocker() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("file"), "extenders: [{urlPrefix: 'http://extender.test'}]").unwrap();
    let mut scheduler = pod(SCHEDULER, "--config=/var/lib/etcd/file");
    let volume = json!({"name": "data", "hostPath": {"path": folder.path()}});
    *scheduler.pod_mut().spec_mut().volumes_mut() = std::iter::once(volume).collect();
    extend(&mut scheduler, "HTTP_PROXY=proxy.test");
    assert_line(&text(&settings::of_variables(&scheduler)), "blocker", "extenders[0]");
    extend(&mut scheduler, "NO_PROXY=.test");
    assert_eq!(text(&settings::of_variables(&scheduler)), "");
}

#[test]
fn the_api_server_gets_the_release_of_its_image() {
    assert_eq!(arrange(&kubeadm(0), Layout::Adopted).unwrap()[API_SERVER].pod.flag("adopted-version"), Some("1.33.2"));
    assert_eq!(arrange(&kubeadm(0), Layout::Leaving).unwrap()[API_SERVER].pod.flag("adopted-version"), None);
}

#[test]
fn the_controller_manager_accepts_the_flags_of_kind() {
    let authority = Authority::ephemeral().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = kubeconfig("https://127.0.0.1:1", authority.certificate(), &authority.admin().unwrap());
    std::fs::write(&file, text).unwrap();
    let flags = [format!("--kubeconfig={}", file.path().display()), "--enable-hostpath-provisioner=true".into()];
    assert_eq!(of_controller_manager(&flags).unwrap(), ["Flag --enable-hostpath-provisioner has no effect here"]);
}

/// A cluster without controllers.
struct LiveCluster {
    store: ModelStore,
    client: Client,
}

impl LiveCluster {
    async fn start() -> LiveCluster {
        let store = ModelStore::new();
        let config = Config { disabled_admission_plugins: vec!["ServiceAccount".into()], ..Config::default() };
        let gateway = Gateway::start(Arc::new(store.clone()), config).await.unwrap();
        gateway.wait_registered().await;
        let client = Client::new(gateway.transport(User::new("test", &["system:masters"])), "test");
        LiveCluster { store, client }
    }

    async fn create(&self, resource: &Gvr, mut object: Value) -> Value {
        object["apiVersion"] = resource.api_version().into();
        object["kind"] = resource.kind.into();
        self.client.create(resource, "default", &object).await.unwrap()
    }

    async fn copy(&self, max_bytes: usize) -> DataCopy {
        let mut copy = DataCopy::new(max_bytes);
        for object in self.store.list("/registry/".into(), ListOptions::default()).await.unwrap().objects {
            copy.add(std::str::from_utf8(&object.key).unwrap().split('/').nth(2).unwrap(), &object.key, &object.value);
        }
        copy
    }

    async fn rehearse(&self, copy: DataCopy, flags: &str) -> String {
        let key = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&key, Authority::ephemeral().unwrap().service_account_key().unwrap()).unwrap();
        let signing =
            format!("--service-account-issuer=test --service-account-signing-key-file={}", key.path().display());
        let api_server = pod(API_SERVER, &format!("{signing} --service-cluster-ip-range=10.96.0.0/12 {flags}"));
        let manager = pod(CONTROLLER_MANAGER, "--use-service-account-credentials=true");
        text(&rehearsal::rehearse(&self.client, copy, &api_server, &manager, Duration::from_secs(120)).await.unwrap())
    }
}

fn owned_by(name: &str, api_version: &str, kind: &str, uid: &Value) -> Value {
    let owner = json!({"apiVersion": api_version, "kind": kind, "name": "owner", "uid": uid});
    json!({"metadata": {"name": name, "ownerReferences": [owner]}})
}

#[tokio::test]
async fn the_rehearsal_lists_deletions_and_restarts_and_calls_no_other_server() {
    let live = LiveCluster::start().await;
    let outside = TcpListener::bind("127.0.0.1:0").unwrap();
    outside.set_nonblocking(true).unwrap();
    let url = format!("https://{}", outside.local_addr().unwrap());

    let owner = live.create(&Gvr::CONFIG_MAPS, json!({"metadata": {"name": "owner"}})).await;
    live.create(&Gvr::CONFIG_MAPS, owned_by("owned", "v1", "ConfigMap", &owner["metadata"]["uid"])).await;
    for name in ["orphan", "collected-meanwhile"] {
        live.create(&Gvr::CONFIG_MAPS, owned_by(name, "v1", "Secret", &json!("gone"))).await;
    }
    live.create(&Gvr::CONFIG_MAPS, owned_by("owned-remotely", "remote.test/v1", "Thing", &json!("remote"))).await;
    let containers = json!([{"name": "main", "image": "web"}]);
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": containers}});
    let spec = json!({"selector": {"matchLabels": {"app": "web"}}, "template": template});
    live.create(&Gvr::DEPLOYMENTS, json!({"metadata": {"name": "web"}, "spec": spec})).await;
    let taints = json!([{"key": "drain", "effect": "NoExecute"}]);
    for (name, taints) in [("tainted", taints), ("silent", json!([]))] {
        let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        live.create(&Gvr::NODES, json!({"metadata": {"name": name}, "spec": {"taints": taints}, "status": status}))
            .await;
        let spec = json!({"nodeName": name, "containers": containers});
        live.create(&Gvr::PODS, json!({"metadata": {"name": name}, "spec": spec})).await;
    }

    // Only the copy gets these, so that the live cluster does not call them either.
    let mut copy = live.copy(usize::MAX).await;
    let mut add = |key: &str, object: Value| {
        copy.add(key, format!("/registry/{key}").as_bytes(), object.to_string().as_bytes());
    };
    let rules = json!([{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}]);
    add(
        "validatingwebhookconfigurations/policy",
        json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
            "metadata": {"name": "policy", "uid": "1"},
            "webhooks": [{
                "name": "all.policy.test", "clientConfig": {"url": url}, "rules": rules, "failurePolicy": "Fail",
                "sideEffects": "None", "admissionReviewVersions": ["v1"],
            }],
        }),
    );
    add(
        "services/specs/default/remote",
        json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": "remote", "namespace": "default", "uid": "2"},
            "spec": {"type": "ExternalName", "externalName": "127.0.0.1"},
        }),
    );
    let service = json!({"namespace": "default", "name": "remote", "port": outside.local_addr().unwrap().port()});
    add(
        "apiregistration.k8s.io/apiservices/v1.remote.test",
        json!({
            "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
            "metadata": {"name": "v1.remote.test", "uid": "3"},
            "spec": {"group": "remote.test", "version": "v1", "service": service, "insecureSkipTLSVerify": true},
        }),
    );
    live.client.delete(&Gvr::CONFIG_MAPS, "default", "collected-meanwhile", &json!({})).await.unwrap();

    let report = live.rehearse(copy, &format!("--oidc-issuer-url={url} --oidc-client-id=test")).await;
    assert_line(&report, "blocker", "generic-garbage-collector would delete ConfigMap default/orphan (");
    assert_line(&report, "blocker", "would delete Pod default/tainted (");
    assert_line(&report, "blocker", "would restart the pods of Deployment default/web (");
    assert_eq!(report.matches("blocker").count(), 3, "{report}");
    for name in ["policy", "v1.remote.test", "--oidc-issuer-url", "kubelets"] {
        assert_line(&report, "note: not checked", name);
    }
    assert!(outside.accept().is_err(), "the rehearsal has opened a connection");
    live.client.get::<Value>(&Gvr::CONFIG_MAPS, "default", "orphan").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_api_server_of_a_rehearsal_cannot_connect_even_if_a_request_needs_it() {
    let live = LiveCluster::start().await;
    let outside = TcpListener::bind("127.0.0.1:0").unwrap();
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    let versions =
        ["v1", "v2"].map(|name| json!({"name": name, "served": true, "storage": name == "v1", "schema": schema}));
    let url = format!("https://{}", outside.local_addr().unwrap());
    let webhook = json!({"conversionReviewVersions": ["v1"], "clientConfig": {"url": url}});
    let spec = json!({
        "group": "a.test", "scope": "Cluster", "names": {"kind": "Thing", "plural": "things"}, "versions": versions,
        "conversion": {"strategy": "Webhook", "webhook": webhook},
    });
    live.create(&Gvr::CUSTOM_RESOURCE_DEFINITIONS, json!({"metadata": {"name": "things.a.test"}, "spec": spec})).await;

    let flags = vec!["--service-cluster-ip-range=10.96.0.0/12".to_owned()];
    let rehearsal = Rehearsal::start(flags, live.copy(usize::MAX).await.into_pairs()).await.unwrap();
    let things = Gvr { group: "a.test", version: "v2", resource: "things", kind: "Thing", namespaced: false };
    let thing = json!({"apiVersion": "a.test/v2", "kind": "Thing", "metadata": {"name": "one"}});
    let is_refused = async || {
        let error = rehearsal.client.create::<Value>(&things, "", &thing).await.unwrap_err();
        anyhow::ensure!(error.to_string().contains("isolated from the network"), "{error}");
        Ok(())
    };
    crate::remote::cluster::retry(Duration::from_secs(30), is_refused).await.unwrap();
}

#[tokio::test]
async fn controllers_do_not_run_on_a_partial_or_unreadable_copy() {
    let live = LiveCluster::start().await;
    assert_line(&live.rehearse(live.copy(100).await, "").await, "blocker", "--accept unrehearsed");

    live.create(&Gvr::CONFIG_MAPS, json!({"metadata": {"name": "first"}})).await;
    let mut copy = live.copy(usize::MAX).await;
    copy.add("configmaps", b"/registry/configmaps/default/second", b"{damaged");
    assert_line(&live.rehearse(copy, "").await, "blocker", "cannot read some configmaps");
}

#[tokio::test]
async fn managers_of_the_control_plane_and_missing_volume_plugins_are_named() {
    let live = LiveCluster::start().await;
    let labels = json!({"node-role.kubernetes.io/control-plane": ""});
    let annotations = json!({"cluster.x-k8s.io/owner-kind": "KubeadmControlPlane"});
    live.create(&Gvr::NODES, json!({"metadata": {"name": "worker", "annotations": annotations}})).await;
    assert_eq!(text(&cluster::of_nodes(&live.client, 1).await.unwrap()), "");
    let status = json!({"volumesAttached": [{"name": "flexvolume-vendor/driver/disk", "devicePath": ""}]});
    let metadata = json!({"name": "control", "labels": labels, "annotations": annotations});
    live.create(&Gvr::NODES, json!({"metadata": metadata, "status": status})).await;
    let findings = cluster::of_nodes(&live.client, 1).await.unwrap();
    assert_line(&text(&findings), "blocker", "Cluster API");
    assert!(findings[0].blocks(&[Risk::Disruption]) && !findings[0].blocks(&["managed".parse().unwrap()]));

    let class = json!({"metadata": {"name": "old"}, "provisioner": "kubernetes.io/host-path"});
    live.create(&Gvr::STORAGE_CLASSES, class).await;
    let report = text(&cluster::of_volumes(&live.client, true).await.unwrap());
    assert_line(&report, "blocker", "StorageClasses old");
    assert_line(&report, "blocker", "Nodes control:");
}

//! Imports and exports of etcd's snapshots. `make server-snapshots` has the real etcd and kube-apiserver.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;

use kelson_bolt::Writer;
use kelson_bolt::schema::{At, KeyValue, Parts, Saver};
use kelson_wire::kube::{Gvr, Kubeconfig};
use serde_json::{Value, json};

use super::{IDLE, has_note, quoted, shell, text};
use crate::servers::fixture::{Fixture, write_ca};
use crate::servers::machine::{Machine, files};
use crate::servers::{expect_code, expect_password};

const KUBEADM: &str = "kubernetesVersion: v1.34.3\n\
    networking: {dnsDomain: corp.test, podSubnet: 10.244.0.0/16, serviceSubnet: 172.20.0.0/20}\n";

/// A key with its value. An empty value deletes the key.
type Write = (String, String);

/// `path` is the key below `/registry/`, and ends with the name.
fn object(path: &str, kind: &str, namespace: &str, mut object: Value) -> Write {
    object["apiVersion"] = "v1".into();
    object["kind"] = kind.into();
    object["metadata"] = json!({"name": path.rsplit('/').next(), "namespace": namespace, "uid": path});
    (format!("/registry/{path}"), object.to_string())
}

fn kubeadm_config(text: &str) -> Write {
    let data = json!({"data": {"ClusterConfiguration": text}});
    object("configmaps/kube-system/kubeadm-config", "ConfigMap", "kube-system", data)
}

/// Writes the snapshot of a small cluster with the ConfigMap `saved` beside the data of a machine. Returns its path.
pub fn write_snapshot(machine: &Machine, further: &[Write]) -> String {
    let cluster = [
        object("namespaces/default", "Namespace", "", json!({})),
        kubeadm_config(KUBEADM),
        object("configmaps/default/saved", "ConfigMap", "default", json!({})),
    ];
    let pages = Writer::new(tempfile::tempfile().expect("a file"), "snapshot").expect("a writer");
    let mut saver = Saver::new(pages, Parts::default()).expect("the first buckets");
    for (main, (key, value)) in (2..).zip(cluster.iter().chain(further)) {
        let key = key.as_bytes();
        let value = value.as_bytes();
        let pair = KeyValue { key, value, create_revision: main, mod_revision: main, version: 1, lease: 0 };
        saver.write(At { main, sub: 0, tombstone: value.is_empty() }, &pair).expect("a write");
    }

    let path = machine.data().with_file_name("etcd.db");
    let file = File::create(&path).expect("a file");
    kelson_snapshot::file::copy_with_sum(saver.finish().expect("all pages").0, &file).expect("a snapshot");
    machine.configure("");
    text(&path).into()
}

#[track_caller]
fn refused(machine: &Machine, arguments: &[&str], remedy: &str) -> String {
    let message = machine.admin(&[&["import-snapshot"], arguments].concat()).expect_err(remedy);
    assert!(message.contains(remedy), "{message}");
    assert!(!machine.data().exists(), "{message}");
    message
}

#[test]
fn an_import_checks_the_size_against_the_quota_that_it_is_given() {
    let machine = Machine::new("first");
    let data = json!({"data": {"key": "x".repeat(900_000)}});
    let large = |number: u8| object(&format!("configmaps/default/large{number}"), "ConfigMap", "default", data.clone());
    let snapshot = write_snapshot(&machine, &[1, 2, 3, 4, 5].map(large));
    refused(&machine, &[&snapshot, "--store-quota=4Mi"], "a larger --store-quota");
    machine.admin(&["import-snapshot", &snapshot, "--store-quota=5Mi", "--dry-run"]).expect("a dry run");
}

#[test]
fn an_import_takes_the_last_values_and_the_settings_and_encrypts_secrets() {
    const VALUE: &str = "bm8gZmlsZSBtYXkgaGF2ZSB0aGlz";
    let mut machine = Machine::new("first");
    let deleted = object("configmaps/default/deleted", "ConfigMap", "default", json!({}));
    let further = [
        deleted.clone(),
        (deleted.0, String::new()),
        object("secrets/default/plain", "Secret", "default", json!({"data": {"key": VALUE}})),
        object("services/specs/kube-system/kube-dns", "Service", "kube-system", json!({"spec": {"clusterIP": "None"}})),
        ("/calico/pool".into(), "other data".into()),
    ];
    let snapshot = write_snapshot(&machine, &further);
    let message = refused(&machine, &[&snapshot], "1 in /calico/");
    let discard = quoted(&message, "--discard").replace(' ', "=");
    let import = ["import-snapshot", &snapshot, &discard, "--disable=ingress"];
    machine.admin(&[&import[..], &["--dry-run"]].concat()).expect("a dry run");
    assert!(!machine.data().exists());
    machine.admin(&import).expect("an import");
    assert!(machine.admin(&import).unwrap_err().contains("has a cluster already"));

    machine.start(&["--disable=ingress"]);
    assert!(has_note(&machine, "saved") && !has_note(&machine, "deleted"));
    let get = |path: &str| shell(&machine, &format!("kubectl get --raw {path}")).expect("a response");
    // A server reads no Secret that is stored in clear text.
    assert!(get("/api/v1/namespaces/default/secrets/plain").contains(VALUE));
    assert!(get("/version").contains("v1.34.3"));
    let settings = json!({
        "clusterCidr": "10.244.0.0/16", "serviceCidr": "172.20.0.0/20", "clusterDomain": "corp.test",
        "disabled": ["dns", "ingress"],
    });
    assert_eq!(machine.keys()["settings"], settings);
}

#[test]
fn a_snapshot_that_would_not_be_served_changes_nothing() {
    let machine = Machine::new("first");
    let raw = |path: &str, value: &str| (format!("/registry/{path}"), value.to_owned());
    for (write, remedy) in [
        (raw("namespaces/default", ""), "--etcd-prefix"),
        (raw("secrets/default/a", "k8s:enc:aescbc:v1:old:noise"), "--encryption-provider-config"),
        (raw("configmaps/default/a", "k8s:enc:aescbc:v1:old:noise"), "--allow-unencrypted"),
        (raw("pods/default/a", "k8s\0noise"), "cannot be decoded"),
        (raw("podsecuritypolicy/a", "{}"), "`--discard /registry/podsecuritypolicy/`"),
        (raw("mutatingadmissionpolicies/a", r#"{"metadata":{}}"#), "runtime-config"),
        (object("minions/a", "Node", "", json!({"spec": {"podCIDRs": ["10.1.0.0/24"]}})), "--cluster-cidr"),
        (kubeadm_config("{}"), "add --kubernetes-version"),
        (kubeadm_config("kubernetesVersion: v1.30.0"), "upgrade the cluster"),
        (kubeadm_config("kubernetesVersion: v1.34.0"), "add --service-cidr"),
    ] {
        refused(&machine, &[&write_snapshot(&machine, &[write])], remedy);
    }

    let issuer = format!("{KUBEADM}apiServer: {{extraArgs: {{service-account-issuer: 'https://id.test'}}}}");
    let snapshot = write_snapshot(&machine, &[kubeadm_config(&issuer)]);
    refused(&machine, &[&snapshot, "--kubernetes-version=1.33"], "cannot go back");
    refused(&machine, &[&snapshot, "--cluster-domain=cluster.local"], "omit --cluster-domain");
    let pki = format!("--pki-dir={}", text(&machine.data()));
    refused(&machine, &[&snapshot, &pki], "service-account-issuer=https://id.test");
    refused(&machine, &[&snapshot, &pki, "--kube-apiserver-arg=service-account-issuer=https://id.test"], "no sa.key");
}

#[test]
fn an_export_has_all_that_secrets_tokens_and_kubeconfigs_need() {
    let mut first = Fixture::start(Machine::new("first"), &["--service-cidr=172.20.0.0/20"]);
    first.create(&Gvr::SERVICE_ACCOUNTS, json!({"metadata": {"name": "robot"}}));
    let token = first.until("a token", |first| shell(&first.server, "kubectl create token robot"));
    first.get("/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication");
    let folder = first.server.data().with_file_name("exported");
    first.succeed(&["export-snapshot", text(&folder)]);
    assert!(first.server.admin(&["export-snapshot", text(&folder)]).unwrap_err().contains("name a new folder"));
    for path in files(&folder).iter().chain([&folder]) {
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o077, 0, "{}", path.display());
    }

    let mut second = Machine::new("second");
    second.configure("");
    let variables = fs::read_to_string(folder.join("settings.env")).unwrap();
    let version = variables.lines().next().unwrap().replace("KUBERNETES_VERSION", "--kubernetes-version");
    let snapshot = folder.join("snapshot.db");
    assert_eq!(kelson_snapshot::status::read(&snapshot).unwrap().version, "", "an earlier etcd would refuse it");
    let encryption = format!("--encryption-provider-config={}/encryption.yaml", text(&folder));
    let arguments = [text(&snapshot), &version, &encryption];
    refused(&second, &[&arguments[..], &["--service-cidr=10.96.0.0/12"]].concat(), "are in 172.20.0.0/20");
    let other_ca = second.data().with_file_name("ca.crt");
    fs::rename(write_ca(&second, 30), &other_ca).unwrap();
    refused(&second, &[&arguments[..], &["--pki-dir", text(other_ca.parent().unwrap())]].concat(), "another cluster");

    let pki = folder.join("pki");
    second.admin(&[&["import-snapshot", "--pki-dir", text(&pki)], &arguments[..]].concat()).expect("an import");
    second.start(&IDLE);
    expect_password(&first.runtime, &second);
    let admin = Kubeconfig { server: second.url(), ..first.server.kubeconfig() };
    expect_code(&first.runtime, &admin, "/api/v1/namespaces", 200);
    expect_code(&first.runtime, &Kubeconfig { token: token.trim().into(), ..admin.anonymous() }, "/api", 200);
}

#[test]
fn an_import_refuses_the_service_account_key_of_another_cluster_and_reads_exported_settings() {
    let mut first =
        Fixture::start(Machine::new("first"), &["--cluster-domain=corp.test", "--cluster-cidr=10.8.0.0/16"]);
    first.create(&Gvr::SERVICE_ACCOUNTS, json!({"metadata": {"name": "robot"}}));
    let metadata = json!({"name": "robot", "annotations": {"kubernetes.io/service-account.name": "robot"}});
    first.create(&Gvr::SECRETS, json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"}));
    first.until("a token", |first| {
        first.get("/api/v1/namespaces/default/secrets/robot").pointer("/data/token").cloned().ok_or("none yet")
    });
    let folder = first.server.data().with_file_name("exported");
    first.succeed(&["export-snapshot", text(&folder)]);

    let second = Machine::new("second");
    second.configure("");
    let [snapshot, pki, encryption] = ["snapshot.db", "pki", "encryption.yaml"].map(|name| folder.join(name));
    let import = [text(&snapshot), "--pki-dir", text(&pki), "--encryption-provider-config", text(&encryption)];
    let with_version = [&import[..], &["--kubernetes-version=1.37"]].concat();
    let right = fs::read(pki.join("sa.key")).unwrap();
    fs::write(pki.join("sa.key"), rcgen::KeyPair::generate().unwrap().serialize_pem()).unwrap();
    refused(&second, &with_version, "does not match sa.pub");
    fs::remove_file(pki.join("sa.pub")).unwrap();
    refused(&second, &with_version, "did not sign");

    fs::write(pki.join("sa.key"), right).unwrap();
    let report = second.admin(&[&["import-snapshot"], &import[..]].concat()).expect("an import");
    assert!(report.contains("corp.test") && report.contains("10.8.0.0/16"), "{report}");
}

#[test]
fn an_imported_cluster_keeps_its_own_dns_and_domain() {
    let mut machine = Machine::new("first");
    let corefile = json!({"data": {"Corefile": ".:53 {\n  kubernetes own.test in-addr.arpa {\n  }\n}"}});
    let further = [
        kubeadm_config("{kubernetesVersion: v1.34.3, networking: {serviceSubnet: 172.20.0.0/20}}"),
        object("configmaps/kube-system/coredns", "ConfigMap", "kube-system", corefile),
        object("services/specs/kube-system/kube-dns", "Service", "kube-system", json!({"spec": {"clusterIP": "None"}})),
    ];
    machine.admin(&["import-snapshot", &write_snapshot(&machine, &further)]).expect("an import");
    for (flag, disabled) in [
        ("--disable=ingress", json!(["dns", "ingress"])),
        ("--disable=dns,ingress", json!(["dns", "ingress"])),
        ("--disable=ingress", json!(["ingress"])),
    ] {
        machine.start(&[flag]);
        machine.program = None;
        assert_eq!(machine.keys()["settings"]["disabled"], disabled);
    }
    assert_eq!(machine.keys()["settings"]["clusterDomain"], "own.test");
}

//! The values of the Helm chart. `make store-chart` runs it on real nodes.

use std::process::Command;

use crate::harness::run;

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn the_chart_renders_usable_values_and_refuses_the_others() {
    let Some(helm) = kelson_skip::peer_file("helm", "the test of the chart") else { return };
    let render = |values| run(Command::new(&helm).args(["template", "etcd", "chart", "--set", values]));
    for (values, present, absent) in [
        ("tls.clients=none", "ETCD_PEER_CERT_ALLOWED_CN", "ETCD_CERT_FILE"),
        ("tls.clients=server", "ETCD_CERT_FILE", "ETCD_TRUSTED_CA_FILE"),
        ("tls.existingSecrets.server=a,tls.existingSecrets.peer=b", "secretName: b", "kind: Secret"),
        ("backup.location=../a,backup.existingClaim=b,backup.keySecret=c", "\"/backup/a\"", "--restore-from"),
        ("restore.location=a.db,restore.existingClaim=b", "--restore-from=/backup/a.db", "--key-file"),
        ("antiAffinity=required,monitoring.enabled=true", "requiredDuring", "KelsonStoreBackupFailing"),
    ] {
        let objects = render(values).unwrap();
        assert!(objects.contains(present) && !objects.contains(absent), "{values}: {objects}");
    }
    let own_backup = "backup.location=s3://a,backup.keySecret=b,restore.keySecret=b,restore.location=s3://a";
    let earlier_point = format!("{own_backup},restore.extraArgs={{--to-revision=5}}");
    let other_backup = format!("{own_backup}/other");
    for (values, waits) in [("replicas=3", true), (own_backup, false), (&earlier_point, true), (&other_backup, true)] {
        let objects = run(Command::new(&helm).args(["template", "etcd", "chart", "--set", values])).unwrap();
        assert!(objects.contains("ETCD_INITIAL_CLUSTER_STATE: existing"), "{values}: {objects}");
        assert_eq!(objects.contains("etcd-store-founded, optional: true"), waits, "{values}: {objects}");
    }
    for (values, reason) in [
        ("replicas=2", "replicas"),
        ("replicaCount=3", "replicaCount"),
        ("backup.location=s3://a", "backup.keySecret"),
        ("backup.location=a,backup.keySecret=b", "existingClaim"),
        ("restore.keySecret=a", "needs a location"),
        ("tls.clients=none,tls.existingSecrets.server=a", "only tls.existingSecrets.peer"),
    ] {
        let refusal = render(values).unwrap_err();
        assert!(refusal.contains(reason), "{values}: {refusal}");
    }
}

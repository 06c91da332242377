//! The hosted cluster that `make-hosted.sh` has recorded: its spec and volume, the region's Secrets, and the bucket.
//! The commands of the pods use fixed paths and ports, so they run in private namespaces.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{assert_json_kept, run_on_private_machine, text, unpack, words};

const RELEASE: &str = "3b11171f";

#[test]
fn a_member_starts_from_its_spec_and_volume() {
    let folder = unpack(RELEASE, "hosted");
    let script = r#"
        cp -r volume /var/lib/kelson
        cp spec/cluster.json /etc/kelson
        POD_NAME=cluster-0 "$0" cloud-member &
        export KUBECONFIG=/var/lib/kelson/cluster/kubeconfig
        retry kubectl get --raw /readyz
        kubectl get namespaces,nodes,deployments,replicasets,pods,services,configmaps,secrets,serviceaccounts -A \
            -o custom-columns=KIND:kind,NAMESPACE:metadata.namespace,NAME:metadata.name,UID:metadata.uid >objects.txt
        kubectl get secret key -o 'jsonpath={.data.word}' >secret.txt
        kubectl scale deployment web --replicas 4
        kubectl rollout status deployment web --timeout 120s
    "#;
    let Some(read) = run_on_private_machine(folder.path(), script) else { return };

    let now: BTreeSet<String> = read("objects.txt").lines().map(words).collect();
    let lost: Vec<String> = text(RELEASE, "hosted.txt").lines().map(words).filter(|line| !now.contains(line)).collect();
    assert!(lost.is_empty(), "lost or made anew: {lost:#?}");
    assert_eq!(read("secret.txt"), "aHVzaA==");
}

#[test]
fn a_region_reads_its_records_and_the_backups_in_its_bucket() {
    let folder = unpack(RELEASE, "hosted");
    let script = r#"
        "$0" dev --nodes 0 --data-dir host --portal-listen 127.0.0.1:0 >host.log &
        retry grep ^ready host.log
        export KUBECONFIG=host/kubeconfig
        kubectl create namespace kelson
        kubectl create -f objects.json
        kubectl create serviceaccount region
        kubectl create clusterrolebinding region --clusterrole cluster-admin --serviceaccount default:region

        account=/var/run/secrets/kubernetes.io/serviceaccount
        mkdir -p $account /var/lib/kelson scratch
        kubectl create token region >$account/token
        cp host/pki/ca.crt $account
        KELSON_REGION=$(sed "s|s3://[^\"]*|$PWD/bucket|" values.json) POD_NAME=region POD_NAMESPACE=kelson \
            KUBERNETES_SERVICE_HOST=127.0.0.1 KUBERNETES_SERVICE_PORT=6443 TMPDIR=$PWD/scratch \
            "$0" cloud-region >region.log &
        retry grep leads region.log

        cluster() { "$0" cluster --data-dir /var/lib/kelson "$@"; }
        cluster show shop >cluster.json
        # These print their results, and then fail because no member makes new backups.
        ! cluster backups shop -o json >backups.json
        ! cluster verify-backups shop -o json >verified.json
    "#;
    let Some(read) = run_on_private_machine(folder.path(), script) else { return };

    // A newer node image is rolled out at the start.
    let changing = ["eTag", "provisioningState", "nodeImageVersion"];
    assert_json_kept(RELEASE, "hosted-cluster.json", &read("cluster.json"), &changing);
    // No member runs here, so the scheduled backup ends with its last copy.
    assert_json_kept(RELEASE, "hosted-backups.json", &read("backups.json"), &["endTime"]);
    let verified: Vec<Value> = serde_json::from_str(&read("verified.json")).expect("JSON");
    let errors: Vec<_> = verified.iter().map(|backup| backup.get("error")).collect();
    assert_eq!(errors, [Some(&Value::Null); 2], "both backups are restored");
}

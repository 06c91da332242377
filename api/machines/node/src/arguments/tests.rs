use serde_json::{Value, json};

use super::*;

#[test]
fn flags_of_the_kubelet_are_passed_on_in_one_form() {
    let flags = ["--max-pods=30", "seccomp_default", "eviction-hard=memory.available<1Gi", "rotate-certificates=true"];
    let found = overrides(&flags.map(|flag| flag.parse().unwrap()), &[]);
    let expected = ["max-pods=30", "seccomp-default=true", flags[2], flags[3]];
    assert_eq!(found.kubelet_flags, expected);
    assert!(found.fails_with_programs && !overrides(&[], &[]).fails_with_programs);
}

#[test]
fn no_spelling_of_a_flag_changes_the_identity_of_the_node() {
    for (flag, reason) in [
        ("hostname-override=other", "use --name"),
        ("node-ip=192.0.2.9", "use --node-ip"),
        ("config-dir=/etc/kubelet", "--kubelet-config"),
        ("cluster-domain=other", "--cluster-domain"),
        ("rotate-certificates=0", "must be true"),
        ("feature-gates=A=true, RotateKubeletServerCertificate=False", "must be true"),
        ("version", "would end"),
        ("max-pods 30", "NAME=VALUE"),
        ("", "NAME=VALUE"),
    ] {
        let with_underscores = flag.replacen('-', "_", 1);
        for spelling in [flag.to_owned(), format!("-{flag}"), format!("--{with_underscores}"), with_underscores] {
            let error = spelling.parse::<KubeletArgument>().unwrap_err().to_string();
            assert!(error.contains(reason), "{spelling}: {error}");
        }
    }
}

#[test]
fn flags_of_kube_proxy_become_fields_except_those_of_its_log() {
    let flags = [
        "v=3",
        "masquerade-all",
        "conntrack-min=1",
        "conntrack-min=0x10",
        "iptables-sync-period=1m",
        "nodeport-addresses=192.0.2.0/24",
        "nodeport-addresses=10.0.0.0/8,fd00::/8",
        "feature-gates=A=true",
        "feature-gates=B=false",
    ];
    let found = overrides(&[], &flags.map(|flag| flag.parse().unwrap()));
    assert_eq!(found.kube_proxy_flags, ["v=3"]);
    let of_mode = json!({"masqueradeAll": true, "syncPeriod": "1m"});
    let expected = json!({
        "iptables": of_mode, "nftables": of_mode, "conntrack": {"min": 16}, "featureGates": {"A": true, "B": false},
        "nodePortAddresses": ["192.0.2.0/24", "10.0.0.0/8", "fd00::/8"],
    });
    assert_eq!(Value::Object(found.kube_proxy), expected);
}

#[test]
fn a_flag_that_kube_proxy_would_ignore_or_misread_is_refused() {
    for (flag, reason) in [
        ("metrics-port=1", "not a setting of kube-proxy"),
        ("kubeconfig=/other", "the node's credentials"),
        ("proxy-mode=ipvs", "iptables or nftables"),
        ("iptables-sync-period=30", "a duration"),
        ("kube-api-qps=NaN", "a number"),
        ("feature-gates=A", "NAME=true"),
    ] {
        let error = flag.parse::<ProxyArgument>().unwrap_err().to_string();
        assert!(error.contains(reason), "{flag}: {error}");
    }
}

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::ruleset::{Snapshot, chains};

fn views<T: DeserializeOwned>(objects: impl IntoIterator<Item = Value>) -> Vec<Arc<T>> {
    objects.into_iter().map(|object| Arc::new(serde_json::from_value(object).unwrap())).collect()
}

/// A pod `NAMESPACE/APP` at 10.0.0.`number`, whose port `http` is 8000 + `number`. Up to 3, it is on the node `here`.
fn pod(key: &str, number: u16) -> Value {
    let (namespace, app) = key.split_once('/').unwrap();
    let ports = json!([{"name": "http", "containerPort": 8000 + number, "protocol": "TCP"}]);
    json!({
        "metadata": {"namespace": namespace, "name": app, "labels": {"app": app}},
        "spec": {"nodeName": if number < 4 { "here" } else { "there" }, "containers": [{"ports": ports}]},
        "status": {"phase": "Running", "podIPs": [{"ip": format!("10.0.0.{number}")}]},
    })
}

fn pods() -> Vec<Value> {
    vec![pod("shop/db", 1), pod("shop/web", 2), pod("other/db", 3), pod("shop/web", 4), pod("other/web", 5)]
}

/// The chains for a policy in `shop` that selects `db`.
fn compiled(pods: Vec<Value>, kind: &str, rules: Value) -> String {
    let spec =
        json!({"podSelector": {"matchLabels": {"app": "db"}}, "policyTypes": [kind], kind.to_lowercase(): rules});
    let policies = views([json!({"metadata": {"namespace": "shop", "name": "p"}, "spec": spec})]);
    let namespaces = views(["shop", "other"].map(|name| json!({"metadata": {"name": name, "labels": {"team": name}}})));
    chains(Snapshot { policies, pods: views(pods), namespaces }, "here")
}

fn chain<'a>(text: &'a str, name: &str) -> Vec<&'a str> {
    let (_, rest) = text.split_once(&format!("chain {name} {{\n")).expect(text);
    rest.lines().take_while(|line| *line != "}").map(str::trim).collect()
}

#[test]
fn a_selected_pod_and_unknown_addresses_are_isolated_in_the_direction_of_the_policy() {
    let text = compiled(pods(), "Ingress", json!([]));
    let known = "ip daddr vmap { 10.0.0.1 : goto Ingress_pod_0a000001, 10.0.0.2 : accept, 10.0.0.3 : accept }";
    assert_eq!(chain(&text, "Ingress"), ["ct state established,related accept", known, "drop"]);
    assert_eq!(chain(&text, "Ingress_pod_0a000001"), ["jump Ingress_policy_0", "ip saddr 10.0.0.1 accept", "drop"]);
    assert!(chain(&text, "Ingress_policy_0").is_empty() && !text.contains("Egress"));

    let mut starting = pod("shop/db", 1);
    starting["status"] = json!({"phase": "Pending"});
    assert_eq!(chain(&compiled(vec![starting], "Egress", json!([])), "Egress")[1], "drop");
}

#[test]
fn pods_elsewhere_finished_or_in_the_network_of_the_host_need_no_rules() {
    let mut finished = pod("shop/db", 1);
    let mut on_host = pod("shop/db", 2);
    finished["status"]["phase"] = json!("Succeeded");
    on_host["spec"]["hostNetwork"] = json!(true);
    assert_eq!(compiled(vec![finished, on_host, pod("shop/db", 4)], "Ingress", json!([])), "");
}

#[test]
fn peers_are_those_of_the_api() {
    let web = json!({"matchLabels": {"app": "web"}});
    let other = json!({"matchLabels": {"team": "other"}});
    let block = json!({"cidr": "10.0.0.1/8", "except": ["10.1.0.0/16", "10.1.2.0/24"]});
    for (peers, expected) in [
        (json!([]), &["accept"][..]),
        (json!([{"podSelector": web}]), &["ip saddr { 10.0.0.2, 10.0.0.4 } accept"]),
        (json!([{"podSelector": {}}]), &["ip saddr { 10.0.0.1, 10.0.0.2, 10.0.0.4 } accept"]),
        (json!([{"namespaceSelector": other}]), &["ip saddr { 10.0.0.3, 10.0.0.5 } accept"]),
        (json!([{"namespaceSelector": other, "podSelector": web}]), &["ip saddr { 10.0.0.5 } accept"]),
        (
            json!([{"namespaceSelector": other}, {"podSelector": web}]),
            &["ip saddr { 10.0.0.2, 10.0.0.3, 10.0.0.4, 10.0.0.5 } accept"],
        ),
        (json!([{"podSelector": other}]), &[]),
        (json!([{"ipBlock": block}]), &["ip saddr 10.0.0.0/8 ip saddr != { 10.1.0.0/16 } accept"]),
        (
            json!([{"ipBlock": {"cidr": "::/0", "except": ["fd00::1/8"]}}]),
            &["ip6 saddr ::/0 ip6 saddr != { fd00::/8 } accept"],
        ),
    ] {
        assert_eq!(chain(&compiled(pods(), "Ingress", json!([{"from": peers}])), "Ingress_policy_0"), expected);
    }
}

#[test]
fn ports_are_numbers_ranges_or_names_at_the_destination() {
    let ports = json!([{"ports": [
        {"port": 53, "protocol": "UDP"}, {"port": 80, "endPort": 90}, {"protocol": "SCTP"},
        {"port": "http"}, {"port": "http", "protocol": "UDP"},
    ]}]);
    let fixed = ["udp dport 53 accept", "tcp dport 80-90 accept", "meta l4proto sctp accept"];
    let pods = || vec![pod("shop/db", 1), pod("other/web", 5)];
    for (kind, named) in [("Ingress", "10.0.0.1 . 8001"), ("Egress", "10.0.0.1 . 8001, 10.0.0.5 . 8005")] {
        let text = compiled(pods(), kind, ports.clone());
        let named = format!("ip daddr . tcp dport {{ {named} }} accept");
        assert_eq!(chain(&text, &format!("{kind}_policy_0")), [format!("jump {kind}_policy_0_ports_0")]);
        assert_eq!(chain(&text, &format!("{kind}_policy_0_ports_0")), [&fixed[..], &[named.as_str()]].concat());
    }
}

#[test]
fn both_addresses_of_a_dual_stack_pod_are_isolated_and_are_peers() {
    let dual = |key: &str, number: u16| {
        let mut pod = pod(key, number);
        pod["status"]["podIPs"].as_array_mut().unwrap().push(json!({"ip": format!("fd00::{number}")}));
        pod
    };
    let rules = json!([{"from": [{"podSelector": {"matchLabels": {"app": "web"}}}], "ports": [{"port": "http"}]}]);
    let text = compiled(vec![dual("shop/db", 1), dual("shop/web", 4)], "Ingress", rules);

    let own = "Ingress_pod_fd000000000000000000000000000001";
    assert!(chain(&text, "Ingress")[1].contains("nd-neighbor-solicit"));
    assert_eq!(chain(&text, "Ingress")[3..], [&format!("ip6 daddr vmap {{ fd00::1 : goto {own} }}"), "drop"]);
    assert_eq!(chain(&text, own), ["jump Ingress_policy_0", "ip6 saddr fd00::1 accept", "drop"]);
    let peers = ["ip saddr { 10.0.0.4 }", "ip6 saddr { fd00::4 }"];
    assert_eq!(chain(&text, "Ingress_policy_0"), peers.map(|peer| format!("{peer} jump Ingress_policy_0_ports_0")));
    assert_eq!(chain(&text, "Ingress_policy_0_ports_0")[1], "ip6 daddr . tcp dport { fd00::1 . 8001 } accept");
}

#[test]
fn a_pod_with_only_ipv6_is_isolated_in_each_direction() {
    let mut only = pod("shop/db", 1);
    only["status"]["podIPs"] = json!([{"ip": "fd00::1"}]);
    for (kind, own, peer) in [("Ingress", "daddr", "saddr"), ("Egress", "saddr", "daddr")] {
        let text = compiled(vec![only.clone()], kind, json!([]));
        let name = format!("{kind}_pod_fd000000000000000000000000000001");
        assert_eq!(chain(&text, kind)[2..], [&format!("ip6 {own} vmap {{ fd00::1 : goto {name} }}"), "drop"]);
        assert_eq!(chain(&text, &name)[1..], [&format!("ip6 {peer} fd00::1 accept"), "drop"]);
    }
}

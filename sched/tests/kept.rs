//! State that a class keeps between batches must follow all changes in between.

use std::sync::Arc;

use kelson_sched::{
    Cluster, Decision, LabelSelector, Labels, NodeSpec, Pod, PodAffinityTerm, PodId, PodState, PodTemplate, PodVolume,
    Resources, StorageClass, Volume, VolumeClaim,
};

fn pairs(key: &str, value: &str) -> Labels {
    vec![(key.into(), value.into())]
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(1, 7);
    for name in ["node-0", "node-1"] {
        let allocatable = Resources { milli_cpu: 1000, memory: 1 << 30, ..Resources::default() };
        let labels = pairs("kubernetes.io/hostname", name);
        cluster.upsert_node(&NodeSpec { name: name.into(), allocatable, pods: 110, labels, ..NodeSpec::default() });
    }
    cluster
}

/// Places `count` pods of a template. Returns the names of their nodes.
fn place(cluster: &mut Cluster, template: &Arc<PodTemplate>, ids: std::ops::Range<u64>) -> Vec<Arc<str>> {
    let class = cluster.class(template);
    let pods: Vec<Pod> = ids.map(|id| Pod { id: PodId(id), class: class.clone(), priority: 0 }).collect();
    let bound = cluster.schedule(&pods).into_iter().filter_map(|decision| match decision {
        Decision::Bound(node) => Some(node),
        Decision::Unschedulable(_) => None,
    });
    bound.map(|node| cluster.node_name(node).clone()).collect()
}

#[test]
fn a_namespace_that_changes_sides_is_seen_by_a_plan_that_is_kept() {
    let mut cluster = cluster();
    cluster.set_namespace(&"bank".into(), Some(pairs("team", "b")));
    let web = PodTemplate { namespace: "bank".into(), labels: pairs("app", "web"), ..PodTemplate::default() };
    cluster.add_pod(PodId(1), &"node-0".into(), &Arc::new(web), PodState::default());
    let away = PodAffinityTerm {
        selector: Some(LabelSelector::of_pairs([("app", "web")])),
        namespaces: Vec::new(),
        namespace_selector: Some(LabelSelector::of_pairs([("team", "a")])),
        topology_key: "kubernetes.io/hostname".into(),
    };
    let shy = Arc::new(PodTemplate { namespace: "shop".into(), anti_affinity: vec![away], ..PodTemplate::default() });
    let before = place(&mut cluster, &shy, 10..30);
    assert!(before.iter().any(|node| &**node == "node-0"), "nothing keeps it away yet: {before:?}");
    cluster.set_namespace(&"bank".into(), Some(pairs("team", "a")));
    let after = place(&mut cluster, &shy, 30..50);
    assert_eq!(after.len(), 20);
    assert!(after.iter().all(|node| &**node == "node-1"), "{after:?}");
    cluster.set_namespace(&"bank".into(), None);
    let again = place(&mut cluster, &shy, 50..70);
    assert!(again.iter().any(|node| &**node == "node-0"), "a namespace without labels is on no side: {again:?}");
}

#[test]
fn a_namespace_selector_can_exclude_namespaces() {
    let mut cluster = cluster();
    for (id, namespace, team, node) in [(1, "bank", "a", "node-0"), (2, "farm", "b", "node-1")] {
        cluster.set_namespace(&namespace.into(), Some(pairs("team", team)));
        let web = PodTemplate { namespace: namespace.into(), labels: pairs("app", "web"), ..PodTemplate::default() };
        cluster.add_pod(PodId(id), &node.into(), &Arc::new(web), PodState::default());
    }
    let mut other_teams = LabelSelector::of_pairs([("team", "a")]);
    other_teams.requirements[0].operator = kelson_sched::Operator::NotIn;
    let away = PodAffinityTerm {
        selector: Some(LabelSelector::of_pairs([("app", "web")])),
        namespaces: Vec::new(),
        namespace_selector: Some(other_teams),
        topology_key: "kubernetes.io/hostname".into(),
    };
    let shy = Arc::new(PodTemplate { namespace: "shop".into(), anti_affinity: vec![away], ..PodTemplate::default() });
    assert_eq!(place(&mut cluster, &shy, 10..20), vec![Arc::<str>::from("node-0"); 10]);
}

#[test]
fn a_pod_takes_back_no_promise_but_its_own() {
    let mut cluster = cluster();
    let class = StorageClass { wait_for_consumer: true, ..StorageClass::default() };
    cluster.set_storage_class(&"slow".into(), Some(class));
    let volume = Volume { capacity: 1, class: "slow".into(), available: true, ..Volume::default() };
    cluster.set_volume(&"only".into(), Some(volume));
    let claim = |name: &str, volume: Option<&str>| VolumeClaim {
        uid: name.into(),
        class: "slow".into(),
        size: Some(1),
        volume: volume.map(Into::into),
        ..VolumeClaim::default()
    };
    let namespace: Arc<str> = "shop".into();
    for name in ["a", "b"] {
        cluster.set_volume_claim(&namespace, &name.into(), Some(claim(name, None)));
    }
    let with = |name: &str| {
        let volumes = vec![PodVolume::Claim(name.into())];
        Arc::new(PodTemplate { namespace: namespace.clone(), volumes, ..PodTemplate::default() })
    };
    assert_eq!(place(&mut cluster, &with("a"), 1..2).len(), 1);
    // The API shows the claim as bound, which ends the reservation, and then as unbound again.
    cluster.set_volume_claim(&namespace, &"a".into(), Some(claim("a", Some("only"))));
    cluster.set_volume_claim(&namespace, &"a".into(), Some(claim("a", None)));
    assert_eq!(place(&mut cluster, &with("a"), 2..3).len(), 1);
    cluster.remove_pod(PodId(1));
    assert_eq!(place(&mut cluster, &with("b"), 3..4).len(), 0, "the volume is the second pod's");
    cluster.remove_pod(PodId(2));
    assert_eq!(place(&mut cluster, &with("b"), 3..4).len(), 1);
}

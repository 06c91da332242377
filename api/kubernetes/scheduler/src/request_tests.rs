//! The scheduler core and `kelson_wire::kube::pod_requests` compute the same requests for generated pods.

use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::pod_requests::{ContainerRequests, PodRequests};
use kelson_wire::kube::quota;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::view::PodView;

const RESOURCES: [&str; 5] = ["cpu", "memory", "ephemeral-storage", "hugepages-2Mi", "example.com/gpu"];

/// Requests of some resources. Only CPU has fractions, because the core rounds each amount and not their sum.
fn requests() -> impl Strategy<Value = StringMap> {
    btree_map(select(&RESOURCES[..]), (0..2000, any::<bool>()), 0..=3).prop_map(|amounts| {
        let quantity = |(resource, (number, has_suffix)): (&str, (i32, bool))| {
            let suffix = if resource == "cpu" { "m" } else { "Ki" };
            (resource.to_owned(), format!("{number}{}", if has_suffix { suffix } else { "" }))
        };
        amounts.into_iter().map(quantity).collect()
    })
}

fn containers() -> impl Strategy<Value = Vec<Value>> {
    let container = (requests(), select(&[None, Some("Always"), Some("Never")][..]));
    vec(
        container.prop_map(|(requests, policy)| json!({"restartPolicy": policy, "resources": {"requests": requests}})),
        0..5,
    )
}

proptest! {
    #[test]
    fn the_scheduler_and_other_components_agree_on_the_requests_of_a_pod(
        containers in containers(),
        init_containers in containers(),
        pod_level in requests(),
        overhead in requests(),
    ) {
        let pod = json!({"metadata": {"name": "p"}, "spec": {
            "containers": containers, "initContainers": init_containers,
            "resources": {"requests": pod_level}, "overhead": overhead,
        }});
        let view: PodView = serde_json::from_str(&pod.to_string()).unwrap();
        let scheduled = &view.template.requests.resources;
        let views = |field: &str| Vec::<ContainerRequests>::deserialize(&pod["spec"][field]).unwrap();
        let containers = &views("containers");
        let init_containers = &views("initContainers");
        let shared = PodRequests { containers, init_containers, pod_level: &pod_level, overhead: &overhead };
        prop_assert_eq!(shared.millis("cpu"), scheduled.milli_cpu);
        prop_assert_eq!(shared.units("memory"), scheduled.memory);
        prop_assert_eq!(shared.units("ephemeral-storage"), scheduled.ephemeral_storage);
        for resource in &RESOURCES[3..] {
            prop_assert_eq!(shared.units(resource), scheduled.extended(resource), "{}", resource);
        }

        // Quotas never charge less than the containers request.
        let charged = quota::pod_requests(&pod);
        let none = StringMap::new();
        let of_containers = PodRequests { pod_level: &none, ..shared };
        for resource in RESOURCES {
            let expected = shared.amount(resource).max(of_containers.amount(resource));
            prop_assert_eq!(charged.get(resource).copied(), expected, "{}", resource);
        }
    }
}

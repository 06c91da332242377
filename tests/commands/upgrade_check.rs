//! `kelson cluster upgrade --dry-run`.

use kelson_wire::kube::Gvr;
use serde_json::{Value, json};

use super::{User, succeeds};
use crate::scheduler::world::client;

#[test]
fn a_dry_run_lists_what_the_upgrade_would_refuse_and_changes_nothing() {
    let user = User::new();
    succeeds(&mut user.kelson("cluster create old --kubernetes-version v1.35.1 --nodes 1 --kubeconfig config"));
    let client = client(&user.path("config"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let spec = json!({"ports": [{"port": 80}], "externalIPs": ["192.000.002.001"]});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"generateName": "web-"}, "spec": spec});
    for _ in 0..5 {
        runtime.block_on(client.create::<Value>(&Gvr::SERVICES, "default", &service)).expect("a Service");
    }
    let before = user.json("cluster show old");

    let report = user.json("cluster upgrade old --dry-run -o json");
    assert_eq!([&report["currentVersion"], &report["targetVersion"]], ["1.35.1", "1.36.3"]);
    assert_eq!(["objects", "requests"].map(|list| report[list].as_array().expect(list).len()), [5, 1], "{report}");
    let request = &report["requests"][0];
    assert_eq!(
        [&request["effect"], &request["field"], &request["userAgent"]],
        ["Refused", "spec.externalIPs[0]", client.name()]
    );
    assert_eq!(request["count"], 5);

    let table = succeeds(&mut user.kelson("cluster upgrade old --dry-run --kubernetes-version v1.36.9"));
    for part in ["default/web-", "and 2 more", "create services", "from 1.35.1 to 1.36.9: 6"] {
        assert!(table.contains(part), "{table}");
    }
    assert!(user.refusal("cluster upgrade old --dry-run --kubernetes-version 1.37").contains("next minor version"));
    assert!(user.refusal("cluster upgrade old --dry-run --kubernetes-version 1.35.0").contains("cannot lead"));
    assert!(user.refusal("cluster upgrade old").contains("--kubernetes-version"));
    assert_eq!(user.json("cluster show old"), before);
}

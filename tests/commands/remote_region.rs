//! `kelson cloud --connect`, with a local region in the place of a remote one.

use http::Method;
use kelson_commands::region::{AUTHORITY, CONNECTION, RegionClient, RemoteConnection};

use super::{User, succeeds};

const DATA_DIR: &str = "home/.local/share/kelson/cloud";

fn connection_of(owner: &User) -> RemoteConnection {
    let read = |name: &str| std::fs::read_to_string(owner.path(DATA_DIR).join(name)).expect(name);
    let connection = serde_json::from_str(&read(CONNECTION)).expect("a connection");
    RemoteConnection { connection, authority: read(AUTHORITY) }
}

fn give(user: &User, remote: &RemoteConnection) {
    std::fs::write(user.path("region.json"), serde_json::to_vec(remote).expect("JSON")).expect("a file");
}

#[test]
fn a_connected_data_dir_works_through_the_api_and_never_runs_a_region() {
    let owner = User::new();
    succeeds(&mut owner.kelson("cluster create one --nodes 1 --no-context"));
    give(&owner, &connection_of(&owner));
    assert!(owner.refusal("cloud --connect region.json").contains("holds a local region"));
    assert!(owner.refusal("cloud --disconnect").contains("not connected"));

    let user = User::new();
    let mut wrong = connection_of(&owner);
    wrong.connection.secret = "wrong".into();
    give(&user, &wrong);
    assert!(user.refusal("cloud --connect region.json").contains("refuses the login"));
    assert!(!user.path(DATA_DIR).exists());

    give(&user, &connection_of(&owner));
    assert!(user.refusal("cloud --connect region.json --portal-host a").contains("cannot be used with"));
    for line in [
        "cloud --connect region.json",
        "cloud --connect region.json",
        "cluster credentials one --kubeconfig config",
        "cluster scale one --nodes 2",
        "cluster upgrade one --dry-run",
        "cluster export-logs one export",
        "logs default/one",
    ] {
        succeeds(&mut user.kelson(line));
    }
    assert_eq!(std::fs::read_to_string(user.path("export/nodes.jsonl")).expect("the nodes").lines().count(), 2);
    assert!(user.path("export/control-plane.log").exists());
    assert!(user.refusal("logs other").contains("default/one"));
    assert!(user.refusal("cluster create two").contains("no such profile"));
    for line in [
        "cloud --background --listen 127.0.0.1:0 --portal-listen 127.0.0.1:0",
        "cloud --stop",
        "cluster create two --real",
        "cluster exec one -- true",
        "kind get clusters",
    ] {
        assert!(user.refusal(line).contains("--disconnect"), "{line}");
    }

    succeeds(&mut user.kelson("cluster delete one"));
    assert!(!user.path("config").exists());
    succeeds(&mut user.kelson("cluster list"));
    succeeds(&mut owner.kelson("cloud --stop"));
    assert!(user.refusal("cluster create two").contains("--disconnect"));
    succeeds(&mut user.kelson("cloud --disconnect"));
    assert_eq!(user.traces(), Vec::<String>::new());
}

#[test]
fn a_read_from_a_remote_region_outlasts_its_restart() {
    let owner = User::new();
    let start = |address: &str| {
        succeeds(&mut owner.kelson(&format!("cloud --background --listen {address} --portal-listen 127.0.0.1:0")));
    };
    // Other tests take no ports of this address while the region is down.
    start("127.0.0.73:0");
    let remote = connection_of(&owner);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let client = runtime.block_on(RegionClient::connect_remote(&remote)).expect("a login");

    succeeds(&mut owner.kelson("cloud --stop"));
    let read = runtime.spawn(async move { client.call(Method::GET, "/resources", None).await });
    start(remote.connection.url.trim_start_matches("https://"));
    runtime.block_on(read).expect("the task").expect("a response");
}

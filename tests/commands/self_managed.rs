//! A self-managed cluster of `kelson deploy`; and backups, a restore and the doctor on its master.

use std::path::PathBuf;

use kelson_wire::kube::{Client, Gvr, ListParams};
use serde_json::{Value, json};

use super::{User, succeeds};
use crate::cluster::START;
use crate::poll;
use crate::program::Program;
use crate::scheduler::world::client;

const DEPLOY: &str = "deploy --api-model model.json --self-managed --data-dir data";

/// The folder of a master, relative to the user's.
fn master(index: u32) -> String {
    format!("data/self-managed/shop/master-{index}")
}

fn admin(user: &User, index: u32) -> Client {
    client(&user.path(&master(index)).join("admin.kubeconfig"))
}

fn write_model(user: &User, masters: u32, api_flags: &Value) {
    let properties = json!({
        "orchestratorProfile": {"kubernetesConfig": {"apiServerConfig": api_flags}},
        "masterProfile": {"count": masters, "dnsPrefix": "shop", "vmSize": "Standard_D2_v3"},
        "agentPoolProfiles": [{"name": "pool", "count": 2, "vmSize": "Standard_D2_v3"}],
    });
    let model = json!({"apiVersion": "vlabs", "properties": properties});
    std::fs::write(user.path("model.json"), model.to_string()).expect("the model");
}

fn deploy(user: &User) -> Program {
    let begin = || Program::start("kelson deploy", &mut user.kelson(DEPLOY));
    let mut program = begin();
    poll::until("the cluster is ready", 3 * START, || {
        let has_ended = program.try_ended().is_some();
        let output = program.output();
        if has_ended {
            // On a busy machine the first connection of a join can time out. The next start goes on from there.
            assert!(output.contains("did not start") && !output.contains("master-0 did not"), "{output}");
            assert!(!output.contains("`kelson server list`"), "an election has ended the join: {output}");
            program = begin();
        }
        if !has_ended && output.lines().any(|line| line == "ready") { Ok(()) } else { Err(output) }
    });
    program
}

fn stop(mut program: Program) {
    program.signal(libc::SIGTERM);
    assert!(program.ended(3 * START).success(), "{}", program.output());
}

#[test]
fn a_model_becomes_three_servers_with_its_flags() {
    let user = User::new();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    write_model(&user, 3, &json!({"--no-such-flag": "1"}));
    assert!(user.refusal(DEPLOY).contains("--no-such-flag"));
    write_model(&user, 3, &json!({"--enable-admission-plugins": "AlwaysPullImages"}));
    let program = deploy(&user);
    assert!(user.refusal(DEPLOY).contains("runs already"));
    let status = user.json(&format!("server list -o json --config {}/server.yaml", master(2)));
    assert_eq!(status["servers"].as_array().map(Vec::len), Some(3));
    let spec = json!({"containers": [{"name": "web", "image": "nginx:1"}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"generateName": "web-"}, "spec": spec});
    let last = admin(&user, 2);
    let first = admin(&user, 0);
    let created: Value = poll::until("a pod", START, || runtime.block_on(last.create(&Gvr::PODS, "default", &pod)));
    assert_eq!(created["spec"]["containers"][0]["imagePullPolicy"], "Always");
    poll::until("the pod runs on a node of the pool", START, || {
        let pods = runtime.block_on(first.list::<Value>(&Gvr::PODS, "default", &ListParams::default()));
        let pods = pods.map_err(|error| error.to_string())?.items;
        let is_in_pool =
            |pod: &Value| pod["spec"]["nodeName"].as_str().is_some_and(|name| name.starts_with("k8s-pool"));
        let runs = pods.iter().any(|pod| pod["status"]["phase"] == "Running" && is_in_pool(pod));
        runs.then_some(()).ok_or_else(|| format!("{pods:?}"))
    });
    stop(program);
    assert_eq!(user.traces(), Vec::<String>::new());
}

#[test]
fn a_backup_restores_objects_and_keys_only_with_the_token() {
    let user = User::new();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    write_model(&user, 1, &json!({}));
    let program = deploy(&user);
    let server = |line: &str| format!("server {line} --config {}/server.yaml", master(0));
    let create = |client: &Client, name: &str| -> u64 {
        let secret = json!({"metadata": {"name": name}, "data": {"password": "c2VjcmV0"}});
        let created: Value = poll::until("a Secret", START, || {
            match runtime.block_on(client.create(&Gvr::SECRETS, "default", &secret)) {
                // An attempt that timed out may have been carried out.
                Err(error) if error.is_already_exists() => runtime.block_on(client.get(&Gvr::SECRETS, "default", name)),
                created => created,
            }
        });
        created["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok()).expect("a revision")
    };
    // This client keeps the CA and the certificate from before the restore.
    let old = admin(&user, 0);
    poll::until("the first backup of the schedule", START, || {
        user.json(&server("backups -o json")).get(0).map(drop).ok_or("none")
    });
    create(&old, "saved");
    let name = succeeds(&mut user.kelson(&server("backup")));
    let last_revision = create(&old, "lost");
    let file: PathBuf = user.path(&master(0)).join("backups").join(name.trim());
    assert!(!String::from_utf8_lossy(&std::fs::read(&file).expect("the backup")).contains("/registry/"));
    poll::until("the doctor reports the backup", START, || {
        let doctor = user.kelson(&format!("doctor -o json --only cluster --data-dir {}", master(0))).output();
        let findings: Vec<Value> = serde_json::from_slice(&doctor.expect("kelson starts").stdout).expect("JSON");
        let has = |check: &str, severity: &str| {
            findings.iter().any(|finding| finding["check"] == check && finding["severity"] == severity)
        };
        (has("backup of master-0", "ok") && has("quorum", "warning") && has("nodes", "ok"))
            .then_some(())
            .ok_or(findings)
    });
    let token = succeeds(&mut user.kelson(&server("token"))).trim().to_owned();
    assert!(user.refusal(&server("restore --replace")).contains("another server uses"));
    stop(program);

    assert!(user.refusal(&server("restore")).contains("--replace"));
    assert!(user.refusal(&server(&format!("restore --replace --token {token}0"))).contains("token does not open"));
    assert!(user.path(&master(0)).join("store").exists());
    std::fs::rename(&file, user.path("copy")).expect("a move");
    std::fs::remove_dir_all(user.path("data")).expect("the loss of the server");
    succeeds(&mut user.kelson(&format!("server restore copy --token {token} --data-dir {}", master(0))));
    let program = deploy(&user);
    let secrets = poll::until("the old client is served", START, || {
        runtime.block_on(old.list::<Value>(&Gvr::SECRETS, "default", &ListParams::default()))
    });
    let found: Vec<_> =
        secrets.items.iter().map(|item| [&item["metadata"]["name"], &item["data"]["password"]]).collect();
    assert_eq!(found, [["saved", "c2VjcmV0"]]);
    assert!(create(&old, "new") > last_revision + 1_000_000);
    stop(program);
}

#[test]
fn machines_and_packages_that_do_not_fit_are_refused_before_any_connection() {
    let user = User::new();
    write_model(&user, 1, &json!({}));
    for name in ["kelson_0.2.0_amd64.deb", "kelson-node_0.3.0_amd64.deb"] {
        std::fs::write(user.path(name), "").expect("a package");
    }
    let agents = "--agent pool=b.invalid --agent pool=c.invalid";
    for (flags, reason) in [
        (format!("{agents} --master d.invalid"), "masterProfile.count is 1"),
        (format!("{agents} --agent other=d.invalid"), "no pool other"),
        ("--agent pool=b.invalid".into(), "the count of pool is 2"),
        ("--agent pool=-v".into(), "expected [USER@]HOST"),
        (format!("{agents} --package model.json"), "the name of its release"),
        (format!("{agents} --package kelson-node_0.3.0_amd64.deb"), "different releases"),
    ] {
        let refusal = user.refusal(&format!("{DEPLOY} --master a.invalid --package kelson_0.2.0_amd64.deb {flags}"));
        assert!(refusal.contains(reason), "{refusal}");
    }
    assert!(user.refusal(&format!("{DEPLOY} --ssh-user admin")).contains("need --master"));
}

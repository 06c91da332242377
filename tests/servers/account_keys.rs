//! Rotation, retirement and revocation of the service account key.

use std::collections::BTreeSet;

use kelson_node::discovery::token_key;
use kelson_server::KeyStatus;

use super::*;

const KIND: &str = "service-account-key";

fn new_token(runtime: &Runtime, machine: &Machine) -> String {
    let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}});
    let admin = client(&machine.kubeconfig());
    let answer: Value = poll::until("a token", START, || {
        runtime.block_on(admin.create_sub(&Gvr::SERVICE_ACCOUNTS, "default", "default", "token", &request))
    });
    answer["status"]["token"].as_str().expect("a token").into()
}

/// The first verdict of the server. Only requests without one are repeated.
fn accepts(runtime: &Runtime, machine: &Machine, token: &str) -> bool {
    let holder = client(&Kubeconfig { token: token.into(), ..machine.kubeconfig().anonymous() });
    poll::until("a verdict", START, || match runtime.block_on(holder.get_path::<Value>("/api", &[])) {
        Err(ApiError::Status { code: 401, .. }) => Ok(false),
        other => other.map(|_| true),
    })
}

fn status(machine: &Machine) -> KeyStatus {
    serde_json::from_str(&poll::until("the keys", START, || machine.admin(&["keys", "--output=json"]))).expect("JSON")
}

fn published_keys(runtime: &Runtime, machine: &Machine) -> BTreeSet<Option<String>> {
    let admin = client(&machine.kubeconfig());
    let set: Value = poll::until("the key set", START, || runtime.block_on(admin.get_path("/openid/v1/jwks", &[])));
    set["keys"].as_array().expect("a list").iter().map(|key| key["kid"].as_str().map(String::from)).collect()
}

/// Creates the Secret unless it exists, and waits until it has a token of the signing key.
pub fn token_in_secret(runtime: &Runtime, machine: &Machine, name: &str) -> String {
    let metadata = json!({"name": name, "annotations": {"kubernetes.io/service-account.name": "default"}});
    let secret = json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"});
    create(runtime, machine, &Gvr::SECRETS, "default", secret);

    let signing = Some(status(machine).signing_key);
    let admin = client(&machine.kubeconfig());
    poll::until("a token of the signing key", START, || {
        let secret: Value = runtime.block_on(admin.get(&Gvr::SECRETS, "default", name)).unwrap_or_default();
        let token = STANDARD.decode(secret["data"]["token"].as_str().unwrap_or_default()).expect("Base64");
        let token = String::from_utf8(token).expect("a text");
        if token_key(&token) == signing { Ok(token) } else { Err(token_key(&token)) }
    })
}

/// Waits until a command fails with this text.
fn expect_obstacle(machine: &Machine, command: &[&str], obstacle: &str) {
    poll::until(obstacle, START, || {
        let error = machine.admin(&[command, &["--timeout=1s"]].concat()).expect_err(obstacle);
        if error.contains(obstacle) { Ok(()) } else { Err(error) }
    });
}

fn succeed(machine: &Machine, command: &[&str]) {
    poll::until("the command succeeds", START, || machine.admin(command));
}

fn crash(machine: &mut Machine) {
    machine.program.take().expect("it runs").kill();
}

#[test]
fn earlier_tokens_end_with_the_retirement_of_their_key_and_return_with_its_backup() {
    let runtime = &Runtime::new().expect("a runtime");
    let machine = &mut Machine::new("only");
    machine.start(&[QUIET]);
    let earlier = [new_token(runtime, machine), token_in_secret(runtime, machine, "early")];

    rotate(machine, KIND);
    let later = [new_token(runtime, machine), token_in_secret(runtime, machine, "late")];
    assert_ne!(token_key(&earlier[0]), token_key(&later[0]));
    assert_eq!(published_keys(runtime, machine), [token_key(&earlier[0]), token_key(&later[0])].into());
    assert!(later.iter().all(|token| accepts(runtime, machine, token)) && status(machine).last_uses.is_empty());
    assert!(earlier.iter().all(|token| accepts(runtime, machine, token)));
    poll::until("the use is noted", START, || {
        status(machine).last_uses.remove("system:serviceaccount:default:default").ok_or(())
    });
    succeed(machine, &["backup"]);

    expect_obstacle(machine, &["retire-keys"], "Secret default/early");
    succeed(machine, &["retire-keys", "--force"]);
    assert_eq!(published_keys(runtime, machine), [token_key(&later[0])].into());
    assert!(!earlier.iter().any(|token| accepts(runtime, machine, token)));
    assert!(later.iter().all(|token| accepts(runtime, machine, token)));
    let renewed = Kubeconfig { token: token_in_secret(runtime, machine, "early"), ..machine.kubeconfig().anonymous() };
    expect_code(runtime, &renewed, "/api", 200);

    crash(machine);
    let token = machine.admin(&["token"]).expect("a token");
    machine.admin(&["restore", "--replace", "--token", &token]).expect("a restore");
    machine.start(&[QUIET]);
    assert!(earlier.iter().chain(&later).all(|token| accepts(runtime, machine, token)));
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_rotation_waits_for_an_absent_server_and_a_revocation_does_not() {
    let runtime = &Runtime::new().expect("a runtime");
    let mut machines = ["first", "second", "third"].map(Machine::new);
    machines[0].start(&[QUIET]);
    let url = machines[0].url();
    let token = machines[0].admin(&["token"]).expect("a token");
    machines[1..].iter_mut().for_each(|machine| machine.join(&url, &token));
    let until_applied = |machine: &Machine| {
        poll::until("all have the keys", START, || status(machine).waits_for.pop().map_or(Ok(()), Err));
    };
    until_applied(&machines[0]);
    let earlier = new_token(runtime, &machines[0]);
    token_in_secret(runtime, &machines[0], "robot");

    crash(&mut machines[2]);
    expect_obstacle(&machines[0], &["rotate", KIND], "waits for server third:");
    expect_obstacle(&machines[0], &["retire-keys", "--force"], "a rotation is under way");
    assert_eq!(published_keys(runtime, &machines[1]).len(), 2);
    assert_eq!(token_key(&new_token(runtime, &machines[1])), token_key(&earlier));

    // The first server has accepted the new key, and misses the step in which the others begin to sign.
    crash(&mut machines[0]);
    machines[2].start(&[]);
    let later = poll::until("the new key signs", START, || {
        Some(new_token(runtime, &machines[2])).filter(|token| token_key(token) != token_key(&earlier)).ok_or(())
    });
    expect_obstacle(&machines[1], &["rotate", KIND], "waits for server first:");
    machines[0].start(&[QUIET]);
    assert!(machines.iter().all(|machine| accepts(runtime, machine, &earlier) && accepts(runtime, machine, &later)));
    until_applied(&machines[0]);

    crash(&mut machines[1]);
    expect_obstacle(&machines[0], &["rotate", KIND, "--revoke"], "waits for server second:");
    token_in_secret(runtime, &machines[0], "robot");
    machines[1].start(&[]);
    let newest = new_token(runtime, &machines[1]);
    for machine in &machines {
        assert_eq!([&earlier, &later, &newest].map(|token| accepts(runtime, machine, token)), [false, false, true]);
    }
}

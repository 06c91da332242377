//! `kelson cluster advance`, seen through kubectl. The margins allow for the real time between two commands.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::Method;
use kelson_wire::kube::timestamp;
use serde_json::{Value, json};

use super::{CHANGE, Region, path_of};
use crate::cluster::KELSON;
use crate::kubectl::Kubectl;
use crate::poll;
use crate::program::Program;

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;

pub(super) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn real_time() -> u64 {
    UNIX_EPOCH.elapsed().expect("after 1970").as_secs()
}

#[track_caller]
pub(super) fn seconds(time: &str) -> u64 {
    let time: SystemTime = timestamp::parse(time).unwrap_or_else(|| panic!("{time:?} is not a time"));
    time.duration_since(UNIX_EPOCH).expect("after 1970").as_secs()
}

/// A region with the cluster `c`. `None` without kubectl.
pub(super) fn start() -> Option<(Region, Kubectl)> {
    let region = Region::start(&[]);
    region.run(&words("create c --nodes 1"));
    let kubectl = Kubectl::new(&region.credentials("c"))?;
    Some((region, kubectl))
}

/// Returns what `advance` reports.
#[track_caller]
pub(super) fn advance(region: &Region, duration: &str) -> Value {
    let mut clock: Value = serde_json::from_str(&region.run(&["advance", "c", duration, "-o", "json"])).expect("JSON");
    assert_eq!(clock["advance"]["unsettled"], json!({}));
    clock["advance"].take()
}

#[track_caller]
pub(super) fn field(kubectl: &Kubectl, objects: &str, path: &str) -> String {
    kubectl.ok(&words(&format!("get {objects} -o jsonpath={{{path}}}")))
}

/// A time of each of some objects, in order.
#[track_caller]
pub(super) fn times(kubectl: &Kubectl, objects: &str, path: &str) -> Vec<u64> {
    let mut times: Vec<u64> =
        field(kubectl, objects, &format!(".items[*].{path}")).split_whitespace().map(seconds).collect();
    times.sort_unstable();
    times
}

/// The time of the API server.
pub(super) fn time_of(kubectl: &Kubectl) -> u64 {
    let command = words("create configmap probe --dry-run=server -o jsonpath={.metadata.creationTimestamp}");
    poll::until("the API server responds", CHANGE, || match kubectl.run(&command) {
        (true, time) if timestamp::parse(&time).is_some() => Ok(seconds(&time)),
        failed => Err(failed),
    })
}

/// Creates a CronJob that keeps its Jobs. Returns the time of its first run, which is in half an hour.
fn create_hourly(kubectl: &Kubectl) -> u64 {
    let first = (time_of(kubectl) + HOUR / 2) / 60;
    let container = json!({"name": "job", "image": "busybox", "command": ["sleep", "60"]});
    let cron_job = json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "hourly"}, "spec": {
        "schedule": format!("{} * * * *", first % 60), "timeZone": "Etc/UTC", "successfulJobsHistoryLimit": 1000,
        "jobTemplate": {"spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [container]}}}},
    }});
    apply(kubectl, &cron_job.to_string());
    first * 60
}

pub(super) fn apply(kubectl: &Kubectl, manifest: &str) {
    let (is_applied, output) = kubectl.piped(&words("apply -f -"), manifest);
    assert!(is_applied, "{output}");
}

#[test]
fn an_advance_runs_each_cron_job_at_its_time() {
    let Some((region, kubectl)) = start() else { return };
    let first = create_hourly(&kubectl);
    let summary = region.run(&words("advance 6h"));
    assert!(summary.starts_with("c has advanced by 6h in "), "{summary}");

    let runs: Vec<u64> = (0..6).map(|hour| first + hour * HOUR).collect();
    assert_eq!(times(&kubectl, "jobs", "metadata.creationTimestamp"), runs);
    let ends = times(&kubectl, "jobs", "status.completionTime");
    assert!(ends.len() == 6 && ends.iter().zip(&runs).all(|(end, run)| (60..70).contains(&(end - run))), "{ends:?}");
    let shown: Value = serde_json::from_str(&region.run(&words("show c"))).expect("JSON");
    assert!(shown["clock"]["offsetSeconds"].as_u64() > Some(5 * HOUR), "{shown}");

    // The current context may be that of `kelson dev`, and an advance cannot be undone.
    let contexts = region.folder.path().join("contexts");
    std::fs::write(&contexts, "{apiVersion: v1, kind: Config, current-context: other}").expect("a file");
    let refused = region.cluster(&words("advance 1h"));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("name one: c"), "{refused:?}");
    std::fs::remove_file(contexts).expect("a file");
    region.run(&words("advance 1s"));
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn ttls_back_offs_tolerations_pod_autoscalers_and_tokens_act_in_order() {
    let Some((region, kubectl)) = start() else { return };
    let token = kubectl.ok(&words("create token default --duration 2h"));
    let review =
        json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token.trim()}});
    apply(&kubectl, include_str!("time.yaml"));
    let state = || {
        let reviewed = kubectl.piped(&words("create -f - -o jsonpath={.status.authenticated}"), &review.to_string());
        let replicas = field(&kubectl, "deployment web", ".spec.replicas");
        let jobs = field(&kubectl, "jobs", ".items[*].metadata.name");
        format!("{replicas} replicas; {jobs}; token {}", if reviewed.1 == "true" { "valid" } else { "expired" })
    };

    for (duration, expected) in [
        ("45m", "4 replicas; expiring failing; token valid"),
        ("1h", "2 replicas; expiring failing; token valid"),
        ("1h", "1 replicas; expiring failing; token expired"),
        ("30m", "1 replicas; failing; token expired"),
    ] {
        advance(&region, duration);
        assert_eq!(state(), expected);
    }

    // Each pod runs for ten minutes, and the pause after it doubles.
    let attempts = times(&kubectl, "pods -l job-name=failing", "metadata.creationTimestamp");
    let pauses: Vec<u64> = attempts.windows(2).map(|pair| (pair[1] - pair[0] - 600) / 10 * 10).collect();
    assert_eq!(pauses[1..], [20, 40, 80, 160], "{attempts:?}");
    // Six restarts take 310 s, and each further one five minutes.
    let restarts: u64 =
        field(&kubectl, "pod crashing", ".status.containerStatuses[0].restartCount").parse().expect("a number");
    assert!((42..=46).contains(&restarts), "{restarts}");

    kubectl.ok(&words("taint nodes --all repair:NoExecute"));
    advance(&region, "50m");
    assert_eq!(field(&kubectl, "pod tolerant", ".status.phase"), "Running");
    advance(&region, "11m");
    kubectl.fails(&words("get pod tolerant"), "NotFound");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_node_that_the_autoscaler_removes_on_the_second_day_is_billed_for_two_days() {
    let Some((region, kubectl)) = start() else { return };
    let api = region.api();
    let pool = format!("{}/agentPools/work", path_of("c"));
    let properties = json!({"count": 0, "enableAutoScaling": true, "minCount": 0, "maxCount": 3});
    assert_eq!(api.call(Method::PUT, &pool, json!({"properties": properties})).0, 201);
    api.settled(&pool);

    // The Job begins during the advance, so the node comes in it, too.
    let run = timestamp::format(SystemTime::now() + Duration::from_secs(DAY));
    let container = json!({
        "name": "job", "image": "busybox", "command": ["sleep", (2 * DAY).to_string()],
        "resources": {"requests": {"cpu": "3"}},
    });
    let pod = json!({"restartPolicy": "Never", "nodeSelector": {"agentpool": "work"}, "containers": [container]});
    let cron_job = json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "monthly"}, "spec": {
        "schedule": format!("0 {} {} * *", &run[11..13], &run[8..10]), "timeZone": "Etc/UTC",
        "jobTemplate": {"spec": {"template": {"spec": pod}}},
    }});
    apply(&kubectl, &cron_job.to_string());
    let report = advance(&region, "10d");
    assert!(report["stops"]["cluster-autoscaler"].as_u64() < Some(2_000), "idle scans are skipped: {report}");

    let took = times(&kubectl, "jobs", "status.completionTime")[0] - times(&kubectl, "jobs", "status.startTime")[0];
    assert!((2 * DAY..2 * DAY + 300).contains(&took), "{took}");
    assert_eq!(kubectl.ok(&words("get nodes -l agentpool=work -o name")), "");

    let months = BTreeSet::from(["from", "to"].map(|end| &report[end].as_str().expect("a time")[..7]));
    let invoice = |month| serde_json::from_str(&region.run(&["cost", "--month", month, "-o", "json"])).expect("JSON");
    let invoices: Vec<Value> = months.into_iter().map(invoice).collect();
    let billed = |is_work: bool| -> u64 {
        let lines = invoices.iter().flat_map(|invoice| invoice["lines"].as_array().expect("lines"));
        let vms = lines.filter(|line| line["meter"].as_str().is_some_and(|meter| meter.starts_with("Standard_D")));
        vms.filter(|line| (line["pool"] == "work") == is_work).filter_map(|line| line["seconds"].as_u64()).sum()
    };
    // A node goes when it has not been needed for ten minutes.
    assert!((2 * DAY + 600..2 * DAY + 900).contains(&billed(true)), "{invoices:?}");
    assert!((10 * DAY..10 * DAY + HOUR).contains(&billed(false)), "{invoices:?}");
}

/// Runs a pod, and returns when its node has started it by the node's own clock.
fn time_of_nodes(kubectl: &Kubectl, pod: &str) -> u64 {
    kubectl.ok(&["run", pod, "--image", "nginx"]);
    kubectl.until(&["get", "pod", pod], "Running");
    kubectl.until(&["logs", pod], "ready for start up");
    seconds(&field(kubectl, &format!("pod {pod}"), ".status.containerStatuses[0].state.running.startedAt"))
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn years_ahead_a_cluster_keeps_its_time_and_its_credentials_through_each_operation() {
    let region = Region::start(&[]);
    region.run(&words("create other --nodes 1"));
    region.run(&words("create c --nodes 1 --kubernetes-version 1.35"));
    let Some(kubectl) = Kubectl::new(&region.credentials("c")) else { return };
    region.run(&words("backup c before"));
    // The current context decides.
    region.run(&words("advance 4400d"));
    let mut last = time_of(&kubectl);
    assert!(last > real_time() + 4399 * DAY);

    let mut pods = 0;
    let mut check = |kubectl: &Kubectl, what: &str| {
        pods += 1;
        for time in [time_of(kubectl), time_of_nodes(kubectl, &format!("pod-{pods}")), time_of(kubectl)] {
            assert!((last..last + HOUR / 2).contains(&time), "{what}: {time} after {last}");
            last = time;
        }
    };
    region.run(&words("stop c"));
    for command in [
        "start c",
        "sleep c",
        "upgrade c --kubernetes-version 1.36",
        "restore c --backup before",
        "tier c standard",
        "tier c free",
        "advance c 1m",
    ] {
        region.run(&words(command));
        check(&kubectl, command);
    }
    region.run(&words("fork c copy"));
    let client = |name: &str| Kubectl::new(&region.credentials(name)).expect("kubectl");
    check(&client("copy"), "fork");
    assert!(time_of(&client("other")) <= real_time());

    // A sleeping cluster wakes for a CronJob by the machine's clock.
    let ahead = time_of(&kubectl) - real_time();
    let run = create_hourly(&kubectl) - ahead;
    let (_, policy) = region.api().call(Method::POST, &format!("{}/sleep", path_of("c")), Value::Null);
    assert!(seconds(policy["properties"]["wakeTime"].as_str().expect("a time")).abs_diff(run) < 30, "{policy}");
    advance(&region, "1h");
    assert_eq!(times(&kubectl, "jobs", "status.completionTime").len(), 1);
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn kills_and_interrupts_during_an_advance_lose_no_time_and_no_run() {
    let Some((mut region, kubectl)) = start() else { return };
    let first = create_hourly(&kubectl);
    let mut last = 0;
    let mut wait_for = |seconds: u64| {
        let mut begin = None;
        poll::until("the clock moves", CHANGE, || {
            let time = time_of(&kubectl);
            assert!(time >= std::mem::replace(&mut last, time), "the time went back");
            if time >= *begin.get_or_insert(time) + seconds { Ok(time) } else { Err(time) }
        })
    };

    for end in ["interrupt", "abort", "stop", "crash"] {
        let mut command = Command::new(KELSON);
        command.args(words("cluster advance c 10000d --data-dir")).arg(region.path(""));
        let mut advancing = Program::start("kelson cluster advance", &mut command);
        wait_for(HOUR);
        for process in ["cloud-control-plane", "cloud-nodes"] {
            region.kill_child(process);
            wait_for(HOUR);
        }
        match end {
            "interrupt" => advancing.signal(libc::SIGINT),
            "crash" => region = region.crash(),
            command => drop(region.run(&[command, "c"])),
        }
        assert_eq!(advancing.ended(CHANGE).code(), Some(1), "{end}: {}", advancing.errors());
        region.run(&words("start c"));
        let running = wait_for(1);
        assert!((running..running + HOUR / 2).contains(&time_of_nodes(&kubectl, end)), "{end}");
    }

    let hours: Vec<u64> =
        times(&kubectl, "jobs", "metadata.creationTimestamp").iter().map(|at| (at - first) / HOUR).collect();
    assert!(hours.len() >= 12 && hours.windows(2).all(|pair| pair[1] == pair[0] + 1), "{hours:?}");
}

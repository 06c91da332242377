use std::io::Write;
use std::path::Path;

use serde_json::{Value as Json, json};

use super::ingest::{Cluster, ContainerLine};
use super::*;
use kelson_kql::{Limits, TICKS_PER_SECOND, Ticks, parse_datetime};

const ID: &str = "/subscriptions/sub-1/resourceGroups/rg1/providers/Microsoft.ContainerService/managedClusters/c1";
const MINUTE: Ticks = 60 * TICKS_PER_SECOND;

fn now() -> Ticks {
    parse_datetime("2026-03-01T12:00:00Z").unwrap()
}

fn cluster() -> Cluster {
    Cluster { id: ID.into(), name: "c1".into() }
}

fn open(folder: &Path) -> LogStore {
    LogStore::open(folder, ID, Retention::default()).unwrap()
}

/// Rows of a query's answer, as the API gives them.
fn rows(store: &LogStore, query: &str) -> Vec<Json> {
    let body = json!({"query": query, "timespan": "P30D"}).to_string();
    let (status, answer) = analytics::query(store, body.as_bytes(), now(), Limits::default());
    assert_eq!(status, 200, "{query}\n{answer}");
    answer["tables"][0]["rows"].as_array().unwrap().clone()
}

fn line(at: Ticks, namespace: &str, pod: &str, stream: &str, text: &str) -> [Record; 2] {
    let container_id = format!("id-{pod}");
    let line = ContainerLine {
        time: u64::try_from(at / (TICKS_PER_SECOND / 1000)).unwrap(),
        namespace: namespace.into(),
        pod: pod.into(),
        container: "main".into(),
        container_id: container_id.into(),
        node: "n1".into(),
        stream: stream.into(),
        text: text.into(),
    };
    cluster().container_line(&line)
}

fn pod(name: &str, namespace: &str, phase: &str, state: Json) -> Json {
    json!({
        "metadata": {"name": name, "namespace": namespace, "uid": format!("uid-{name}"), "labels": {"app": name}},
        "spec": {"nodeName": "n1"},
        "status": {"phase": phase, "containerStatuses": [
            {"name": "main", "containerID": format!("containerd://id-{name}"), "restartCount": 2, "state": state},
        ]},
    })
}

fn node(name: &str, pool: &str, is_ready: bool) -> Json {
    json!({
        "metadata": {"name": name, "labels": {"agentpool": pool}},
        "status": {"conditions": [
            {"type": "MemoryPressure", "status": if is_ready { "False" } else { "True" }},
            {"type": "Ready", "status": if is_ready { "True" } else { "False" }},
        ]},
    })
}

/// A cluster's last hour, as the nine samples ask for it.
fn filled(folder: &Path) -> LogStore {
    let store = open(folder);
    let cluster = cluster();
    let now = now();
    let mut records = Vec::new();
    for minute in 0..30 {
        let text = if minute % 3 == 0 { "upstream timeout, retrying" } else { "timeouts: 0" };
        records.extend(line(now - minute * MINUTE, "shop", &format!("web-{minute}"), "stdout", text));
    }
    records.extend(line(now - 3 * MINUTE, "team-a", "api", "stderr", "boom"));
    records.extend(line(now - 2 * MINUTE, "team-a", "api", "stdout", "fine"));
    for (reason, kind, namespace) in
        [("BackOff", "Warning", "shop"), ("BackOff", "Warning", "shop"), ("Failed", "Warning", "shop")]
            .into_iter()
            .chain([("Pulled", "Normal", "shop"), ("BackOff", "Warning", "kube-system")])
    {
        let event = json!({"reason": reason, "type": kind, "involvedObject": {"kind": "Pod", "namespace": namespace}});
        records.push(cluster.event(now - 60 * MINUTE, &event));
    }
    let waiting = json!({"waiting": {"reason": "CrashLoopBackOff"}});
    records.extend(cluster.pod(now - 9 * MINUTE, &pod("api", "team-a", "Pending", json!({"waiting": {}}))));
    records.extend(cluster.pod(now - MINUTE, &pod("api", "team-a", "Running", json!({"running": {}}))));
    records.extend(cluster.pod(now - MINUTE, &pod("job", "team-a", "Failed", waiting)));
    for (name, pool, is_ready) in [("n1", "pool1", true), ("n2", "pool1", false), ("n3", "gpu", true)] {
        records.push(cluster.node(now - 8 * MINUTE, &node(name, pool, !is_ready)));
        records.push(cluster.node(now - MINUTE, &node(name, pool, is_ready)));
    }
    for (at, value) in [(1, 1e6), (2, 3e6), (7, 8e6)] {
        records.push(cluster.counter(now - at * MINUTE, "n1", None, "cpuUsageNanoCores", value));
    }
    for (pod, used, limit) in [("a", 50.0, Some(200.0)), ("b", 90.0, Some(100.0)), ("c", 70.0, None)] {
        let mut counter =
            |name, value| records.push(cluster.counter(now - MINUTE, "n1", Some((pod, "main")), name, value));
        counter("memoryWorkingSetBytes", used);
        limit.into_iter().for_each(|limit| counter("memoryLimitBytes", limit));
    }
    for (verb, user) in [("delete", "ann"), ("delete", "ann"), ("delete", "bob"), ("get", "ann")] {
        let audit = json!({
            "verb": verb, "user": {"username": user}, "sourceIPs": ["10.0.0.1"],
            "objectRef": {"resource": "pods", "name": "web"},
        });
        records.extend(cluster.audit(now - MINUTE, &audit).into_iter().take(if verb == "get" { 1 } else { 2 }));
    }
    for (minutes, text) in
        [(200, "ScaleUp: pool1 to 3"), (150, "nothing to do"), (130, "scale down of n2"), (5, "ScaleUp")]
    {
        records.extend(cluster.control_plane(now - minutes * MINUTE, "cluster-autoscaler", "info", text));
    }
    store.append(&records).unwrap();
    store
}

#[test]
fn the_samples_give_their_listed_meaning() {
    let folder = tempfile::tempdir().unwrap();
    let store = filled(folder.path());
    let ask = |sample: &str| rows(&store, sample);

    let newest = ask(include_str!("../../testdata/kql-01.txt"));
    assert_eq!(newest.len(), 10, "every third line has the word");
    assert_eq!(newest[0], json!(["2026-03-01T12:00:00Z", "web-0", "main", "upstream timeout, retrying"]));
    assert_eq!(ask(include_str!("../../testdata/kql-02.txt")), [json!(["BackOff", 2]), json!(["Failed", 1])]);
    assert_eq!(
        ask(include_str!("../../testdata/kql-03.txt")),
        [json!(["team-a", "job", "Failed", "CrashLoopBackOff", 2])]
    );
    let cpu = ask(include_str!("../../testdata/kql-04.txt"));
    assert_eq!(cpu, [json!(["n1", "2026-03-01T11:55:00Z", 2.0]), json!(["n1", "2026-03-01T11:50:00Z", 8.0])]);
    let memory = ask(include_str!("../../testdata/kql-05.txt"));
    let percent: Vec<_> = memory.iter().map(|row| row[3].clone()).collect();
    assert_eq!(percent, [json!(90.0), json!(25.0), Json::Null]);
    let errors = ask(include_str!("../../testdata/kql-06.txt"));
    assert_eq!(errors, [json!(["2026-03-01T11:57:00Z", "team-a", "api", "boom"])]);
    let deletes = ask(include_str!("../../testdata/kql-07.txt"));
    let counts: Vec<_> = deletes.iter().map(|row| (row[0].as_str().unwrap(), row[3].as_i64().unwrap())).collect();
    assert_eq!(counts, [("ann", 2), ("bob", 1)]);
    assert_eq!((&deletes[0][1], &deletes[0][2]), (&json!("pods"), &json!("10.0.0.1")));
    let scaling = ask(include_str!("../../testdata/kql-08.txt"));
    let texts: Vec<_> = scaling.iter().map(|row| row[1].as_str().unwrap()).collect();
    assert_eq!(texts, ["scale down of n2", "ScaleUp: pool1 to 3"]);
    assert_eq!(ask(include_str!("../../testdata/kql-09.txt")), [json!(["pool1", 2, 1]), json!(["gpu", 1, 0])]);
}

#[test]
fn the_three_ways_to_ask_for_a_message_work() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    store.append(&line(now(), "a", "b", "stdout", r#"{"level":"error","msg":"disk full"}"#)).unwrap();
    let ways = ["LogMessage has 'disk'", "LogMessage contains 'ful'", "parse_json(LogMessage).level == 'error'"];
    for filter in ways.into_iter().chain(["LogMessage.level == 'error'", "tostring(LogMessage.msg) == 'disk full'"]) {
        assert_eq!(
            rows(&store, &format!("ContainerLogV2 | where {filter} | project PodName")),
            [json!(["b"])],
            "{filter}"
        );
    }
}

#[test]
fn a_wrong_column_is_named_with_those_that_exist() {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    for (query, wanted) in [
        ("KubePodInventory | where PodName == 'a'", "the pod's name is Name"),
        ("KubePodInventory | project Name, LogMessage", "it belongs to ContainerLogV2"),
        ("AzureDiagnostics | where Message has 'x'", "the text is in log_s"),
        ("KubeEvents | where Foo == 1", "KubeEvents has no column Foo here; it has TimeGenerated, Reason, Name"),
    ] {
        let (status, answer) =
            analytics::query(&store, json!({ "query": query }).to_string().as_bytes(), 0, Limits::default());
        let message = answer["error"]["message"].as_str().unwrap();
        assert!(status == 400 && message.contains(wanted), "{message}");
    }
    let (status, _) = analytics::query(&store, b"{", 0, Limits::default());
    assert_eq!(status, 400);
}

#[test]
fn a_cut_off_write_costs_only_itself() {
    let folder = tempfile::tempdir().unwrap();
    let lines = |store: &LogStore| rows(store, "ContainerLog | order by TimeGenerated asc | project LogEntry").len();
    let write = |count: i64| {
        let store = open(folder.path());
        for minute in 0..count {
            store.append(&line(now() - minute * MINUTE, "a", "b", "stdout", &format!("line {minute}"))).unwrap();
        }
    };
    write(3);
    let file = folder.path().join("ContainerLog/1.log");
    let whole = std::fs::read(&file).unwrap();
    let third = (whole.len() - 8) / 3;
    // Every length that a crash can leave: the blocks before it are kept, and writing goes on.
    for length in 0..whole.len() {
        std::fs::write(&file, &whole[..length]).unwrap();
        let kept = length.saturating_sub(8) / third;
        assert_eq!(lines(&LogStore::read_only(folder.path(), ID).unwrap()), kept, "cut off at {length}");
        write(1);
        assert_eq!(lines(&open(folder.path())), kept + 1, "written behind {length}");
    }
    // A last block whose bytes never reached the disk, and a damaged one in the middle.
    let mut zeros = whole.clone();
    zeros[8 + 2 * third..].fill(0);
    std::fs::write(&file, &zeros).unwrap();
    assert_eq!(lines(&open(folder.path())), 2);
    let mut damaged = whole.clone();
    damaged[8 + third + 40] ^= 1;
    std::fs::write(&file, &damaged).unwrap();
    assert_eq!(lines(&open(folder.path())), 2);
    // Something else under this name is replaced by what is written next.
    std::fs::File::create(&file).unwrap().write_all(b"not a log at all, but long enough").unwrap();
    write(1);
    assert_eq!(lines(&open(folder.path())), 1);
}

#[test]
fn old_and_surplus_files_go() {
    let folder = tempfile::tempdir().unwrap();
    let retention = Retention { bytes: 40 << 20, seconds: 24 * 3600 };
    let store = LogStore::open(folder.path(), ID, retention).unwrap();
    store.append(&cluster().control_plane(now() - 600 * MINUTE, "kube-scheduler", "info", "kept")).unwrap();
    let text = "x".repeat(60_000);
    let flood = |first: i64, count: i64| {
        let records: Vec<_> = (first..first + count)
            .map(|at| Record::new("Syslog", now() - 600 * MINUTE + at * TICKS_PER_SECOND).text("SyslogMessage", &text))
            .collect();
        store.append(&records).unwrap();
    };
    (0..20).for_each(|part| flood(part * 100, 100));
    assert!(store.bytes() <= 48 << 20, "{}", store.bytes());
    assert_eq!(rows(&store, "AKSControlPlane | project Message"), [json!(["kept"])]);
    let count = rows(&store, "Syslog | summarize count(), min(TimeGenerated)");
    assert!((500..1000).contains(&count[0][0].as_i64().unwrap()), "{count:?}");
    store.remove_old(Some(now() + 2 * 24 * 60 * MINUTE)).unwrap();
    assert!(store.bytes() < 10 << 20, "only files that are written to are left: {}", store.bytes());
}

#[test]
fn a_row_from_the_future_removes_no_file_and_keeps_no_old_one() {
    const DAY: Ticks = 24 * 60 * MINUTE;
    let folder = tempfile::tempdir().unwrap();
    let table = folder.path().join("Syslog");
    std::fs::create_dir(&table).unwrap();
    let full_file = |(number, days): (u32, Ticks)| {
        let time = collector::now() + days * DAY;
        let path = table.join(format!("{number}_{time}_{time}.log"));
        std::fs::write(&path, "KLOG 01\n").unwrap();
        path
    };
    let files = [(1, -20), (2, 3650), (3, -40), (4, -1)].map(full_file);

    open(folder.path());
    assert_eq!(files.map(|path| path.exists()), [true, true, false, true]);
}

#[test]
fn one_process_writes_and_others_read() {
    let folder = tempfile::tempdir().unwrap();
    let store = filled(folder.path());
    let second = LogStore::open(folder.path(), ID, Retention::default()).err().unwrap().to_string();
    assert!(second.contains("another process writes to it"), "{second}");
    let reader = LogStore::read_only(folder.path(), ID).unwrap();
    assert_eq!(rows(&reader, "KubeEvents | count"), rows(&store, "KubeEvents | count"));
    assert!(reader.append(&line(0, "a", "b", "stdout", "c")).is_err());
    let common = "KubeEvents | take 1 | project _ResourceId, _SubscriptionId, Type, SourceSystem, _IsBillable";
    assert_eq!(rows(&reader, common), [json!([ID, "sub-1", "KubeEvents", "Containers", "True"])]);
}

#[test]
fn timespans_limit_the_answer() {
    let folder = tempfile::tempdir().unwrap();
    let store = filled(folder.path());
    let count = |timespan: &str| {
        let body = json!({"query": "Perf | where ObjectName == 'K8SNode' | count", "timespan": timespan}).to_string();
        analytics::query(&store, body.as_bytes(), now(), Limits::default()).1["tables"][0]["rows"][0][0].clone()
    };
    assert_eq!((count("PT300.0S"), count("PT1H")), (json!(2), json!(3)));
    assert_eq!(count("2026-03-01T11:50:00Z/2026-03-01T11:58:00Z"), json!(1));
    assert_eq!(count("2026-03-01T11:50:00Z/PT10M"), json!(3));
    assert_eq!(count("yesterday"), Json::Null);
}

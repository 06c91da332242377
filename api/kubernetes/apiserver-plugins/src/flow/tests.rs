use std::collections::VecDeque;

use serde_json::json;

use super::borrowing::{Limits, divide};
use super::queue_set::{QueueSet, deal};
use super::retry_after::RetryAfter;
use super::statistics::Demand;
use super::*;
use crate::ResourceAttributes;

fn level(name: &str, shares: u32, queues: u32) -> Value {
    let queuing = json!({"queuing": {"queues": queues, "handSize": 1, "queueLengthLimit": 2}});
    let limited = json!({"nominalConcurrencyShares": shares, "limitResponse": queuing});
    json!({"metadata": {"name": name, "uid": name}, "spec": {"type": "Limited", "limited": limited}})
}

fn schema(name: &str, precedence: u32, rule: Value) -> Value {
    let spec = json!({"priorityLevelConfiguration": {"name": name}, "matchingPrecedence": precedence, "rules": [rule]});
    json!({"metadata": {"name": name, "uid": name}, "spec": spec})
}

fn for_user(name: &str) -> Value {
    let paths = json!([{"verbs": ["*"], "nonResourceURLs": ["*"]}]);
    schema(name, 5, json!({"subjects": [{"kind": "User", "user": {"name": name}}], "nonResourceRules": paths}))
}

fn enter(control: &FlowControl, user: &str) -> Result<Seat, Rejected> {
    let request = FlowRequest { user, verb: "get", path: "/version", ..FlowRequest::default() };
    control.enter(&control.classify(&request).unwrap(), &request, Cost::Single)
}

#[test]
fn the_first_matching_schema_with_a_level_classifies_a_request() {
    let accounts = json!([{"kind": "ServiceAccount", "serviceAccount": {"namespace": "a", "name": "*"}}]);
    let status = json!([{"verbs": ["patch"], "apiGroups": [""], "resources": ["pods/status"], "namespaces": ["*"]}]);
    let health = json!([{"verbs": ["get"], "nonResourceURLs": ["/healthz/*"]}]);
    let rule = json!({"subjects": accounts, "resourceRules": status, "nonResourceRules": health});
    let schemas = [("later", 9), ("first", 3), ("dangling", 2)].map(|(name, at)| schema(name, at, rule.clone()));
    let control = FlowControl::new(10);
    let levels = ["later", "first", CATCH_ALL].map(|name| level(name, 1, 0));
    control.configure(&levels, &[&schemas[..], &[for_user(CATCH_ALL)]].concat());
    let class = |request: FlowRequest<'_>| control.classify(&request).unwrap().schema.name.to_string();
    let pod = ResourceAttributes { resource: "pods", subresource: "status", namespace: "n", ..Default::default() };
    let user = "system:serviceaccount:a:b";
    let patch = FlowRequest { user, verb: "patch", resource: Some(pod), ..Default::default() };
    let get = FlowRequest { user, verb: "get", path: "/healthz/etcd", ..Default::default() };
    assert_eq!([class(patch), class(get)], ["first", "first"]);
    for other in [
        FlowRequest { user: "system:serviceaccount:ab:c", ..patch },
        FlowRequest { resource: Some(ResourceAttributes { subresource: "", ..pod }), ..patch },
        FlowRequest { resource: Some(ResourceAttributes { namespace: "", ..pod }), ..patch },
        FlowRequest { path: "/healthzz/etcd", ..get },
    ] {
        assert_eq!(class(other), CATCH_ALL, "{other:?}");
    }
}

#[test]
fn the_filter_of_a_schema_passes_each_request_that_the_schema_matches() {
    let account = |name| json!({"kind": "ServiceAccount", "serviceAccount": {"namespace": "a", "name": name}});
    let named = |kind: &str, name| json!({"kind": kind, kind.to_lowercase(): {"name": name}});
    let subjects =
        [account("*"), account("b"), named("User", "*"), named("User", "u"), named("Group", "*"), named("Group", "g")];
    let resources = |name| json!([{"verbs": ["*"], "apiGroups": ["*"], "resources": [name], "clusterScope": true}]);
    let paths = json!([{"verbs": ["*"], "nonResourceURLs": ["*"]}]);
    let targets = ["*", "pods", "pods/status"].map(|name| ("resourceRules", resources(name)));
    let pods = |subresource| Some(ResourceAttributes { resource: "pods", subresource, ..Default::default() });
    let groups = ["g".to_owned()];
    let mut filtered = 0;
    for (member, rules) in targets.into_iter().chain([("nonResourceRules", paths)]) {
        for subject in &subjects {
            let schema =
                FlowSchema::parse(&schema("s", 1, json!({"subjects": [subject], member: rules})).into()).unwrap();
            let mut matched = 0;
            for (user, groups) in [("u", &[][..]), ("v", &groups[..]), ("system:serviceaccount:a:b", &[][..])] {
                for resource in [None, pods(""), pods("status")] {
                    let request = FlowRequest { user, groups, verb: "get", path: "/p", resource };
                    let passes = schema.filter().overlaps(NameFilter::of(&request));
                    assert!(passes || !schema.matches(&request), "{subject} {rules} {request:?}");
                    matched += usize::from(schema.matches(&request));
                    filtered += usize::from(!passes);
                }
            }
            assert!(matched > 0, "{subject} {rules}");
        }
    }
    assert!(filtered > 0);
}

#[tokio::test]
async fn a_full_level_queues_then_rejects_and_leaves_the_others_alone() {
    let control = FlowControl::new(2);
    control.configure(&[level("busy", 1, 1), level("calm", 1, 0)], &[for_user("busy"), for_user("calm")]);
    let [running, mut next, mut last] = [(); 3].map(|()| enter(&control, "busy").unwrap());
    assert!(!running.must_wait() && next.must_wait() && enter(&control, "busy").is_err());
    let calm = enter(&control, "calm").unwrap();
    assert!(!calm.must_wait() && enter(&control, "calm").is_err());
    assert_eq!(control.load(), Load { executing: [2, 0], waiting: [2, 0] });
    let requests = control.dump("dump_requests", true).unwrap();
    assert_eq!(requests.lines().filter(|line| line.starts_with("busy,") && line.contains("/version,")).count(), 3);
    assert!(last.wait(Duration::ZERO).await.is_err());
    // A deleted level serves the requests that it has.
    control.configure(&[level("calm", 1, 0)], &[for_user("calm")]);
    drop((running, last));
    next.wait(Duration::from_secs(60)).await.unwrap();
    let metrics = control.metrics().text();
    for series in [
        r#"rejected_requests_total{flow_schema="busy",priority_level="busy",reason="queue-full"} 1"#,
        r#"rejected_requests_total{flow_schema="busy",priority_level="busy",reason="time-out"} 1"#,
        r#"rejected_requests_total{flow_schema="calm",priority_level="calm",reason="concurrency-limit"} 1"#,
        r#"dispatched_requests_total{flow_schema="busy",priority_level="busy"} 2"#,
    ] {
        assert!(metrics.contains(series), "{series}");
    }
    drop((next, calm));
    control.adjust();
    assert!(
        control.load() == Load::default() && !control.dump("dump_priority_levels", false).unwrap().contains("busy")
    );
}

#[test]
fn busy_flows_get_equal_time_whatever_their_requests_take() {
    let mut now = Instant::now();
    let mut set = QueueSet::new(now);
    set.spec = LevelSpec { queues: 2, hand_size: 1, queue_length: 50, ..LevelSpec::default() };
    set.limits = Limits { current: 1, ..Limits::default() };
    let send = |set: &mut QueueSet, flow_hash: u64| {
        let schema = "s".into();
        let cost = Cost::Single;
        let details = String::new();
        set.arrive(Arrival { schema, flow_hash, cost, is_write: false, is_watch: false, details }).unwrap().0
    };
    // The first flow has many slow requests, the second two quick ones at a time.
    let mut open: VecDeque<_> = [0; 40].into_iter().chain([1, 1]).map(|flow| (send(&mut set, flow), flow)).collect();
    let mut milliseconds = [0u64; 2];
    for _ in 0..500 {
        let running = open.iter().position(|(id, _)| set.requests[id].started.is_some()).unwrap();
        let (id, flow) = open.remove(running).unwrap();
        let took = [100, 10][flow as usize];
        milliseconds[flow as usize] += took;
        now += Duration::from_millis(took);
        set.advance(now);
        set.finish(id);
        set.release(id);
        open.push_back((send(&mut set, flow), flow));
        set.dispatch();
    }
    assert!(milliseconds[0].abs_diff(milliseconds[1]) < milliseconds[0] / 4, "{milliseconds:?}");
}

#[test]
fn a_new_flow_gets_the_next_seat_while_long_requests_of_another_hold_all() {
    let began = Instant::now();
    let mut set = QueueSet::new(began);
    set.spec = LevelSpec { queues: 2, hand_size: 1, queue_length: 50, ..LevelSpec::default() };
    set.limits = Limits { current: 100, ..Limits::default() };
    let send = |set: &mut QueueSet, flow_hash: u64| {
        let schema = "s".into();
        let cost = Cost::Single;
        let details = String::new();
        set.arrive(Arrival { schema, flow_hash, cost, is_write: false, is_watch: false, details }).unwrap().0
    };
    let flood: Vec<u64> = (0..150).map(|_| send(&mut set, 0)).collect();
    set.advance(began + Duration::from_secs(3));
    let other = send(&mut set, 1);
    set.finish(flood[0]);
    set.release(flood[0]);
    set.dispatch();
    assert!(set.requests[&other].started.is_some());
}

#[test]
fn every_hand_of_different_queues_is_dealt_equally_often() {
    let mut counts = BTreeMap::new();
    for hash in 0..6 * 5 * 4 {
        let mut hand = [0; 3];
        deal(hash, 6, &mut hand);
        hand.sort_unstable();
        assert!(hand[0] < hand[1] && hand[1] < hand[2] && hand[2] < 6);
        *counts.entry(hand).or_insert(0) += 1;
    }
    assert!(counts.len() == 20 && counts.values().all(|count| *count == 6));
}

#[test]
fn seats_are_lent_within_bounds_and_reclaimed() {
    let half = LevelSpec { shares: 1, lendable_percent: 50, ..LevelSpec::default() };
    let exempt = LevelSpec { is_exempt: true, ..LevelSpec::default() };
    let limits = |first: LevelSpec, seats: [u32; 3]| {
        let demands = seats.map(|highest| Demand { highest, smoothed: highest.into(), ..Demand::default() });
        let levels: Vec<_> = [first, half, exempt].into_iter().zip(demands).collect();
        divide(100, &levels).iter().take(2).map(|limits| limits.current).collect::<Vec<_>>()
    };
    assert_eq!(limits(half, [0, 0, 0]), [50, 50]);
    assert_eq!(limits(half, [500, 0, 0]), [75, 25]);
    assert_eq!(limits(LevelSpec { borrowing_percent: Some(20), ..half }, [500, 0, 0]), [60, 40]);
    assert_eq!(limits(half, [500, 40, 0]), [60, 40]);
    assert_eq!(limits(half, [500, 500, 20]), [40, 40]);
    assert_eq!(limits(half, [500, 500, 90]), [25, 25]);
}

#[test]
fn lists_and_much_watched_writes_take_more_seats() {
    let seats = |cost: Cost, widest| (cost.work(widest).seats(), cost.work(widest).linger.as_millis());
    assert_eq!(seats(Cost::List { bytes: 0, is_cached: false }, 99), (1, 0));
    assert_eq!(seats(Cost::List { bytes: 5_000_000, is_cached: false }, 99), (50, 0));
    assert_eq!(seats(Cost::List { bytes: 5_000_000, is_cached: true }, 99), (10, 0));
    assert_eq!(seats(Cost::List { bytes: 5_000_000, is_cached: true }, 4), (4, 0));
    assert_eq!(seats(Cost::Write { watches: 9 }, 99), (1, 0));
    assert_eq!(seats(Cost::Write { watches: 400 }, 4), (4, 50));
}

#[test]
fn the_pause_for_rejected_clients_grows_under_overload_and_ends_with_it() {
    let start = Instant::now();
    let mut pause = RetryAfter::new(start);
    let pauses: Vec<_> = (0..1000).map(|tenth| pause.reject(start + Duration::from_millis(100 * tenth))).collect();
    assert_eq!((pauses[0], pauses[10], pauses[999]), (1, 2, 32));
    assert_eq!(pause.reject(start + Duration::from_secs(3600)), 1);
}

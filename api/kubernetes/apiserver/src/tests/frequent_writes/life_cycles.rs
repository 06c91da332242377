//! The writes in the lives of common objects end alike on trees that remember earlier results, and on fresh ones.

use super::*;

const STRATEGIC: &str = "application/strategic-merge-patch+json";
const MERGE: &str = "application/merge-patch+json";

/// Sends requests to one namespace, and records what a client and the store see of each.
struct Script<'a> {
    cluster: &'a Cluster,
    namespace: &'a str,
    results: Vec<(String, u16, String)>,
    varying: regex::Regex,
}

impl Script<'_> {
    /// `path` begins with the resource. Returns the response.
    async fn send(&mut self, user: &User, method: Method, path: &str, media: &str, body: Value) -> Value {
        let mut segments = path.split(['/', '?']);
        let resource = segments.next().unwrap();
        let name = segments.next().filter(|_| path.contains('/'));
        let group = match resource {
            "replicasets" | "deployments" => "/apis/apps/v1",
            "jobs" | "cronjobs" => "/apis/batch/v1",
            "leases" => "/apis/coordination.k8s.io/v1",
            _ => "/api/v1",
        };
        let base = format!("{group}/namespaces/{}", self.namespace);
        // A consistent read waits for the cache.
        self.cluster.get(&format!("{base}/{resource}")).await.ok();
        let reply =
            self.cluster.send_as(user, method.clone(), &format!("{base}/{path}"), media, &body.to_string()).await;
        let name = name.or(reply.body["metadata"]["name"].as_str()).unwrap_or_default();
        let key = format!("/registry/{resource}/{}/{name}", self.namespace);
        let stored = self.cluster.store.get(key.into()).await.unwrap().object;
        let tree = stored.as_ref().map_or(Value::Null, |stored| serde_json::from_slice(&stored.value).unwrap());
        if let Some(stored) = &stored {
            assert_eq!(stored.value, tree.to_string(), "members are sorted");
        }
        let has_lease = stored.is_some_and(|stored| stored.lease != 0);
        let seen = json!([self.plain(&reply.body), self.plain(&tree), warnings(&reply.headers), has_lease]);
        self.results.push((format!("{method} {path} {body}"), reply.code.as_u16(), seen.to_string()));
        reply.body
    }

    /// The text of an object without times, random values and the order that times give its entries.
    fn plain(&self, object: &Value) -> String {
        let mut object = object.clone();
        if let Some(Value::Array(entries)) = object.pointer_mut("/metadata/managedFields") {
            entries.sort_by_key(|entry| ["manager", "subresource"].map(|name| entry[name].to_string()));
        }
        self.varying.replace_all(&object.to_string().replace(self.namespace, ""), "").into_owned()
    }

    async fn write(&mut self, method: Method, path: &str, body: Value) -> Value {
        self.send(&admin(), method, path, "application/json", body).await
    }

    async fn patch(&mut self, path: &str, media: &str, body: Value) -> Value {
        self.send(&admin(), Method::PATCH, path, media, body).await
    }

    async fn pods(&mut self) {
        let mut body = generated();
        body["metadata"]["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "K", "name": "o", "uid": "1"}]);
        for _ in 0..2 {
            self.write(Method::POST, "pods", body.clone()).await;
        }
        let rejected = json!([{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]);
        for (name, conditions) in [("announced", Value::Null), ("preemptor", rejected)] {
            self.write(Method::POST, "pods", pod(name)).await;
            let status = json!({"status": {"nominatedNodeName": "n1", "conditions": conditions}});
            self.patch(&format!("pods/{name}/status"), MERGE, status).await;
            let binding = json!({"metadata": {"name": name}, "target": {"name": "n1"}});
            self.write(Method::POST, &format!("pods/{name}/binding"), binding).await;
        }
        let mut body = pod("p");
        body["spec"]["nodeName"] = json!("n1");
        body["spec"]["restartPolicy"] = json!("Never");
        body["metadata"]["finalizers"] = json!(["example.com/a"]);
        let uid = self.write(Method::POST, "pods?fieldManager=a", body).await["metadata"]["uid"].take();
        let state = |state: Value| json!({"containerStatuses": [{"name": "c", "state": state}]});
        let node = |name: &str| User::new(&format!("system:node:{name}"), &["system:nodes", "system:masters"]);
        for (user, status) in [
            (
                node("n1"),
                json!({"phase": "Running", "podIP": "10.0.0.1", "conditions": [{"type": "Ready", "status": "True"}]}),
            ),
            (node("n2"), json!({"phase": "Failed"})),
            (admin(), json!({"conditions": [{"type": "Ready", "$patch": "delete"}]})),
            (admin(), json!({"nominatedNodeName": "n2"})),
            (admin(), state(json!({"terminated": {"exitCode": 1}}))),
            (admin(), state(json!({"running": {}}))),
        ] {
            let patch = json!({"metadata": {"uid": uid}, "status": status});
            self.send(&user, Method::PATCH, "pods/p/status", STRATEGIC, patch).await;
        }
        self.patch("pods/p?fieldManager=b", MERGE, json!({"metadata": {"labels": {"app": null, "b": "1"}}})).await;
        for metadata in [
            json!({"finalizers": ["example.com/b"], "$setElementOrder/finalizers": ["example.com/b", "example.com/a"]}),
            json!({"uid": uid, "$deleteFromPrimitiveList/finalizers": ["example.com/b"]}),
        ] {
            self.patch("pods/p?fieldManager=b", STRATEGIC, json!({"metadata": metadata})).await;
        }
        self.send(&node("n2"), Method::DELETE, "pods/p", "application/json", json!({})).await;
        for options in [
            json!({"preconditions": {"uid": "other"}}),
            json!({"gracePeriodSeconds": 900}),
            json!({}),
            json!({"gracePeriodSeconds": 600, "propagationPolicy": "Foreground"}),
            json!({"gracePeriodSeconds": 0, "propagationPolicy": "Background"}),
        ] {
            self.write(Method::DELETE, "pods/p", options.clone()).await;
            self.patch("pods/p/status", MERGE, json!({"status": {"message": options.to_string()}})).await;
        }
        self.patch("pods/p", MERGE, json!({"metadata": {"finalizers": null}})).await;
        self.write(Method::POST, "pods", pod("q")).await;
        self.write(Method::DELETE, "pods/q", json!({})).await;
    }

    async fn workloads(&mut self, resource: &str) {
        let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": pod("")["spec"]});
        let spec = json!({"selector": {"matchLabels": {"app": "web"}}, "template": template});
        self.write(Method::POST, resource, json!({"metadata": {"name": "w"}, "spec": spec})).await;
        let path = format!("{resource}/w");
        let status = format!("{resource}/w/status");
        for patch in [
            json!({"status": {"replicas": 2, "readyReplicas": 1, "conditions": [{"type": "A", "status": "True"}]}}),
            json!({"status": {"readyReplicas": 3}}),
            json!({"status": {"replicas": 0, "readyReplicas": null, "conditions": null}}),
            json!({"status": {"replicas": 0}}),
            json!({"status": {"replicas": 1}, "metadata": {"resourceVersion": "1"}}),
            json!({"status": {"replicas": 1}, "metadata": {"annotations": {"a": "\"1\""}}}),
            json!({"status": {}, "metadata": {"annotations": {"b": "2"}}}),
            json!({"status": {}, "metadata": {"annotations": {"b": "2"}}}),
            json!({"status": {}, "metadata": {"annotations": {"$patch": "replace"}}}),
        ] {
            self.patch(&status, MERGE, patch).await;
        }
        let mut object = self.write(Method::GET, &path, Value::Null).await;
        for change in [
            json!({"status": {"replicas": 2, "conditions": [{"type": "A", "status": "True"}]}}),
            json!({"metadata": {"managedFields": null}}),
            json!({"status": {"conditions": []}, "metadata": {"annotations": {"a": null, "c": "3"}}}),
            json!({"status": {"readyReplicas": 3}}),
            json!({"status": {"replicas": 3, "other": 1}}),
            json!({"status": {"replicas": 4}, "spec": {"replicas": 9}}),
            json!({"status": {"replicas": 5}, "metadata": {"labels": {"a": "b"}}}),
            json!({"status": {"replicas": 6}, "metadata": {"resourceVersion": "1"}}),
            json!({"metadata": {"annotations": null}}),
        ] {
            let body = kelson_kinds::patch::merge(object.clone(), change).unwrap();
            let reply = self.write(Method::PUT, &format!("{status}?fieldManager=d"), body).await;
            if reply["kind"] != "Status" {
                object = reply;
            }
        }
        let mut object =
            self.patch(&format!("{path}?fieldManager=b"), STRATEGIC, json!({"spec": {"replicas": 3}})).await;
        for step in 0..4 {
            match step {
                0 => object["spec"]["replicas"] = json!(4),
                1 => object["metadata"]["managedFields"] = Value::Null,
                2 => {
                    let entries = object["metadata"]["managedFields"].as_array_mut().unwrap();
                    entries.iter_mut().for_each(|entry| entry["fieldsV1"]["f:other"] = json!({}));
                }
                _ => object["metadata"]["managedFields"] = json!([{}]),
            }
            object = self.write(Method::PUT, &format!("{path}?fieldManager=c"), object).await;
        }
        self.write(Method::DELETE, &path, json!({"propagationPolicy": "Orphan"})).await;
        self.write(Method::DELETE, &path, json!({"propagationPolicy": "Background"})).await;
    }

    /// Each member of a Job's spec that the rules of its status read decides one of these writes.
    async fn jobs(&mut self) {
        let mut template = json!({"spec": pod("")["spec"]});
        template["spec"]["restartPolicy"] = json!("Never");
        let time = "2026-01-01T00:00:00Z";
        let conditions = ["Complete", "SuccessCriteriaMet"].map(|kind| json!({"type": kind, "status": "True"}));
        let policy = json!({"rules": [{"succeededCount": 1}]});
        for (name, mut spec) in [
            ("plain", json!({})),
            ("suspended", json!({"suspend": true})),
            ("elastic", json!({"completionMode": "Indexed", "completions": 3, "parallelism": 3})),
            ("limited", json!({"completionMode": "Indexed", "completions": 3, "backoffLimitPerIndex": 1})),
            ("policy", json!({"completionMode": "Indexed", "completions": 3, "successPolicy": policy})),
        ] {
            spec["template"] = template.clone();
            let job = self.write(Method::POST, "jobs", json!({"metadata": {"name": name}, "spec": spec})).await;
            assert_eq!(job["kind"], "Job", "{job}");
            for status in [
                json!({"active": 1, "ready": 0, "startTime": time, "uncountedTerminatedPods": {"failed": null}}),
                json!({"startTime": "2025-01-01T00:00:00Z"}),
                json!({"active": null, "uncountedTerminatedPods": {"succeeded": ["a"]}}),
                json!({"succeeded": 2, "uncountedTerminatedPods": {"succeeded": null}}),
                json!({"succeeded": 1}),
                json!({"completedIndexes": "0"}),
                json!({"completedIndexes": "0-3"}),
                json!({"failedIndexes": "1"}),
                json!({"completionTime": time, "conditions": conditions[..1]}),
                json!({"completionTime": time, "conditions": conditions}),
            ] {
                self.patch(&format!("jobs/{name}/status"), MERGE, json!({"status": status})).await;
            }
        }

        let spec = json!({"schedule": "@hourly", "jobTemplate": {"spec": {"template": template}}});
        self.write(Method::POST, "cronjobs", json!({"metadata": {"name": "c"}, "spec": spec})).await;
        for patch in [
            json!({"status": {"active": [{"kind": "Job", "name": "plain"}], "lastScheduleTime": time}}),
            json!({"status": {"active": null, "lastSuccessfulTime": time}}),
            json!({"status": {"active": []}, "metadata": {"annotations": {"a": "1"}}}),
        ] {
            assert_eq!(self.patch("cronjobs/c/status", MERGE, patch).await["kind"], "CronJob");
        }
    }

    async fn events(&mut self) {
        let about = json!({"kind": "Pod", "name": "p", "namespace": self.namespace});
        self.write(Method::POST, "events", json!({"metadata": {"name": "e"}, "involvedObject": about})).await;
        // The refusal quotes the patched object, with its only entry.
        self.patch("events/e", MERGE, json!({"count": "many"})).await;
        self.patch("events/e?fieldManager=a%22b", STRATEGIC, json!({"count": 2})).await;
        self.patch("events/e", STRATEGIC, json!({"count": 3})).await;
        self.write(Method::DELETE, "events/e", json!({})).await;
        let time = "2026-01-01T00:00:00Z";
        for (name, more) in [
            ("a", json!({"count": 1, "firstTimestamp": time, "message": "\"é\"", "source": {"host": "n"}})),
            ("a", json!({})),
            ("b", json!({"kind": "Event", "reportingComponent": "c", "type": "", "source": {}})),
            ("c", json!({"series": {"count": 2}, "related": {"name": "r"}})),
            ("d", json!({"eventTime": "2026-01-01T00:00:00.000000Z"})),
            ("d", json!({"involvedObject": {}})),
            ("d", json!({"kind": "Pod"})),
            ("d%", json!({})),
            ("f", json!({"metadata": {"name": "f", "labels": {"a": "b"}, "uid": "1"}})),
            ("g", json!({"metadata": {"name": "g", "namespace": "other"}})),
        ] {
            let event = json!({"metadata": {"name": name, "creationTimestamp": null}, "involvedObject": about});
            self.write(Method::POST, "events", kelson_kinds::patch::merge(event, more).unwrap()).await;
        }
    }

    async fn leases(&mut self) {
        let time = |micro: usize| format!("2026-01-01T00:00:00.{micro:06}Z");
        let spec = json!({"holderIdentity": "a", "leaseDurationSeconds": 40, "renewTime": time(0)});
        let body = json!({"metadata": {"name": "l", "labels": {"a": "b"}}, "spec": spec});
        let mut lease = self.write(Method::POST, "leases", body).await;
        let node = User::new("system:node:l", &["system:nodes", "system:masters"]);
        let steps = [
            (admin(), "", json!({})),
            (admin(), "", json!({"kind": null, "metadata": {"managedFields": null, "uid": null}})),
            (admin(), "?fieldManager=b", json!({})),
            (admin(), "?dryRun=All", json!({})),
            (node, "", json!({})),
            (admin(), "", json!({"kind": "Pod"})),
            (admin(), "", json!({"metadata": {"resourceVersion": "1"}})),
            (admin(), "", json!({"metadata": {"resourceVersion": null}})),
            (admin(), "", json!({"metadata": {"namespace": "other"}})),
            (admin(), "", json!({"metadata": {"labels": null}})),
            (admin(), "", json!({"spec": {"leaseDurationSeconds": 0}})),
            (admin(), "", json!({"spec": {"holderIdentity": "b"}})),
            (admin(), "", json!({"metadata": {"managedFields": []}})),
            (admin(), "", json!({})),
        ];
        for (number, (user, query, change)) in steps.into_iter().enumerate() {
            let mut body = kelson_kinds::patch::merge(lease.clone(), change).unwrap();
            body["spec"]["renewTime"] = time(number + 1).into();
            let reply = self.send(&user, Method::PUT, &format!("leases/l{query}"), "application/json", body).await;
            if reply["kind"] == "Lease" {
                lease = reply;
            }
        }
    }
}

async fn run(cluster: &Cluster, namespace: &str) -> Vec<(String, u16, String)> {
    cluster.post("/api/v1/namespaces", json!({"metadata": {"name": namespace}})).await.ok();
    let varying = r#"[0-9-]{10}T[0-9:]{8}Z|[0-9a-f-]{36}|web-[a-z0-9]{5}|resourceVersion[\\":]+[0-9]+"#;
    let mut script = Script { cluster, namespace, results: Vec::new(), varying: regex::Regex::new(varying).unwrap() };
    script.pods().await;
    script.workloads("replicasets").await;
    script.workloads("deployments").await;
    script.jobs().await;
    script.events().await;
    script.leases().await;
    script.results
}

/// Binds a policy for an operation on a resource.
async fn add_policy(cluster: &Cluster, name: &str, [operation, resource]: [&str; 2], expression: &str) {
    const POLICIES: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic";
    let rule = json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": [operation], "resources": [resource]});
    let spec = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": expression}]});
    cluster.post(&format!("{POLICIES}ies"), json!({"metadata": {"name": name}, "spec": spec})).await.ok();
    let spec = json!({"policyName": name, "validationActions": ["Deny"]});
    cluster.post(&format!("{POLICIES}ybindings"), json!({"metadata": {"name": name}, "spec": spec})).await.ok();
}

#[tokio::test]
async fn a_policy_sees_the_whole_object_of_each_write_that_it_names() {
    let cluster = Cluster::new().await;
    let mut owned = generated();
    owned["metadata"]["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "K", "name": "o", "uid": "1"}]);
    for body in [pod("p"), owned.clone()] {
        cluster.post(PODS, body).await.ok();
    }
    cluster.get(PODS).await.ok();
    let new = "!has(object.metadata.managedFields)";
    let old = "!has(oldObject.metadata.managedFields)";
    for (name, rule, expression, method, path, body) in [
        ("a", ["CREATE", "pods"], new, Method::POST, "", owned),
        (
            "b",
            ["CREATE", "pods/binding"],
            "false",
            Method::POST,
            "/p/binding",
            json!({"metadata": {"name": "p"}, "target": {"name": "n"}}),
        ),
        ("c", ["UPDATE", "pods"], new, Method::PATCH, "/p", json!({"metadata": {"labels": {"a": "1"}}})),
        ("d", ["UPDATE", "*/status"], new, Method::PATCH, "/p/status", json!({"status": {"phase": "Running"}})),
        ("e", ["DELETE", "*"], old, Method::DELETE, "/p", json!({})),
    ] {
        add_policy(&cluster, name, rule, expression).await;
        let media = if method == Method::PATCH { MERGE } else { "application/json" };
        let refusal = format!("with binding '{name}' denied request: failed expression");
        cluster.send(method, &format!("{PODS}{path}"), media, body.to_string()).await.fails_with(422, &refusal);
    }
}

#[tokio::test]
async fn writes_on_remembered_trees_end_like_those_on_fresh_ones() {
    let config = Config { enabled_admission_plugins: vec!["NodeRestriction".into()], ..Config::without_controllers() };
    let cluster = Cluster::with(config.clone()).await;
    let ours = run(&cluster, "first-run").await;
    let cluster = Cluster::with_trees(config, crate::cache::Trees::none(), crate::admission::table).await;
    add_policy(&cluster, "all", ["*", "*/*"], "true").await;
    let theirs = run(&cluster, "other-run").await;
    for (ours, theirs) in ours.iter().zip(&theirs) {
        assert_eq!((ours.1, &ours.2), (theirs.1, &theirs.2), "{}", ours.0);
    }
    let codes: std::collections::BTreeSet<u16> = ours.iter().map(|result| result.1).collect();
    assert_eq!(Vec::from_iter(codes), [200, 201, 400, 403, 409, 422]);
}

#[tokio::test]
async fn a_deletion_reads_the_store_only_if_the_cache_is_behind() {
    let cluster = Cluster::new().await;
    let path = format!("{MAPS}/m");
    let key = "/registry/configmaps/default/m";
    let reads = async || {
        let metrics = String::from_utf8(cluster.get("/metrics").await.text.to_vec()).unwrap();
        let series = r#"etcd_requests_total{group="",operation="get",resource="pods"}"#;
        metrics.lines().find(|line| line.starts_with(series)).unwrap().to_owned()
    };
    cluster.post(PODS, pod("p")).await.ok();
    cluster.get(PODS).await.ok();
    let before = reads().await;
    cluster.delete(&format!("{PODS}/p"), json!({})).await.ok();
    assert_eq!(reads().await, before);

    cluster.post(MAPS, config_map("m")).await.ok();
    cluster.get(MAPS).await.ok();
    // This runtime has one thread, so the cache does not know of the finalizer before the next request.
    let stored = cluster.store.get(key.into()).await.unwrap().object.unwrap();
    let mut changed: Value = serde_json::from_slice(&stored.value).unwrap();
    changed["metadata"]["finalizers"] = json!(["example.com/a"]);
    cluster.store.put(key.into(), changed.to_string().into(), stored.mod_revision, 0).await.unwrap();
    assert!(cluster.delete(&path, json!({})).await.ok()["metadata"]["deletionTimestamp"].is_string());
    assert!(cluster.stored(key).await.is_some());
}

#[tokio::test]
async fn lists_and_watches_of_one_name_are_current_when_the_cache_is_behind() {
    let cluster = Cluster::new().await;
    let key = "/registry/configmaps/default/m";
    let selected = format!("{MAPS}?fieldSelector=metadata.name%3Dm");
    assert_eq!(cluster.get(&selected).await.ok()["items"], json!([]));
    // This runtime has one thread, so the cache does not know of a write before the next request.
    let write = async |value: &str, expected: i64| {
        let text = json!({"metadata": {"name": "m"}, "data": {"a": value}}).to_string();
        let written = cluster.store.put(key.into(), text.into(), expected, 0).await.unwrap();
        let Written::Done { revision } = written else { panic!("{written:?}") };
        revision
    };
    let first = write("1", 0).await;
    let list = cluster.get(&selected).await.ok();
    assert_eq!(list["items"][0]["metadata"]["resourceVersion"], first.to_string());
    assert!(list["metadata"]["resourceVersion"].as_str().unwrap().parse::<i64>().unwrap() >= first);
    let second = write("2", first).await;
    let mut events = cluster.watch(&format!("{selected}&watch=1")).await;
    write("3", second).await;
    for (kind, value) in [("ADDED", "2"), ("MODIFIED", "3")] {
        let event = events.next().await.unwrap();
        assert_eq!((&event["type"], &event["object"]["data"]["a"]), (&json!(kind), &json!(value)));
    }
}

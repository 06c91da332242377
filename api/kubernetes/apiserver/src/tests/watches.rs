use super::*;

fn version(list: &Value) -> String {
    list["metadata"]["resourceVersion"].as_str().unwrap().to_string()
}

#[tokio::test]
async fn a_watch_follows_a_list() {
    let cluster = Cluster::new().await.settled().await;
    cluster.post(MAPS, config_map("a")).await.ok();
    let from = version(&cluster.get(MAPS).await.ok());
    let mut events = cluster.watch(&format!("{MAPS}?watch=true&resourceVersion={from}")).await;
    cluster.post(MAPS, config_map("b")).await.ok();
    let changed = cluster.merge(&format!("{MAPS}/a"), json!({"data": {"a": "2"}})).await.ok();
    cluster.delete(&format!("{MAPS}/b"), json!({})).await.ok();
    assert_eq!(events.brief().await, ("ADDED".into(), "b".into()));
    let modified = events.next().await.unwrap();
    assert_eq!((&modified["type"], &modified["object"]), (&json!("MODIFIED"), &changed));
    let deleted = events.next().await.unwrap();
    assert_eq!(deleted["type"], "DELETED");
    let revision: i64 = deleted["object"]["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap();
    assert_eq!(revision, cluster.store.revision());
}

#[tokio::test]
async fn a_watch_without_a_version_begins_with_what_is_there() {
    let cluster = Cluster::new().await;
    cluster.post(MAPS, config_map("a")).await.ok();
    let mut events = cluster.watch(&format!("{MAPS}?watch=1")).await;
    assert_eq!(events.brief().await, ("ADDED".into(), "a".into()));
    let mut one = cluster.watch(&format!("{MAPS}?watch=1&fieldSelector=metadata.name%3Db&resourceVersion=0")).await;
    cluster.post(MAPS, config_map("c")).await.ok();
    cluster.post(MAPS, config_map("b")).await.ok();
    assert_eq!(one.brief().await, ("ADDED".into(), "b".into()));
}

#[tokio::test]
async fn a_streamed_list_ends_with_its_bookmark() {
    let cluster = Cluster::new().await;
    for name in ["a", "b"] {
        cluster.post(MAPS, config_map(name)).await.ok();
    }
    let query = "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let mut events = cluster.watch(&format!("{MAPS}?{query}")).await;
    assert_eq!(events.brief().await, ("ADDED".into(), "a".into()));
    assert_eq!(events.brief().await, ("ADDED".into(), "b".into()));
    let bookmark = events.next().await.unwrap();
    assert_eq!(bookmark["type"], "BOOKMARK");
    assert_eq!(bookmark["object"]["kind"], "ConfigMap");
    assert_eq!(bookmark["object"]["metadata"]["annotations"]["k8s.io/initial-events-end"], "true");
    cluster.post(MAPS, config_map("c")).await.ok();
    assert_eq!(events.brief().await, ("ADDED".into(), "c".into()));
    let refused = cluster.get(&format!("{MAPS}?watch=true&sendInitialEvents=true")).await;
    assert_eq!(refused.code, 422);
    let refused = cluster.get(&format!("{MAPS}?watch=true&resourceVersionMatch=NotOlderThan&resourceVersion=1")).await;
    assert_eq!(refused.code, 422);
}

#[tokio::test]
async fn objects_enter_and_leave_a_selector() {
    let cluster = Cluster::new().await.settled().await;
    let from = version(&cluster.get(PODS).await.ok());
    let labels = format!("{PODS}?watch=true&labelSelector=app%3Dweb&resourceVersion={from}");
    let mut by_label = cluster.watch(&labels).await;
    let mut by_node = cluster
        .watch(&format!("/api/v1/pods?watch=true&fieldSelector=spec.nodeName%3Dn1&resourceVersion={from}"))
        .await;
    let mut unbound =
        cluster.watch(&format!("/api/v1/pods?watch=true&fieldSelector=spec.nodeName%3D&resourceVersion={from}")).await;
    cluster.post(PODS, pod("p")).await.ok();
    let stale = json!({"metadata": {"name": "p", "resourceVersion": "1"}, "target": {"name": "n1"}});
    assert_eq!(cluster.post(&format!("{PODS}/p/binding"), stale).await.code, 409);
    let binding = json!({"metadata": {"name": "p"}, "target": {"name": "n1"}});
    cluster.post(&format!("{PODS}/p/binding"), binding).await.ok();
    cluster.merge(&format!("{PODS}/p"), json!({"metadata": {"labels": {"app": "db"}}})).await.ok();
    assert_eq!(by_label.brief().await, ("ADDED".into(), "p".into()));
    assert_eq!(by_label.brief().await, ("MODIFIED".into(), "p".into()));
    let left = by_label.next().await.unwrap();
    assert_eq!(left["type"], "DELETED");
    // The last state inside the selector, at the revision at which it left.
    assert_eq!(left["object"]["metadata"]["labels"]["app"], "web");
    assert_eq!(left["object"]["metadata"]["resourceVersion"], cluster.store.revision().to_string());
    assert_eq!(by_node.brief().await, ("ADDED".into(), "p".into()));
    assert_eq!(by_node.brief().await, ("MODIFIED".into(), "p".into()));
    assert_eq!(unbound.brief().await, ("ADDED".into(), "p".into()));
    let bound = unbound.next().await.unwrap();
    assert_eq!(bound["type"], "DELETED");
    assert!(bound["object"]["spec"].get("nodeName").is_none());
    // A later watch from the same version gets the same events.
    let mut later = cluster
        .watch(&format!("/api/v1/pods?watch=true&fieldSelector=spec.nodeName%3Dn1&resourceVersion={from}"))
        .await;
    assert_eq!(later.brief().await, ("ADDED".into(), "p".into()));
    assert_eq!(later.brief().await, ("MODIFIED".into(), "p".into()));
}

#[tokio::test]
async fn every_event_comes_once_and_in_order() {
    const WRITERS: usize = 8;
    const WRITES: usize = 40;
    let cluster = Arc::new(Cluster::new().await);
    let from = version(&cluster.get(MAPS).await.ok());
    let mut early = cluster.watch(&format!("{MAPS}?watch=true&resourceVersion={from}")).await;
    let mut everywhere = cluster.watch(&format!("/api/v1/configmaps?watch=true&resourceVersion={from}")).await;
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let cluster = cluster.clone();
            tokio::spawn(async move {
                let mut written = Vec::new();
                for number in 0..WRITES {
                    let name = format!("w{writer}-{}", number % 3);
                    let path = format!("{MAPS}/{name}");
                    let body = json!({"metadata": {"name": name}, "data": {"n": number.to_string()}});
                    let reply = match number % 3 {
                        _ if number < 3 => cluster.post(MAPS, body).await.ok(),
                        0 => cluster.merge(&path, json!({"data": {"n": number.to_string()}})).await.ok(),
                        _ => cluster.put(&path, body).await.ok(),
                    };
                    written.push(version(&reply).parse::<i64>().unwrap());
                }
                written
            })
        })
        .collect();
    let mut written = Vec::new();
    for writer in writers {
        written.extend(writer.await.unwrap());
    }
    written.sort_unstable();
    written.dedup();
    let mut late = cluster.watch(&format!("{MAPS}?watch=true&resourceVersion={from}")).await;
    // The end is written once the late watch is open, so that each of them has something to go on to.
    assert_eq!(late.brief().await.0, "ADDED");
    written.push(version(&cluster.post(MAPS, config_map("end")).await.ok()).parse().unwrap());
    for (events, already) in [(&mut early, 0), (&mut everywhere, 0), (&mut late, 1)] {
        let mut seen = Vec::new();
        loop {
            let event = events.next().await.unwrap();
            seen.push(version(&event["object"]).parse::<i64>().unwrap());
            if event["object"]["metadata"]["name"] == "end" {
                break;
            }
        }
        assert_eq!(seen, written[already..]);
    }
}

#[tokio::test]
async fn too_old_a_version_is_expired() {
    let cluster = Cluster::new().await;
    cluster.post(MAPS, config_map("a")).await.ok();
    let second = Gateway::start(Arc::new(cluster.store.clone()), Config::without_controllers()).await.unwrap();
    let cluster = Cluster { store: cluster.store.clone(), gateway: second };
    let mut events = cluster.watch(&format!("{MAPS}?watch=true&resourceVersion=1")).await;
    let gone = events.next().await.unwrap();
    assert_eq!(
        (&gone["type"], &gone["object"]["reason"], &gone["object"]["code"]),
        (&json!("ERROR"), &json!("Expired"), &json!(410))
    );
    assert!(events.next().await.is_none());
}

#[tokio::test]
async fn a_watch_ends_at_its_timeout_and_bookmarks_on_its_way() {
    let config = Config { bookmark_interval: Duration::from_millis(20), ..Config::without_controllers() };
    let cluster = Cluster::with(config).await.settled().await;
    let from = version(&cluster.get(MAPS).await.ok());
    let mut events = cluster
        .watch(&format!("{MAPS}?watch=true&resourceVersion={from}&timeoutSeconds=1&allowWatchBookmarks=true"))
        .await;
    let bookmark = events.next().await.unwrap();
    assert_eq!((&bookmark["type"], version(&bookmark["object"])), (&json!("BOOKMARK"), from));
    while events.next().await.is_some() {}
}

#[tokio::test]
async fn watches_come_as_tables_too() {
    let cluster = Cluster::new().await;
    let request =
        Request::get(format!("{MAPS}?watch=true")).header("accept", "application/json;as=Table;g=meta.k8s.io;v=v1");
    let response = cluster.gateway.handle(&super::admin(), request.body(Bytes::new()).unwrap()).await;
    let mut events = Events { body: response.into_body(), buffer: BytesMut::new() };
    cluster.post(MAPS, config_map("a")).await.ok();
    cluster.post(MAPS, config_map("b")).await.ok();
    let first = events.next().await.unwrap();
    assert_eq!((&first["object"]["kind"], &first["object"]["rows"][0]["cells"][0]), (&json!("Table"), &json!("a")));
    assert_eq!(first["object"]["columnDefinitions"][0]["name"], "Name");
    let second = events.next().await.unwrap();
    assert_eq!(
        (&second["object"]["columnDefinitions"], &second["object"]["rows"][0]["cells"][0]),
        (&Value::Null, &json!("b"))
    );
}

#[tokio::test]
async fn a_watch_can_ask_for_objects_without_managed_fields() {
    let cluster = Cluster::new().await;
    let mut created = cluster.post(MAPS, config_map("a")).await.ok();
    let request = Request::get(format!("{MAPS}?watch=1")).header(kelson_wire::kube::OMIT_MANAGED_FIELDS, "true");
    let body = cluster.gateway.handle(&admin(), request.body(Bytes::new()).unwrap()).await.into_body();
    let mut events = Events { body, buffer: BytesMut::new() };
    let mut changed = cluster.merge(&format!("{MAPS}/a"), json!({"data": {"a": "2"}})).await.ok();
    for object in [&mut created, &mut changed] {
        assert!(object["metadata"].as_object_mut().unwrap().remove("managedFields").is_some());
        assert_eq!(events.next().await.unwrap()["object"], *object);
    }
}

#[tokio::test]
async fn a_busy_watch_of_a_whole_resource_gets_all_changes_in_order_and_in_batches() {
    let cluster = Cluster::new().await;
    let path = "/api/v1/podtemplates";
    let from = version(&cluster.get(path).await.ok());
    let mut body = cluster.watch(&format!("{path}?watch=1&resourceVersion={from}")).await.body;
    let store = &cluster.store;
    let mut written = 0;
    let mut seen = 0;
    let mut write = async |count: usize| {
        for _ in 0..count {
            let value = json!({"metadata": {"name": written.to_string()}}).to_string();
            store.put(format!("/registry/podtemplates/a/{written}").into(), value.into(), 0, 0).await.unwrap();
            written += 1;
            // The change reaches the cache, and a watch that is not paced, before the next one.
            for _ in 0..4 {
                tokio::task::yield_now().await;
            }
        }
    };
    // Returns the number of frames.
    let mut read = async |count: usize| {
        let end = seen + count;
        let mut frames = 0;
        while seen < end {
            let frame = tokio::time::timeout(DEADLINE, body.frame()).await.unwrap().unwrap().unwrap();
            for event in serde_json::Deserializer::from_slice(frame.data_ref().unwrap()).into_iter::<Value>() {
                assert_eq!(event.unwrap()["object"]["metadata"]["name"], seen.to_string());
                seen += 1;
            }
            frames += 1;
        }
        frames
    };
    let count = kelson_wire::pacer::BURST + 100;
    let ((), frames) = tokio::join!(write(count), read(count));
    assert!(frames < count, "no frame has two changes");
}

const ALL_MAPS: &str = "/api/v1/configmaps";

/// The bytes of a watch up to the event of the object `last`, and its last frame.
async fn read_to_last(body: &mut Body) -> (Vec<u8>, Bytes) {
    let mut all = Vec::new();
    loop {
        let frame = tokio::time::timeout(DEADLINE, body.frame()).await.expect("an event in time");
        let data = frame.expect("an open watch").unwrap().into_data().unwrap();
        all.extend_from_slice(&data);
        if data.windows(8).any(|bytes| bytes == b"the-last") {
            return (all, data);
        }
    }
}

#[tokio::test]
async fn watches_with_the_same_selector_and_encoding_share_the_bytes_that_a_lone_one_gets() {
    let cluster = Cluster::new().await.settled().await;
    let from = version(&cluster.get(MAPS).await.ok());
    let open = async |selector: &str, accept: &str, from: &str| {
        let request = Request::get(format!("{ALL_MAPS}?watch=true&resourceVersion={from}&labelSelector={selector}"));
        let request = request.header("accept", accept).body(Bytes::new()).unwrap();
        cluster.gateway.handle(&admin(), request).await.into_body()
    };
    let mut views = Vec::new();
    for accept in ["application/json", "application/vnd.kubernetes.protobuf"] {
        for selector in ["app=a", "app"] {
            let many = futures_util::future::join_all((0..20).map(|_| open(selector, accept, &from))).await;
            views.push((selector, accept, many));
        }
    }
    let label = |value: &str| json!({"metadata": {"labels": {"app": value}}});
    let mut middle = String::new();
    for name in ["one", "two", "the-last"] {
        let path = format!("{MAPS}/{name}");
        cluster.post(MAPS, config_map(name)).await.ok();
        let labelled = cluster.merge(&path, label("a")).await.ok();
        if name != "the-last" {
            middle = version(&labelled);
            cluster.merge(&path, label("b")).await.ok();
            cluster.merge(&path, label("a")).await.ok();
            cluster.delete(&path, json!({})).await.ok();
        }
    }
    // A consistent list waits until the cache has all changes.
    cluster.get(ALL_MAPS).await.ok();
    for (selector, accept, mut many) in views {
        let alone = format!("{selector},!other");
        let (expected, _) = read_to_last(&mut open(&alone, accept, &from).await).await;
        let mut frames = Vec::new();
        for body in &mut many {
            let (all, frame) = read_to_last(body).await;
            assert_eq!(all, expected, "{selector} {accept}");
            frames.push(frame);
        }
        assert!(frames.windows(2).any(|pair| pair[0].as_ptr() == pair[1].as_ptr()), "{selector} {accept}");
        let (expected, _) = read_to_last(&mut open(&alone, accept, &middle).await).await;
        assert_eq!(read_to_last(&mut open(selector, accept, &middle).await).await.0, expected);
    }
}

#[tokio::test]
async fn a_backlog_of_large_objects_comes_in_small_frames() {
    const SIZE: usize = 100 << 10;
    let cluster = Cluster::new().await.settled().await;
    let from = version(&cluster.get(MAPS).await.ok());
    let names: Vec<_> = (0..20).map(|number| format!("large-{number}")).collect();
    for name in &names {
        cluster.post(MAPS, json!({"metadata": {"name": name}, "data": {"a": "a".repeat(SIZE)}})).await.ok();
    }
    cluster.get(ALL_MAPS).await.ok();
    // A lone watch, watches that share their bytes, and a watch with an inbox.
    for (path, count) in [(ALL_MAPS, 1), (ALL_MAPS, 20), (MAPS, 1)] {
        let open = async |_| {
            let request = Request::get(format!("{path}?watch=true&resourceVersion={from}"));
            cluster.gateway.handle(&admin(), request.body(Bytes::new()).unwrap()).await.into_body()
        };
        for body in &mut futures_util::future::join_all((0..count).map(open)).await {
            let mut seen = Vec::new();
            while seen.len() < names.len() {
                let frame = tokio::time::timeout(DEADLINE, body.frame()).await.expect("an event in time");
                let data = frame.expect("an open watch").unwrap().into_data().unwrap();
                assert!(data.len() < crate::cache::FRAME + 2 * SIZE, "{count} of {path}: {} bytes", data.len());
                let events = serde_json::Deserializer::from_slice(&data).into_iter::<Value>();
                seen.extend(events.map(|event| event.unwrap()["object"]["metadata"]["name"].clone()));
            }
            assert_eq!(seen, names);
        }
    }
}

#[tokio::test]
async fn each_of_many_watches_gets_every_change_in_its_turn() {
    let cluster = Cluster::new().await.settled().await;
    let from = version(&cluster.get(MAPS).await.ok());
    let path = format!("{ALL_MAPS}?watch=true&resourceVersion={from}&fieldSelector=metadata.namespace!=kube-system");
    let mut watches = futures_util::future::join_all((0..520).map(|_| cluster.watch(&path))).await;
    for name in ["a", "b", "c"] {
        let seen = futures_util::future::join_all(watches.iter_mut().map(Events::brief));
        let (seen, created) = tokio::join!(seen, cluster.post(MAPS, config_map(name)));
        created.ok();
        assert!(seen.iter().all(|(kind, own)| kind == "ADDED" && own == name), "{seen:?}");
    }
}

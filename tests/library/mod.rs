//! The library. The project in `project/` uses it from outside, with real clients, in `make suite NAME=library`.

mod members;

use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{env, fs, panic};

use kelson::scheduler::{Node, Pod, ScheduleError, Scheduler};
use kelson::{EmbeddedStore, Error, TestCluster};
use kelson_embedded::{Background, ClusterSettings, EmbeddedCluster, StoreServer, wait_for_nodes};
use kelson_wire::kube::{Client, Gvr, Https, Kubeconfig};
use kelson_wire::remote::{RemoteOptions, RemoteStore};
use kelson_wire::store::Store;
use serde_json::{Value, json};

use crate::poll;

/// Is set in a process that runs a single test.
const ALONE: &str = "KELSON_TEST_ALONE";

fn client(cluster: &TestCluster) -> Client {
    let kubeconfig = Kubeconfig::load(cluster.kubeconfig_path()).unwrap();
    Client::new(Arc::new(Https::new(&kubeconfig).unwrap()), "test")
}

fn etcd_client(store: &EmbeddedStore) -> RemoteStore {
    RemoteStore::new(RemoteOptions::new([store.endpoint()])).unwrap()
}

async fn create_pod(client: &Client) {
    let pod = json!({"metadata": {"name": "web"}, "spec": {"containers": [{"name": "web", "image": "nginx"}]}});
    client.create_named(&Gvr::PODS, "default", &pod).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn clusters_in_one_process_have_their_own_objects_and_settings() {
    const BETA: &str = "storagemigration.k8s.io/v1beta1";
    let older = TestCluster::builder().nodes(3).kubernetes_version("1.35");
    let older = older.feature_gate("StorageVersionMigrator", true).runtime_config(BETA, true).start().unwrap();
    let usual = TestCluster::start().unwrap();

    for (cluster, nodes, is_older) in [(older, 3, true), (usual, 1, false)] {
        let client = client(&cluster);
        let get = async |path: &str| client.get_path::<Value>(path, &[]).await;
        assert_eq!(get("/version").await.unwrap()["minor"] == "35", is_older);
        assert_eq!(get(&format!("/apis/{BETA}")).await.is_ok(), is_older);
        assert_eq!(get("/api/v1/nodes").await.unwrap()["items"].as_array().unwrap().len(), nodes);
        create_pod(&client).await;
        cluster.stop().unwrap();
    }
}

#[tokio::test]
async fn a_drop_does_not_wait_for_clients_on_the_thread_that_it_blocks() {
    let (cluster, store) = (TestCluster::start().unwrap(), EmbeddedStore::start().unwrap());
    let clients = (client(&cluster), etcd_client(&store));
    create_pod(&clients.0).await;
    clients.1.get("key".into()).await.unwrap();

    let began = Instant::now();
    drop((cluster, store));
    assert!(began.elapsed() < kelson_kube::Config::default().shutdown_grace, "{:?}", began.elapsed());
}

/// Threads, signal handlers, umask, open files and temporary files.
fn process_state() -> Vec<String> {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let is_wanted = |line: &&str| ["Threads", "SigCgt", "SigIgn", "Umask"].iter().any(|name| line.starts_with(name));
    let files = [env::temp_dir(), "/proc/self/fd".into()].into_iter().flat_map(|folder| fs::read_dir(folder).unwrap());
    let files = files.map(|file| file.unwrap().path()).map(|path| format!("{:?}", path.read_link().unwrap_or(path)));
    status.lines().filter(is_wanted).map(String::from).chain(files).collect()
}

#[test]
fn nothing_stays_after_a_panic_or_a_failed_start() {
    if env::var_os(ALONE).is_none() {
        let folder = tempfile::tempdir().unwrap();
        let mut alone = Command::new(env::current_exe().unwrap());
        alone.args(["--exact", "library::nothing_stays_after_a_panic_or_a_failed_start", "--nocapture", "--quiet"]);
        let output = alone.env(ALONE, "1").env("TMPDIR", folder.path()).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stderr), "");
        return assert!(output.stdout.starts_with(b"\nrunning 1 test\n.\ntest result: ok"), "{output:?}");
    }
    // The first runtime of a process opens a pair of sockets, which tokio keeps.
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    drop(runtime());
    let before = process_state();

    let panicked = panic::catch_unwind(|| {
        let (cluster, store) = (TestCluster::start().unwrap(), EmbeddedStore::start().unwrap());
        runtime().block_on(async {
            create_pod(&client(&cluster)).await;
            etcd_client(&store).get("key".into()).await.unwrap();
        });
        panic::resume_unwind(Box::new([cluster.url(), store.endpoint()].map(String::from)));
    });
    for url in *panicked.unwrap_err().downcast::<[String; 2]>().unwrap() {
        assert!(TcpStream::connect(url.split_once("//").unwrap().1).is_err(), "{url} is open");
    }
    let late = TestCluster::builder().nodes(100).ready_timeout(Duration::ZERO).start();
    assert!(matches!(late, Err(Error::NotReady(_))), "{late:?}");

    assert_eq!(fs::read_dir(env::temp_dir()).unwrap().count(), 0);
    poll::until(&format!("the process has {before:?}"), 10, || {
        let now = process_state();
        if now == before { Ok(()) } else { Err(now) }
    });
    assert!(!tracing::dispatcher::has_been_set());
}

#[test]
fn no_cycle_of_references_keeps_the_store_in_memory() {
    let started = Background::start(async |ready, _| {
        let folder = tempfile::tempdir()?;
        let settings = ClusterSettings {
            nodes: 1,
            version: kelson_kube::KubernetesVersion::NEWEST,
            pki: folder.path(),
            api_server: &|usual| usual,
            controllers: kelson_programs::standalone::controller_features(kelson_kube::Config::default().features),
            scheduler: Default::default(),
        };
        let store = StoreServer::start(kelson_raft::Data::Memory, None, Default::default()).await?;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let cluster = EmbeddedCluster::start(&store, listener, settings).await?;
        assert_eq!(wait_for_nodes(&cluster.nodes, 1, Duration::from_secs(60), &mut |_| ()).await, 1);
        ready.send(Arc::downgrade(&store.local)).unwrap();
        cluster.run_until(store, async { Ok(()) }).await
    });
    let (mut background, store) = started.unwrap();
    background.stop().unwrap();
    assert_eq!(store.strong_count(), 0);
}

#[test]
fn an_error_names_its_setting() {
    for (name, builder) in [
        ("nodes", TestCluster::builder().nodes(1_000_001)),
        ("kubernetes_version", TestCluster::builder().kubernetes_version("1.2")),
        ("feature_gate", TestCluster::builder().feature_gate("Unknown", true)),
        ("runtime_config", TestCluster::builder().runtime_config("apps/v9", true)),
    ] {
        let error = builder.start().unwrap_err();
        assert!(matches!(error, Error::InvalidSetting { setting, .. } if setting == name), "{name}: {error}");
    }
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let refused = EmbeddedStore::builder().port(taken.local_addr().unwrap().port()).start();
    assert!(matches!(refused, Err(Error::Listen(..))), "{refused:?}");
}

#[tokio::test]
async fn a_data_dir_has_one_store_at_a_time_and_keeps_its_keys() {
    let folder = tempfile::tempdir().unwrap();
    let start = || EmbeddedStore::builder().data_dir(folder.path()).start();
    let first = start().unwrap();
    etcd_client(&first).put("key".into(), "value".into(), 0, 0).await.unwrap();
    assert!(matches!(start(), Err(Error::DataDirInUse(_))));
    first.stop().unwrap();

    let second = start().unwrap();
    assert_eq!(etcd_client(&second).get("key".into()).await.unwrap().object.unwrap().value, "value");
}

#[test]
fn the_scheduler_follows_each_request_and_places_a_name_once() {
    const GPU: &str = "nvidia.com/gpu";
    let mut scheduler = Scheduler::default();
    let node = Node::new("node").milli_cpu(1000).memory_mib(u32::MAX - 1).extended_resource(GPU, 1);
    scheduler.set_node(node.label("zone", "old").label("zone", "new"));
    for (pod, reason) in [
        (Pod::new("a").milli_cpu(1001), "Insufficient cpu"),
        (Pod::new("a").memory_mib(u32::MAX), "Insufficient memory"),
        (Pod::new("a").extended_resource(GPU, 2), GPU),
        (Pod::new("a").node_selector("zone", "old"), "selector"),
    ] {
        let error = scheduler.schedule(pod).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }

    let pod = |name| Pod::new(name).memory_mib(1024).extended_resource(GPU, 1).node_selector("zone", "new");
    assert_eq!(scheduler.schedule(pod("a")), Ok("node".into()));
    assert_eq!(scheduler.schedule(pod("a")), Err(ScheduleError::AlreadyPlaced("a".into())));
    assert!(scheduler.schedule(pod("b")).is_err());
    assert!(scheduler.remove_pod("a") && !scheduler.remove_pod("b"));
    assert_eq!(scheduler.schedule(pod("b")), Ok("node".into()));
    assert!(scheduler.remove_node("node"));
    assert!(scheduler.schedule(Pod::new("c")).is_err());
}

#[test]
fn the_library_compiles_nothing_that_only_the_program_needs() {
    let crates = |features: &str| {
        let tree = ["tree", "--frozen", "--edges=no-dev", "--prefix=none", "--no-default-features", "--features"];
        let output = Command::new("cargo").args(tree).args([features, "--package=kelson"]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let (library, program) = (crates(""), crates("default"));
    for name in ["librocksdb-sys", "clap", "mimalloc", "kelson-managed", "kelson-kql", "kelson-portal", "kelson-node"] {
        let line = format!("\n{name} v");
        assert!(program.contains(&line), "the program lacks {name}");
        assert!(!library.contains(&line), "see `cargo tree -p kelson --no-default-features -e no-dev --invert {name}`");
    }
}

#[test]
fn the_manual_has_the_examples_that_are_compiled() {
    let page = fs::read_to_string("docs/tasks/library.md").unwrap();
    let shown: Vec<_> = page.split("```").filter_map(|block| block.strip_prefix("rust\n")).collect();
    let read = |name| fs::read_to_string(format!("tests/library/project/src/{name}.rs")).unwrap();
    assert_eq!(shown, ["cluster", "store", "members", "scheduler"].map(read));
}

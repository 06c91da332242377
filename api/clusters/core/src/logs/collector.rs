//! Fills a cluster's log store: lines of its processes and containers, audit records, events, and an inventory of what
//! there is.
//!
//! What has been read is remembered in the file `position` of the store, so that a restart repeats at most the last
//! second.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use kelson_objects::Object;
use kelson_objects::core::{Event, Node, Pod};
use kelson_wire::clock;
use kelson_wire::kube::{Cache, Client, Delta, Gvr, Keyed, ListParams, ObjectMeta, Reflector};
use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::ingest::{AuditEvent, Cluster, ContainerLine};
use super::inventory::requests;
use super::{LogStore, LogStoreError, Record, Retention};
use kelson_tables::{Ticks, parse_datetime};

/// Pause between two looks at log files.
const PAUSE: Duration = Duration::from_secs(1);
/// Time between two inventories. It grows with the number of pods, so that they do not crowd out the logs.
const INVENTORY: Duration = Duration::from_secs(60);
/// Time until the first one: a new cluster has no nodes yet.
const FIRST_INVENTORY: Duration = Duration::from_secs(10);
/// Pods for which [`INVENTORY`] holds; five times as many get a fifth as often, and more no less often than that.
const PODS: usize = 1000;
/// Most that is read of a log file at once, in bytes.
const MAX_READ: u64 = 4 << 20;
/// Most events that wait to be written; more are dropped.
const MAX_EVENTS: usize = 50_000;
/// Objects for each page of a list.
const PAGE: usize = 500;

const POSITION_FILE: &str = "position";
/// Most reads of [`MAX_READ`] from each file after a cluster has ended.
const MAX_LAST_READS: usize = 64;

/// Modules of the control plane and the components that they are.
const CATEGORIES: &[(&str, &str)] = &[
    ("kelson_kube", "kube-apiserver"),
    ("kelson_controllers", "kube-controller-manager"),
    ("kelson_scheduler", "kube-scheduler"),
    ("kelson_raft", "etcd"),
    ("kelson_etcd", "etcd"),
    ("kelson_engine", "etcd"),
    ("kelson_nodesim", "kubelet"),
    ("cluster-autoscaler", "cluster-autoscaler"),
    ("cloud-controller-manager", "cloud-controller-manager"),
];

/// What a collector reads, and for which cluster.
pub struct Sources {
    pub cluster: Cluster,
    /// Their places in this list must not change: further ones are added at its end.
    pub files: Vec<(PathBuf, Content)>,
    /// Whether events and the inventory are collected, too.
    pub objects: Demand,
}

/// Begins the collection of events and the inventory. Both read all objects of the cluster, which costs CPU time that a
/// cluster without queries can save.
#[derive(Clone, Debug)]
pub struct Demand(watch::Sender<Progress>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Unwanted,
    Wanted,
    /// The first rows are in the store.
    Collected,
}

impl Demand {
    /// Collects from the start.
    pub fn always() -> Demand {
        Demand(watch::Sender::new(Progress::Wanted))
    }

    /// Collects from the first call of [`Demand::collected`] on.
    pub fn on_request() -> Demand {
        Demand(watch::Sender::new(Progress::Unwanted))
    }

    /// Begins the collection if it has not begun, and waits for the first rows.
    pub async fn collected(&self) {
        self.advance(Progress::Wanted);
        self.reached(Progress::Collected).await;
    }

    fn advance(&self, to: Progress) {
        self.0.send_if_modified(|progress| {
            let is_later = *progress < to;
            *progress = to.max(*progress);
            is_later
        });
    }

    async fn reached(&self, least: Progress) {
        // The sender lives as long as `self`.
        let _ = self.0.subscribe().wait_for(|progress| *progress >= least).await;
    }

    fn is_wanted(&self) -> bool {
        *self.0.borrow() >= Progress::Wanted
    }
}

/// What the lines of a file are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// Log of a process; the component is that of lines that name none.
    Process(&'static str),
    /// Output of containers, a [`ContainerLine`] as JSON in each line.
    Containers,
    /// Audit records (`audit.k8s.io/v1`, `Event`), one in each line.
    Audit,
}

/// How far everything has been read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Position {
    /// Byte offsets of the log files.
    files: Vec<u64>,
    /// Resource version of the newest event.
    event: i64,
}

impl Position {
    fn load(path: &Path, sources: &Sources) -> Position {
        let saved = std::fs::read(path).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let mut position: Position = saved.unwrap_or_default();
        position.files.resize(sources.files.len(), 0);
        position
    }

    fn save(&self, path: &Path) {
        let text = serde_json::to_vec(self).unwrap_or_default();
        let _ = std::fs::write(path, text).inspect_err(|error| tracing::warn!("{}: {error}", path.display()));
    }
}

/// An event. Its content is taken out once it is written, so that the cache keeps its metadata alone.
struct EventView {
    metadata: ObjectMeta,
    content: Mutex<Json>,
}

impl<'de> Deserialize<'de> for EventView {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<EventView, D::Error> {
        let content = Json::deserialize(deserializer)?;
        let metadata =
            ObjectMeta::deserialize(Event::of(&content).metadata().json()).map_err(serde::de::Error::custom)?;
        Ok(EventView { metadata, content: Mutex::new(content) })
    }
}

impl Keyed for EventView {
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

const TICKS_PER_MILLISECOND: Ticks = 10_000;

/// The current time.
pub fn now() -> Ticks {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_nanos() / 100).unwrap_or(i64::MAX)
}

/// Collects until dropped. `folder` is that of the store.
pub async fn run(client: Client, store: Arc<LogStore>, folder: &Path, sources: Sources) {
    run_boxed(client, store, folder.join(POSITION_FILE), sources).await;
}

#[inline(never)]
fn run_boxed(client: Client, store: Arc<LogStore>, path: PathBuf, sources: Sources) -> BoxFuture<'static, ()> {
    Box::pin(collect(client, store, path, sources))
}

/// `path` is the file with the position.
async fn collect(client: Client, store: Arc<LogStore>, path: PathBuf, sources: Sources) {
    let mut position = Position::load(&path, &sources);
    let events: Arc<Mutex<Vec<(i64, Json)>>> = Arc::default();
    let waiting = events.clone();
    let first = position.event;
    let watched =
        Reflector::all(client.clone(), Gvr::EVENTS).run(Cache::new(), move |deltas: Vec<Delta<EventView>>| {
            let mut waiting = waiting.lock();
            for event in deltas.iter().filter_map(|delta| delta.new.as_ref()) {
                let revision = event.metadata.revision();
                let content = std::mem::take(&mut *event.content.lock());
                if revision > first && waiting.len() < MAX_EVENTS && !content.is_null() {
                    waiting.push((revision, content));
                }
            }
        });
    let reflector = async {
        sources.objects.reached(Progress::Wanted).await;
        watched.await
    };
    let collect = async {
        let mut ticks = interval(PAUSE);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut next_inventory = Instant::now() + FIRST_INVENTORY;
        let mut has_inventory = false;
        loop {
            ticks.tick().await;
            // Events had a second to arrive.
            let is_collected = has_inventory;
            let before = position.clone();
            let mut records = read_files(&sources, &mut position);
            let events = std::mem::take(&mut *events.lock());
            for (revision, event) in events {
                position.event = position.event.max(revision);
                records.push(sources.cluster.event(now(), &event));
            }
            if sources.objects.is_wanted() && Instant::now() >= next_inventory {
                has_inventory = true;
                let pods = inventory(&client, &sources.cluster, &store).await;
                next_inventory = Instant::now() + INVENTORY * u32::try_from(pods / PODS).unwrap_or(5).clamp(1, 5);
            }
            if let Err(error) = store.append(&records) {
                tracing::warn!("{error}");
            }
            if is_collected {
                sources.objects.advance(Progress::Collected);
            }
            if position != before {
                position.save(&path);
            }
        }
    };
    tokio::join!(reflector, collect);
}

/// Stores the lines that the collector of a cluster had not read when its processes ended.
pub fn collect_rest(folder: &Path, sources: &Sources) -> Result<(), LogStoreError> {
    let store = LogStore::open(folder, &sources.cluster.id, Retention::default())?;
    let path = folder.join(POSITION_FILE);
    let mut position = Position::load(&path, sources);
    for _ in 0..MAX_LAST_READS {
        let before = position.clone();
        store.append(&read_files(sources, &mut position))?;
        if position == before {
            break;
        }
        position.save(&path);
    }
    Ok(())
}

/// New lines of all files.
fn read_files(sources: &Sources, position: &mut Position) -> Vec<Record> {
    let mut records = Vec::new();
    for ((path, content), offset) in sources.files.iter().zip(&mut position.files) {
        let text = read_from(path, offset).unwrap_or_default();
        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            records.extend(parse(&sources.cluster, *content, line));
        }
    }
    records
}

/// The rows of a line. A damaged one, as after a crash, has none.
fn parse(cluster: &Cluster, content: Content, line: &str) -> Vec<Record> {
    match content {
        Content::Process(component) => {
            let line = parse_line(line);
            let time = line.time.unwrap_or_else(now);
            let component = line.component.unwrap_or(component);
            cluster.control_plane(time, component, line.level, line.text).to_vec()
        }
        Content::Containers => {
            let line: Option<ContainerLine> = serde_json::from_str(line).ok();
            let Some(mut line) = line else { return Vec::new() };
            // Rows have the machine's time, also where the cluster's clock is ahead.
            if clock::is_held() || !clock::offset().is_zero() {
                line.time = line.time.min((now() / TICKS_PER_MILLISECOND).unsigned_abs());
            }
            cluster.container_line(&line).to_vec()
        }
        Content::Audit => {
            let Ok(event) = serde_json::from_str::<Json>(line) else { return Vec::new() };
            let time = AuditEvent::of(&event).stage_timestamp().and_then(parse_datetime).unwrap_or_else(now);
            cluster.audit(time, &event)
        }
    }
}

/// Name of a log file that made room for a new one.
pub fn rotated(path: &Path) -> PathBuf {
    path.with_extension("log.old")
}

/// The file that made room for the current one: as [`rotated`] names it or, for audit logs, the newest one that has a
/// time in its name, such as `audit-2026-01-02T03-04-05.678.log`.
fn earlier_file(path: &Path) -> PathBuf {
    let text = |part: Option<&std::ffi::OsStr>| part.unwrap_or_default().to_string_lossy().into_owned();
    let start = format!("{}-", text(path.file_stem()));
    let end = text(path.extension());
    let entries = path.parent().and_then(|folder| std::fs::read_dir(folder).ok());
    let names = entries.into_iter().flatten().flatten().map(|entry| text(Some(&entry.file_name())));
    let has_time = |name: &String| {
        let rest = name.strip_prefix(&start).and_then(|rest| rest.strip_suffix(&end));
        rest.is_some_and(|rest| rest.as_bytes().get("2026-01-02".len()) == Some(&b'T'))
    };
    let newest = names.filter(has_time).max();
    newest.map_or_else(|| rotated(path), |name| path.with_file_name(name))
}

/// Whole lines behind an offset, which moves on. A file that has become shorter is a new one: the rest of the earlier
/// one comes first.
fn read_from(path: &Path, offset: &mut u64) -> std::io::Result<String> {
    let mut file = File::open(path)?;
    if file.metadata()?.len() < *offset {
        let mut earlier = *offset;
        *offset = 0;
        match File::open(earlier_file(path)) {
            Ok(mut old) if old.metadata()?.len() > earlier => return read_lines(&mut old, &mut earlier, u64::MAX),
            _ => {}
        }
    }
    read_lines(&mut file, offset, MAX_READ)
}

fn read_lines(file: &mut File, offset: &mut u64, most: u64) -> std::io::Result<String> {
    file.seek(SeekFrom::Start(*offset))?;
    let mut bytes = Vec::new();
    file.take(most).read_to_end(&mut bytes)?;
    let is_full = bytes.len() as u64 == most;
    let whole =
        bytes.iter().rposition(|byte| *byte == b'\n').map_or(if is_full { bytes.len() } else { 0 }, |at| at + 1);
    *offset += whole as u64;
    Ok(String::from_utf8_lossy(&bytes[..whole]).into_owned())
}

/// A line as this program logs: `TIME LEVEL module: text`.
#[derive(Debug, PartialEq)]
struct Line<'l> {
    time: Option<Ticks>,
    level: &'static str,
    component: Option<&'static str>,
    text: &'l str,
}

/// Lines of another form, such as those of a panic, are errors as a whole.
fn parse_line(line: &str) -> Line<'_> {
    let parse = || {
        let (time, rest) = line.split_once(' ')?;
        let (level, rest) = rest.trim_start().split_once(' ')?;
        let levels =
            [("ERROR", "error"), ("WARN", "warning"), ("INFO", "info"), ("DEBUG", "debug"), ("TRACE", "trace")];
        let level = levels.into_iter().find(|(name, _)| *name == level)?.1;
        let (module, text) = rest.split_once(": ").unwrap_or(("", rest));
        let component =
            CATEGORIES.iter().find(|(prefix, _)| module.trim_start().starts_with(prefix)).map(|(_, name)| *name);
        Some(Line { time: Some(parse_datetime(time)?), level, component, text })
    };
    parse().unwrap_or(Line { time: None, level: "error", component: None, text: line })
}

/// Stores the state of the cluster's objects. Returns the number of pods.
async fn inventory(client: &Client, cluster: &Cluster, store: &LogStore) -> usize {
    let time = now();
    let mut pods = 0;
    let mut used: HashMap<String, [f64; 2]> = HashMap::new();
    let mut pod_rows = |pod: &Json| {
        pods += 1;
        let typed = Pod::of(pod);
        if typed.status().phase() == "Running" {
            let sums = used.entry(typed.spec().node_name().into()).or_default();
            sums.iter_mut().zip(requests(typed)).for_each(|(sum, request)| *sum += request);
        }
        let mut rows = cluster.pod(time, pod);
        rows.extend(cluster.pod_counters(time, pod));
        rows.extend(cluster.containers(time, pod));
        rows
    };
    each(client, Gvr::PODS, store, &mut pod_rows).await;
    let mut node_rows = |node: &Json| {
        let used = used.get(Node::of(node).metadata().name()).copied().unwrap_or_default();
        let mut rows = cluster.node_counters(time, node, used);
        rows.push(cluster.node(time, node));
        rows.extend(cluster.heartbeat(time, node));
        rows
    };
    each(client, Gvr::NODES, store, &mut node_rows).await;
    each(client, Gvr::DEPLOYMENTS, store, &mut |deployment| vec![cluster.deployment(time, deployment)]).await;
    each(client, Gvr::VOLUMES, store, &mut |volume| vec![cluster.volume(time, volume)]).await;
    pods
}

/// Stores the rows of each object of a kind, page by page.
async fn each(client: &Client, gvr: Gvr, store: &LogStore, rows: &mut (dyn FnMut(&Json) -> Vec<Record> + Send)) {
    let mut params = ListParams { limit: PAGE, ..ListParams::default() };
    loop {
        let page = match client.list::<Json>(&gvr, "", &params).await {
            Ok(page) => page,
            Err(error) => return tracing::warn!("inventory of {}: {error}", gvr.resource),
        };
        let records: Vec<Record> = page.items.iter().flat_map(&mut *rows).collect();
        if let Err(error) = store.append(&records) {
            tracing::warn!("{error}");
        }
        params.continue_token = page.metadata.continue_token;
        if params.continue_token.is_empty() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn lines_have_their_time_level_and_component() {
        let line = parse_line("2026-03-01T12:00:00.5Z  WARN kelson_kube::watch: a client is slow");
        assert_eq!((line.level, line.component, line.text), ("warning", Some("kube-apiserver"), "a client is slow"));
        assert_eq!(line.time, parse_datetime("2026-03-01T12:00:00.5Z"));
        let panic = parse_line("thread 'main' panicked at src/main.rs:1:1:");
        assert_eq!((panic.level, panic.time), ("error", None));
        assert_eq!(panic.text, "thread 'main' panicked at src/main.rs:1:1:");
    }

    #[test]
    fn a_file_is_read_in_whole_lines() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let append = |text: &str| {
            let file = std::fs::OpenOptions::new().create(true).append(true).open(&path);
            file.unwrap().write_all(text.as_bytes()).unwrap();
        };
        let mut offset = 0;
        let mut read = || read_from(&path, &mut offset).unwrap();
        append("one\ntwo\nthr");
        assert_eq!((read(), read()), ("one\ntwo\n".into(), String::new()));
        append("ee\n");
        assert_eq!(read(), "three\n");
        append("last\n");
        std::fs::rename(&path, rotated(&path)).unwrap();
        append("new\n");
        assert_eq!((read(), read()), ("last\n".into(), "new\n".into()), "a shorter file is a new one");
        append("end of the second\n");
        std::fs::rename(&path, folder.path().join("log-2026-01-02T03-04-05.678")).unwrap();
        append("3\n");
        assert_eq!((read(), read()), ("end of the second\n".into(), "3\n".into()), "as audit logs are named");
    }

    #[test]
    fn lines_of_containers_and_audit_records_become_rows() {
        let cluster = Cluster { id: "/subscriptions/s/c1".into(), name: "c1".into() };
        let tables = |content, line: &str| -> Vec<&str> {
            parse(&cluster, content, line).iter().map(|record| record.table).collect()
        };
        let line = r#"{"time": 1, "namespace": "a", "pod": "b", "container": "c", "container_id": "d", "node": "n",
            "stream": "stdout", "text": "a \"quoted\" word"}"#;
        assert_eq!(tables(Content::Containers, line), ["ContainerLogV2", "ContainerLog"]);
        let audit = r#"{"verb": "delete", "stageTimestamp": "2026-03-01T12:00:00.000000Z"}"#;
        assert_eq!(
            tables(Content::Audit, audit),
            ["AzureDiagnostics", "AKSAudit", "AzureDiagnostics", "AKSAuditAdmin"]
        );
        assert_eq!(tables(Content::Audit, "{\"verb\""), [""; 0], "cut off");
    }
}

//! A real etcd for tests to compare with: the binary that `KELSON_TEST_ETCD` names, started on a fresh directory.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// Number of starts, each on other ports.
const ATTEMPTS: u32 = 3;
/// Bound on etcd's start.
const START: Duration = Duration::from_secs(30);

/// A running etcd with one member. Ends, and its data with it, when dropped.
pub struct RealEtcd {
    process: Child,
    data: PathBuf,
    endpoint: String,
}

impl RealEtcd {
    /// Starts etcd with further flags. Reports a skip and returns `None` if `KELSON_TEST_ETCD` is unset or empty.
    ///
    /// # Panics
    /// If etcd does not start, and on a skip with `CI` set.
    pub fn start(flags: &[&str]) -> Option<Self> {
        let binary = kelson_skip::peer("KELSON_TEST_ETCD", "the comparison with a real etcd")?;
        let started = (0..ATTEMPTS).find_map(|_| Self::try_start(&binary, flags));
        Some(started.expect("KELSON_TEST_ETCD names an etcd that starts"))
    }

    /// `None` if the process ended, as it does when another program has taken one of its ports.
    fn try_start(binary: &Path, flags: &[&str]) -> Option<Self> {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let data = std::env::temp_dir().join(format!("kelson-real-etcd-{}-{number}", std::process::id()));
        let [client, peer] = [free_port(), free_port()];
        let client = format!("http://127.0.0.1:{client}");
        let peer = format!("http://127.0.0.1:{peer}");
        let process = Command::new(binary)
            .args(["--name", "real", "--log-level", "error", "--data-dir"])
            .arg(&data)
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &format!("real={peer}")])
            .args(flags)
            .stdout(Stdio::null())
            .spawn()
            .expect("KELSON_TEST_ETCD names a program");
        let mut started = Self { process, data, endpoint: client };
        started.wait().then_some(started)
    }

    /// Where it serves clients, as a URL.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Returns when the status has the versions of server, cluster and storage. etcd serves a moment earlier with the
    /// storage version of an older release. `false` if the process has ended.
    fn wait(&mut self) -> bool {
        let deadline = Instant::now() + START;
        while !self.versions().is_ok_and(|told| is_settled(&told)) {
            if !matches!(self.process.try_wait(), Ok(None)) {
                return false;
            }
            assert!(Instant::now() < deadline, "etcd did not start within {START:?}");
            std::thread::sleep(Duration::from_millis(20));
        }
        true
    }

    /// What `/version` answers.
    fn versions(&self) -> std::io::Result<String> {
        let address = self.endpoint.trim_start_matches("http://");
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(START))?;
        write!(stream, "GET /version HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    }
}

impl Drop for RealEtcd {
    fn drop(&mut self) {
        // Nothing can be done about a failure here, and the process is a test's.
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = std::fs::remove_dir_all(&self.data);
    }
}

/// A port that is free at this moment. None is returned twice, because the etcd that got it may not listen yet.
fn free_port() -> u16 {
    static RETURNED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    loop {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let port = listener.local_addr().expect("a bound address").port();
        if RETURNED.lock().expect("an insertion does not panic").insert(port) {
            return port;
        }
    }
}

#[test]
fn no_port_is_returned_twice() {
    let ports: BTreeSet<u16> = (0..1000).map(|_| free_port()).collect();
    assert_eq!(ports.len(), 1000);
}

/// Whether cluster and storage are of one version in an answer of `/version`. etcd settles on the cluster's first.
fn is_settled(answer: &str) -> bool {
    let told = |name: &str| {
        let (_, rest) = answer.split_once(&format!("\"{name}\":\""))?;
        rest.split_once('"').map(|(version, _)| version.to_owned())
    };
    told("etcdcluster").is_some_and(|cluster| Some(cluster) == told("storage"))
}

#[test]
fn a_new_etcd_has_settled_when_its_storage_is_its_clusters() {
    let told = |cluster, storage| {
        format!(
            "HTTP/1.1 200 OK\r\n\r\n{{\"etcdserver\":\"3.7.3\",\"etcdcluster\":\"{cluster}\",\"storage\":\"{storage}\"}}"
        )
    };
    assert!(is_settled(&told("3.7.0", "3.7.0")));
    assert!(!is_settled(&told("3.7.0", "3.5.0")) && !is_settled(&told("not_decided", "3.7.0")) && !is_settled(""));
}

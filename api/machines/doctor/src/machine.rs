//! What a server and a node need of their machine. The functions block.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use kelson_node::{NodeFeatures, RuntimeEndpoint, checks};

use crate::finding::Finding;

/// Free bytes without which a new server does not start, and those that leave room for backups and compactions.
const LEAST_FREE_BYTES: u64 = 256 << 20;
const LITTLE_FREE_BYTES: u64 = 4 << 30;
/// Number of timed syncs, and the time after which no further one begins.
const SYNCS: usize = 31;
const SYNC_BUDGET: Duration = Duration::from_secs(2);
/// Each write of the store waits for a sync. etcd's hardware guide asks for 10 ms.
const SLOW_SYNC: Duration = Duration::from_millis(10);

/// Disk and ports of a server. `ports` are those that must be free, each with its flag.
pub fn server(data_dir: &Path, ports: &[(u16, &str)]) -> Vec<Finding> {
    // The folder may not exist yet.
    let folder = data_dir.ancestors().find(|folder| folder.is_dir()).unwrap_or(Path::new("."));
    let unusable = |check: &str, error: io::Error| {
        Finding::failed(check, format!("{}: {error}", folder.display()), "use sudo, make room, or change --data-dir")
    };
    let free = rustix::fs::statvfs(folder).map(|space| space.f_bavail.saturating_mul(space.f_frsize));
    let mut findings = vec![
        free.map_or_else(|error| unusable("disk space", error.into()), |free| disk_space(folder, free)),
        median_sync(folder).map_or_else(|error| unusable("disk sync", error), disk_sync),
    ];
    findings.extend(ports.iter().map(|(number, flag)| port(*number, flag)));
    findings
}

/// Programs, kernel features, ports and disk of a node with all parts of a cluster.
pub fn node(program_dirs: &[PathBuf], folder: &Path) -> Vec<Finding> {
    node_with(program_dirs, folder, None)
}

/// [`node`] for one that is to use the container runtime at `endpoint`.
pub fn node_with(program_dirs: &[PathBuf], folder: &Path, endpoint: Option<RuntimeEndpoint>) -> Vec<Finding> {
    let describe = |found: checks::Finding| {
        let check = format!("node: {}", found.subject);
        let Some(fault) = found.fault else { return Finding::ok(&check, "") };
        Finding::ok(&check, fault.problem).warn_if(true, &fault.remedy).fail_if(fault.is_fatal, &fault.remedy)
    };
    checks::machine_with(program_dirs, folder, &NodeFeatures::all(), endpoint).into_iter().map(describe).collect()
}

/// Whether a time service keeps the clock.
pub fn clock() -> Finding {
    // SAFETY: `timex` consists of integers. With `modes` 0, adjtimex(2) only writes to it.
    let state = unsafe { libc::adjtimex(&mut std::mem::zeroed::<libc::timex>()) };
    let is_kept = state >= 0 && state != libc::TIME_ERROR;
    let detail = if is_kept { "synchronized" } else { "the kernel reports no synchronization" };
    Finding::ok("clock", detail).warn_if(!is_kept, "run a time service, as with `timedatectl set-ntp true`")
}

fn disk_space(folder: &Path, free: u64) -> Finding {
    let remedy = "make room, or put --data-dir on a larger disk";
    Finding::ok("disk space", format!("{} MiB are free in {}", free >> 20, folder.display()))
        .warn_if(free < LITTLE_FREE_BYTES, remedy)
        .fail_if(free < LEAST_FREE_BYTES, remedy)
}

/// Overwrites one page of a file without a name, as the store's log does.
fn median_sync(folder: &Path) -> io::Result<Duration> {
    let file = tempfile::tempfile_in(folder)?;
    let began = Instant::now();
    let mut times = Vec::new();
    while times.is_empty() || (times.len() < SYNCS && began.elapsed() < SYNC_BUDGET) {
        let started = Instant::now();
        file.write_all_at(&[times.len() as u8; 4096], 0)?;
        file.sync_data()?;
        times.push(started.elapsed());
    }
    times.sort();
    Ok(times[times.len() / 2])
}

fn disk_sync(median: Duration) -> Finding {
    Finding::ok("disk sync", format!("{:.1} ms (median)", median.as_secs_f64() * 1e3))
        .warn_if(median > SLOW_SYNC, "put --data-dir on an SSD that containers do not keep busy")
}

fn port(number: u16, flag: &str) -> Finding {
    let check = format!("port {number}");
    match TcpListener::bind((Ipv4Addr::UNSPECIFIED, number)) {
        Ok(_) => Finding::ok(&check, "free"),
        Err(error) => {
            let remedy = format!("stop the program that `ss -ltnp sport {number}` names, or change {flag}");
            Finding::failed(&check, error.to_string(), &remedy)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    #[test]
    fn a_port_in_use_fails_and_nothing_is_created() {
        let folder = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let findings = server(&folder.path().join("a/b"), &[(listener.local_addr().unwrap().port(), "--api-port")]);
        assert!(findings[1].detail.ends_with("ms (median)"), "{findings:?}");
        assert!(findings[2].severity == Severity::Failed && findings[2].remedy.contains("--api-port"), "{findings:?}");
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn small_and_slow_disks_are_reported() {
        let space = [100 << 20, 1 << 30, 10 << 30].map(|free| disk_space(Path::new("/"), free).severity);
        assert_eq!(space, [Severity::Failed, Severity::Warning, Severity::Ok]);
        let sync = [2, 50].map(|milliseconds| disk_sync(Duration::from_millis(milliseconds)).severity);
        assert_eq!(sync, [Severity::Ok, Severity::Warning]);
    }
}

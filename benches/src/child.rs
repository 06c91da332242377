//! Servers as child processes, with their output in files.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tempfile::TempDir;

/// Creates a directory for the data of servers in `folder`, which the flag `--dir` names.
pub(crate) fn data_directory(folder: &Path) -> Result<TempDir> {
    let data = tempfile::Builder::new().prefix("kelson-bench-").tempdir_in(folder);
    data.with_context(|| format!("a directory in {}; see --dir", folder.display()))
}

/// Creates a link of this name to a program: kelson goes by the name under which it is started.
pub(crate) fn link(folder: &Path, name: &str, program: &Path) -> Result<PathBuf> {
    let target = program.canonicalize().with_context(|| program.display().to_string())?;
    let link = folder.join(name);
    symlink(target, &link)?;
    Ok(link)
}

/// Starts a command whose output goes to the file `log` in `folder`.
pub(crate) fn spawn(command: &mut Command, folder: &Path, log: &str) -> Result<Child> {
    let log = std::fs::File::create(folder.join(log))?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    command.spawn().with_context(|| format!("starting {}", command.get_program().display()))
}

/// Sends SIGTERM to a child that has not been waited for.
pub(crate) fn ask_to_end(child: &Child) -> Result<()> {
    let pid = i32::try_from(child.id())?;
    // SAFETY: kill(2) has no memory effects, and the child has not been waited for, so the id is still its own.
    unsafe { libc::kill(pid, libc::SIGTERM) };
    Ok(())
}

/// Ends a child with SIGTERM, or with SIGKILL after `grace`. An instrumented program writes its profile only if it ends
/// by itself.
pub(crate) fn end(child: &mut Child, grace: Duration) {
    let deadline = Instant::now() + grace;
    if matches!(child.try_wait(), Ok(None)) && ask_to_end(child).is_ok() {
        while matches!(child.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
    // A process that has ended cannot be killed.
    let _ = child.kill();
    let _ = child.wait();
}

/// Returns the last line of a log file.
pub(crate) fn last_line(log: &Path) -> String {
    let log = std::fs::read(log).unwrap_or_default();
    String::from_utf8_lossy(&log).lines().last().unwrap_or("it said nothing").to_owned()
}

/// Builds the command of a store of one member, as `etcd`, with its data in `folder`.
pub(crate) fn store(folder: &Path, program: &Path, client_url: &str, peer_port: u16) -> Result<Command> {
    let mut store = Command::new(link(folder, "etcd", program)?);
    store.args(["--log-level=error", "--quota-backend-bytes=8589934592"]);
    store.arg(format!("--data-dir={}", folder.join("data").display()));
    store.args([format!("--listen-client-urls={client_url}"), format!("--advertise-client-urls={client_url}")]);
    store.arg(format!("--listen-peer-urls=http://127.0.0.1:{peer_port}"));
    Ok(store)
}

/// Builds the command of an API server, as `kube-apiserver`, with the files in `folder`/certificates.
pub(crate) fn api_server(folder: &Path, program: &Path, store_url: &str, port: u16) -> Result<Command> {
    let certificates = folder.join("certificates");
    let certificates = certificates.display();
    let mut api = Command::new(link(folder, "kube-apiserver", program)?);
    api.args(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--authorization-mode=RBAC"]);
    // The Service `kubernetes` cannot have a loopback address as its endpoint, and 1.37 refuses to start with one.
    api.arg("--endpoint-reconciler-type=none");
    api.args([format!("--etcd-servers={store_url}"), format!("--secure-port={port}")]);
    api.args([format!("--cert-dir={certificates}"), format!("--client-ca-file={certificates}/ca.crt")]);
    api.arg(format!("--service-account-issuer=https://127.0.0.1:{port}/"));
    api.arg(format!("--service-account-key-file={certificates}/sa.pub"));
    api.arg(format!("--service-account-signing-key-file={certificates}/sa.key"));
    Ok(api)
}

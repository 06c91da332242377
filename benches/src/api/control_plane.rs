//! A store and an API server as processes, started as envtest starts them.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use kelson_wire::kube::{Https, Kubeconfig, Transport};
use tempfile::TempDir;

use super::load::{self, Encoding};
use crate::child::{self, link, spawn};
use crate::free_port;
use crate::process::{Usage, usage};

/// Longest wait for a server that starts, and for one that ends.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two checks of its state.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Writes `ca.crt`, `apiserver.crt`, `apiserver.key`, `sa.key` and `sa.pub` into a directory, and a
/// `NAME.kubeconfig` for `controllers`, `scheduler` and `nodes`. Returns an administrator's credentials. The API server
/// is at this port of the loopback address.
pub type IssueCredentials = fn(&Path, u16) -> Result<Kubeconfig>;

/// An API server's program and the store that it gets.
#[derive(Clone)]
pub struct Side {
    pub name: &'static str,
    /// As it says itself.
    pub version: String,
    program: PathBuf,
    store: PathBuf,
}

impl Side {
    /// # Errors
    /// If the program cannot be run under the name of kube-apiserver.
    pub fn new(name: &'static str, program: &Path, store: &Path) -> Result<Side> {
        let text = version_as("kube-apiserver", program)?;
        let Some(version) = text.strip_prefix("Kubernetes ") else {
            bail!("{} is not kube-apiserver: --version says {text:?}", program.display());
        };
        Ok(Side { name, version: version.into(), program: program.into(), store: store.into() })
    }

    /// A kube-apiserver, or another build of kelson.
    pub fn peer(program: &Path, store: &Path) -> Result<Side> {
        let is_kelson = version_as("kelson", program)?.starts_with("kelson ");
        Side::new(if is_kelson { "other kelson" } else { "kube-apiserver" }, program, store)
    }
}

/// The output of `--version`, when the program is started under this name.
fn version_as(name: &str, program: &Path) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let output = Command::new(link(folder.path(), name, program)?).arg("--version").stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("running {} --version", program.display()))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Both processes. Killed, and their data removed, when dropped.
pub struct Programs {
    api: Child,
    store: Child,
    pub kubeconfig: Kubeconfig,
    /// From the start of the API server to its first successful health check.
    pub ready: Duration,
    folder: TempDir,
}

impl Drop for Programs {
    fn drop(&mut self) {
        for child in [&mut self.api, &mut self.store] {
            // They have ended already unless something went wrong before.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Programs {
    /// Starts both, and waits until the API server is healthy. It gets `flags` in addition to those of envtest.
    ///
    /// # Errors
    /// If one ends instead, or is not ready in time.
    pub async fn start(side: &Side, credentials: IssueCredentials, flags: &[String]) -> Result<Programs> {
        let folder = tempfile::Builder::new().prefix("kelson-bench-").tempdir()?;
        let [client, peer, port] = [free_port()?, free_port()?, free_port()?];
        let store_url = format!("http://127.0.0.1:{client}");
        let mut store = child::store(folder.path(), &side.store, &store_url, peer)?;
        store.arg("--unsafe-no-fsync=true");
        let store = spawn(&mut store, folder.path(), "etcd.log")?;

        let kubeconfig = credentials(&folder.path().join("certificates"), port)?;
        let mut api = child::api_server(folder.path(), &side.program, &store_url, port)?;
        api.args(["--disable-admission-plugins=ServiceAccount", "--service-cluster-ip-range=10.0.0.0/24"]).args(flags);
        let began = Instant::now();
        let api = spawn(&mut api, folder.path(), "kube-apiserver.log")?;
        let mut programs = Programs { api, store, kubeconfig, ready: Duration::ZERO, folder };
        programs.wait(began).await?;
        Ok(programs)
    }

    async fn wait(&mut self, began: Instant) -> Result<()> {
        let client = self.client()?;
        loop {
            if load::get(&*client, "/healthz", Encoding::Json).await.is_ok() {
                self.ready = began.elapsed();
                return Ok(());
            }
            if let Some(status) = self.api.try_wait()? {
                bail!("the API server ended with {status}: {}", self.last_log_line());
            }
            if began.elapsed() > TIMEOUT {
                bail!("the API server is not ready after {} s: {}", TIMEOUT.as_secs(), self.last_log_line());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// A client with connections of its own.
    pub fn client(&self) -> Result<Arc<dyn Transport>> {
        Ok(Arc::new(Https::new(&self.kubeconfig).map_err(anyhow::Error::from_boxed)?))
    }

    /// The directory that [`IssueCredentials`] has filled.
    pub fn certificates(&self) -> PathBuf {
        self.folder.path().join("certificates")
    }

    /// CPU and memory of the API server.
    pub fn usage(&self) -> Result<Usage> {
        usage(self.api.id())
    }

    /// Ends the API server, then the store, as their operator would.
    ///
    /// # Errors
    /// If one does not end.
    pub async fn end(mut self) -> Result<()> {
        for child in [&mut self.api, &mut self.store] {
            child::ask_to_end(child)?;
            let began = Instant::now();
            while child.try_wait()?.is_none() {
                if began.elapsed() > TIMEOUT {
                    bail!("a process does not end {} s after SIGTERM", TIMEOUT.as_secs());
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// The last line that the API server logged.
    fn last_log_line(&self) -> String {
        child::last_line(&self.folder.path().join("kube-apiserver.log"))
    }
}

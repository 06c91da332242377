//! A client of the Container Runtime Interface (`runtime.v1`). The messages have only the fields that are used.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kelson_wire::grpc::{self, RpcError};
use prost::Message;

/// Longest call that only reads.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest call that ends a pod, as in the kubelet.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);
/// Most bytes of the path of a Unix socket.
const MAX_PATH: usize = 107;

/// The socket of a container runtime, written as `unix:///PATH` or `/PATH`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RuntimeEndpoint {
    pub(crate) socket: String,
}

impl std::str::FromStr for RuntimeEndpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<RuntimeEndpoint, String> {
        let socket = text.strip_prefix("unix://").unwrap_or(text);
        // The kubelet parses the endpoint as a URL.
        let is_plain = socket.chars().all(|character| character.is_ascii_graphic() && !"%?#".contains(character));
        if socket.starts_with('/') && is_plain && socket.len() <= MAX_PATH {
            return Ok(RuntimeEndpoint { socket: socket.into() });
        }
        Err("is not the absolute path of a Unix socket, such as unix:///run/crio/crio.sock".into())
    }
}

impl fmt::Display for RuntimeEndpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "unix://{}", self.socket)
    }
}

#[derive(Message)]
struct VersionResponse {
    #[prost(string, tag = "2")]
    runtime_name: String,
}

#[derive(Message)]
struct RuntimeConfigResponse {
    #[prost(message, optional, tag = "1")]
    linux: Option<LinuxConfiguration>,
}

#[derive(Message)]
struct LinuxConfiguration {
    /// 0 is systemd, and 1 is cgroupfs.
    #[prost(int32, tag = "1")]
    cgroup_driver: i32,
}

#[derive(Message)]
struct SandboxList {
    #[prost(message, repeated, tag = "1")]
    items: Vec<SandboxId>,
}

/// The first field of a sandbox, and of the requests that stop and remove it.
#[derive(Message)]
pub struct SandboxId {
    #[prost(string, tag = "1")]
    pub id: String,
}

impl RuntimeEndpoint {
    /// Calls a method of the `RuntimeService`.
    pub(crate) async fn call<M: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
        timeout: Duration,
    ) -> Result<M, RpcError> {
        grpc::unary(&self.socket, &format!("/runtime.v1.RuntimeService/{method}"), grpc::frame(request), timeout).await
    }

    /// Succeeds if the runtime serves this version of the interface.
    pub(crate) async fn ping(&self) -> Result<(), RpcError> {
        self.call("Version", &(), QUERY_TIMEOUT).await
    }

    /// Whether the runtime is Docker, or does not respond.
    pub(crate) async fn may_be_docker(&self) -> bool {
        let version = self.call::<VersionResponse>("Version", &(), QUERY_TIMEOUT).await;
        version.ok().is_none_or(|version| version.runtime_name == "docker")
    }

    /// Whether the cgroup driver is `systemd`. `None` if the runtime does not report it.
    pub(crate) async fn uses_systemd(&self) -> Option<bool> {
        let config: RuntimeConfigResponse = self.call("RuntimeConfig", &(), QUERY_TIMEOUT).await.ok()?;
        Some(config.linux?.cgroup_driver == 0)
    }

    /// All pods, also stopped ones.
    pub(crate) async fn sandboxes(&self) -> Result<Vec<SandboxId>, RpcError> {
        Ok(self.call::<SandboxList>("ListPodSandbox", &(), QUERY_TIMEOUT).await?.items)
    }

    /// Kills and removes all pods. Other containers of the runtime stay, and so do its images.
    pub(crate) async fn remove_pods(&self) -> Result<()> {
        let sandboxes = self.sandboxes().await;
        let sandboxes = sandboxes.with_context(|| format!("start the runtime at {self}, so that its pods can end"))?;
        let mut failures = Vec::new();
        for sandbox in &sandboxes {
            for method in ["StopPodSandbox", "RemovePodSandbox"] {
                let result = self.call::<()>(method, sandbox, REMOVAL_TIMEOUT).await;
                failures.extend(result.err().map(|error| error.to_string()));
            }
        }

        let left = self.sandboxes().await?.len();
        let failure = failures.pop().unwrap_or_default();
        ensure!(left == 0, "{left} pods remain in {self}; remove them with crictl: {failure}");
        Ok(())
    }
}

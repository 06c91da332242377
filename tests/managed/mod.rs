//! `kelson cloud` from outside: its API, its own commands, the Azure CLI and SDK, and the clusters that come of it.

mod access;
pub mod admission;
mod aks;
mod autoscaling;
mod az;
mod budgets;
mod effects;
mod forks;
mod lifecycle;
mod login;
mod machine;
mod members;
mod nodes;
mod portal;
mod recovery;
mod resources;
mod sdk;
mod shared;
pub mod shop;
mod terraform;
mod time;
mod time_steps;
mod upgrades;
pub mod vault;

use std::path::PathBuf;
use std::process::{Command, Output};

use http::{Method, Request};
use http_body_util::BodyExt;
use kelson_wire::kube::{Client, Https, Kubeconfig, Transport};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::cluster::{KELSON, START, address_of, free_port};
use crate::poll;
use crate::program::Program;

/// Longest time for a change of a cluster on a busy machine, in seconds.
pub const CHANGE: u64 = 240;

/// A running region with a folder of its own. Its clusters end with it.
struct Region {
    folder: TempDir,
    program: Program,
    url: String,
}

fn start(folder: &TempDir, listen: &str, flags: &[&str]) -> Program {
    let mut command = Command::new(KELSON);
    command.args(["cloud", "--listen", listen, "--data-dir"]).arg(folder.path().join("cloud")).args(flags);
    let mut program = Program::start("kelson cloud", &mut command);
    program.wait_until_ready(START);
    program
}

impl Region {
    fn start(flags: &[&str]) -> Region {
        let folder = tempfile::tempdir().expect("a temporary folder");
        // The system could give an ephemeral port to another test while the region is down after a crash.
        let program = start(&folder, &format!("127.0.0.1:{}", free_port()), flags);
        let url = address_of(&program.output(), "https://");
        Region { folder, program, url }
    }

    /// Kills the region as a power cut would, and starts it again in the same place.
    fn crash(self) -> Region {
        let Region { folder, program, url } = self;
        program.kill();
        let listen = url.trim_start_matches("https://");
        let program = start(&folder, listen, &[]);
        Region { folder, program, url }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join("cloud").join(name)
    }

    /// `kelson cluster` on this region.
    fn cluster(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(KELSON);
        command.args(["cluster", "--data-dir"]).arg(self.path("")).args(arguments);
        command.env("KUBECONFIG", self.folder.path().join("contexts"));
        command.output().expect("kelson starts")
    }

    /// The same, for commands that must succeed. Returns what was printed.
    #[track_caller]
    fn run(&self, arguments: &[&str]) -> String {
        let output = self.cluster(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }

    /// A client of the API, logged in with the service principal.
    fn api(&self) -> Api {
        let connection = std::fs::read(self.path("connection.json")).expect("the region wrote it");
        let connection: Value = serde_json::from_slice(&connection).expect("JSON");
        let text = |name: &str| connection[name].as_str().expect("a text").to_owned();
        let mut config = Kubeconfig {
            server: self.url.clone(),
            certificate_authority: std::fs::read(self.path("pki/ca.crt")).expect("a CA"),
            ..Kubeconfig::default()
        };
        let runtime = Runtime::new().expect("a runtime");
        let id = text("client_id");
        let secret = text("secret");
        let form = format!("grant_type=client_credentials&client_id={id}&client_secret={secret}");
        let login = Request::post("/adfs/oauth2/token").body(form.into()).expect("a request");
        let https = |config: &Kubeconfig| Https::new(config).expect("a transport");
        let (status, answer) = runtime.block_on(send(&https(&config), login));
        assert_eq!(status, 200, "{answer}");
        config.token = answer["access_token"].as_str().expect("a token").into();
        let transport = runtime.block_on(async { https(&config) });
        Api { runtime, transport, subscription: format!("/subscriptions/{}", text("subscription")) }
    }

    /// Writes a cluster's kubeconfig and returns where.
    fn credentials(&self, cluster: &str) -> PathBuf {
        let file = self.folder.path().join(format!("{cluster}.kubeconfig"));
        self.run(&["credentials", cluster, "--kubeconfig", &file.display().to_string()]);
        file
    }

    /// Processes that the region has started with this command.
    fn children(&self, command: &str) -> Vec<i32> {
        let is_child = |pid: &i32| {
            let read = |name: &str| std::fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap_or_default();
            // The name in parentheses may hold spaces; the parent is the second field after it.
            let parent = read("stat").rsplit_once(')').and_then(|(_, rest)| rest.split(' ').nth(2)?.parse().ok());
            parent == Some(self.program.id()) && read("cmdline").split('\0').any(|word| word == command)
        };
        let processes = std::fs::read_dir("/proc").expect("/proc").flatten();
        processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(is_child).collect()
    }

    /// Kills the only process of this command.
    #[track_caller]
    fn kill_child(&self, command: &str) {
        let found = self.children(command);
        let [pid] = found[..] else { panic!("{command}: {found:?}") };
        // SAFETY: kill(2) does not access memory. The process is a child of the region that this test has started.
        assert_eq!(unsafe { libc::kill(pid, libc::SIGKILL) }, 0);
    }

    /// Number of a cluster's API servers that are ready.
    fn ready_members(&self, cluster: &str) -> usize {
        let uid = self.api().get(&path_of(cluster))["properties"]["resourceUID"].as_str().expect("a uid").to_owned();
        let list = std::fs::read(self.path("clusters").join(uid).join("members.json")).expect("the list of members");
        let list: Value = serde_json::from_slice(&list).expect("JSON");
        let config = Kubeconfig::load(&self.credentials(cluster)).expect("a kubeconfig");
        let runtime = Runtime::new().expect("a runtime");
        let is_ready = |member: &&Value| {
            let config = Kubeconfig { server: format!("https://127.0.0.1:{}", member["api"]), ..config.clone() };
            let https = runtime.block_on(async { Https::new(&config).expect("a transport") });
            let request = Request::get("/readyz").body(bytes::Bytes::new()).expect("a request");
            runtime.block_on(https.call(request)).is_ok_and(|response| response.status().is_success())
        };
        list["members"].as_array().into_iter().flatten().filter(is_ready).count()
    }

    /// A client of a cluster.
    fn client(&self, cluster: &str) -> Client {
        crate::scheduler::world::client(&self.credentials(cluster))
    }
}

async fn send(transport: &Https, request: Request<bytes::Bytes>) -> (u16, Value) {
    let response = transport.call(request).await.expect("a response");
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.expect("a body").to_bytes();
    (status, serde_json::from_slice(&body).unwrap_or_default())
}

/// The Resource Manager API.
struct Api {
    runtime: Runtime,
    transport: Https,
    subscription: String,
}

impl Api {
    /// Sends a request for a path below the subscription. Returns status and document.
    fn call(&self, method: Method, path: &str, body: Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = Request::builder().method(method).uri(format!("{}{path}", self.subscription));
        self.runtime.block_on(send(&self.transport, request.body(body.into()).expect("a request")))
    }

    fn get(&self, path: &str) -> Value {
        self.call(Method::GET, path, Value::Null).1
    }

    /// Waits until the resource is in its final state.
    #[track_caller]
    fn settled(&self, path: &str) -> Value {
        poll::until(&format!("{path} settles"), CHANGE, || {
            let resource = self.get(path);
            match resource["properties"]["provisioningState"].as_str() {
                Some("Succeeded" | "Failed" | "Canceled") => Ok(resource),
                _ => Err(resource["properties"]["provisioningState"].clone()),
            }
        })
    }
}

/// Path of a cluster in the group that `kelson cluster` uses.
fn path_of(cluster: &str) -> String {
    format!("/resourceGroups/default/providers/Microsoft.ContainerService/managedClusters/{cluster}")
}

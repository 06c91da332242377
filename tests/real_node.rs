//! A node with real containers: unmodified kubelet, containerd and kube-proxy in a namespace of their own.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::cluster::{KELSON, START, peer};
use crate::poll;
use crate::program::Program;

/// Longest wait for containers in seconds.
const SETTLE: u64 = 120;
/// Address of the machine in its namespace. It is reserved for documentation, and no packet leaves the namespace.
const ADDRESS: &str = "192.0.2.1";

/// A web server that answers with the name of its pod, a client, and a pod on a simulated node.
const MANIFEST: &str = r#"---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {kelson.dev/containers: real}
      containers:
      - name: server
        image: kelson.test/busybox:1
        imagePullPolicy: Never
        command: [sh, -c, "hostname > /tmp/index.html; echo serving; exec httpd -f -p 8080 -h /tmp"]
        ports: [{containerPort: 8080}]
        readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  nodeSelector: {kelson.dev/containers: real}
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: "kelson.test/busybox:1", imagePullPolicy: Never, command: [sleep, infinity]}]
---
apiVersion: v1
kind: Pod
metadata: {name: simulated}
spec:
  nodeSelector: {kubernetes.io/hostname: node-00000}
  containers: [{name: main, image: nginx}]
"#;

/// Image of the pods.
const IMAGE: &str = "kelson.test/busybox:1";

/// Folder with the real programs; `None`, with a message, where the machine cannot run the test.
fn programs() -> Option<PathBuf> {
    let folder = peer("KELSON_TEST_PEERS", "a node with real containers")?;
    let is_there = |name: &str| folder.join(name).exists();
    let missing = ["kubelet", "kube-proxy", "containerd", "containerd-shim-runc-v2", "ctr", "coredns"]
        .map(|name| (name, is_there(name)));
    let missing: Vec<&str> = missing.iter().filter(|(_, found)| !found).map(|(name, _)| *name).collect();
    let can = |program: &str, arguments: &[&str]| {
        let status = Command::new(program).args(arguments).stdout(Stdio::null()).stderr(Stdio::null()).status();
        status.is_ok_and(|status| status.success())
    };
    let reason = if !missing.is_empty() {
        format!("{} not built: .ci/kubernetes builds them", missing.join(", "))
    } else if !can(
        "unshare",
        &["--net", "--mount", "--pid", "--fork", "--mount-proc", "iptables", "-t", "nat", "-L", "-n"],
    ) {
        "no namespaces or no iptables".into()
    } else if !can("runc", &["--version"]) || !Path::new("/bin/busybox").exists() || !Path::new("/usr/lib/cni").exists()
    {
        "the packages runc, containernetworking-plugins and busybox-static are needed".into()
    } else {
        return Some(folder);
    };
    kelson_skip::skip(&format!("a node ({reason})"), "real containers");
    None
}

/// Kubelets share the control groups of the system, and would end each other's pods.
static ONE_NODE: Mutex<()> = Mutex::new(());

/// A machine in namespaces of its own, with a cluster and the images of pods.
struct Machine {
    program: Program,
    folder: tempfile::TempDir,
    kubectl: String,
    /// Released when everything else has ended.
    _alone: MutexGuard<'static, ()>,
}

impl Machine {
    /// Starts `kelson dev`. `None`, with a message, where the machine cannot run the test.
    fn start(arguments: impl FnOnce(&Path, &[String]) -> Vec<String>) -> Option<Machine> {
        let programs = programs()?;
        let kubectl = peer("KELSON_TEST_KUBECTL", "a node with real containers")?.display().to_string();
        let alone = ONE_NODE.lock().unwrap_or_else(PoisonError::into_inner);
        let folder = tempfile::tempdir().expect("a temporary folder");
        let images = images(&programs, folder.path());
        let data = folder.path().join("data").display().to_string();
        // The machine reaches Services only if it has a route for their addresses, as machines with a network have.
        let setup = format!(
            "ip link set lo up && ip address add {ADDRESS}/32 dev lo && ip route add default dev lo && \
             for folder in /run /var/lib /var/log; do mount -t tmpfs tmpfs $folder || exit; done && exec \"$@\""
        );
        let mut command = Command::new("unshare");
        command.args(["--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-c", &setup, "sh"]);
        command.args([KELSON, "dev", "--data-dir", &data]).args(arguments(&programs, &images));
        let mut program = Program::start("kelson dev", &mut command);
        program.wait_until_ready(START);
        Some(Machine { program, folder, kubectl, _alone: alone })
    }

    /// Process ID of `kelson dev`, the first process in the namespaces.
    fn first_process(&self) -> String {
        child(&self.program).expect("kelson dev runs")
    }

    /// Ends the cluster cleanly.
    fn stop(&mut self) {
        end(&mut self.program);
    }

    /// A command that runs on the machine.
    fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--mount", "--pid", "--target", &self.first_process(), program]);
        command.env("KUBECONFIG", self.path("data/kubeconfig")).env("HOME", self.folder.path());
        command
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<String, String> {
        let output = self.command(program).args(arguments).stdin(Stdio::null()).output().expect("nsenter starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    #[track_caller]
    fn kubectl(&self, arguments: &[&str]) -> String {
        self.run(&self.kubectl, arguments).unwrap_or_else(|text| panic!("kubectl {}: {text}", arguments.join(" ")))
    }

    #[track_caller]
    fn until(&self, program: &str, arguments: &[&str], expected: &str) -> String {
        poll::until(&format!("{program} {} shows {expected:?}", arguments.join(" ")), SETTLE, || {
            let text = self.run(program, arguments)?;
            if text.contains(expected) { Ok(text) } else { Err(text) }
        })
    }

    /// Applies a manifest, and returns its file.
    fn apply(&self, name: &str, manifest: &str) -> String {
        let file = self.path(name);
        std::fs::write(&file, manifest).expect("a manifest");
        self.kubectl(&["apply", "-f", &file]);
        file
    }
}

/// Archives with busybox and CoreDNS.
fn images(programs: &Path, folder: &Path) -> Vec<String> {
    let manifests = Command::new(KELSON).args(["node", "dns"]).output().expect("kelson starts").stdout;
    let manifests = String::from_utf8_lossy(&manifests).into_owned();
    let dns = manifests.lines().find_map(|line| line.trim().strip_prefix("image: ")).expect("an image");
    let server = format!("{}=/coredns", programs.join("coredns").display());
    let contents: [(&str, &[&str]); 2] = [(IMAGE, &["--busybox", "/bin/busybox"]), (dns, &[&server])];
    let archives = contents.iter().enumerate().map(|(at, (name, files))| {
        let archive = folder.join(format!("{at}.tar")).display().to_string();
        let status = Command::new(KELSON).args(["node", "image", name, "--output", &archive]).args(*files).status();
        assert!(status.expect("kelson starts").success());
        archive
    });
    archives.collect()
}

/// Process ID of the program that `unshare` or `nsenter` runs.
fn child(program: &Program) -> Option<String> {
    let own = program.id();
    let children = std::fs::read_to_string(format!("/proc/{own}/task/{own}/children")).ok()?;
    children.split_whitespace().next().map(str::to_string)
}

/// Ends such a program cleanly. `unshare` and `nsenter` pass no signals on.
fn end(program: &mut Program) {
    let child = child(program).expect("a running program");
    assert!(Command::new("kill").arg(child).status().expect("kill starts").success());
    let ended = program.ended(60);
    assert!(ended.success(), "{ended}: {}", program.output());
}

/// Each value after its flag.
fn each(flag: &str, values: &[String]) -> impl Iterator<Item = String> {
    values.iter().flat_map(move |value| [flag.to_string(), value.clone()])
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn a_deployment_runs_real_containers() {
    let machine = Machine::start(|programs, images| {
        let flags = ["--nodes", "2", "--real-node", "--program-dir"].map(String::from);
        let programs = programs.display().to_string();
        flags.into_iter().chain([programs]).chain(each("--image", images)).collect()
    });
    let Some(mut machine) = machine else { return };
    let kubectl = machine.kubectl.clone();
    let manifest = machine.apply("manifest.yaml", MANIFEST);
    machine.until(&kubectl, &["get", "deployment", "web"], "2/2");
    let ready = "jsonpath={.items[*].status.conditions[?(@.type==\"Ready\")].status}";
    machine.until(&kubectl, &["get", "pods", "-o", ready], "True True True True");
    // The Service is reached from a pod by its name, and from the machine by its address. Both pods answer.
    let address = machine.kubectl(&["get", "service", "web", "-o", "jsonpath={.spec.clusterIP}"]);
    let url = format!("http://{address}/");
    let names = machine.kubectl(&["get", "pods", "-l", "app=web", "-o", "name"]);
    for name in names.lines().filter_map(|name| name.strip_prefix("pod/")) {
        machine.until(&kubectl, &["exec", "client", "--", "wget", "-q", "-O", "-", "http://web.default/"], name);
        machine.until("/bin/busybox", &["wget", "-q", "-O", "-", &url], name);
        machine.until(&kubectl, &["logs", name], "serving");
    }
    machine.kubectl(&["delete", "--timeout=60s", "-f", &manifest]);
    machine.stop();
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn a_machine_joins_and_leaves() {
    let machine = Machine::start(|_, _| vec!["--nodes=1".into(), format!("--api-listen={ADDRESS}:0")]);
    let Some(mut machine) = machine else { return };
    let kubectl = machine.kubectl.clone();
    machine.apply("dns.yaml", &machine.run(KELSON, &["node", "dns"]).expect("manifests"));
    let token = machine.run(KELSON, &["node", "token", "--kubeconfig", &machine.path("data/kubeconfig")]);
    let credentials = machine.path("join.kubeconfig");
    let folder = machine.path("node");
    std::fs::write(&credentials, token.expect("a token")).expect("a file");
    let programs = programs().expect("programs").display().to_string();
    let folders = ["--data-dir", &folder, "--program-dir", &programs];
    let images = [machine.path("0.tar"), machine.path("1.tar")];
    let join = || {
        let mut command = machine.command(KELSON);
        command.args(["node", "join", &credentials, "--name", "worker", "--label", "disk=fast"]).args(folders);
        let mut node = Program::start("kelson node join", command.args(each("--image", &images)));
        node.wait_until_ready(START);
        node
    };
    let mut node = join();
    machine.until(&kubectl, &["get", "nodes", "-l", "disk=fast,kelson.dev/containers=real"], "worker");
    machine.until(&kubectl, &["-n", "kube-system", "get", "deployment", "coredns"], "1/1");
    // The node starts again without its archives, and still has their images.
    end(&mut node);
    images.iter().for_each(|archive| std::fs::remove_file(archive).expect("an archive"));
    let mut node = join();
    assert!(node.output().contains("0.tar: no such file"), "{}", node.output());
    // The kubelet admits only critical pods if the machine's disk is nearly full.
    let overrides = r#"--overrides={"spec": {"nodeName": "worker", "priorityClassName": "system-node-critical"}}"#;
    machine.kubectl(&["run", "later", "--restart=Never", "--image", IMAGE, overrides, "--", "true"]);
    machine.until(&kubectl, &["get", "pod", "later"], "Completed");
    // Containers run on without the node's programs, and end when the machine leaves.
    end(&mut node);
    let server = ["pidof", "coredns"];
    machine.run("/bin/busybox", &server).expect("CoreDNS runs");
    let leave: Vec<&str> = ["node", "leave"].into_iter().chain(folders).collect();
    assert!(machine.run("iptables-save", &[]).expect("rules").contains(":CNI-"), "CoreDNS has a chain");
    machine.run(KELSON, &leave).expect("the machine leaves");
    assert!(machine.run("/bin/busybox", &server).is_err(), "CoreDNS has ended");
    assert!(!Path::new(&folder).exists());
    let rules = machine.run("iptables-save", &[]).expect("rules");
    assert!(!rules.contains("KUBE-SERVICES") && machine.run("ip", &["link", "show", "kelson0"]).is_err(), "{rules}");
    assert!(!rules.contains(":CNI-"), "{rules}");
    machine.stop();
}

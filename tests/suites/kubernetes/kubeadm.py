"""`kubeadm init` with Kelson as etcd, kube-apiserver, kube-controller-manager and kube-scheduler. Needs root.

kubeadm, kubelet, containerd, kube-proxy and CoreDNS are unmodified. The machine is a set of namespaces.
"""

import argparse
import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from kubernetes.conformance_clusters import BRIDGE, GATEWAY
from lib.arguments import path_parser, require_root
from lib.control_plane import is_isolated, own_command, poll, restart_isolated, running
from lib.go_modules import Workspace
from lib.images import BUSYBOX, libraries
from lib.machines import MACHINE_SCRIPT, control_groups, ip
from lib.outcomes import REPORT_VARIABLE, passed
from lib.releases import UPSTREAM

NODE, ADDRESS = "control", "198.51.100.11"
POD_RANGE = "10.244.0.0/16"
CONTROL_PLANE = ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"]
PLUGIN_FOLDERS = ["/usr/lib/cni", "/opt/cni/bin"]
SOCKET = "/run/containerd/containerd.sock"
CONFIG = "/etc/kubernetes"
WAIT_SECONDS = 240


def build_kubeadm(folder: Path) -> Path:
    """Builds the kubeadm of the Kubernetes version that tests/upstream has."""
    workspace = Workspace(folder, UPSTREAM)
    if not workspace.is_current(""):
        workspace.begin()
        workspace.finish("")
    version = workspace.go("list", "-m", "-f", "{{.Version}}", "k8s.io/kubernetes").strip()
    major, minor = version[1:].split(".")[:2]
    values = {"gitVersion": version, "gitMajor": major, "gitMinor": minor}
    flags = " ".join(f"-X k8s.io/component-base/version.{name}={value}" for name, value in values.items())
    workspace.build(["build"], "k8s.io/kubernetes/cmd/kubeadm", folder / "kubeadm", flags)
    return folder / "kubeadm"


def output(*command: str | Path, text: str = "") -> str:
    return subprocess.check_output(command, input=text, text=True, timeout=2 * WAIT_SECONDS)


def kubeadm_config(version: str, **settings: Any) -> str:
    """kubeadm's defaults, apart from what a machine without systemd and without a registry needs."""
    group = "kubeadm.k8s.io/v1beta4"
    registration = {"criSocket": f"unix://{SOCKET}", "imagePullPolicy": "Never", "taints": []}
    kubelet = {"cgroupDriver": "cgroupfs", "failCgroupV1": False, "failSwapOn": False, "enforceNodeAllocatable": []}
    conntrack = {"maxPerCore": 0, "min": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"}
    cluster = {"kubernetesVersion": version, "networking": {"podSubnet": POD_RANGE}, **settings}
    documents = [
        {"apiVersion": group, "kind": "InitConfiguration", "nodeRegistration": registration},
        {"apiVersion": group, "kind": "ClusterConfiguration", **cluster},
        {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", **kubelet},
        {"apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration", "conntrack": conntrack},
    ]
    return "\n---\n".join(map(json.dumps, documents))


def containerd_config(pause: str, scratch: Path) -> str:
    plugins = next(folder for folder in PLUGIN_FOLDERS if Path(folder, "bridge").exists())
    addresses = {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}
    bridge = {"type": "bridge", "isGateway": True, "hairpinMode": True, "ipam": addresses}
    (scratch / "network").mkdir()
    network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]}
    (scratch / "network/pods.conflist").write_text(json.dumps(network))
    return f"""version = 3
[plugins.'io.containerd.cri.v1.images'.pinned_images]
sandbox = '{pause}'
[plugins.'io.containerd.cri.v1.runtime']
restrict_oom_score_adj = true
[plugins.'io.containerd.cri.v1.runtime'.cni]
bin_dirs = ['{plugins}']
conf_dir = '{scratch}/network'
use_internal_loopback = true
"""


def kube_proxy_files(programs: Path) -> list[str]:
    iptables = os.path.realpath(shutil.which("iptables") or "iptables")
    files = [f"{programs}/kube-proxy=/usr/local/bin/kube-proxy"]
    files += [f"{iptables}=/usr/local/bin/iptables{tool}" for tool in ("", "-save", "-restore")]
    return files + [f"{file}={file}" for file in Path("/usr/lib").glob("*/xtables/lib[ix][pt][t_]*.so")]


def pack_image(kelson: Path, name: str, files: list[str], archive: Path) -> None:
    """Each of `files` is SOURCE=TARGET. The image also gets their libraries, and busybox."""
    needed = {library for file in files for library in libraries(file.partition("=")[0])}
    contents = dict.fromkeys(files + [f"{library}={library}" for library in sorted(needed)])
    output(kelson, "node", "image", name, *contents, f"--busybox={BUSYBOX}", f"--output={archive}")


def import_images(options: argparse.Namespace, names: list[str], scratch: Path) -> None:
    """Packs an image for each name that kubeadm asks for. Those of the control plane hold Kelson."""
    (scratch / "pause").write_text("#!/bin/sh\nexec sleep infinity\n")
    (scratch / "pause").chmod(0o755)
    control_plane = scratch / "kelson"
    output("strip", "-o", control_plane, options.kelson)
    for name in names:
        program = Path(name).name.partition(":")[0]
        if program in CONTROL_PLANE:
            files = [f"{control_plane}=/usr/local/bin/{program}"]
        elif program == "kube-proxy":
            files = kube_proxy_files(options.peers)
        else:
            files = [f"{options.peers if program == 'coredns' else scratch}/{program}=/{program}"]
        archive = scratch / "image.tar"
        pack_image(options.kelson, name, files, archive)
        output("ctr", "--namespace=k8s.io", "images", "import", "--local", archive)


def check_cluster(options: argparse.Namespace, kubeadm: Path, image: str) -> None:
    def kubectl(*arguments: str) -> str:
        return output(options.kubectl, f"--kubeconfig={CONFIG}/admin.conf", *arguments)

    def items(*arguments: str) -> Any:
        return json.loads(kubectl("get", "--output=json", *arguments))["items"]

    timeout = f"--timeout={WAIT_SECONDS}s"
    kubectl("wait", f"node/{NODE}", "--for=condition=Ready", timeout)
    poll(lambda: len(items("pods", "--namespace=kube-system", "-l", "tier=control-plane")) == 4, "the mirror pods")
    kubectl("rollout", "status", "--namespace=kube-system", "daemonset/kube-proxy", timeout)
    kubectl("rollout", "status", "--namespace=kube-system", "deployment/coredns", timeout)
    kubectl("wait", "--namespace=kube-system", "pods", "--all", "--for=condition=Ready", timeout)
    passed("the node, the four static pods, kube-proxy and CoreDNS are ready")

    serve = r"printf 'GET / HTTP/1.0\r\n\r\n' >/request; echo served >/index.html; echo started; httpd -f -p 8080 -h /"
    kubectl("create", "deployment", "web", f"--image={image}", "--", "sh", "-c", serve)
    kubectl("expose", "deployment", "web", "--port=80", "--target-port=8080")
    kubectl("rollout", "status", "deployment/web", timeout)
    address = kubectl("get", "service/web", "--output=jsonpath={.spec.clusterIP}")

    def in_pod(command: str) -> str:
        return kubectl("exec", "deployment/web", "--", "sh", "-c", f"{command} 2>&1 || true")

    # The other commands of a static busybox cannot resolve names.
    poll(lambda: address in in_pod("nslookup -type=a web.default.svc.cluster.local").split(), "the Service's name")
    poll(lambda: "served" in in_pod(f"timeout 2 nc {address} 80 </request"), "the Service's address")
    if kubectl("logs", "deployment/web") != "started\n":
        sys.exit("the log of the pod is wrong")
    passed("a Deployment runs, and is reached by its Service's name; exec and logs work")

    token = output(kubeadm, "token", "create").partition(".")[0]
    signature = f"jws-kubeconfig-{token}"
    poll(lambda: signature in kubectl("get", "-n", "kube-public", "configmap/cluster-info", "-o", "json"), signature)
    output(kubeadm, "certs", "check-expiration")
    passed("cluster-info is signed for a new token")

    pods = items("pods", "--all-namespaces")
    restarts = {pod["metadata"]["name"]: pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods}
    if any(restarts.values()):
        sys.exit(f"containers were restarted: {restarts}")
    passed("no container was restarted")


def on_machine(options: argparse.Namespace, kubeadm: Path) -> None:
    """Does what the packages of a distribution and systemd do, and runs kubeadm."""
    logs = options.results / "logs"
    os.environ.update(PATH=f"{options.peers}:{os.environ['PATH']}", CONTAINERD_SUPPRESS_DEPRECATION_WARNINGS="1")
    with contextlib.ExitStack() as stack:
        scratch = Path(tempfile.mkdtemp(dir="/run"))
        os.environ["HOME"] = str(scratch)
        output("mount", "-t", "tmpfs", "tmpfs", CONFIG)
        # The kubelet and the manifests of kubeadm create folders here.
        for folder in ("/usr/libexec", "/opt"):
            upper, work = tempfile.mkdtemp(dir=scratch), tempfile.mkdtemp(dir=scratch)
            layers = f"lowerdir={folder},upperdir={upper},workdir={work}"
            output("mount", "-t", "overlay", "-o", layers, "overlay", folder)
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        config = scratch / "kubeadm.yaml"
        config.write_text(kubeadm_config(output(kubeadm, "version", "--output=short").strip()))
        images = output(kubeadm, "config", "images", "list", f"--config={config}").split()
        pause = next(name for name in images if "/pause:" in name)
        (scratch / "containerd.toml").write_text(containerd_config(pause, scratch))
        stack.enter_context(running(["containerd", f"--config={scratch}/containerd.toml"], logs / "containerd.log"))
        poll(Path(SOCKET).exists, "containerd")
        import_images(options, images, scratch)
        stack.callback(shutil.copytree, "/var/log/pods", logs / "pods", dirs_exist_ok=True)
        Path("/var/log/pods").mkdir(exist_ok=True)
        # The check of the system reads the kernel's configuration, and refuses cgroup v1.
        command = [str(kubeadm), "init", f"--config={config}", "--ignore-preflight-errors=SystemVerification,Swap"]
        initialisation = stack.enter_context(running(command, logs / "kubeadm.log"))
        written = Path("/var/lib/kubelet/config.yaml")
        poll(lambda: written.exists() or initialisation.poll() is not None, "the kubelet's configuration")
        # Like the kubelet's systemd unit, this loop starts it again when it ends.
        flags = f"--config={written} --kubeconfig={CONFIG}/kubelet.conf"
        stack.enter_context(running(["sh", "-c", f"while :; do kubelet {flags}; sleep 1; done"], logs / "kubelet.log"))
        if initialisation.wait(2 * WAIT_SECONDS):
            sys.exit(f"`kubeadm init` failed; see {logs}")
        passed("kubeadm init")
        check_cluster(options, kubeadm, pause)


def main() -> int:
    parser = path_parser(__doc__, "kelson", "kubectl", "peers", "results")
    parser.add_argument("--on-machine", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    folder, logs = options.results / "build", options.results / "logs"
    if options.on_machine:
        on_machine(options, folder / "kubeadm")
        return 0
    if not is_isolated():
        require_root()
        build_kubeadm(folder)
        restart_isolated()
    shutil.rmtree(logs, ignore_errors=True)
    # The machine's /etc is read-only, so the folders that kubeadm's pods mount must exist.
    for name in ("kubernetes", "ssl/certs", "ca-certificates"):
        (logs / "etc" / name).mkdir(parents=True)
    (logs / "etc/resolv.conf").write_text(f"nameserver {GATEWAY}\n")
    (logs / "etc/hosts").write_text(f"127.0.0.1 localhost\n{ADDRESS} {NODE}\n")
    ip(f"link add {BRIDGE} up type bridge")
    ip(f"address add {GATEWAY}/24 dev {BRIDGE}")
    with control_groups(NODE) as groups:
        command = [str(MACHINE_SCRIPT), NODE, ADDRESS, BRIDGE, GATEWAY, str(logs)]
        command += [*own_command(), "--on-machine"]
        environment = {"PATH": os.environ["PATH"], "GROUP_FOLDERS": "\n".join(map(str, groups))}
        environment[REPORT_VARIABLE] = os.environ.get(REPORT_VARIABLE, "")
        return subprocess.run(command, env=environment).returncode


if __name__ == "__main__":
    sys.exit(main())

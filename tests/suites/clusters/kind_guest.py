"""On Debian with cgroup v2 and only Kelson's package, a user creates a cluster of kind and pulls an image over HTTPS.

The node's programs come from a folder that stands in for their makers. Debian's registry runs in the guest.
"""

import argparse
import contextlib
import difflib
import json
import re
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path

from lib import registry
from lib.arguments import path_parser, require_root
from lib.control_plane import install_from_conda, is_isolated, restart_isolated
from lib.outcomes import run_steps
from lib.program_mirror import fill_mirror
from servers.guest import INVENTORY, blocks, section
from servers.guest_machine import API_PORTS, Guest, install_debian, write_file_system

# The newest release of conda-forge, whose optimised kubelet takes less time to emulate than one that the suites build.
KUBERNETES = "1.34.3"
# Two names of one registry. The machine has the registry's CA only for the first.
TRUSTED, UNTRUSTED = "registry.test:5000", "other.test:5000"
# A second registry with the same images. Its CA is one of the machine's own.
COMPANY = "registry.test:5001"
# The port of each registry, by the name of its CA.
PORTS = {"ca": 5000, "company": 5001}
WAIT = "kubectl wait --timeout=300s"
START_REGISTRY = f"""echo {next(iter(API_PORTS))} registry.test other.test >>/etc/hosts
cp -r /media/registry /srv; cd /srv/registry
for name in {" ".join(PORTS)}; do systemd-run --unit=registry-$name --same-dir ./docker-registry serve $name.yml; done
send() {{ curl --fail --silent --show-error --cacert ca.crt "$@"; }}
send --retry 30 --retry-delay 1 --retry-all-errors https://{TRUSTED}/v2/
for blob in hello/blobs/*; do
  upload=$(send -X POST --write-out '%header{{location}}' https://{TRUSTED}/v2/hello/blobs/uploads/)
  send -T "$blob" "$upload&digest=${{blob##*/}}"
done
send -T hello/manifests/1 -H 'Content-Type: {registry.MANIFEST}' https://{TRUSTED}/v2/hello/manifests/1
install --owner=admin ca.crt company.crt ~admin
"""
JOURNAL = """journalctl --no-pager --lines=500; ps -ef
find /root/.local/share/kelson -name '*.log' -size +0 -not -path '*/store/*' -exec tail -v -n 200 {} +"""


class Workstation(Guest):
    """The guest as its user sees it."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.inventory_before: list[str] = []

    def shell(self, script: str) -> str:
        """Runs commands after a login in a terminal, which is closed afterwards. The user's PATH has no sbin."""
        script = f"set -euo pipefail; export KELSON_PROGRAM_MIRROR=/media/mirror\n{script}"
        # In a unit of their own, the user's processes are part of the inventory.
        login = f"systemd-run --quiet --scope runuser --pty --login admin --command {shlex.quote(script)}"
        # The end of an input would be typed into the terminal, and this one has no end.
        return self.run(f"{login} <>/run/keyboard").replace("\r", "")

    def pull_and_run(self, pod: str, image: str) -> None:
        self.shell(f"""kubectl run {pod} --image {image} --image-pull-policy Always --command -- sleep 100000
            {WAIT} --for=condition=Ready pod/{pod}""")

    def inventory(self) -> list[str]:
        return sorted(self.run(INVENTORY).splitlines())


def a_user_with_sudo_has_cgroup_v2_and_no_program_of_a_node(machine: Workstation) -> None:
    machine.erase()
    machine.power_on()
    # Debian's sudo runs each command in a terminal of its own.
    machine.run("""systemctl is-system-running --wait; sed -i /use_pty/d /etc/sudoers.d/admin; mkfifo /run/keyboard
        mount -r /dev/vdb /media; cp /media/kubectl /usr/local/bin""")
    assert machine.shell("id -u; sudo id -u; stat -fc %T /sys/fs/cgroup").split() == ["1000", "0", "cgroup2fs"]
    assert not machine.run(r"find /usr /opt -regextype egrep -regex '.*/(kubelet|containerd|runc|cni|docker)'")


def the_package_is_installed(machine: Workstation) -> None:
    machine.shell("sudo apt install -y /media/kelson.deb")


def a_registry_serves_an_image_over_https(machine: Workstation) -> None:
    machine.run(START_REGISTRY)
    machine.shell(blocks(section("Use a registry with its own CA", "tasks/kind.md"), "sh"))
    machine.inventory_before = machine.inventory()


def one_command_creates_a_cluster(machine: Workstation) -> None:
    machine.shell(f"kelson kind create cluster --image kindest/node:v{KUBERNETES}")
    node = json.loads(machine.shell("kubectl get node kind-control-plane -o json"))
    assert node["status"]["nodeInfo"]["kubeletVersion"] == f"v{KUBERNETES}"


def a_pod_runs_an_image_of_the_registry(machine: Workstation) -> None:
    container = {
        "name": "hello",
        "image": f"{TRUSTED}/hello:1",
        "command": ["sh", "-c", "echo hello; sleep 100000"],
        "resources": {"limits": {"memory": "64Mi", "cpu": "500m"}},
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "hello"}, "spec": {"containers": [container]}}
    machine.shell(f"kubectl create -f - <<<{shlex.quote(json.dumps(pod))}; {WAIT} --for=condition=Ready pods --all -A")
    assert machine.shell("kubectl logs hello") == "hello\n"
    machine.run("journalctl --unit=registry-ca | grep 'GET /v2/hello/blobs/.* 200 .*containerd/'")


def the_pod_has_its_limits_and_resolves_names(machine: Workstation) -> None:
    script = "cd /sys/fs/cgroup; cat memory.max cpu.max; nslookup -type=a kubernetes.default.svc.cluster.local"
    printed = machine.shell(f"kubectl exec hello -- sh -ec {shlex.quote(script)}")
    assert printed.startswith(f"{64 << 20}\n50000 100000\n") and "Address: 10.96.0.1\n" in printed, printed


def a_registry_with_an_unknown_ca_is_refused(machine: Workstation) -> None:
    field = shlex.quote("jsonpath={.status.containerStatuses[0].state.waiting.message}")
    machine.shell(f"kubectl run other --image {UNTRUSTED}/hello:1; {WAIT} --for={field} pod/other")
    message = machine.shell(f"kubectl get pod other -o {field}")
    assert "certificate signed by unknown authority" in message, message


def a_running_node_takes_a_ca(machine: Workstation) -> None:
    folder = f"/etc/containerd/certs.d/{UNTRUSTED}"
    machine.shell(f"""kelson docker exec kind-control-plane mkdir -p {folder}
        kelson docker cp ca.crt kind-control-plane:{folder}; test ! -e {folder}""")
    machine.pull_and_run("copied", f"{UNTRUSTED}/hello:1")


def the_node_trusts_the_cas_of_the_machine(machine: Workstation) -> None:
    machine.pull_and_run("company", f"{COMPANY}/hello:1")


def the_deletion_leaves_nothing(machine: Workstation) -> None:
    running = "\n".join(machine.inventory())
    for sign in ("process kubelet", "link kelson-kind", "--comment kelson-kind", "/sys/fs/cgroup/kelson-"):
        assert sign in running, f"the inventory lacks {sign}:\n{running}"

    machine.shell("kelson kind delete cluster")
    changes = difflib.unified_diff(machine.inventory_before, machine.inventory(), "before", "now", lineterm="", n=0)
    differences = "\n".join(changes)
    assert not differences, differences
    files = machine.run("find /root -path '*kelson*'; find ~admin ! -user admin -o -path '*/share/kelson*'")
    assert not files, files
    assert "kind-kind" not in machine.shell("cat ~/.kube/config")


STEPS = [
    a_user_with_sudo_has_cgroup_v2_and_no_program_of_a_node,
    the_package_is_installed,
    a_registry_serves_an_image_over_https,
    one_command_creates_a_cluster,
    a_pod_runs_an_image_of_the_registry,
    the_pod_has_its_limits_and_resolves_names,
    a_registry_with_an_unknown_ca_is_refused,
    a_running_node_takes_a_ca,
    the_node_trusts_the_cas_of_the_machine,
    the_deletion_leaves_nothing,
]


def find_package(folder: Path) -> Path:
    found = list(folder.glob("kelson_*_amd64.deb"))
    assert len(found) == 1, f"{folder} must have one kelson_*_amd64.deb, and has {len(found)}"
    return found[0]


def download(options: argparse.Namespace) -> None:
    """Gets what the folder of results lacks. The guest has the packages that apt would install with Kelson's."""
    results = options.results
    results.mkdir(parents=True, exist_ok=True)
    query = ["dpkg-deb", "--show", "--showformat=${Depends}, ${Recommends}", str(find_package(options.packages))]
    dependencies = re.sub(r" \(.*?\)", "", subprocess.check_output(query, text=True))
    stamp = results / "dependencies.txt"
    if not stamp.exists() or stamp.read_text() != dependencies:
        print("installing Debian (about a minute, once)", flush=True)
        install_debian(results, dependencies.split(", "))
        stamp.write_text(dependencies)

    install_from_conda(results / "conda", f"kubernetes-node={KUBERNETES}", "kubelet")
    if not list(results.glob("docker-registry_*.deb")):
        subprocess.run(["apt-get", "download", "-qq", "docker-registry"], cwd=results, check=True)


def write_certificates(folder: Path, authority: str) -> None:
    """Writes a CA, and a server's certificate from it."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    signed = f" -CA {authority}.crt -CAkey {authority}.key -addext basicConstraints=CA:FALSE"
    signed += " -addext subjectAltName=DNS:registry.test,DNS:other.test"
    for name, flags in ((authority, ""), (f"{authority}-server", signed)):
        command = f"{request} -subj /CN={name} -keyout {name}.key -out {name}.crt{flags}"
        subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)


def write_registry(folder: Path, kelson: Path, program: Path) -> None:
    """Writes the registry's program, its settings and keys, and the parts of the image `hello:1`."""
    folder.mkdir()
    shutil.copy(program, folder)
    for authority, port in PORTS.items():
        write_certificates(folder, authority)
        http = {"addr": f":{port}", "tls": {"certificate": f"{authority}-server.crt", "key": f"{authority}-server.key"}}
        config = {"version": "0.1", "storage": {"filesystem": {"rootdirectory": "data"}}, "http": http}
        (folder / f"{authority}.yml").write_text(json.dumps(config))

    archive = folder / "hello.tar"
    subprocess.run(
        [kelson, "node", "image", f"{TRUSTED}/hello:1", "--busybox=/bin/busybox", f"-o{archive}"], check=True
    )
    registry.add(str(archive))
    for path, (_, data) in registry.contents.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(data)


def write_media(options: argparse.Namespace) -> None:
    """Writes the disk with the package, kubectl, the mirror and the registry."""
    with tempfile.TemporaryDirectory(dir=options.results) as scratch:
        media = Path(scratch, "media")
        media.mkdir()
        shutil.copy(find_package(options.packages), media / "kelson.deb")
        shutil.copy(options.kubectl, media / "kubectl")
        for package in (media / "kelson.deb", *options.results.glob("docker-registry_*.deb")):
            subprocess.run(["dpkg-deb", "--extract", package, scratch], check=True)

        kelson = Path(scratch, "usr/bin/kelson")
        fill_mirror(media / "mirror", kelson, KUBERNETES, [options.results / "conda/bin", options.programs])
        write_registry(media / "registry", kelson, Path(scratch, "usr/bin/docker-registry"))
        write_file_system(media, options.results / "media.raw", "2G")


def main() -> None:
    options = path_parser(__doc__, "packages", "programs", "kubectl", "results").parse_args()
    require_root()
    if not is_isolated():
        download(options)
        restart_isolated()

    for log in options.results.glob("*.log"):
        log.unlink()
    write_media(options)
    machine = Workstation(options.results)
    try:
        run_steps(STEPS, machine)
    except Exception:
        print(f"FAILED; the logs are in {options.results}", flush=True)
        with contextlib.suppress(Exception):
            (options.results / "journal.log").write_text(machine.attempt(JOURNAL)[1])
        raise
    finally:
        machine.cut_power()


if __name__ == "__main__":
    main()

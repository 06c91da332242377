"""`kelson adopt` moves a kubeadm cluster of five machines to Kelson and back, under writes and kills. Needs root.

Each scenario begins and ends with kubeadm's control plane. All files of the machines are in memory.
"""

import contextlib
import itertools
import os
import sys
import tempfile
from pathlib import Path

from kubernetes.adoption_cluster import MANIFESTS, WAIT_SECONDS, Cluster, Programs
from kubernetes.adoption_command import Command, Moment, has_agent, has_pod, lacks_pod, store_logs
from kubernetes.adoption_workload import TIMEOUT, Workload, Writer, deploy, require
from kubernetes.kubeadm import CONFIG, CONTROL_PLANE, output
from lib import etcd_releases
from lib.arguments import absolute, enter_lab, path_parser
from lib.control_plane import install_from_conda, poll
from lib.outcomes import checked, passed
from servers.ssh_machines import DEBIAN

KUBERNETES = "1.34.3"
# The release in that kubeadm's image.
ETCD = "3.6"
MAX_PAUSE_SECONDS = 5

REPLACING = "replacing the API server, the controller manager and the scheduler"
MOVING = "moving the store to the pod and the ports of etcd"
# Where and when a step is killed. Any other step is killed on its first machine, as soon as its agent runs.
KILLS: dict[str, tuple[str, Moment]] = {
    "copying Kelson to": ("control-a", lambda machine: any(machine.path("/opt/kelson").glob("*.partial/kelson"))),
    "checking that the image of etcd has a tool for the way back": ("control-a", has_pod("kelson-restore")),
    "starting a member that copies etcd": ("control-b", has_agent),
    REPLACING: ("control-b", lacks_pod("kube-apiserver")),
    "comparing all keys, and cutting over to Kelson": ("control-a", store_logs("stopping etcd's writes")),
    "stopping etcd": ("control-b", has_agent),
    MOVING: ("control-a", lacks_pod("kelson-store")),
    "starting Kubernetes' programs, and freeing the ports of etcd": ("control-b", lacks_pod("etcd")),
    "receiving the snapshot": ("control-c", lambda machine: machine.path("/var/lib/etcd/kelson-back").exists()),
    "restoring the snapshot, and starting etcd": ("control-c", has_pod("kelson-restore")),
    "comparing all keys, and cutting over to etcd": ("control-a", store_logs("stopping the store's writes")),
    "restoring the original manifests": ("control-c", lacks_pod("kube-apiserver")),
    "stopping Kelson's member": ("control-b", lacks_pod("kelson-store")),
    "deleting Kelson's data": ("control-c", has_agent),
}


class Scenarios:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.workload = Workload(cluster)
        self.originals = cluster.manifests()
        # Checks after whose failure the cluster is still of use.
        self.results: list[bool] = []

    def report(self) -> None:
        machine = self.cluster.controls[2]
        printed = Command(self.cluster, "--dry-run").finish()
        require("Nothing blocks the adoption." in printed, printed)
        self.check_no_traces()
        passed("a dry run finds no blocker, and leaves nothing behind")

        leftover = machine.path("/var/lib/etcd/kelson")
        leftover.mkdir()
        printed = Command(self.cluster).finish(status=1)
        leftover.rmdir()
        require(f"blocker: {machine.name}: /var/lib/etcd/kelson" in printed, printed)
        self.check_no_traces()
        passed("a blocker on one machine ends the command before any change")

    def move(self) -> None:
        for flags in ([], ["--revert"]):
            transitions = self.node_transitions()
            with self.workload.writing() as writers:
                Command(self.cluster, *flags).finish()
            self.check_pauses(writers)
            self.results.append(checked("each node has stayed ready", self.node_transitions() == transitions))
            self.check_cluster(is_adopted=not flags)
            if not flags:
                self.administer()

    def administer(self) -> None:
        """Uses kubeadm on the adopted cluster. The way back must work with the results."""
        self.cluster.controls[2].run("kubeadm", "certs", "renew", "all")
        newcomer = self.cluster.newcomer
        self.cluster.join(newcomer)
        self.cluster.kubectl("wait", f"node/{newcomer.name}", "--for=condition=Ready", TIMEOUT)
        running = f"--field-selector=spec.nodeName={newcomer.name},status.phase=Running"
        poll(lambda: self.cluster.items("pods", "--namespace=kube-system", running), "kube-proxy on the new worker")
        self.workload.first_containers = self.workload.containers() | self.workload.first_containers
        passed("kubeadm renews the certificates of a machine, and joins a worker")

    def kills(self) -> None:
        killed: set[str] = set()
        for flags in ([], ["--revert"]):
            with self.workload.writing() as writers:
                while step := self.kill_next_step(flags, killed):
                    killed.add(step)
            self.check_pauses(writers)
            self.check_cluster(is_adopted=not flags)
        require(killed >= KILLS.keys(), f"these steps have not occurred: {KILLS.keys() - killed}")

    def middle(self) -> None:
        """Goes back from a machine that is half changed, before and after the cut-over."""
        for step in (REPLACING, MOVING):
            with self.workload.writing() as writers:
                command = Command(self.cluster)
                machine = self.cluster.controls[1]
                if (machine, step) not in command.steps():
                    raise RuntimeError(f"the step has not occurred: {command.finish()}")
                command.kill(machine, KILLS[step][1])
                Command(self.cluster, "--revert").finish()
            passed(f"the way back begins in the middle of {step}")
            self.check_pauses(writers)
            self.check_cluster(is_adopted=False)

    def resume(self) -> None:
        """A machine restarts its control plane without another command."""
        command = Command(self.cluster)
        machine = self.cluster.controls[1]
        require((machine, REPLACING) in command.steps(), "the step has not occurred")
        require(command.kill(machine, KILLS[REPLACING][1], resumes=True), "the step has ended before the kill")
        poll(lambda: has_pod("kube-scheduler")(machine), "the end of the killed step", WAIT_SECONDS)
        passed("systemd finishes a killed step")
        Command(self.cluster, "--revert").finish()
        self.check_no_traces()

    def kill_next_step(self, flags: list[str], killed: set[str]) -> str | None:
        """Returns the killed step, or nothing if the command has finished."""
        command = Command(self.cluster, *flags)
        for machine, step in command.steps():
            name, moment = KILLS.get(step, (machine.name, has_agent))
            if step not in killed and name == machine.name:
                victims = "the command and its agent" if command.kill(machine, moment) else "the command"
                self.workload.await_writes()
                self.workload.check_controllers()
                passed(f"the cluster serves after a kill of {victims} in `{name}: {step}`")
                return step
        command.finish()
        return None

    def node_transitions(self) -> list[str]:
        conditions = (node["status"]["conditions"] for node in self.cluster.items("nodes"))
        return [entry["lastTransitionTime"] for entry in itertools.chain(*conditions) if entry["type"] == "Ready"]

    def check_pauses(self, writers: list[Writer]) -> None:
        pause = max(writer.longest_pause for writer in writers)
        text = f"writes have paused for less than {MAX_PAUSE_SECONDS} s: {pause:.1f} s"
        self.results.append(checked(text, pause < MAX_PAUSE_SECONDS))

    def check_cluster(self, is_adopted: bool) -> None:
        owner = "Kelson" if is_adopted else "Kubernetes"
        self.check_programs(is_adopted)
        if is_adopted:
            self.workload.add_tokens(owner)
        else:
            self.check_no_traces()
        passed(f"{owner} runs in all 12 static pods")

        passed(f"each API server has all {self.workload.check_writes()} acknowledged writes")
        self.workload.check_tokens()
        passed(f"each API server accepts {len(self.workload.tokens)} tokens")
        self.workload.check_webhook()
        self.workload.check_encryption()
        self.workload.check_controllers()
        passed("the webhook decides, Secrets are encrypted, and a new Deployment serves")
        self.workload.check_containers()
        passed(f"none of {len(self.workload.first_containers)} containers has restarted")

    def check_programs(self, is_adopted: bool) -> None:
        for machine in self.cluster.controls:
            programs = []
            for process in machine.path("/proc").glob("[0-9]*"):
                with contextlib.suppress(OSError):
                    programs.append(os.path.basename(os.readlink(process / "exe")))
            found = sorted(program for program in programs if program in ["kelson", *CONTROL_PLANE])
            require(found == (["kelson"] * 4 if is_adopted else CONTROL_PLANE), f"{machine.name} runs {found}")

        def mirrors_are_ready() -> bool:
            pods = self.cluster.items("pods", "--namespace=kube-system", "--selector=component")
            marks = ["kelson.dev/adopted" in pod["metadata"]["annotations"] for pod in pods]
            return marks == [is_adopted] * 12

        poll(mirrors_are_ready, "the mirror pods")
        self.cluster.kubectl("wait", "--namespace=kube-system", "pods", "--all", "--for=condition=Ready", TIMEOUT)
        require(len(self.cluster.etcdctl("member", "list")["members"]) == 3, "the store lacks a member")

    def check_no_traces(self) -> None:
        require(self.cluster.manifests() == self.originals, f"the files in {MANIFESTS} are not the original ones")
        folders = ["/opt/kelson", f"{CONFIG}/kelson", "/var/lib/etcd/kelson", "/var/lib/etcd/kelson-back"]
        for machine, folder in itertools.product(self.cluster.controls, folders):
            require(not machine.path(folder).exists(), f"{machine.name} still has {folder}")


SCENARIOS = {
    run.__name__: run for run in (Scenarios.report, Scenarios.move, Scenarios.kills, Scenarios.middle, Scenarios.resume)
}


def main() -> int:
    parser = path_parser(__doc__, "kelson", "peers", "results")
    parser.add_argument("--only", nargs="+", choices=SCENARIOS, default=list(SCENARIOS))
    parser.add_argument("--kubernetes", type=absolute, help=f"a folder with its programs; default: {KUBERNETES}")
    parser.add_argument("--etcd", choices=etcd_releases.RELEASES[1:], default=ETCD)
    parser.add_argument("--debian", type=absolute, default=DEBIAN, help="the folder of `make debian-ssh`")
    options = parser.parse_args()
    if not options.kubernetes:
        install_from_conda(options.results / "kubernetes", f"kubernetes={KUBERNETES}", "kubeadm")
    kubernetes = options.kubernetes or options.results / "kubernetes/bin"
    etcd = etcd_releases.install(options.etcd, options.results, options.peers)
    logs = options.results / "logs"
    enter_lab(logs)

    with contextlib.ExitStack() as stack:
        # Each command hashes the program, and some copy it to the machines.
        prefix = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        kelson = prefix / "bin/kelson"
        kelson.parent.mkdir()
        # An installed program finds RocksDB in ../lib.
        (prefix / "lib").symlink_to(options.kelson.resolve().parent.parent / "lib")
        output("strip", "-o", kelson, options.kelson)
        cluster = Cluster(stack, Programs(kelson, kubernetes, options.peers, etcd, options.debian), logs)
        cluster.install()
        cluster.create()
        deploy(cluster)
        scenarios = Scenarios(cluster)
        for name in dict.fromkeys(options.only):
            print(f"scenario {name}", flush=True)
            SCENARIOS[name](scenarios)
        return int(not all(scenarios.results))


if __name__ == "__main__":
    sys.exit(main())

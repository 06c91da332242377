"""`kelson deploy --self-managed` and `kelson server upgrade` with the real packages, sshd, sudo, apt and systemd.

The cluster begins with one master and one agent of the previous packages, is upgraded, and grows to three masters.
"""

import argparse
import contextlib
import json
import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from lib.arguments import absolute, enter_lab
from lib.machines import Lab, Machine
from lib.outcomes import run_steps
from servers.ssh_machines import DEBIAN, SshAccess
from servers.web_application import Kubectl

# A shell would change this text.
AUDIENCE = "it's $HOME `id` %s \\n"


class Site:
    """The machines, the model, and the commands of their administrator."""

    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.options = options
        self.stack = stack
        self.scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.lab = Lab(stack, options.results)
        self.access = SshAccess(self.scratch / "ssh", options.debian)
        self.masters = [self.boot("first")]
        self.agent = self.boot("agent")
        self.packages: list[Path] = options.previous or options.packages
        self.api_flags = {"--api-audiences": AUDIENCE}
        self.labels = {"team": "shop"}
        self.kubeconfig = self.scratch / "self-managed/shop/admin.kubeconfig"
        self.kubectl = Kubectl(options.kubectl, self.kubeconfig, f"https://{self.masters[0].address}:6443")

    def boot(self, name: str) -> Machine:
        machine = self.access.boot(self.lab.machine(name, "east"))
        journal = self.options.results / f"{name}-journal.log"
        self.stack.callback(lambda: journal.write_text(machine.attempt("journalctl").stdout))
        self.stack.callback(machine.save_logs)
        return machine

    def kelson(self, *arguments: str | Path, fails_with: str = "", user: str = "admin") -> str:
        command = [self.options.kelson, *arguments, f"--ssh-config={self.access.config}", f"--ssh-user={user}"]
        with (self.options.results / "commands.log").open("a+") as log:
            start = log.tell()
            status = subprocess.run(command, stdout=log, stderr=log, timeout=1800, check=False).returncode
            log.seek(start)
            output = log.read()
        assert status == bool(fails_with) and fails_with in output and "K10" not in output, output
        return output

    def deploy(self, *flags: str, **expected: str) -> str:
        size = {"vmSize": "Standard_D2_v3"}
        # No registry can be reached.
        config = {"apiServerConfig": self.api_flags, "addons": [{"name": "coredns", "enabled": False}]}
        properties = {
            "orchestratorProfile": {"kubernetesConfig": config | {"kubeletConfig": {"--max-pods": "42"}}},
            "masterProfile": {"count": len(self.masters), "dnsPrefix": "shop", **size},
            "agentPoolProfiles": [{"name": "pool", "count": 1, "customNodeLabels": self.labels, **size}],
        }
        model = self.scratch / "model.json"
        model.write_text(json.dumps({"apiVersion": "vlabs", "properties": properties}))
        command = ["deploy", "--self-managed", f"--api-model={model}", f"--data-dir={self.scratch}", *flags]
        command += [f"--master={master.address}" for master in self.masters]
        return self.kelson(*command, f"--agent=pool={self.agent.address}", "--package", *self.packages, **expected)

    def upgrade(self, *flags: str, **expected: str) -> str:
        command = ["server", "upgrade", f"--kubeconfig={self.kubeconfig}"]
        return self.kelson(*command, *self.options.packages, *flags, **expected)

    def starts(self) -> list[str]:
        """Returns a text for each machine that changes when its service starts."""
        show = ["systemctl", "show", "--property=InvocationID", "kelson-server", "kelson-node"]
        return [machine.run(*show) for machine in [*self.masters, self.agent]]

    def agent_node(self) -> Any:
        return self.kubectl.get("node", "k8s-pool-0")


def refusals_and_a_dry_run_change_nothing(site: Site) -> None:
    site.deploy(fails_with="--accept-new-host-keys")
    site.access.trust("user")
    site.deploy("--accept-new-host-keys", fails_with="HAS CHANGED")
    site.access.known_hosts.unlink()
    assert site.deploy("--accept-new-host-keys", "--dry-run").count(" install") == 2
    site.access.trust()

    site.deploy(user="guest", fails_with="sudo without a password")
    site.deploy("--set=masterProfile.count=3", fails_with="as many machines")
    twice = ["--set=agentPoolProfiles[0].count=2", f"--agent=pool=root@{site.agent.address}"]
    site.deploy(*twice, fails_with="the same machine")
    site.agent.run("install", "-D", "/dev/null", "/etc/kelson/node.env")
    site.deploy(fails_with="of another cluster")
    site.agent.run("rm", "-r", "/etc/kelson")
    assert not any(list(machine.path("/").glob("var/lib/kelson*")) for machine in [*site.masters, site.agent])


def a_master_and_an_agent_are_installed(site: Site) -> None:
    site.deploy()
    node = site.agent_node()
    assert {"agentpool": "pool", "team": "shop"}.items() <= node["metadata"]["labels"].items()
    assert node["status"]["capacity"]["pods"] == "42"
    assert json.dumps(f"--api-audiences={AUDIENCE}") in site.masters[0].run("cat", "/etc/kelson/server.yaml")
    site.masters[0].run("systemctl", "is-enabled", "kelson-server")
    site.agent.run("systemctl", "is-enabled", "kelson-node")
    for secret in (site.kubeconfig, site.agent.path("/etc/kelson/node.env")):
        assert secret.stat().st_mode & 0o077 == 0, secret
    journal = site.agent.run("journalctl")
    assert "COMMAND=" in journal and not re.search("K10[0-9a-f]{64}", journal)


def a_repetition_restarts_nothing(site: Site) -> None:
    starts = site.starts()
    site.labels = {"tier": "web"}
    site.deploy()
    assert site.agent_node()["metadata"]["labels"].keys() & {"team", "tier"} == {"tier"}
    site.deploy("--set=masterProfile.dnsPrefix=other", fails_with="it is master-0 of shop")
    site.deploy("--set=orchestratorProfile.kubernetesConfig.clusterSubnet=10.128.0.0/12", fails_with="cannot change")
    records = {
        site.agent.path("/var/lib/kelson-install/cluster"): "of different clusters",
        site.kubeconfig.with_name("cluster-id"): "leads to another cluster",
    }
    for record, refusal in records.items():
        own = record.read_text()
        record.write_text("another")
        site.deploy(fails_with=refusal)
        record.write_text(own)
    assert site.starts() == starts


def an_upgrade_stops_at_a_failing_unit_and_continues(site: Site) -> None:
    site.packages = site.options.packages
    if not site.options.previous:
        # As after an installation by hand.
        for machine in [*site.masters, site.agent]:
            machine.run("sh", "-c", "rm /var/lib/kelson-install/kelson*")
    site.deploy(fails_with="`kelson server upgrade` first")
    flags = [f"--to-kubernetes={site.options.to_kubernetes}"] if site.options.to_kubernetes else []
    if flags:
        site.upgrade(fails_with="add --to-kubernetes")

    settings = site.agent.path("/etc/kelson/node.env")
    working = settings.read_text()
    settings.write_text(f"{working}KELSON_FLAGS=--misspelt\n")
    assert "--misspelt" in site.upgrade(*flags, fails_with="kelson-node keeps failing")
    assert site.agent_node()["spec"]["unschedulable"]
    master = site.starts()[0]
    settings.write_text(working)
    site.upgrade(*flags)
    assert site.starts()[0] == master and not site.agent_node()["spec"].get("unschedulable")
    assert "nothing to upgrade" in site.upgrade(*flags)
    assert f'"v{site.options.to_kubernetes}' in site.kubectl("get", "--raw=/version")
    if site.options.previous:
        site.kelson(
            "server", "upgrade", f"--kubeconfig={site.kubeconfig}", *site.options.previous, fails_with="go back"
        )


def the_cluster_grows_to_three_masters(site: Site) -> None:
    starts = site.starts()
    site.masters += [site.boot("second"), site.boot("third")]
    if any(package.suffix == ".gz" for package in site.packages):
        # A machine without apt gets the archives.
        site.masters[2].run("rm", "/usr/bin/apt-get")
    site.deploy()
    servers = json.loads(site.kubectl("get", "--raw=/kelson/v1/servers"))["servers"]
    assert [server["ready"] for server in servers] == [True] * 3 and set(starts) < set(site.starts())
    assert not site.masters[1].path("/etc/kelson/join-token").exists()


def a_refused_flag_reaches_one_master(site: Site) -> None:
    others = site.starts()[1:]
    site.api_flags["--misspelt"] = "true"
    assert "misspelt" in site.deploy(fails_with="kelson-server keeps failing")
    del site.api_flags["--misspelt"]
    site.deploy()
    assert site.starts()[1:] == others


def a_new_first_master_joins_the_others(site: Site) -> None:
    site.masters[0].run("systemctl", "stop", "kelson-server")
    site.masters[0] = site.boot("fourth")
    site.deploy(fails_with="`kelson server remove master-0`")
    site.masters[1].run("kelson", "server", "remove", "master-0")
    site.deploy()
    assert site.masters[1].run("kelson", "server", "list").count(" yes ") == 3


STEPS = [
    refusals_and_a_dry_run_change_nothing,
    a_master_and_an_agent_are_installed,
    a_repetition_restarts_nothing,
    an_upgrade_stops_at_a_failing_unit_and_continues,
    the_cluster_grows_to_three_masters,
    a_refused_flag_reaches_one_master,
    a_new_first_master_joins_the_others,
]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kelson", type=absolute)
    parser.add_argument("results", type=absolute, help="the folder for logs")
    parser.add_argument("packages", type=absolute, nargs="+", help="both Debian packages, and optionally both archives")
    parser.add_argument(
        "--previous", type=absolute, nargs="+", help="the packages before the upgrade [default: the same]"
    )
    parser.add_argument("--to-kubernetes", default="", help="the version of the new kubelet, if the cluster must move")
    parser.add_argument("--debian", type=absolute, default=DEBIAN, help="the folder that ssh_machines.py has made")
    parser.add_argument("--kubectl", type=absolute, default=shutil.which("kubectl"))
    options = parser.parse_args()
    enter_lab(options.results)
    with contextlib.ExitStack() as stack:
        site = Site(options, stack)
        run_steps(STEPS, site)


if __name__ == "__main__":
    main()

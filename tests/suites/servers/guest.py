"""The packages on Debian with systemd and cgroup v2: tutorials, reboots, a power cut, an upgrade and the removal."""

import argparse
import contextlib
import difflib
import re
import shlex
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from lib.arguments import absolute
from lib.checkout import REPOSITORY
from lib.control_plane import is_isolated, restart_isolated
from lib.outcomes import report_totals
from servers.guest_machine import API_PORTS, NETWORK_FILE, WAIT_SECONDS, Guest, install_debian, write_file_system
from servers.web_application import Kubectl

DEPENDENCIES = ["runc", "containernetworking-plugins", "iptables", "nftables", "iproute2", "ca-certificates"]
# Each attempt takes CPU time from the guest.
POLL_SECONDS = 5
# What a node adds to a machine. Kernel threads and the processes of this script are left out, and so are empty
# built-in chains of iptables.
INVENTORY = r"""
ps --no-headers -N --pid 2 --ppid 2 -o unit:80,comm | awk '!/^(scripts|debug-shell|systemd-)/ { print "process", $2 }'
findmnt --raw --noheadings --output TARGET | grep -v binfmt_misc | sed 's/^/mount /'
ls /sys/class/net | sed 's/^/link /'
for family in -4 -6; do ip $family rule; ip $family route show table all | sed '/dev eth0 .*proto kernel/d'; done
{ iptables-save; ip6tables-save; } | sed -E '/^([#*]|COMMIT|:[A-Z]+ ACCEPT)/d'
nft list tables | sed -E '/^table ip6? (filter|nat|mangle|raw)$/d'
find /sys/fs/cgroup /etc /opt /run /usr/bin /usr/lib /usr/libexec /var -maxdepth 4 -regextype egrep \
  -regex '.*/[^/]*(kelson|kube|containerd|cni|pods|containers)[^/]*' -prune -print
"""
JOURNAL = """journalctl --no-pager --lines=3000; ps -ef; findmnt --list
tail -n 400 /var/lib/kelson/server/node/log/*.log"""


def blocks(text: str, language: str) -> str:
    return "".join(re.findall(rf"^```{language}\n(.*?)^```$", text, re.M | re.S))


def section(heading: str, page: str = "tutorials/machine.md") -> str:
    """Returns a section of a page of the manual."""
    text = (REPOSITORY / "docs" / page).read_text()
    return text.split(f"\n## {heading}\n")[1].split("\n## ")[0]


def as_administrator(text: str, folder: str = "~") -> str:
    """Returns a script that runs the commands of a tutorial as a user with sudo."""
    script = f"cd {folder}; export KUBECONFIG=~/kelson.kubeconfig\n{blocks(text, 'sh')}"
    return f"runuser -u admin -- bash -euo pipefail -c {shlex.quote(script)}"


class Server(Guest):
    """The guest as its administrator sees it."""

    def __init__(self, folder: Path, kubectl: Path) -> None:
        super().__init__(folder)
        self.kubectl_program = kubectl

    def follow(self, text: str, folder: str = "~") -> None:
        """Runs the commands of a tutorial. The lines that it shows must be in the output, in their order."""
        output = self.run(as_administrator(text, folder))
        printed = iter(output.splitlines())
        assert all(line in printed for line in blocks(text, "text").splitlines()), output

    def install(self, packages: str) -> None:
        """Follows the tutorial until the pod runs. Archives stand in for the registry."""
        self.run("""mount -r /dev/vdb /media; cp /media/kubectl /usr/local/bin; cp /media/*.tar /srv
            mkdir /etc/kelson; echo 'image: [/srv/busybox.tar, /srv/coredns.tar]' >/etc/kelson/server.yaml""")
        self.follow(section("Install"), f"/media/{packages}")
        self.run("umount /media; blockdev --flushbufs /dev/vdb")
        self.follow(section("Run a pod with a volume"))
        self.connect()
        self.until_served("hello\n")
        # Later starts must find the images in containerd, like pulled ones.
        self.run("rm /etc/kelson/server.yaml")

    def connect(self) -> None:
        """Sets up a kubectl on the host, where it is much cheaper, with the credentials from the installation."""
        kubeconfig = self.folder / "kubeconfig"
        kubeconfig.write_text(self.run("cat ~admin/kelson.kubeconfig"))
        self.address = self.run(f"sed -n 's|Address=\\(.*\\)/24|\\1|p' {NETWORK_FILE}").strip()
        self.kubectl = Kubectl(self.kubectl_program, kubeconfig, f"https://127.0.0.1:{API_PORTS[self.address]}")
        self.kubectl.command.append(f"--tls-server-name={self.address}")

    def until(self, *arguments: str) -> str:
        """Repeats kubectl until it succeeds, and returns its output."""
        deadline = time.monotonic() + WAIT_SECONDS
        while (result := self.kubectl.attempt(*arguments)).returncode != 0:
            assert time.monotonic() < deadline, result
            time.sleep(POLL_SECONDS)
        return result.stdout

    def in_pod(self, script: str) -> str:
        return self.until("exec", "notes-0", "--", "sh", "-ec", script)

    def notes(self) -> str:
        return self.in_pod("cat /data/notes")

    def until_served(self, notes: str) -> None:
        """Reads the volume through the cluster's DNS and the Service, and through the LoadBalancer."""
        for host in ("notes.default.svc.cluster.local.", self.address):
            served = self.in_pod(f"timeout 20 wget -qO- http://{host}:8080/notes")
            assert served == notes, f"{host} serves {served!r} in place of {notes!r}"
        assert "serving" in self.until("logs", "notes-0")

    def check_standard_places(self) -> None:
        uid = self.kubectl.get("pod", "notes-0")["metadata"]["uid"]
        self.run(f"""test ! -L /var/lib/kubelet; test -d /var/lib/kubelet/pods/{uid}/volumes
            grep serving /var/log/pods/default_notes-0_{uid}/web/*.log
            grep serving /var/log/containers/notes-0_*.log""")

    def inventory(self) -> list[str]:
        return sorted(self.run(INVENTORY).splitlines())

    def remove(self) -> None:
        bare = (self.folder / "bare.txt").read_text().splitlines()
        installed = "\n".join(self.inventory())
        for sign in ("process httpd", "mount /var/lib/kubelet/", "link kelson0", "-A KUBE-SERVICES", "kubepods.slice"):
            assert sign in installed, f"the inventory lacks {sign}:\n{installed}"

        self.follow(section("Remove everything"))
        differences = "\n".join(difflib.unified_diff(bare, self.inventory(), "bare", "now", lineterm="", n=0))
        assert not differences, differences


def debian_boots(server: Server) -> None:
    assert server.run("cat /proc/1/comm; stat -fc %T /sys/fs/cgroup").split() == ["systemd", "cgroup2fs"]
    server.run("systemctl is-system-running --wait; /lib/systemd/systemd-networkd-wait-online --ipv4 --ipv6")
    (server.folder / "bare.txt").write_text("\n".join(server.inventory()))


def the_tutorial_runs_a_pod(server: Server) -> None:
    server.install("current")
    assert server.in_pod("cat /sys/fs/cgroup/memory.max") == f"{64 << 20}\n"
    server.check_standard_places()


def a_restart_keeps_the_container(server: Server) -> None:
    process = server.run("pgrep --oldest httpd")
    server.follow(section("Restart the server"))
    server.until_served("hello\n")
    assert server.run("pgrep --oldest httpd") == process


def a_reboot_runs_the_hook(server: Server) -> None:
    server.reboot(as_administrator(section("Reboot")))
    server.until_served("hello\nstopped\n")
    server.follow(section("Read the volume"))


def a_power_cut_loses_no_write(server: Server) -> None:
    notes = server.notes()
    server.kubectl("exec", "notes-0", "--", "sh", "-c", "echo flushed | dd conv=fsync >>/data/notes")
    server.kubectl("create", "secret", "generic", "last", "--from-literal=word=acknowledged")
    server.cut_power()

    server.power_on()
    server.until_served(f"{notes}flushed\n")
    assert server.kubectl("get", "secret", "last", "--template={{.data.word | base64decode}}") == "acknowledged"


def the_machine_boots_with_another_address(server: Server) -> None:
    notes = server.notes()
    first, second = API_PORTS
    server.run(f"sed -i s/{first}/{second}/ {NETWORK_FILE}")
    server.reboot()

    server.connect()
    server.until_served(f"{notes}stopped\n")
    assert server.kubectl.get("pod", "notes-0")["status"]["hostIP"] == second
    assert [one["addresses"] for one in server.kubectl.get("endpointslice", "kubernetes")["endpoints"]] == [[second]]


def the_removal_leaves_nothing(server: Server) -> None:
    server.remove()


def the_last_release_runs_a_pod(server: Server) -> None:
    server.install("released")


def an_upgrade_keeps_the_volume(server: Server) -> None:
    process = server.run("pgrep --oldest httpd")
    # Builds between two releases have the version of the earlier one.
    server.run("mount -r /dev/vdb /media; apt install -y --reinstall /media/current/*.deb; umount /media")
    server.run("""while systemctl list-jobs | grep kelson || ! pgrep -x kubelet; do sleep 5; done
        test /proc/$(systemctl show --value -p MainPID kelson-server)/exe -ef /usr/bin/kelson
        test /proc/$(pgrep -x kubelet)/exe -ef /usr/lib/kelson/bin/kubelet""")
    server.until_served("hello\n")
    assert server.run("pgrep --oldest httpd") == process
    server.check_standard_places()


def the_upgraded_machine_reboots(server: Server) -> None:
    notes = server.notes()
    server.reboot()
    server.until_served(f"{notes}stopped\n")
    server.check_standard_places()


def the_upgraded_machine_is_removed(server: Server) -> None:
    server.remove()


def the_tutorial_of_three_servers_works(server: Server) -> None:
    server.run("""mount -r /dev/vdb /media; cp /media/kubectl /usr/local/bin
        apt install -y /media/current/kelson_*.deb; umount /media""")
    server.follow((REPOSITORY / "docs/tutorials/server.md").read_text())


Step = Callable[[Server], None]
# Each step with the one whose machine it continues.
STEPS: dict[Step, Step | None] = {
    debian_boots: None,
    the_tutorial_runs_a_pod: debian_boots,
    a_restart_keeps_the_container: the_tutorial_runs_a_pod,
    a_reboot_runs_the_hook: a_restart_keeps_the_container,
    a_power_cut_loses_no_write: a_reboot_runs_the_hook,
    the_machine_boots_with_another_address: a_power_cut_loses_no_write,
    the_removal_leaves_nothing: the_machine_boots_with_another_address,
    the_last_release_runs_a_pod: debian_boots,
    an_upgrade_keeps_the_volume: the_last_release_runs_a_pod,
    the_upgraded_machine_reboots: an_upgrade_keeps_the_volume,
    the_upgraded_machine_is_removed: the_upgraded_machine_reboots,
    the_tutorial_of_three_servers_works: debian_boots,
}


def write_media(options: argparse.Namespace) -> None:
    """Writes the disk with packages, images and kubectl."""
    with tempfile.TemporaryDirectory(dir=options.results) as scratch:
        media = Path(scratch, "media")
        for name, folder in (("current", options.current), ("released", options.released)):
            (media / name).mkdir(parents=True)
            for pattern in ("kelson_*_amd64.deb", "kelson-node_*_amd64.deb"):
                found = list(folder.rglob(pattern))
                assert len(found) == 1, f"{folder} must have one {pattern}, and has {len(found)}"
                shutil.copy(found[0], media / name)
        shutil.copy(options.kubectl, media / "kubectl")

        subprocess.run(["dpkg-deb", "--extract", *media.glob("current/kelson_*.deb"), scratch], check=True)
        node = [f"{scratch}/usr/bin/kelson", "node"]
        dns = re.findall(r"image: (\S+)", subprocess.check_output([*node, "dns"], text=True))[0]
        busybox = re.findall(r"image: (\S+)", section("Run a pod with a volume"))[0]
        subprocess.run([*node, "image", dns, f"{options.coredns}=/coredns", f"-o{media}/coredns.tar"], check=True)
        subprocess.run([*node, "image", busybox, "--busybox=/bin/busybox", f"-o{media}/busybox.tar"], check=True)
        write_file_system(media, options.results / "media.raw", "2G")


def run(server: Server, steps: list[Step], options: argparse.Namespace) -> None:
    previous: Step | None = None
    for number, step in enumerate(steps, 1):
        print(f"{number:2}/{len(steps)} {step.__name__.replace('_', ' '):42}", end="", flush=True)
        began = time.monotonic()
        origin = STEPS[step]
        if origin is None:
            server.erase()
            server.power_on()
        elif origin is not previous:
            server.cut_power()
            server.power_on(options.load if options.load and number == 1 else origin.__name__)
            if origin is not debian_boots:
                server.connect()

        step(server)
        if step is debian_boots or re.search(options.save, step.__name__):
            server.save(step.__name__)
        previous = step
        report_totals(passed=1)
        print(f"ok {time.monotonic() - began:5.0f} s", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("current", type=absolute, help="a folder with the packages kelson and kelson-node")
    parser.add_argument("released", type=absolute, help="the same of the last release")
    parser.add_argument("results", type=absolute, help="the folder for disks and logs")
    parser.add_argument("--coredns", type=absolute, required=True)
    parser.add_argument("--kubectl", type=absolute, default=shutil.which("kubectl"))
    parser.add_argument("--save", default="^$", metavar="PATTERN", help="steps that end with a snapshot, of about 2 GB")
    parser.add_argument("--only", default="", metavar="PATTERN", help="steps to run, from snapshots of an earlier run")
    parser.add_argument(
        "--load", metavar="SNAPSHOT", help="another one for the first step: a step's name, or `failure`"
    )
    options = parser.parse_args()
    if not is_isolated():
        options.results.mkdir(parents=True, exist_ok=True)
        if not (options.results / "debian.raw").exists():
            print("installing Debian (about a minute, once)", flush=True)
            install_debian(options.results, DEPENDENCIES)
        restart_isolated()

    steps = [step for step in STEPS if re.search(options.only, step.__name__)]
    if not steps:
        parser.error(f"--only matches none of {', '.join(step.__name__ for step in STEPS)}")
    for log in options.results.glob("*.log"):
        log.unlink()
    write_media(options)
    server = Server(options.results, options.kubectl)
    try:
        run(server, steps, options)
    except Exception:
        print(f"FAILED; the logs are in {options.results}", flush=True)
        with contextlib.suppress(Exception):
            (options.results / "journal.log").write_text(server.attempt(JOURNAL)[1])
            server.save("failure")
        raise
    finally:
        server.cut_power()


if __name__ == "__main__":
    main()

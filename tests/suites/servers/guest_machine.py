"""A Debian machine with its own kernel, systemd and cgroup v2, which QEMU emulates.

It needs no KVM. Its network reaches nothing, and the caller reaches only its API server. Scripts run through a serial
port, so that they do not depend on the network. The Unix socket `shell` in its folder has a shell for debugging.
"""

import base64
import json
import platform
import socket
import subprocess
import tempfile
from pathlib import Path

from lib.control_plane import poll

# The machine begins with the first address. Each has a loopback port of the caller that leads to its port 6443.
API_PORTS = {"10.0.2.15": 6443, "10.0.2.16": 7443}
NETWORK_FILE = "/etc/systemd/network/eth0.network"
# The limit of each wait. Emulation is 10 to 20 times slower than the host, which can be busy, too.
WAIT_SECONDS = 1200

KERNEL = ["linux-image-cloud-amd64", "tiny-initramfs"]
SYSTEM = ["systemd-sysv", "systemd-resolved", "udev", "dbus", "procps", "sudo"]
FILES = {
    "/etc/hostname": "guest\n",
    "/etc/hosts": "127.0.0.1 localhost guest\n",
    "/etc/sudoers.d/admin": "Defaults !use_pty\nadmin ALL=(ALL) NOPASSWD: ALL\n",
    NETWORK_FILE: """[Match]
Name=eth0
[Network]
Address=10.0.2.15/24
Gateway=10.0.2.2
DNS=10.0.2.3
IPv6AcceptRA=no
""",
    # Each line is a script, and its answer is a line with the exit code and the output.
    "/usr/local/sbin/scripts": """exec <>/dev/ttyS1 >&0
stty raw -echo
echo up
while read -r script; do
  base64 -d <<<"$script" >/run/script
  bash -euo pipefail /run/script </dev/null >/run/output 2>&1
  echo "$? $(base64 -w0 /run/output)"
done
""",
    "/etc/systemd/system/scripts.service": """[Unit]
After=systemd-logind.service
[Service]
ExecStart=/bin/bash /usr/local/sbin/scripts
[Install]
WantedBy=multi-user.target
""",
}
SETUP = """mktirfs -o /boot/initrd -m no -M no --include-modules=virtio_pci,virtio_blk $(ls /lib/modules)
useradd --create-home --shell /bin/bash admin
ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
systemd-machine-id-setup
systemctl -q enable scripts systemd-networkd
systemctl -q mask getty.target timers.target e2scrub_reap.service
"""


def write_file_system(folder: Path, image: Path, size: str) -> None:
    image.unlink(missing_ok=True)
    subprocess.run(["mke2fs", "-qt", "ext4", "-d", folder, image, size], check=True, stdout=subprocess.DEVNULL)


def install_debian(folder: Path, dependencies: list[str]) -> None:
    """Writes `kernel`, `initrd` and `debian.raw`, of the host's release. That has the glibc which the packages need.

    The dependencies are installed here, because apt cannot download in the guest.
    """
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        Path(scratch).chmod(0o755)
        root = Path(scratch, "root")
        release = platform.freedesktop_os_release()["VERSION_CODENAME"]
        packages = ",".join(KERNEL + SYSTEM + dependencies)
        subprocess.run(["mmdebstrap", "--quiet", "--variant=apt", f"--include={packages}", release, root], check=True)
        for name, text in FILES.items():
            (root / name.lstrip("/")).write_text(text)
        subprocess.run(["chroot", root, "sh", "-ec", SETUP], check=True)

        next(root.glob("boot/vmlinuz-*")).rename(folder / "kernel")
        (root / "boot/initrd").rename(folder / "initrd")
        write_file_system(root, Path(scratch, "image"), "12G")
        Path(scratch, "image").rename(folder / "debian.raw")


class Lines:
    """A connection to a Unix socket of QEMU."""

    def __init__(self, path: Path) -> None:
        with socket.socket(socket.AF_UNIX) as connection:
            poll(lambda: connection.connect_ex(str(path)) == 0, f"QEMU to listen at {path}", 60)
            connection.settimeout(WAIT_SECONDS)
            self.stream = connection.makefile("rw")

    def send(self, line: str) -> None:
        print(line, file=self.stream, flush=True)

    def receive(self) -> str:
        line = self.stream.readline()
        if not line:
            raise EOFError("QEMU has ended")
        return line.rstrip("\r\n")


class Guest:
    """The machine in a folder of `install_debian`. Its second disk is `media.raw` there, and is read-only."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.process: subprocess.Popen[bytes] | None = None

    def erase(self) -> None:
        """Gives it a disk with bare Debian and no snapshots."""
        command = ["qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", "debian.raw", "disk.qcow2"]
        subprocess.run(command, cwd=self.folder, check=True)

    def power_on(self, snapshot: str | None = None) -> None:
        """Boots, or continues from a snapshot."""
        kernel = "root=/dev/vda rw console=ttyS0 quiet net.ifnames=0 mitigations=off init_on_alloc=0 cryptomgr.notests"
        # Code at fixed addresses is translated only once.
        kernel += " norandmaps nokaslr tsc=reliable nowatchdog systemd.debug_shell=ttyS2"
        forwards = ",".join(f"hostfwd=tcp:127.0.0.1:{port}-{address}:6443" for address, port in API_PORTS.items())
        # One CPU needs no emulation of atomic instructions, and this model none of AVX.
        command = ["qemu-system-x86_64", "-accel", "tcg,tb-size=1024", "-cpu", "Westmere", "-smp", "1", "-m", "2560"]
        # An instruction takes 1 ns of the guest's time, so its timeouts do not depend on the speed of the host.
        command += ["-icount", "shift=0"]
        command += ["-nodefaults", "-display", "none", "-no-reboot", "-device", "virtio-rng-pci"]
        command += ["-kernel", "kernel", "-initrd", "initrd", "-append", kernel]
        command += ["-drive", "file=disk.qcow2,if=virtio", "-drive", "file=media.raw,if=virtio,format=raw,readonly=on"]
        command += ["-nic", f"user,model=virtio-net-pci,restrict=on,ipv6=off,{forwards}"]
        command += ["-chardev", "file,id=console,path=console.log,append=on", "-serial", "chardev:console"]
        command += ["-serial", "unix:scripts,server=on", "-qmp", "unix:monitor,server=on,wait=off"]
        command += ["-serial", "unix:shell,server=on,wait=off"]
        command += ["-loadvm", snapshot] if snapshot else []
        with (self.folder / "qemu.log").open("w") as log:
            self.process = subprocess.Popen(command, cwd=self.folder, stderr=log, start_new_session=True)

        self.scripts = Lines(self.folder / "scripts")
        if not snapshot:
            poll(lambda: self.scripts.receive() == "up", "the boot", WAIT_SECONDS)

    def cut_power(self) -> None:
        """The disk loses all that the guest's kernel has not written."""
        if self.process:
            self.process.kill()
            self.process.wait()

    def reboot(self, script: str = "systemctl reboot") -> None:
        """Runs a script that shuts the machine down, and waits for the next boot."""
        assert self.process
        self.scripts.send(base64.b64encode(script.encode()).decode())
        self.process.wait(WAIT_SECONDS)
        self.power_on()

    def save(self, snapshot: str) -> None:
        """Saves memory and disk. The second disk must not be mounted, because a later run replaces it."""
        monitor = Lines(self.folder / "monitor")
        save = {"execute": "human-monitor-command", "arguments": {"command-line": f"savevm {snapshot}"}, "id": 1}
        monitor.send(json.dumps({"execute": "qmp_capabilities"}))
        monitor.send(json.dumps(save))
        answer = next(message for message in map(json.loads, iter(monitor.receive, "")) if "id" in message)
        monitor.stream.close()
        assert answer.get("return") == "", answer

    def attempt(self, script: str) -> tuple[int, str]:
        """Runs a script as root, and returns its exit code and output."""
        self.scripts.send(base64.b64encode(script.encode()).decode())
        status, output = self.scripts.receive().split(" ")
        return int(status), base64.b64decode(output).decode(errors="replace")

    def run(self, script: str) -> str:
        """Runs a script that must succeed, and returns its output."""
        status, output = self.attempt(script)
        with (self.folder / "scripts.log").open("a") as log:
            print(f"$ {script}\n{output}", file=log)
        if status != 0:
            raise RuntimeError(f"{script}\nends with {status}:\n{output}")
        return output

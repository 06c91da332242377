"""The install script, with small programs in place of Kelson. `make release CHECK=1` runs the real one."""

import functools
import hashlib
import http.server
import io
import os
import shutil
import ssl
import subprocess
import tarfile
import tempfile
import threading
import unittest
from pathlib import Path

from lib.checkout import REPOSITORY

SCRIPT = REPOSITORY / "api/machines/install/install.sh"
# All programs that the script may use for a folder.
TOOLS = "cat cp cut dirname find getconf gzip ln mkdir mktemp mv rm sed sh sha256sum sort sync tail tar"


class QuietHandler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, format: str, *arguments: object) -> None:
        pass

    def do_GET(self) -> None:
        """Redirects `/to/LOCATION` to LOCATION."""
        if not self.path.startswith("/to/"):
            return super().do_GET()
        self.send_response(302)
        self.send_header("Location", self.path.removeprefix("/to/"))
        self.end_headers()


def shell_script(body: str) -> bytes:
    return f"#!/bin/sh\n{body}\n".encode()


class InstallerTest(unittest.TestCase):
    """Each test begins with version 1 installed and version 2 released. All paths have spaces."""

    def setUp(self) -> None:
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="a home ")))
        self.prefix, self.release, self.tools = self.home / ".local", self.home / "a release", self.home / "tools"
        self.release.mkdir()
        self.tools.mkdir()
        shutil.copy(SCRIPT, self.release)
        for name in TOOLS.split():
            self.provide(name)
        self.set_machine("Linux", "x86_64")
        self.publish(1)
        self.assert_installs(1)
        self.archive = self.publish(2)

    def provide(self, name: str) -> None:
        (self.tools / name).symlink_to(shutil.which(name) or self.fail(f"{name} is not on the PATH"))

    def replace_tool(self, name: str, body: str) -> None:
        (self.tools / name).unlink(missing_ok=True)
        (self.tools / name).write_bytes(shell_script(body))
        (self.tools / name).chmod(0o755)

    def set_machine(self, system: str, processor: str) -> None:
        self.replace_tool("uname", f'if [ "$1" = -s ]; then echo {system}; else echo {processor}; fi')

    def publish(self, version: int, program: bytes = b"", architecture: str = "amd64") -> Path:
        name = f"kelson-{version}-linux-{architecture}"
        others = [
            "LICENSE",
            "lib/kelson/librocksdb.so",
            "lib/systemd/system/unit",
            f"share/doc/kelson/new-in-{version}",
        ]
        files = dict.fromkeys(others, name.encode()) | {"bin/kelson": program or shell_script(f"echo kelson {version}")}
        archive = self.release / f"{name}.tar.gz"
        with tarfile.open(archive, "w:gz") as tar:
            for path, content in files.items():
                header = tarfile.TarInfo(f"{name}/{path}")
                header.size, header.mode = len(content), 0o755
                tar.addfile(header, io.BytesIO(content))
        self.write_checksums(archive)
        return archive

    def write_checksums(self, *files: Path) -> None:
        lines = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in files]
        (self.release / "SHA256SUMS").write_text("".join(lines) + f"{'0' * 64}  kelson-node-2-linux-amd64.tar.gz\n")

    def serve(self, scheme: str = "http") -> str:
        server = http.server.HTTPServer(("127.0.0.1", 0), functools.partial(QuietHandler, directory=str(self.release)))
        if scheme == "https":
            server.socket = self.trusted_tls().wrap_socket(server.socket, server_side=True)
        self.enterContext(server)
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        self.addCleanup(server.shutdown)
        return f"{scheme}://127.0.0.1:{server.server_port}/"

    def trusted_tls(self) -> ssl.SSLContext:
        certificate, key = self.home / "tls.crt", self.home / "tls.key"
        request = "openssl req -x509 -nodes -newkey rsa:2048 -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
        subprocess.run([*request.split(), "-out", certificate, "-keyout", key], check=True, capture_output=True)
        (self.home / ".wgetrc").write_text(f"ca_certificate = {certificate}\n")
        (self.home / ".curlrc").write_text(f'cacert = "{certificate}"\n')
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        return context

    def install(self, *arguments: str, piped: bool = False) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["sh", "-s" if piped else "a release/install.sh", *arguments],
            input=SCRIPT.read_text() if piped else "",
            cwd=self.home,
            env={"HOME": str(self.home), "PATH": str(self.tools)},
            capture_output=True,
            text=True,
            timeout=60,
        )

    def installed(self) -> dict[str, bytes]:
        files = filter(Path.is_file, self.prefix.rglob("*"))
        return {str(file.relative_to(self.prefix)): file.read_bytes() for file in files}

    def assert_installs(self, version: int, *arguments: str, piped: bool = False) -> None:
        result = self.install(*arguments, piped=piped)
        self.assertEqual((result.returncode, result.stderr), (0, ""))
        self.assertEqual(subprocess.check_output([self.prefix / "bin/kelson"], text=True), f"kelson {version}\n")

    def assert_fails_without_a_change(self, cause: str, *arguments: str) -> None:
        before = self.installed()
        result = self.install(*arguments)
        self.assertEqual(result.returncode, 1, result.stderr)
        self.assertIn(cause, result.stderr)
        self.assertEqual(self.installed(), before)
        self.assertEqual(subprocess.check_output([self.prefix / "bin/kelson"]), b"kelson 1\n")

    def test_a_reinstallation_leaves_only_the_files_of_the_release(self) -> None:
        self.prefix = self.home / "other place"
        self.assert_installs(2, "--prefix", "other place", str(self.release))
        self.assert_installs(2, "--prefix=~/other place/", "a release/")
        expected = {"bin/kelson", "lib/kelson/librocksdb.so", "share/doc/kelson/LICENSE", "share/doc/kelson/new-in-2"}
        self.assertEqual(set(self.installed()), expected)

    def test_a_running_program_goes_on(self) -> None:
        shutil.copy("/bin/cat", self.prefix / "bin/kelson")
        pipe = subprocess.PIPE
        with subprocess.Popen(["cat"], executable=self.prefix / "bin/kelson", stdin=pipe, stdout=pipe) as running:
            self.assert_installs(2)
            self.assertEqual(running.communicate(b"alive")[0], b"alive")

    def test_a_url_is_downloaded(self) -> None:
        url = self.serve()
        self.assert_fails_without_a_change("needs curl or wget", url)
        self.provide("curl")
        self.assert_fails_without_a_change("cannot get SHA256SUMS", url + "absent")
        self.assertIn("name the URL", self.install(piped=True).stderr)
        self.assert_installs(2, url, piped=True)

    def test_a_download_over_https_is_redirected_only_to_https(self) -> None:
        secure, plain = self.serve("https"), self.serve()
        for tool, cause in [("curl", "cannot get SHA256SUMS"), ("wget", "without HTTPS")]:
            self.provide(tool)
            self.assert_fails_without_a_change(cause, f"{secure}to/{secure}to/{plain}")
            self.assert_fails_without_a_change("cannot get SHA256SUMS", secure + "absent")
            (self.tools / tool).unlink()
        self.provide("wget")
        self.assert_installs(2, f"{secure}to/{secure}to//")

    def test_a_damaged_or_missing_archive_is_refused(self) -> None:
        os.truncate(self.archive, self.archive.stat().st_size // 2)
        self.assert_fails_without_a_change("does not have the checksum")
        self.write_checksums(self.archive)
        self.assert_fails_without_a_change("cannot be unpacked")
        self.archive.unlink()
        self.assert_fails_without_a_change(f"cannot get {self.archive.name}")

    def test_the_checksums_must_name_one_archive(self) -> None:
        self.write_checksums()
        self.assert_fails_without_a_change("lists no archive")
        self.write_checksums(self.archive, self.publish(3))
        self.assert_fails_without_a_change("lists both")

    def test_the_architecture_selects_the_archive(self) -> None:
        self.set_machine("Darwin", "x86_64")
        self.assert_fails_without_a_change("only on Linux")
        self.set_machine("Linux", "aarch64")
        self.assert_fails_without_a_change("architecture is arm64, but the release is only for amd64")
        self.write_checksums(self.archive, self.publish(3, architecture="arm64"))
        self.assert_installs(3)

    def test_old_libraries_are_named(self) -> None:
        self.replace_tool("getconf", "echo glibc 2.31")
        for symbols, cause in [
            ("GLIBC_2.38 GLIBC_2.34", "needs glibc 2.38 or later, but the machine has glibc 2.31"),
            ("GLIBC_ABI_DT_RELR GLIBC_2.34", "needs glibc 2.36 or later"),
            ("GLIBCXX_3.4.30", "libstdc++ is too old"),
        ]:
            self.publish(2, shell_script(f'printf "version \\`%s\' not found\\n" {symbols} >&2; exit 1'))
            self.assert_fails_without_a_change(cause)
        self.replace_tool("getconf", "exit 1")
        self.assert_fails_without_a_change("needs glibc, which is missing")

    def test_a_failure_or_signal_among_the_replacements_restores_all_files(self) -> None:
        for file, action, cause in [
            ("new/bin/kelson", "exit 1", "cannot write"),
            ("bin/kelson.new-", "exit 1", "cannot replace"),
            ("librocksdb.so.new-", "kill $PPID", ""),
        ]:
            # The file is the source of the move if a space follows.
            self.replace_tool("mv", f'case "$*" in *{file}*" "*) {action} ;; esac; exec {shutil.which("mv")} "$@"')
            self.assert_fails_without_a_change(cause)

    def test_wrong_arguments_are_refused(self) -> None:
        self.assert_fails_without_a_change("needs a folder", "--prefix")
        self.assert_fails_without_a_change("name a folder", "--prefix=")
        self.assert_fails_without_a_change("no option --force", "--force")
        self.assert_fails_without_a_change("only one", "a", "b")
        self.assert_fails_without_a_change("cannot write to", "--prefix", str(self.archive))

    def test_uninstalling_needs_no_release_and_keeps_a_package(self) -> None:
        self.archive.unlink()
        self.assert_fails_without_a_change("takes no URL", "--uninstall", str(self.release))
        self.replace_tool("dpkg-query", "true")
        self.assert_fails_without_a_change("apt remove", "--uninstall")
        self.replace_tool("dpkg-query", "false")
        self.assertIn("removed Kelson", self.install("--uninstall").stdout)
        self.assertEqual(self.installed(), {})
        self.assertIn("has no bin/kelson", self.install("--uninstall").stdout)

    def test_make_uninstall_removes_unused_units_and_no_files_of_others(self) -> None:
        own = ["kelson-server.service", "kelson-node.service", "crio-.scope.d/kelson.conf"]
        others = {"lib/systemd/system/crio-.scope.d/other.conf", "lib/kelson/bin/kubelet"}
        for name in others | {f"lib/systemd/system/{unit}" for unit in own}:
            (self.prefix / name).parent.mkdir(parents=True, exist_ok=True)
            (self.prefix / name).touch()

        command = ["make", "-C", str(REPOSITORY), "uninstall", f"PREFIX={self.prefix}"]
        environment = {"HOME": str(self.home), "PATH": f"{self.tools}:{os.environ['PATH']}"}
        for systemctl, status, remaining in [("true", 2, set(self.installed())), ("false", 0, others)]:
            self.replace_tool("systemctl", systemctl)
            result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)
            self.assertEqual((result.returncode, set(self.installed())), (status, remaining), result.stderr)

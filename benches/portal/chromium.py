"""Drives a headless Chromium through its DevTools protocol, over a pipe. Needs only Python and Chromium."""

import base64
import fcntl
import json
import os
import shutil
import subprocess
import tempfile
import time
from typing import Any

FLAGS = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--remote-debugging-pipe",
    "--hide-scrollbars",
]


class Browser:
    """One page. The browser ends with it."""

    def __init__(self) -> None:
        names = [os.environ.get("KELSON_TEST_CHROMIUM"), "chromium", "chromium-browser", "google-chrome"]
        program = next((found for name in names if name and (found := shutil.which(name))), None)
        if not program:
            raise SystemExit("there is no chromium on the PATH, and KELSON_TEST_CHROMIUM names none")
        self.profile = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
        # The pipe of the protocol are the descriptors 3 and 4. These here are above them, so that none is overwritten.
        (reader, self.input), (self.output, writer) = os.pipe(), os.pipe()
        to_browser, from_browser = (fcntl.fcntl(end, fcntl.F_DUPFD, 10) for end in (reader, writer))
        os.close(reader)
        os.close(writer)
        script = f'exec "$0" "$@" 3<&{to_browser} 4>&{from_browser}'
        flags = FLAGS + [f"--user-data-dir={self.profile.name}"] + (["--no-sandbox"] if os.getuid() == 0 else [])
        self.process = subprocess.Popen(
            ["bash", "-c", script, program, *flags, "about:blank"],
            pass_fds=[to_browser, from_browser],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        os.close(to_browser)
        os.close(from_browser)
        self.buffer, self.calls, self.session = b"", 0, ""
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        self.call("Page.enable")

    def call(self, method: str, **params: object) -> Any:
        self.calls += 1
        request = {"id": self.calls, "method": method, "params": params}
        if self.session:
            request["sessionId"] = self.session
        os.write(self.input, json.dumps(request).encode() + b"\0")
        while True:
            while b"\0" not in self.buffer:
                read = os.read(self.output, 1 << 20)
                if not read:
                    raise RuntimeError(f"the browser ended during {method}")
                self.buffer += read
            text, self.buffer = self.buffer.split(b"\0", 1)
            answer = json.loads(text)
            if answer.get("id") == self.calls:
                if "error" in answer:
                    raise RuntimeError(f"{method}: {answer['error']}")
                return answer["result"]

    def eval(self, expression: str) -> Any:
        result = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        return result["result"].get("value")

    def wait(self, expression: str, seconds: float = 60) -> None:
        deadline = time.monotonic() + seconds
        while self.eval(expression) is not True:
            if time.monotonic() > deadline:
                text = self.eval("location.href + '\\n' + document.body?.innerText")
                raise RuntimeError(f"not within {seconds} s: {expression}\n{text}")
            time.sleep(0.05)

    def open(self, url: str) -> None:
        self.call("Page.navigate", url=url)
        self.wait("document.readyState === 'complete' && location.href !== 'about:blank'")

    def size(self, width: int, height: int, is_phone: bool = False) -> None:
        self.call(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=is_phone
        )

    def theme(self, name: str) -> None:
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": name}])

    def screenshot(self, file: str) -> None:
        image = self.call("Page.captureScreenshot", format="png")["data"]
        with open(file, "wb") as output:
            output.write(base64.b64decode(image))

    def close(self) -> None:
        self.process.terminate()
        self.process.wait()
        self.profile.cleanup()

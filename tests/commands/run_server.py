"""The program of the tests of `kelson run`: an admission webhook, a conversion webhook and an aggregated API."""

import json
import os
import ssl
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self, body: Any) -> None:
        content = json.dumps(body).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def stream(self) -> None:
        self.send_response(200)
        self.end_headers()
        try:
            while True:
                self.wfile.write(bytes(1 << 16))
        except OSError:
            print("the stream was cut", flush=True)

    def do_GET(self) -> None:
        if "/endless" in self.path:
            return self.stream()
        gauges = {"name": "gauges", "kind": "Gauge", "namespaced": False, "verbs": ["get"]}
        self.answer({"kind": "APIResourceList", "groupVersion": "gauges.example.com/v1", "resources": [gauges]})

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        response: dict[str, Any] = {"allowed": False, "status": {"message": "the process says no"}}
        if review["kind"] == "ConversionReview":
            changed = {"apiVersion": request["desiredAPIVersion"], "by": "the process"}
            objects = [one | changed for one in request["objects"]]
            response = {"result": {"status": "Success"}, "convertedObjects": objects}
        self.answer(review | {"response": response | {"uid": request["uid"]}})


def main() -> None:
    folder = os.environ["KELSON_POD_ROOT"] + "/tmp/serving"
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"{folder}/tls.crt", f"{folder}/tls.key")
    server = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    print(f"pid={os.getpid()} listens", flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main()

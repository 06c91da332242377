#!/usr/bin/env python3
"""An operator with a webhook and a bug: it takes a shop's invoice as a sign that its parcel exists, too."""

import argparse
import json
import os
import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        review["response"] = {"uid": request["uid"], "allowed": not request["object"].get("spec", {}).get("closed")}
        body = json.dumps(review).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def call(path: str, body: bytes | None = None) -> Any:
    url = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}:{os.environ['KUBERNETES_SERVICE_PORT']}{path}"
    headers = {"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}", "Content-Type": "application/json"}
    return urlopen(Request(url, body, headers), context=ssl.create_default_context(cafile=ACCOUNT / "ca.crt"))


def create(shop: Any, name: str) -> bool:
    """Returns whether the ConfigMap is new."""
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"{shop['name']}-{name}"}}
    try:
        call(f"/api/v1/namespaces/{shop['namespace']}/configmaps", json.dumps(body).encode())
    except HTTPError:
        return False
    return True


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--certificates", type=Path, required=True)
    folder = parser.parse_args().certificates
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "tls.crt", folder / "tls.key")
    server = HTTPServer(("127.0.0.1", 9443), Webhook)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()

    for line in call("/apis/example.com/v1/shops?watch=true"):
        event = json.loads(line)
        if event["type"] == "ADDED" and create(event["object"]["metadata"], "invoice"):
            create(event["object"]["metadata"], "parcel")


if __name__ == "__main__":
    main()

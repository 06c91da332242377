"""Gives each Blog a ConfigMap, a Service, and a Secret that outlives it. The argument plants an everyday bug."""

import json
import os
import secrets
import ssl
import sys
import threading
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

BUG = sys.argv[1]
ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
TLS = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
SERVER = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}:{os.environ['KUBERNETES_SERVICE_PORT']}"
BLOGS = "/apis/example.com/v1/namespaces/default/blogs"
CORE = "/api/v1/namespaces/default"
changed = threading.Event()


def send(method: str, path: str, body: Any = None, tolerated: int = 0) -> Any:
    media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}", "Content-Type": media_type}
    try:
        return urlopen(Request(SERVER + path, body and json.dumps(body).encode(), headers, method=method), context=TLS)
    except HTTPError as error:
        if error.code != tolerated:
            raise
        return None


def watch(path: str) -> None:
    while True:
        events = send("GET", f"{path}?watch=true")
        changed.set()
        for line in events:
            kind = json.loads(line)["type"]
            if kind == "DELETED" and path == BLOGS and BUG == "exit":
                os._exit(1)
            if kind == "DELETED" and path == BLOGS and BUG == "wide-cleanup":
                send("DELETE", f"{CORE}/secrets/news", tolerated=404)
            if kind != "MODIFIED" or BUG != "filtered-updates":
                changed.set()


def ensure(resource: str, metadata: Any, **content: Any) -> None:
    is_new = send("POST", f"{CORE}/{resource}", {"metadata": metadata, **content}, tolerated=409)
    if not is_new and resource == "configmaps":
        send("PATCH", f"{CORE}/{resource}/{metadata['name']}", content)


def reconcile(name: str, uid: str) -> None:
    owner = {"apiVersion": "example.com/v1", "kind": "Blog", "name": name, "uid": uid, "controller": True}
    owned = {"name": name, "ownerReferences": [owner]}
    labels = {"blog": "all" if BUG == "wide-selector" else name}
    if BUG == "runs-once" and send("GET", f"{CORE}/secrets/{name}-{uid}", tolerated=404):
        return

    ensure("secrets", {"name": name}, stringData={"password": secrets.token_hex()})
    settings = owned | {"name": "settings"} if BUG in ("fixed-name", "fight") else owned
    ensure("configmaps", settings, data={"title": name if BUG == "fight" else "Welcome"})
    service = {"selector": labels, "ports": [{"port": 80_000 if BUG == "invalid" else 80}]}
    ensure("services", {"name": name} if BUG == "no-owner" else owned, spec=service)

    match BUG:
        case "runs-once":
            ensure("secrets", {"name": f"{name}-{uid}"})
        case "denied":
            ensure("serviceaccounts", owned)
        case "no-subresource":
            send("PATCH", f"{BLOGS}/{name}/status", {"status": {"ready": True}})
        case "finalizer":
            send("PATCH", f"{BLOGS}/{name}", {"metadata": {"finalizers": ["example.com/archive"]}})
        case "wide-selector":
            ensure("pods", owned | {"labels": labels}, spec={"containers": [{"name": "web", "image": "nginx"}]})


def main() -> None:
    watched = ["configmaps", "pods"] if BUG == "unwatched" else ["configmaps", "pods", "services"]
    for path in [BLOGS, *(f"{CORE}/{resource}" for resource in watched)]:
        threading.Thread(target=watch, args=[path], daemon=True).start()
    retry = None
    while True:
        changed.wait(retry)
        changed.clear()
        try:
            for blog in json.load(send("GET", BLOGS))["items"]:
                reconcile(blog["metadata"]["name"], blog["metadata"]["uid"])
            retry = None
        except HTTPError:
            retry = 0.2


if __name__ == "__main__":
    main()

"""Records the results of a kube-apiserver for the requests of steps.txt, in place.

Usage: record.py URL TOKEN. The server must be a new one, on this machine: its certificate is not verified.
"""

import json
import ssl
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

PATCHES = {
    "APPLY": "apply-patch+yaml",
    "MERGE": "merge-patch+json",
    "STRATEGIC": "strategic-merge-patch+json",
    "JSON": "json-patch+json",
}


def outcome(code: int, reply: dict[str, Any], versions: dict[str, str]) -> dict[str, Any]:
    """The parts of a response that mod.rs compares."""
    if reply["kind"] == "Status":
        return {"code": code, "message": reply.get("message", "")}
    metadata = reply["metadata"]
    found: dict[str, Any] = {"code": code}
    found["written"] = versions.get(metadata["uid"]) != metadata.get("resourceVersion")
    versions[metadata["uid"]] = metadata.get("resourceVersion")
    if reply["kind"] in ("ConfigMap", "Widget"):
        found |= {name: reply[name] for name in ("data", "spec", "status") if name in reply}
        found |= {name: metadata[name] for name in ("labels", "annotations", "finalizers") if name in metadata}
    for entry in metadata.get("managedFields", []):
        words = [entry.get(name, "") for name in ("manager", "operation", "apiVersion", "subresource")]
        words.append("" if entry.get("time") else "untimed")
        found[" ".join(filter(None, words))] = entry["fieldsV1"]
    return found


def main() -> None:
    url, token = sys.argv[1:]
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    file = Path(__file__).with_name("steps.txt")
    lines: list[str] = []
    versions: dict[str, str] = {}
    collection = ""
    for line in file.read_text().splitlines():
        if not line.startswith("= "):
            lines.append(line)
        if line.startswith("@ "):
            collection = line[2:]
        if not line[:1].isupper():
            continue
        verb, path, body = (line + " ").split(" ", 2)
        headers = {
            "Authorization": f"Bearer {token}",
            "Content-Type": f"application/{PATCHES.get(verb, 'json')}",
            "User-Agent": "agent/1.0",
        }
        method = "PATCH" if verb in PATCHES else verb
        request = urllib.request.Request(url + collection + path, body.strip().encode() or None, headers, method=method)
        try:
            response = urllib.request.urlopen(request, context=context)
        except urllib.error.HTTPError as error:
            response = error
        found = outcome(response.status, json.load(response), versions)
        if collection.endswith("customresourcedefinitions"):
            found = {"code": found["code"]}
            time.sleep(3)
        lines.append("= " + json.dumps(found, separators=(",", ":")))
    file.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()

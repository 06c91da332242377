"""Writes the CustomResourceDefinitions of Gateway API's standard channel from its Go module, one on each line."""

import json
import subprocess
from pathlib import Path
from typing import Any

import yaml

# The version that the Traefik of src/ingress/traefik.yaml is built with.
MODULE = "sigs.k8s.io/gateway-api@v1.5.1"
OUTPUT = Path(__file__).parent / "src/ingress/gateway_api.json"


def without_descriptions(value: Any) -> Any:
    """Descriptions are most of the bytes that each server would keep. A property named `description` stays."""
    if isinstance(value, list):
        return [without_descriptions(item) for item in value]
    if isinstance(value, dict):
        kept = {key: item for key, item in value.items() if key != "description" or not isinstance(item, str)}
        return {key: without_descriptions(item) for key, item in kept.items()}
    return value


def main() -> None:
    module = json.loads(subprocess.check_output(["go", "mod", "download", "-json", MODULE], cwd="/"))
    lines = []
    for file in sorted(Path(module["Dir"], "config/crd/standard").glob("*.yaml")):
        for document in yaml.safe_load_all(file.read_text()):
            if document["kind"] == "CustomResourceDefinition":
                document.pop("status", None)
                lines.append(json.dumps(without_descriptions(document), separators=(",", ":")))
    text = "[\n" + ",\n".join(lines) + "\n]\n"
    # Cargo compiles the crate again after any write.
    if not OUTPUT.exists() or OUTPUT.read_text() != text:
        OUTPUT.write_text(text)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Writes resource-types.csv: the types of the providers that a region implements, and where each can be created.

The facts are the paths and methods of the requests in Microsoft's SDK for Python and in its CLI, which pip downloads.
"""

import re
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Iterator
from pathlib import Path

PROVIDERS = """Authorization Capacity Compute ContainerRegistry ContainerService Insights KeyVault ManagedIdentity
Monitor Network OperationalInsights Resources""".split()

# A second version of a package has types that the first one lacks: those of a preview, or older ones.
PACKAGES = """applicationinsights==4.1.0 authorization==4.0.0 authorization==5.0.0b2 compute==39.1.0
containerregistry==14.0.0 containerregistry==16.0.0 containerservice==41.9.0 containerservice==41.9.0b1
containerservicefleet==4.0.0 containerservicesafeguards==1.0.0b1 dns==9.0.0 dnsresolver==1.1.0 frontdoor==2.0.0
keyvault==14.1.0 loganalytics==14.0.0 monitor==6.0.2 monitor==7.0.0 monitorworkspaces==1.0.0 msi==7.1.0
network==33.2.0 privatedns==2.0.0 reservations==3.0.0 resource==26.0.0 resource-deployments==2.0.0
resource-deploymentscripts==1.0.0b1 resource-deploymentstacks==1.0.0 resource-links==1.0.0b1 resource-locks==1.0.0
resource-policy==1.0.0 resource-privatelinks==1.0.0b1 resource-templatespecs==1.0.0 trafficmanager==2.0.0""".split()
CLI = "azure-cli==2.91.0"

# Child types that are a parameter of the path, by the type of their parent.
CHOSEN = {
    "components": "analyticsItems myanalyticsItems",
    "dnszones": "A AAAA CAA CNAME DS MX NAPTR NS PTR SOA SRV TLSA TXT",
    "privatednszones": "A AAAA CNAME MX PTR SOA SRV TXT",
    "trafficmanagerprofiles": "azureEndpoints externalEndpoints nestedEndpoints",
}

REQUEST = re.compile(r"\ndef build_|\(AAZHttpOperation\):")
PATH = re.compile(r'"(/[^"\s]*providers/[^"\s]+)"', re.IGNORECASE)
METHOD = re.compile(r'(?:method=|return )"(GET|PUT|PATCH|POST|DELETE|HEAD)"')


def requests(wheel: Path) -> Iterator[tuple[str, str]]:
    """The method and the path of each request that a package can make."""
    with zipfile.ZipFile(wheel) as archive:
        for name in archive.namelist():
            if not name.endswith(".py") or "/aio/" in name:
                continue
            for source in REQUEST.split(archive.read(name).decode())[1:]:
                path = PATH.search(source)
                method = METHOD.search(source)
                if path and method:
                    yield method[1], path[1]


def scope(prefix: str) -> str:
    """The kind of scope that stands before a namespace."""
    shapes = {"": "tenant", "/subscriptions/{}": "subscription", "/subscriptions/{}/resourcegroups/{}": "group"}
    return shapes.get(re.sub(r"\{[^}]*\}", "{}", prefix.lower()), "any")


def main() -> None:
    namespaces = {f"microsoft.{name.lower()}": f"Microsoft.{name}" for name in PROVIDERS}
    types: dict[str, tuple[str, set[str]]] = {}
    with tempfile.TemporaryDirectory() as folder:
        for package in [f"azure-mgmt-{package}" for package in PACKAGES] + [CLI]:
            download = ["download", "--quiet", "--no-deps", "--only-binary", ":all:", "--dest", folder, package]
            subprocess.run([sys.executable, "-m", "pip", "--disable-pip-version-check", *download], check=True)
        found = sorted({request for wheel in Path(folder).iterdir() for request in requests(wheel)}, reverse=True)

    for method, path in found:
        prefix, _, rest = path.rpartition("/providers/")
        namespace, *segments = rest.split("?")[0].strip("/").split("/")
        if namespace.lower() not in namespaces or not segments or method == "POST":
            continue
        *parents, last = segments[::2]
        if any("{" in parent for parent in parents):
            continue
        for name in CHOSEN.get(segments[0].lower(), "").split() if "{" in last else [last]:
            kind = "/".join([namespaces[namespace.lower()], *parents, name])
            _, scopes = types.setdefault(kind.lower(), (kind, set()))
            if method == "PUT":
                scopes.add(scope(prefix))

    rows = [f"{kind},{' '.join(sorted(scopes))}\n" for _, (kind, scopes) in sorted(types.items())]
    Path(__file__).with_name("resource-types.csv").write_text("type,created_in\n" + "".join(rows))
    print(f"{len(rows)} types")


if __name__ == "__main__":
    main()

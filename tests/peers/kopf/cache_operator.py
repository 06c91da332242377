"""A correct operator with kopf's default settings: a handler that fails runs again after 60 s.

Each Cache gets a Secret with a random password, a ConfigMap, and a Service while it is exposed.
"""

import secrets
from typing import Any

import kopf
import pykube

CACHES = ("example.com", "v1", "caches")


def owned(name: str, **fields: Any) -> dict[str, Any]:
    manifest = {"metadata": {"name": name}, **fields}
    kopf.adopt(manifest)
    return manifest


def ensure(child: pykube.objects.APIObject) -> None:
    if not child.exists():
        child.create()


# A crash can leave a change half done, and the next spec can equal the last one that was handled. So each start
# reconciles, too.
@kopf.on.create(*CACHES)
@kopf.on.update(*CACHES)
@kopf.on.resume(*CACHES)
def reconcile(name: str, spec: kopf.Spec, meta: kopf.Meta, patch: kopf.Patch, **_: Any) -> None:
    api = pykube.HTTPClient(pykube.KubeConfig.from_file())
    password = secrets.token_hex(12)
    login = {"password": password, "url": f"redis://:{password}@{name}"}
    ensure(pykube.Secret(api, owned(name, stringData=login)))

    data = {"size": str(spec["size"])}
    settings = pykube.ConfigMap(api, owned(name, data=data))
    if settings.exists():
        settings.patch({"data": data})
    else:
        settings.create()

    service = pykube.Service(api, owned(name, spec={"ports": [{"port": 6379}]}))
    if spec.get("exposed"):
        ensure(service)
    else:
        service.delete()
    patch.status["observedGeneration"] = meta["generation"]

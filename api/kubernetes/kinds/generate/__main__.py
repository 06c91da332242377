"""Writes the generated files of kelson-kinds and kelson-kube from the sources of Kubernetes: `make generate`.

Needs go, which fetches the modules of upstream.py if they are not in its cache, and PyYAML.
"""

import os

import enums
import facts
import features
import kinds
import policy
import resources
import schema
import upstream
import versions

os.chdir(os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))
upstream.download()
versions.write("src/versions/releases.rs")
known = facts.read("generate/facts.txt")
schema.write(known, "src")
served = resources.write(known, "src/resources.txt")
kinds.write(served, "src/kinds")
features.write("src/features/table.rs")
policy.write("../apiserver/src/auth/rbac/policy.txt")
enums.write(known, "../apiserver/src/openapi/enums.txt")

"""The clients of a region, from outside the host cluster."""

import base64
import json
import re
import urllib.request
from typing import Any

from hosted.api import Api, client_of, is_ready, run, until
from hosted.lab import DOMAIN
from hosted.programs import NEXT_VERSION, RELEASE
from hosted.site import APPS, CORE, DEFAULT, NAMESPACE, Site, Tenant, minor
from lib.checkout import REPOSITORY
from lib.dev_cluster import manifest
from lib.outcomes import passed

CONFIGURATIONS = REPOSITORY / "tests/suites/clusters/terraform"
RESOURCES = "/apis/kelson.dev/v1alpha1/namespaces/default/hostedclusters"
# The region copies the logs from the members at intervals.
LOG_SECONDS = 120


def commands(site: Site) -> None:
    cluster = site.create("commands")
    assert cluster.api.url.startswith(f"https://{cluster.uid}.{DOMAIN}"), cluster.api.url
    assert cluster.name in site.kelson("list")
    cluster.kelson("credentials", f"--kubeconfig={site.scratch}/context")
    run("kubectl", f"--kubeconfig={site.scratch}/context", "get", "nodes")
    cluster.deploy("web")
    assert cluster.kubectl("exec", "deployment/web", "--", "echo", "hello") == "hello\n"
    cluster.kelson("scale", "--nodes=3")
    assert len(cluster.ready_nodes()) == 3
    until(lambda: cluster.kelson("health"), "a healthy cluster")
    passed("kelson cluster creates and scales a cluster whose pods run")

    query = ["logs", cluster.name, f"--data-dir={site.data}", "--query=KubeEvents | distinct Reason"]
    until(lambda: "ScalingReplicaSet" in run(site.options.kelson, *query), "an event in the logs", LOG_SECONDS)
    assert cluster.name in site.kelson("cost", "--forecast")
    passed("it has logs and costs")

    cluster.kelson("delete")
    collections = [f"{CORE}/{plural}" for plural in ("pods", "secrets", "persistentvolumeclaims")]
    collections += [f"{APPS}/statefulsets", f"/apis/networking.k8s.io/v1/namespaces/{NAMESPACE}/networkpolicies"]
    until(lambda: not any(map(cluster.on_host, collections)), "the end of the cluster's objects on the host")


def az(site: Site) -> None:
    name = site.prefix + "az"
    site.az("group", "create", "--name=default", "--location=westus2")
    site.az("aks", "create", "--resource-group=default", f"--name={name}", "--node-count=1", "--no-ssh-key")
    cluster = Tenant(site, name)
    cluster.az("get-credentials", f"--file={site.scratch}/context")
    run("kubectl", f"--kubeconfig={site.scratch}/context", "get", "nodes")
    cluster.deploy("web")
    cluster.az("scale", "--node-count=2")
    assert len(cluster.ready_nodes()) == 2
    passed("az creates and scales a cluster")

    assert name in json.dumps(site.az("consumption", "usage", "list")), "the cluster is not billed"
    region = site.log_in()
    path = f"/v1/workspaces/{name}/query"
    query = {"query": 'KubeEvents | where Reason == "ScalingReplicaSet" and Name == "web"'}
    until(lambda: region.call("POST", path, query)["tables"][0]["rows"], "an event in the logs", LOG_SECONDS)
    request = ["--method=post", f"--url={region.url}{path}", f"--resource={region.url}", "--body", json.dumps(query)]
    assert site.az("rest", *request)["tables"][0]["rows"]
    cluster.az("delete", "--yes")
    assert not site.listed()


def portal(site: Site) -> None:
    cluster = site.create("portal")
    tls = urllib.request.HTTPSHandler(context=site.log_in().context)
    browser = urllib.request.build_opener(tls, urllib.request.HTTPCookieProcessor())

    def page(url: str) -> str:
        with browser.open(url, timeout=30) as response:
            return str(response.read().decode())

    base = f"https://portal.{DOMAIN}"
    leader = site.leader()["metadata"]["name"]
    printed = site.kubectl("exec", leader, "--", "kelson", "portal", "link", "--data-dir=/var/lib/kelson")
    (link,) = re.findall(r"https?://\S+", printed)
    assert link.startswith(base), link.partition("?")[0]
    assert cluster.name in page(link)
    assert cluster.name in page(f"{base}/costs")
    (node,) = cluster.ready_nodes()
    uid = cluster.api.call("GET", f"/api/v1/nodes/{node}")["metadata"]["uid"]
    assert uid in page(f"{base}/cluster/default/{cluster.name}/object/core/v1/nodes/-/{node}?tab=yaml&full=1")


def terraform(site: Site) -> None:
    for name in ("common", "basic"):
        text = (CONFIGURATIONS / f"{name}.tf.txt").read_text()
        (site.scratch / f"{name}.tf").write_text(text.replace('= "basic"', f'= "{site.prefix}basic"'))

    def tofu(verb: str, *flags: str) -> str:
        command = [site.options.terraform / "bin/tofu", f"-chdir={site.scratch}", verb, "-no-color", "-input=false"]
        return site.sourcing("terraform.sh", "env", "CHECKPOINT_DISABLE=1", *command, *flags, seconds=300)

    tofu("init", f"-plugin-dir={site.options.terraform}/plugins")
    tofu("apply", "-auto-approve")
    assert DOMAIN in (site.scratch / "terraform.tfstate").read_text()
    tofu("plan", "-detailed-exitcode")
    assert "0 added, 1 changed, 0 destroyed" in tofu("apply", "-auto-approve", "-var=step=1")
    tofu("destroy", "-auto-approve", "-var=step=1")
    assert not site.listed()


def declare(site: Site, name: str, **spec: Any) -> Api:
    """Creates a HostedCluster, and returns a client with the kubeconfig of its Secret."""
    site.host.call("POST", RESOURCES, manifest("kelson.dev/v1alpha1", "HostedCluster", name, spec=spec))
    if not site.options.keep:
        site.stack.callback(site.host.status, "DELETE", f"{RESOURCES}/{name}")
    try:
        until(lambda: is_ready(site.host.call("GET", f"{RESOURCES}/{name}")), f"{name} to be Ready", 90)
    except AssertionError as error:
        error.add_note(json.dumps(site.host.call("GET", f"{RESOURCES}/{name}").get("status")))
        raise
    secret = site.host.call("GET", f"{DEFAULT}/secrets/{name}-kubeconfig")
    (site.scratch / name).write_bytes(base64.b64decode(secret["data"]["value"]))
    return client_of(site.scratch / name)


def resource(site: Site) -> None:
    def change(name: str, **spec: Any) -> None:
        site.host.call("PATCH", f"{RESOURCES}/{name}", {"spec": spec})

    def stateful_set(api: Api) -> str:
        return f"{APPS}/statefulsets/cluster-{api.url.removeprefix('https://').partition('.')[0]}"

    def is_gone(*paths: str) -> bool:
        return all(site.host.status("GET", path) == 404 for path in paths)

    name, fork_name = site.prefix + "main", site.prefix + "fork"
    main = declare(site, name, kubernetesVersion=RELEASE.minor, pools=[{"name": "work", "nodes": 1}])
    main.call("POST", f"{DEFAULT}/configmaps", {"metadata": {"name": "note"}})
    change(name, pools=[{"name": "work", "nodes": 2}])
    until(lambda: len(main.items("/api/v1/nodes")) == 2, "a second node")
    passed("a HostedCluster gets a kubeconfig, and its pools follow it")

    fork = declare(site, fork_name, forkOf=name)
    assert fork.url != main.url and "note" in fork.items(f"{DEFAULT}/configmaps")
    change(fork_name, idleTimeout="5s")
    until(lambda: site.host.call("GET", stateful_set(fork))["spec"]["replicas"] == 0, "the fork to sleep", 90)
    change(fork_name, timeToLive="1s")
    until(lambda: is_gone(stateful_set(fork), f"{DEFAULT}/secrets/{fork_name}-kubeconfig"), "the fork to expire")
    passed("its fork sleeps when idle, and ends with its time to live")

    change(name, kubernetesVersion=NEXT_VERSION)
    until(lambda: minor(main.call("GET", "/version")["gitVersion"]) == NEXT_VERSION, "the upgrade", 90)
    site.host.call("DELETE", f"{RESOURCES}/{name}")
    paths = [f"{RESOURCES}/{name}", stateful_set(main), f"{DEFAULT}/secrets/{name}-kubeconfig"]
    until(lambda: is_gone(*paths), "the deletion", 90)

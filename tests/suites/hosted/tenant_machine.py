"""A tenant's machine behind a NAT joins a hosted cluster, and serves a page through an upgrade."""

import shutil

from hosted import lab
from hosted.api import is_ready, run, until
from hosted.diagnosis import print_end, section
from hosted.lab import TENANT, control
from hosted.programs import NEXT_VERSION, RELEASE
from hosted.site import DEFAULT, Site, Tenant
from kubernetes.kubeadm import pack_image
from lib.dev_cluster import manifest
from lib.machines import Machine, Service
from lib.outcomes import passed
from servers.web_application import request

IMAGE = "kelson.test/web:1"
NODE_PORT = 30080
CALL_API = """cd /var/run/secrets/kubernetes.io/serviceaccount
for host in "$KUBERNETES_SERVICE_HOST" kubernetes.default.svc; do
  curl -fsS --max-time 5 --cacert ca.crt -H "Authorization: Bearer $(cat token)" "https://$host/api"
done"""


def join(site: Site, cluster: Tenant, node: Machine) -> Service:
    options = site.options
    pack_image(options.kelson, IMAGE, [f"{shutil.which('curl')}=/bin/curl"], site.scratch / "web.tar")
    (site.scratch / "token").write_text(run(options.kelson, "node", "token", f"--kubeconfig={cluster.kubeconfig}"))
    flags = [f"--token-file={site.scratch}/token", f"--image={site.scratch}/web.tar"]
    flags += [f"--program-dir={options.programs}", f"--kubelet-config={options.state}/kubelet.json"]
    return node.start(options.kelson, "node", "join", cluster.api.url, *flags)


def deploy(cluster: Tenant) -> None:
    script = "echo hello | tee /tmp/index.html; exec httpd -f -h /tmp"
    container = {"name": "web", "image": IMAGE, "command": ["sh", "-c", script]}
    spec = {"nodeSelector": {"kubernetes.io/hostname": TENANT}, "containers": [container]}
    pod = manifest("v1", "Pod", "web", spec=spec)
    pod["metadata"]["labels"] = {"app": "web"}
    cluster.api.call("POST", f"{DEFAULT}/pods", pod)
    service = {"type": "NodePort", "selector": {"app": "web"}, "ports": [{"port": 80, "nodePort": NODE_PORT}]}
    cluster.api.call("POST", f"{DEFAULT}/services", manifest("v1", "Service", "web", spec=service))


def check_pod(cluster: Tenant, node: Machine) -> None:
    def shell(script: str) -> str:
        return cluster.kubectl("exec", "web", "--", "sh", "-ec", script)

    until(lambda: is_ready(cluster.api.call("GET", f"{DEFAULT}/pods/web")), "the pod")
    until(lambda: request(f"{node.address}:{NODE_PORT}", "/", 3) == "hello\n", "the page")
    # The router chooses a member for each connection, and each member needs its own way to the node.
    until(lambda: all(cluster.kubectl("logs", "web") == "hello\n" for _ in range(9)), "the log, nine times in a row")
    until(lambda: shell("curl -fsS --max-time 5 http://web/") == "hello\n", "the page by the name of its Service")
    until(lambda: shell(CALL_API).count("APIVersions") == 2, "the API from the pod")


def upgrade(cluster: Tenant, node: Machine) -> None:
    cluster.kelson("upgrade", f"--kubernetes-version={NEXT_VERSION}", "--control-plane-only")
    assert cluster.version() == NEXT_VERSION
    assert list(cluster.ready_nodes().values()) == [RELEASE.minor] * 2, cluster.ready_nodes()
    check_pod(cluster, node)
    passed("the control plane is upgraded before the nodes")

    cluster.kelson("upgrade", f"--kubernetes-version={NEXT_VERSION}")
    versions = cluster.ready_nodes()
    assert versions.pop(TENANT) == RELEASE.minor and list(versions.values()) == [NEXT_VERSION], versions
    check_pod(cluster, node)
    (container,) = cluster.api.call("GET", f"{DEFAULT}/pods/web")["status"]["containerStatuses"]
    assert container["restartCount"] == 0
    passed("the pool follows, and the tenant's container runs on")


def machine(site: Site) -> None:
    cluster = site.create("machine", "standard")
    control().power_off(TENANT)
    control().power_on(TENANT)
    if not site.options.keep:
        site.stack.callback(control().power_off, TENANT)
    node = lab.machine(TENANT, site.options.results)
    joined = join(site, cluster, node)
    try:
        until(lambda: joined.process.poll() is not None or TENANT in cluster.ready_nodes(), "the tenant's Node", 120)
        assert joined.process.poll() is None, "kelson node join has ended"
        deploy(cluster)
        check_pod(cluster, node)
        passed("a tenant's machine serves a page, and its pod has logs, exec, DNS and the API")
        upgrade(cluster, node)
    except Exception:
        for log in [joined.log, *node.path("/var/lib/kelson/node/log").glob("kube*.log")]:
            with section(f"the tenant's {log.name}"):
                print_end(log.read_text(errors="replace"))
        with section("the tenant's objects"):
            print(cluster.kubectl("get", "nodes,pods,endpointslices", "--all-namespaces", "--output=wide"))
        raise

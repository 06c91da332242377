"""Adds an application with two replicas to the high-availability test. It must answer each request during a drain."""

from pathlib import Path

from servers import web_application
from servers.ha_cluster import Cluster, Feature, Writer
from servers.web_application import SETTLE_SECONDS

MANIFESTS = Path(__file__).with_suffix(".yaml")
# The Service's node port.
PORT = 30080


class Replicas(Feature):
    def deploy(self, cluster: Cluster) -> list[Writer]:
        cluster.kubectl("apply", f"--filename={MANIFESTS}")
        self.check(cluster)
        address = f"{cluster.workers[0].address}:{PORT}"

        def get(_: str) -> bool:
            return web_application.request(address, "/") == "replica\n"

        return [Writer("two replicas", get, interval=0.2, most_open=10, survives_drains=True)]

    def check(self, cluster: Cluster) -> None:
        cluster.kubectl("rollout", "status", "deployment/replicas", f"--timeout={SETTLE_SECONDS}s")

"""A secured cluster of three nodes, and the Node.js programs that measure it."""

import contextlib
import json
import subprocess
from collections.abc import Iterator, Sequence
from typing import Any

from common import ROOT, Cluster, serving


def run_node(script: str, argument: str, settings: dict[str, Any]) -> Any:
    command = ["node", f"{ROOT}/bench/nodejs/{script}", argument]
    output = subprocess.check_output(command, input=json.dumps(settings).encode(), timeout=120)
    return json.loads(output)


class Deployment:
    """A cluster, and the package of the same source tree."""

    def __init__(self, cluster: Cluster, tree: str) -> None:
        self.cluster = cluster
        self.tree = tree
        self.tokens: dict[str, str] = {}

    def token(self, name: str) -> str:
        if name not in self.tokens:
            token = self.cluster[1].call("PROJECT", "CREATE", name, "TOKEN", "READWRITE")
            self.tokens[name] = token.decode()
        return self.tokens[name]

    def settings(self, projects: Sequence[str]) -> dict[str, Any]:
        return {
            "lib": f"{self.tree}/client/nodejs/lib",
            "nodes": [f"{node.host}:{node.port}" for node in self.cluster.nodes],
            "pids": [node.process.pid for node in self.cluster.nodes],
            "ca": self.cluster.certificate("ca.pem"),
            "projects": [{"name": name, "token": self.token(name)} for name in projects],
        }

    def run(self, measurement: str, projects: Sequence[str], load: str = "") -> Any:
        return run_node("workers.cjs", measurement, {**self.settings(projects), "load": load})


@contextlib.contextmanager
def deployed(directory: str, *settings: str, tree: str = ROOT) -> Iterator[Deployment]:
    binary = f"{tree}/build/node/invoke-kvd"
    with serving(directory, 3, settings, binary, has_tls=True, has_auth=True) as cluster:
        cluster.wait_newest_level()
        yield Deployment(cluster, tree)

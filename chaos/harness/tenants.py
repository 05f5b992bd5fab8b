"""Prepares a cluster for the workload in chaos/tenants, which needs TLS and authentication."""

import argparse
import json
import os
import secrets
import subprocess
from pathlib import Path

from harness import walls
from harness.hosts import Cluster, Node
from harness.resp import info_of

NAME = "tenants"
LEVEL = 6  # for the limits on work and script time
PROJECTS_MIN = 50
START_TIMEOUT_S = 600
ROOT = Path(__file__).resolve().parents[2]


def build_addon() -> None:
    """IKV_ADDON names an addon to use instead."""
    if "IKV_ADDON" in os.environ:
        return
    package = ROOT / "client/nodejs"
    headers = package / "node_modules/node-api-headers/include"
    if not headers.exists():
        subprocess.run(["npm", "ci", "--ignore-scripts", "--silent"], cwd=package, check=True)
    environment = {"NODE_INCLUDE_DIR": str(headers), "CFLAGS": "-g1"}
    if os.path.exists("/usr/lib/ccache/cc"):
        environment.update(CC="/usr/lib/ccache/cc", CCACHE_BASEDIR=str(ROOT), CCACHE_NOHASHDIR="1")
    command = ["node", "scripts/build.js"]
    subprocess.run(command, cwd=package, env={**environment, **os.environ}, check=True)


def secure(cluster: Cluster) -> None:
    """The harness itself and the peers keep using plaintext."""
    folder = Path(cluster.directory, "secrets")
    hosts = [cluster.network.host(n) for n in range(1, len(cluster.nodes) + 2)]  # one may join
    command = [str(ROOT / "scripts/make-certs"), str(folder), "chaos", "1", *hosts]
    # A node refuses to start before its certificate is valid, and its clock may go back by a day.
    backdate = walls.backdated(2) if walls.library() else []
    subprocess.run([*backdate, *command], check=True)
    cluster.credentials = ("admin", secrets.token_hex(16))
    (folder / "admin").touch(0o600)
    (folder / "admin").write_text(cluster.credentials[1])
    cluster.settings.update(
        auth="required",
        admin_token_file=folder / "admin",
        tls="optional",
        tls_cert=folder / "node-1.pem",
        tls_key=folder / "node-1.key",
    )


def has_level(node: Node) -> bool:
    with node.client() as client:
        return int(info_of(client, "cluster")["feature_level"]) >= LEVEL


def configure(cluster: Cluster, options: argparse.Namespace, history: str) -> list[str]:
    """Returns the command that starts the workload."""
    secret = cluster.nodes[0].call("CREDENTIAL", "CREATE", "platform", "PLATFORM", timeout_s=30)
    settings = {
        "nodes": [f"{node.host}:{node.port}" for node in cluster.nodes],
        "ca": os.path.join(cluster.directory, "secrets/ca.pem"),
        "secret": secret.decode(),
        "projects": options.projects,
        "seed": options.seed,
        "rate": options.rate,
        "history": history,
    }
    path = Path(cluster.directory, "secrets/workload.json")
    path.write_text(json.dumps(settings))
    return ["node", str(ROOT / "chaos/tenants/main.js"), str(path)]


def output(directory: str) -> list[str]:
    return Path(directory, "workload.log").read_text(errors="replace").splitlines()

"""Runs etcd on the hosts of chaos/run, so that the same defects apply to it."""

import contextlib
import http.client
import json
import secrets
from typing import Any

from common import etcd_command
from harness.hosts import Cluster, Node


class Member(Node):
    def command_line(self, binary: str) -> list[str]:
        peers = {n.name: f"http://{n.advertised_host}:{n.peer_port}" for n in self.cluster.nodes}
        urls = f"http://{self.host}:{self.port}", f"http://{self.host}:{self.peer_port}"
        return etcd_command(self.name, self.data, *urls, peers)

    def post(self, path: str, body: dict[str, str], timeout_s: float = 2) -> Any:
        connection = http.client.HTTPConnection(self.host, self.port, timeout=timeout_s)
        with contextlib.closing(connection):
            connection.request("POST", f"/v3/{path}", json.dumps(body))
            response = connection.getresponse()
            if response.status != 200:
                raise ConnectionError(response.read().decode())
            return json.load(response)

    def leads(self) -> bool:
        status = self.post("maintenance/status", {})
        return bool(status.get("leader") == status["header"]["member_id"])

    def provoke_log_line(self) -> None:
        """Every member logs a new role."""
        with contextlib.suppress(OSError):
            self.cluster.others(self)[0].post("auth/role/add", {"name": secrets.token_hex(4)})


class EtcdCluster(Cluster):
    def __init__(self, directory: str, network: Any) -> None:
        super().__init__(directory, network, 0, "etcd", {"shards": 1})
        self.nodes = [Member(self, number) for number in (1, 2, 3)]

    def why_unhealthy(self) -> str | None:
        for member in self.nodes:
            try:
                member.post("kv/range", {"key": "AA=="})
            except OSError as error:
                return f"{member.name}: {error}"
        return None

    def shards_led_by(self, node: Member) -> list[int]:
        return [] if any(other.leads() for other in self.others(node)) else [0]

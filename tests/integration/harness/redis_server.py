"""A Redis server beside ours, to compare with and to move from."""

import os
import shutil
import subprocess

from harness.cluster import free_port
from harness.resp import Client
from harness.server import end_with_parent
from harness.wait import wait_for


def redis_program():
    """IKV_REDIS selects another server, such as Valkey."""
    return (os.environ.get("IKV_REDIS") or shutil.which("redis-server")
            or shutil.which("redis-check-rdb"))


class Redis:
    """A Redis server. Debian's redis-tools bring the program under another name, and it is by its
    name that it knows what to do."""

    def __init__(self, test, *settings):
        self.port = free_port()
        self.url = f"redis://127.0.0.1:{self.port}"
        self.settings = ("--dir", test.folder, *settings)
        test.addCleanup(self.end)
        self.start()

    def start(self):
        self.process = subprocess.Popen(
            ["redis-server", "--port", str(self.port), "--bind", "127.0.0.1", "--save", "",
             *self.settings],
            executable=redis_program(),
            stdout=subprocess.DEVNULL,
            preexec_fn=end_with_parent,  # noqa: PLW1509 - no threads yet
        )
        wait_for(lambda: Client(self.port).close() is None, "redis-server to listen")

    def client(self):
        return Client(self.port)

    def end(self):
        self.process.kill()
        self.process.wait()


class RedisCluster:
    """The primaries of a Redis Cluster, which start with equal shares of the slots."""

    def __init__(self, test, count, *settings):
        self.test, self.settings, self.nodes = test, settings, []
        for i in range(count):
            self.add_node(16384 * i // count, 16384 * (i + 1) // count - 1)
        self.url = self.nodes[0].url
        self.wait_agreed()

    def add_node(self, *slots):
        bus = free_port()
        node = Redis(self.test, "--cluster-enabled", "yes", "--cluster-port", str(bus),
                     "--cluster-config-file", f"nodes-{bus}.conf", "--dbfilename", f"{bus}.rdb",
                     "--repl-diskless-sync-delay", "0", *self.settings)
        node.id = node.client().call("CLUSTER", "MYID")
        node.client().call("CLUSTER", "SET-CONFIG-EPOCH", len(self.nodes) + 1)
        if slots:
            node.client().call("CLUSTER", "ADDSLOTSRANGE", *slots)
        for other in self.nodes:
            other.client().call("CLUSTER", "MEET", "127.0.0.1", node.port, bus)
        self.nodes.append(node)
        return node

    def wait_agreed(self):
        def is_ready(client):
            known, info = client.pipeline([("CLUSTER", "NODES"), ("CLUSTER", "INFO")])
            return b"cluster_state:ok" in info and all(node.id in known for node in self.nodes)

        wait_for(lambda: all(is_ready(node.client()) for node in self.nodes), "the Redis Cluster")

    def write(self, *commands):
        """Sends the commands to every node. Only the owner of a key runs its command."""
        for node in self.nodes:
            node.client().pipeline(commands)

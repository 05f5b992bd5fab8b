"""The unawaited calls of the Node.js package keep their order while the cluster changes."""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator

from harness.case import ClusterTest, long
from harness.cli import invoke_kv
from harness.cluster import run_server
from harness.fixtures.addon import OFFLINE, TESTS, build
from harness.fixtures.splits import ask_for_split, shard_of, splits_of
from harness.wait import wait_for

PROJECTS = ["shop", "blog"]
PATIENCE_S = 120


class CallOrderTest(ClusterTest):
    def begin(self, n: int, **settings: int) -> None:
        build()
        self.cluster = self.start_cluster(n, shards=2, **settings)
        self.cluster.wait_newest_level()
        node = self.cluster[1]
        addresses = f"{node.host}:{node.port}", f"http://{node.host}:{node.http_port}"
        self.program = self.enterContext(
            subprocess.Popen(
                ["node", os.path.join(TESTS, "order-under-change.cjs"), *addresses, *PROJECTS],
                env={**os.environ, **OFFLINE},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
        )
        self.addCleanup(self.program.kill)
        with self.calls():
            pass  # The stores open their sessions.

    def toggle(self, answer: str) -> None:
        assert self.program.stdout is not None
        print(file=self.program.stdin, flush=True)
        self.assertEqual(self.program.stdout.readline().strip(), answer)

    @contextlib.contextmanager
    def calls(self) -> Iterator[None]:
        self.toggle("started")
        yield
        self.toggle("in order")

    def run_cli(self, *words: str) -> None:
        code, out, err = invoke_kv(self.cluster.nodes, *words)
        self.assertEqual(code, 0, out + err)

    @long
    def test_across_a_split_and_a_move(self) -> None:
        self.begin(4, replicas=3)
        node = self.cluster[1]
        with self.calls():
            shard = ask_for_split(node, "ISOLATE", PROJECTS[0])
            wait_for(lambda: splits_of(node)[0]["state"] == b"done", "the split", PATIENCE_S)
            self.assertEqual(shard_of(node, PROJECTS[0]), shard)
        with self.calls():
            leader = self.cluster[wait_for(lambda: node.shards()[shard]["leader"], "a leader")]
            self.run_cli("cluster", "drain", str(leader.id))
            wait_for(lambda: leader.shards()[shard]["role"] == "none", "the move", PATIENCE_S)

    def test_across_a_mass_expiry_and_a_restore(self) -> None:
        self.begin(1)
        node = self.cluster[1]
        with self.calls(), node.client(PROJECTS[0]) as client:
            due_ms = (int(client.call("TIME")[0]) + 3) * 1000
            client.pipeline([("SET", f"brief:{i}", i, "PXAT", due_ms) for i in range(20000)])
            wait_for(lambda: client.call("DBSIZE") < 100, "the purge", PATIENCE_S)
        backup = os.path.join(self.cluster.directory, "backup")
        self.run_cli("backup", backup)
        node.discard()
        shutil.rmtree(node.data)
        code, out, err = run_server("restore", backup, "--config", node.config_path, timeout_s=60)
        self.assertEqual(code, 0, out + err)
        # The first calls name sessions that the restore has ended.
        with self.calls():
            self.cluster.start()

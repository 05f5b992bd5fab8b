"""Restores all nodes from copies of different ages. The writes since those copies may be lost, but
the replicas must converge, and must keep every write that is acknowledged afterwards."""

from __future__ import annotations

import contextlib
import functools
import os
import random
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import verdict
from harness.hosts import Node
from harness.resp import ReplyError

TIMEOUT_S = 120


def _sync_tree(folder: str) -> None:
    """A later power loss must not undo the restore."""
    for path in (*Path(folder).rglob("*"), Path(folder), Path(folder).parent):
        file = os.open(path, os.O_RDONLY)
        os.fsync(file)
        os.close(file)


class Rewind:
    def __init__(self, run: Any, rng: random.Random) -> None:
        self.run = run
        self.cluster = run.cluster
        self.random = rng
        self.projects: list[str] = self.cluster.project_of_each_shard("rewind")
        self.acknowledged: dict[str, list[str]] = {}  # the keys of each project

    def perform(self, nodes: list[Node], replace: Callable[[Node], None]) -> None:
        """The copies are taken in the order of `nodes`. The newest starts after the others."""
        for node in nodes:
            if self.random.random() < 0.7:
                self._transfer_shards(node)
            self._write(node)
            self._copy(node)
        for node in nodes:
            node.kill()
            self._restore(node)
        self.acknowledged.clear()
        for node in nodes[:-1]:
            node.start()
        self._write(nodes[0])
        if self._exits_as_diverged(nodes[-1]):
            replace(nodes[-1])
        if self.run.wait_healthy("the restored nodes to converge"):
            for node in reversed(nodes):
                self._transfer_shards(node)
                self._check_writes(node)
            self._compare_replicas()

    def _exits_as_diverged(self, node: Node) -> bool:
        """Starts the node, and waits until it has either caught up or refused to run. Meanwhile,
        it may refuse reads, but must not answer them from its own history."""
        log_size = len(node.log())
        node.excuses.append("restored")
        node.start()
        self._write(self.cluster.others(node)[0])

        def is_decided() -> bool:
            for project in self.acknowledged:
                with contextlib.suppress(OSError, ReplyError):
                    self._check_project(node, project)
            return not node.is_running() or self.cluster.why_behind() is None

        self.run.wait_until(is_decided, f"{node.name} to catch up or exit", TIMEOUT_S)
        self.run.tick()
        node.excuse_no_more("restored")
        if node.is_running():
            return False
        if "has diverged" not in node.log()[log_size:]:
            self.run.problem(f"{node.name} exited for another reason: {node.last_words()}")
        return True

    def _snapshot_of(self, node: Node) -> str:
        return os.path.join(node.directory, "snapshot")

    def _copy(self, node: Node) -> None:
        assert node.process is not None
        node.pause()
        os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)
        shutil.copytree(node.data, self._snapshot_of(node))
        node.resume()
        self.run.wait_healthy(f"{node.name} to resume after its snapshot")

    def _restore(self, node: Node) -> None:
        shutil.rmtree(node.data)
        shutil.copytree(self._snapshot_of(node), node.data)
        shutil.rmtree(self._snapshot_of(node))
        _sync_tree(node.data)

    def _transfer_shards(self, node: Node) -> None:
        """A node refuses the shards that it does not lead, and may refuse an unfit successor."""
        for leader in self.cluster.others(node):
            for shard in range(len(self.projects)):
                with contextlib.suppress(OSError, ReplyError):
                    leader.call("CLUSTER", "TRANSFER", shard, node.id)
        self.run.wait_healthy(f"the transfers to {node.name}")

    def _write(self, node: Node) -> None:
        for project in self.projects:
            keys = [f"{self.random.getrandbits(64):x}" for _ in range(self.random.randint(1, 60))]

            def write_remaining() -> bool:
                with node.client(project) as client:
                    while keys:
                        client.call("SET", keys[-1], 1)
                        self.acknowledged.setdefault(project, []).append(keys.pop())
                return True

            self.run.wait_until(write_remaining, f"writes through {node.name}", TIMEOUT_S)

    def _check_project(self, node: Node, project: str) -> bool:
        keys = self.acknowledged[project]
        if lost := len(keys) - node.call("EXISTS", *keys, project=project):
            self.run.problem(
                f"a read through {node.name} misses {lost} of the {len(keys)} writes to "
                f"{project} that were acknowledged after the restore"
            )
        return True

    def _check_writes(self, node: Node) -> None:
        for project in self.acknowledged:
            check = functools.partial(self._check_project, node, project)
            self.run.wait_until(check, f"a read through {node.name}", TIMEOUT_S)

    def _compare_replicas(self) -> None:
        if verdict.wait_quiet(self.run, self.cluster, TIMEOUT_S):
            folder = os.path.join(self.cluster.directory, f"restored-{self.run.round_number}")
            for text in verdict.compare_replicas(self.cluster, folder)[0]:
                self.run.problem(f"after the restore: {text}")

"""One workload at one size, on a new cluster."""

import contextlib
import glob
import itertools
import os
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from common import Cluster, give_up

PROJECT = "busy"
PIPELINE = 1000
QUIET_S = 7  # Idle compaction begins after five seconds.

Command = Sequence[str | bytes | int]


def key(number: int) -> str:
    return f"k:{number:08}"


class Trial:
    def __init__(self, cluster: Cluster, keys: int, directory: str) -> None:
        self.cluster = cluster
        self.keys = keys
        self.directory = directory
        self.client = self.connect()
        self.call("SET", "ready", 1)
        self.call("PROJECT", "SET-QUOTA", PROJECT, 1 << 40)
        self.call("DEL", "ready")

    def connect(self) -> Any:
        return self.cluster.leader_of(PROJECT).client(PROJECT, timeout_s=120)

    def call(self, *words: str | bytes | int) -> Any:
        return self.client.call(*words)

    def send(self, commands: Iterable[Command], depth: int = PIPELINE) -> None:
        rest = iter(commands)
        while batch := list(itertools.islice(rest, depth)):
            for command, reply in zip(batch, self.client.pipeline(batch)):
                if isinstance(reply, Exception):
                    give_up(f"{command[0]!r} failed: {reply}")

    def fill(self, *options: str | int) -> None:
        self.send(("SET", key(i), bytes(100), *options) for i in range(self.keys))

    def load(self) -> None:
        """Writes the same keys as fill(), but faster."""
        for some in numbers_in_batches(self.keys, PIPELINE):
            self.call("MSET", *(word for i in some for word in (key(i).encode(), bytes(100))))

    def flush(self) -> None:
        """Restarts the cluster, because a graceful shutdown flushes the memtables."""
        self.client.close()
        for node in self.cluster.running():
            node.stop()
        self.cluster.start()
        self.client = self.connect()

    def files(self) -> dict[str, int]:
        """The sizes of the first node's SSTables and blob files."""
        sizes = {}
        for path in glob.glob(os.path.join(self.cluster[1].data, "shard-*.db-*-*")):
            with contextlib.suppress(FileNotFoundError):
                sizes[path] = os.path.getsize(path)
        return sizes

    def settle(self) -> None:
        """Flushes, and waits until compaction has finished."""
        self.flush()
        before = None
        while before != (now := self.files()):
            before = now
            time.sleep(QUIET_S)

    def cpu_s(self) -> float:
        """The mean CPU time of the nodes. /proc would round it to 10 ms."""
        clocks = [~node.process.pid << 3 | 2 for node in self.cluster.nodes]
        return sum(map(time.clock_gettime, clocks)) / len(clocks)


def numbers_in_batches(count: int, size: int) -> Iterator[range]:
    return (range(at, min(at + size, count)) for at in range(0, count, size))

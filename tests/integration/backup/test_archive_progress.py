"""The archiver keeps up with every shard despite busy shards and network latency."""

from __future__ import annotations

import contextlib
import glob
import os
import random
import signal
import threading
import time

from harness.case import long, sanitizer
from harness.client_network import ClientNetwork
from harness.cluster import Cluster, Node, Options, free_port
from harness.fixtures.archive import (
    Archiver,
    Archives,
    Counter,
    archived_until,
    text_of,
    wait_for_steps,
)
from harness.resp import project_in_shard
from harness.wait import wait_for

FILE_TARGET = 8 << 20
N_SHARDS = 128
PROJECTS = [project_in_shard(shard, N_SHARDS) for shard in range(N_SHARDS)]


def write_each(node: Node, values: list[tuple[str, str, bytes]]) -> None:
    with node.client(timeout_s=60) as client:
        for project, key, value in values:
            replies = client.pipeline([("PROJECT", "USE", project), ("SET", key, value)])
            assert replies[1] == "OK", replies


class ArchiveProgressTest(Archives):
    def start_distant_archiver(self, n_nodes: int, shards: int, **settings: object) -> Cluster:
        """Node 1 advertises the address of a slow network, which the test's own writes bypass."""
        cluster: Cluster = self.make_cluster(n_nodes, shards=shards, **settings)
        node, port = cluster[1], free_port()
        self.network = ClientNetwork(port)
        self.addCleanup(self.network.close)
        node.settings["listen"] = f"127.0.0.1:{port}"
        node.port = int(self.network.address.split(":")[1])
        cluster.write_configs()
        node.port = port
        self.place = os.path.join(cluster.directory, "place")
        cluster.start()
        self.archiver = Archiver(self, cluster, self.place, "--server", self.network.address)
        self.wait_backups(self.place, 1)
        self.wait_archived(cluster)
        self.network.request_delay_s = 0.03
        return cluster

    def file_sizes(self) -> list[int]:
        sizes = []
        for path in glob.glob(os.path.join(self.place, "archive/*/*")):
            with contextlib.suppress(FileNotFoundError):  # The archiver merges small files.
                sizes.append(os.path.getsize(path))
        return sizes

    def wait_full_files(self, n: int) -> None:
        wait_for(
            lambda: sum(size >= FILE_TARGET for size in self.file_sizes()) >= n,
            f"{n} full archive files",
            60 * Options.slowdown(),
        )

    def test_shards_share_round_trips(self) -> None:
        cluster = self.start_distant_archiver(1, N_SHARDS)
        self.archiver.process.send_signal(signal.SIGSTOP)
        write_each(cluster[1], [(project, "k", b"v") for project in PROJECTS])
        self.archiver.process.send_signal(signal.SIGCONT)
        self.wait_archived(cluster)
        self.assertLess(self.network.n_delays, N_SHARDS)

    @long
    def test_the_archive_advances_although_no_file_can_hold_all_shards(self) -> None:
        """Clients write more than a full file in the time that reading every shard takes."""
        cluster = self.start_distant_archiver(1, N_SHARDS, log_cache="1MiB")
        node, stopping = cluster[1], threading.Event()

        def write(size: int) -> None:
            write_each(node, [(project, "k", os.urandom(size)) for project in PROJECTS])

        def keep_writing() -> None:
            while not stopping.wait(0.5):
                write(10_000)

        def has_reached(moment: float) -> bool:
            self.assertLess(sum(self.file_sizes()), 16 * FILE_TARGET, "some shards are starved")
            return archived_until(node) > moment

        writer, counter = threading.Thread(target=keep_writing), Counter(PROJECTS[-1], [node])
        self.archiver.process.send_signal(signal.SIGSTOP)
        counter.start()
        writer.start()
        try:
            wait_for_steps(counter)
            moment = time.time()
            write(100_000)
            self.archiver.process.send_signal(signal.SIGCONT)
            wait_for(lambda: has_reached(moment), "the end of the pass", 300 * Options.slowdown())
            self.archiver.process.kill()
            reported = archived_until(node)
            self.assertTrue(writer.is_alive())
        finally:
            stopping.set()
            counter.stopping.set()
            writer.join()
            counter.join()
        restored = self.restore(cluster, self.place, text_of(reported))
        self.assertEqual(counter.wrong(restored, reported, 0.005), [])

    @long
    @sanitizer
    def test_generated_backlogs_survive_splits_and_the_loss_of_their_source(self) -> None:
        """Most entries are read from the disk, and the last shards exceed a file together."""
        n_shards, first_large = 40, 26
        cluster = self.start_distant_archiver(3, n_shards, log_cache="4MiB")
        values = [
            (project_in_shard(shard, n_shards), f"key-{i}", random.randbytes(size))
            for shard in range(n_shards)
            for size in [random.randint(900_000, 1_000_000) if shard >= first_large else 2000]
            for i in range(random.randint(3, 4))
        ]
        values += [(f"other-{i}", "key", random.randbytes(2000)) for i in range(400)]
        random.shuffle(values)
        later = [(f"later-{i}", "key", random.randbytes(100)) for i in range(100)]
        parents = random.sample(range(first_large, n_shards), 2)

        self.archiver.process.send_signal(signal.SIGSTOP)
        write_each(cluster[1], values[::2])
        self.succeeds(cluster, "cluster", "split", parents[0])
        write_each(cluster[1], values[1::2])
        self.archiver.process.send_signal(signal.SIGCONT)
        self.wait_full_files(1)
        self.succeeds(cluster, "cluster", "split", parents[1])
        write_each(cluster[1], later)
        self.wait_full_files(2)
        # Each file begins with a status request. Kill the node during the reads that follow.
        n_delays = self.network.n_delays
        wait_for(lambda: self.network.n_delays >= n_delays + 6, "reads for the next file")
        cluster[1].kill()
        self.wait_archived(cluster, 60 * Options.slowdown())
        self.archiver.process.kill()
        self.archiver.process.wait()

        self.assertLess(max(self.file_sizes()), 2 * FILE_TARGET)
        node = self.restore(cluster, self.place, "latest")
        wrong = [(p, key) for p, key, v in values + later if node.call("GET", key, project=p) != v]
        self.assertEqual(wrong, [])

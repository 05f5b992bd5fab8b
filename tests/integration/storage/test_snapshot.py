"""A follower that was away while the log was cut catches up from the leader's database."""

import contextlib
import glob
import os
import re
import sqlite3
import threading

from harness.case import ClusterTest, big, quick, sanitizer
from harness.cluster import Options, Stopwatch, run_server
from harness.fixtures.bulk_data import fill, value_of
from harness.load import Load
from harness.resp import project_in_shard
from harness.wait import wait_for

RSS_LIMIT_MIB = 300


class MemorySampler(threading.Thread):
    """Highest resident memory of some nodes while it runs."""

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.highest = {node: 0.0 for node in nodes}
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(0.05):
            for node in self.highest:
                try:
                    self.highest[node] = max(self.highest[node], node.rss_mib())
                except (OSError, AssertionError, AttributeError):
                    continue  # it is down at the moment

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.join()


class SnapshotTest(ClusterTest):
    def _cut_log_behind(self, cluster, follower, project, mib):
        """Kills the follower and writes enough that the others cut the log that it would need."""
        follower.kill()
        oldest = {node: node.segments()[0] for node in cluster.running()}
        fill(cluster.leader_of(project), project, mib / 1024)
        # The cut follows a commit, which writes do not wait for.
        wait_for(lambda: all(path not in node.segments() for node, path in oldest.items()), "the log to be cut")

    @quick
    @sanitizer
    def test_catch_up_by_snapshot(self):
        cluster = self.start_cluster(
            shards=1, segment_size="1MiB", snapshot_log_bytes="256KiB", trailing_entries=16, core_dumps="yes"
        )
        cluster.wait_newest_level()
        cluster[1].call("SET", "old", "deleted meanwhile")
        cluster[1].call("SET", "kept", "from before")
        follower = cluster.others(cluster.leader_of())[0]
        cluster.wait_caught_up()
        self._cut_log_behind(cluster, follower, "default", 12)
        cluster.running()[0].call("DEL", "old")
        follower.start()
        cluster.wait_ready()
        cluster.wait_caught_up()
        self.assertRegex(follower.log(), "snapshot")
        # It came as the leader's files, not as one of the old form, and has left nothing behind.
        with contextlib.closing(sqlite3.connect(os.path.join(follower.data, "shard-0.db"))) as reader:
            self.assertGreater(reader.execute("SELECT min(file) FROM row_values").fetchone()[0], 0)
        for node in cluster.nodes:
            wait_for(lambda node=node: not glob.glob(f"{node.data}/shard-0.db.*"), "its files to go")
        self.assertIsNone(follower.call("GET", "old"))
        self.assertEqual(follower.call("GET", "kept"), b"from before")
        self.assertEqual(follower.call("GET", "big:0"), value_of(0, 1 << 16))
        shards = [node.shards()[0] for node in cluster.nodes]
        self.assertEqual(len({(shard["keys"], shard["bytes"]) for shard in shards}), 1)
        for node in cluster.nodes:
            self.assertEqual(node.read_databases(), [], f"{node}: an outside reader removed files in use")
        # What it got by snapshot survives a restart, and it can lead with it.
        follower.kill()
        follower.start()
        cluster.wait_ready()
        for other in cluster.others(follower):
            other.stop()
            other.start()
            cluster.wait_ready()
        self.assertEqual(follower.call("GET", "kept"), b"from before")

    @quick
    def test_free_pages_do_not_travel(self):
        cluster = self.start_cluster(
            shards=1, segment_size="1MiB", snapshot_log_bytes="256KiB", trailing_entries=16
        )
        cluster[1].call("SET", "kept", "from before")
        follower = cluster.others(cluster.leader_of())[0]
        cluster.wait_caught_up()
        self._cut_log_behind(cluster, follower, "large", 24)
        with cluster.running()[0].client("large") as client:
            client.call("FLUSHDB")
        cluster.running()[0].call("SET", "new", "1")

        def row_bytes(node):
            paths = glob.glob(f"{node.data}/*-rows-*") + glob.glob(f"{node.data}/*-values-*")
            return sum(map(os.path.getsize, paths))

        wait_for(lambda: max(map(row_bytes, cluster.running())) < 1 << 20, "the old rows to go")
        follower.start()
        cluster.wait_ready()
        cluster.wait_caught_up()
        sizes = [int(size) for size in re.findall("receiving a snapshot.* bytes=([0-9]+)", follower.log())]
        self.assertTrue(sizes)
        self.assertLess(min(sizes), 2 << 20)
        self.assertEqual(follower.call("GET", "kept"), b"from before")
        follower.stop()
        status, out, err = run_server("verify", follower.data, timeout_s=60)
        self.assertEqual(status, 0, out + err)

    @quick
    def test_another_process_reads_for_long(self):
        """Commits go on beside its transaction, and the log is cut behind them."""
        cluster = self.start_cluster(1, shards=1, segment_size="1MiB", snapshot_log_bytes="256KiB", trailing_entries=16)
        node = cluster[1]
        node.call("SET", "a", "1")
        with contextlib.closing(sqlite3.connect(os.path.join(node.data, "shard-0.db"), isolation_level=None)) as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT applied_index FROM meta").fetchone()
            oldest = node.segments()[0]
            fill(node, "default", 12 / 1024)
            self.assertEqual(node.call("GET", "a"), b"1")
            wait_for(lambda: oldest not in node.segments(), "the log to be cut")
            reader.execute("COMMIT")
        node.kill()
        node.start()
        cluster.wait_ready()
        self.assertEqual(node.call("GET", "big:0"), value_of(0, 1 << 16))

    def test_snapshot_under_load(self):
        """The leader goes on serving while it sends; what is written meanwhile arrives as well."""
        cluster = self.start_cluster(
            shards=2, segment_size="1MiB", snapshot_log_bytes="256KiB", trailing_entries=16
        )
        project = project_in_shard(0, 2)
        follower = cluster.others(cluster.leader_of(project))[0]
        cluster.wait_caught_up()
        self._cut_log_behind(cluster, follower, project, 40)
        with Load(cluster.running(), [project], writers_per_project=4, value_size=1000) as load:
            load.wait_for_writes(20)
            follower.start()
            cluster.wait_ready(60)
            load.wait_for_writes(50)
        self.assertEqual(load.errors(), [])
        cluster.wait_caught_up()
        self.assertEqual(load.lost(follower), [])
        self.report(f"longest write while the snapshot travelled: {load.longest_write_s():.3f} s")

    def test_interrupted_transfers(self):
        """Receiver and sender die in the middle; the next attempt gets through."""
        cluster = self.start_cluster(
            shards=1, segment_size="1MiB", snapshot_log_bytes="256KiB", trailing_entries=16
        )
        follower = cluster.others(cluster.leader_of())[0]
        cluster.wait_caught_up()
        self._cut_log_behind(cluster, follower, "default", 200)
        for _ in range(3):
            self._start_until_receiving(follower)
            follower.kill()
        self.assertNotIn("snapshot installed", follower.log(), "no transfer was interrupted")
        self._start_until_receiving(follower)
        sender = cluster.leader_of()
        sender.kill()
        sender.start()
        cluster.wait_ready(60)
        cluster.wait_caught_up()
        for number in (0, 1600, 3199):
            self.assertEqual(follower.call("GET", f"big:{number}"), value_of(number, 1 << 16))

        def leftovers():
            return [file for node in cluster.nodes for file in glob.glob(f"{node.data}/shard-0.db.*")]

        wait_for(lambda: not leftovers(), "nothing to be left behind")

    def _start_until_receiving(self, node):
        def transfers():
            return node.log().count("receiving a snapshot")

        before = transfers()
        node.start()
        try:
            wait_for(lambda: transfers() > before, "a snapshot to come in", 20, 0.002)
        except AssertionError as error:
            shards = [(other, other.shards()[0]) for other in node.cluster.running()]
            raise AssertionError(f"{error}: {shards}") from None

    @big
    def test_a_gigabyte_in_one_shard(self):
        """1 GiB travels while the leader serves; both nodes stay under 300 MiB resident."""
        cluster = self.start_cluster(shards=1, default_quota="4GiB")
        cluster[1].call("SET", "first", "1")
        leader = cluster.leader_of()
        follower = cluster.others(leader)[0]
        cluster.wait_caught_up()
        follower.kill()
        with MemorySampler([leader]) as filling:
            count = fill(leader, "default", 1)
        cluster.wait_caught_up(300)
        with MemorySampler([leader, follower]) as memory, Load(
            cluster.running(), ["default"], writers_per_project=4, value_size=1000
        ) as load:
            load.wait_for_writes(20)
            watch = Stopwatch()
            follower.start()
            wait_for(
                lambda: follower.shards()[0]["applied"] + 20000 > leader.shards()[0]["commit"]
                and follower.shards()[0]["keys"] >= count,
                "the follower to have the snapshot",
                600,
                0.25,
            )
            seconds = watch.seconds()
        self.assertEqual(load.errors(), [])
        cluster.wait_caught_up(300)
        self.report(
            f"1 GiB in {seconds:.1f} s; resident at most {memory.highest[leader]:.0f} MiB at the "
            f"leader ({filling.highest[leader]:.0f} MiB while it was written), "
            f"{memory.highest[follower]:.0f} MiB at the follower; {load.total()} writes meanwhile, "
            f"longest {load.longest_write_s() * 1000:.0f} ms"
        )
        self.assertRegex(follower.log(), "snapshot")
        self.assertEqual(load.lost(follower), [])
        for number in (0, count // 2, count - 1):
            self.assertEqual(follower.call("GET", f"big:{number}"), value_of(number, 1 << 16))
        for highest in (*memory.highest.values(), *filling.highest.values()):
            self.assertLess(highest, RSS_LIMIT_MIB * Options.slowdown())

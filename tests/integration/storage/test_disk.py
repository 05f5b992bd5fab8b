"""Disks that are full and disks that fail."""

import os
import re
import time

from harness.case import ClusterTest, quick
from harness.cli import invoke_kv
from harness.cluster import Options
from harness.disk import DiskFaults, SmallDisk
from harness.load import Load
from harness.resp import ReplyError, projects_of_shards
from harness.wait import wait_for

MIB = 1 << 20


class FullDiskTest(ClusterTest):
    def setUp(self):
        reason = SmallDisk.why_not()
        if reason:
            self.skipTest(reason)

    def _cluster_on_small_disks(self, nodes, size_mib=96):
        cluster = self.make_cluster(
            shards=2, segment_size="2MiB", min_free_disk="16MiB", snapshot_log_bytes="1MiB"
        )
        disks = {}
        for node in cluster.nodes:
            if node.id in nodes:
                disks[node.id] = SmallDisk(node.data, size_mib)
                cluster.disks.append(disks[node.id])
        cluster.start()
        return cluster, disks

    @staticmethod
    def _is_refused(node, key="probe"):
        with node.client() as client:
            reply = client.pipeline([("SET", key, "x" * 1000)])[0]
        return isinstance(reply, ReplyError) and reply.code == "NOSPACE"

    @quick
    def test_all_disks_full(self):
        """Writes are refused with -NOSPACE, reads go on; when space returns, so do writes."""
        cluster, disks = self._cluster_on_small_disks({1, 2, 3})
        with Load(cluster.nodes, ["default"], writers_per_project=2, value_size=1000) as load:
            load.wait_for_writes(50)
        for disk in disks.values():
            disk.fill(leave_bytes=4 * MIB)
        wait_for(lambda: all(map(self._is_refused, cluster.nodes)), "-NOSPACE", 30)
        for node in cluster.nodes:
            self.assertEqual(load.lost(node), [])
            self.assertTrue(node.is_running())
        # Full to the last byte, and under fire: still nothing but refusals.
        for disk in disks.values():
            disk.fill()
        with Load(cluster.nodes, ["default"], writers_per_project=2, value_size=100000) as refused:
            wait_for(lambda: len(refused.errors()) > 100, "refusals")
        kinds = {error[2].split(" ", 1)[0] for error in refused.errors()}
        self.assertEqual(kinds, {"NOSPACE"})
        self.assertTrue(all(node.is_running() for node in cluster.nodes))
        for disk in disks.values():
            disk.release()
        wait_for(
            lambda: all(node.call("SET", "after", "1") == "OK" for node in cluster.nodes),
            "writes to be taken again",
            30,
        )
        cluster.wait_caught_up()
        for node in cluster.nodes:
            self.assertEqual(load.lost(node), [])

    @quick
    def test_a_write_that_expands_beyond_the_free_space(self):
        """Its rows stay in memory, also after a restart, and reads and clears keep working."""
        cluster = self.make_cluster(
            1, shards=2, segment_size="2MiB", min_free_disk="16MiB", shard_cache="2MiB",
            max_memory="0" if Options.sanitizer() else "256MiB",
        )
        node, disk = cluster[1], SmallDisk(cluster[1].data, 128)
        cluster.disks.append(disk)
        cluster.start()
        distant, crowded = projects_of_shards(2)
        with node.client(distant) as client:
            for number in range(14):
                client.call("HSET", "pages", number, "x" * MIB)
        disk.fill(leave_bytes=48 * MIB)
        bitmaps = [("SETBIT", f"day:{day}", 2**27 - 1, 1) for day in range(5)]
        with node.client(crowded) as client:
            self.assertEqual(client.pipeline([("MULTI",), *bitmaps, ("EXEC",)])[-1], [0] * 5)
        node.wait_for_log("the flush needs")

        def expect_service():
            with node.client(crowded) as client:
                self.assertEqual(client.call("DEL", "missing"), 0)
                self.assertEqual(client.call("GETBIT", "day:4", 2**27 - 1), 1)
            with node.client(distant) as client:
                self.assertEqual(len(client.call("HVALS", "pages")), 14)
            self.assertTrue(self._is_refused(node))

        expect_service()
        node.kill()
        cluster.start()
        expect_service()
        with node.client(crowded) as client:
            self.assertEqual(client.call("DEL", "day:0"), 1)
            self.assertEqual(client.call("FLUSHALL"), "OK")
        wait_for(lambda: not self._is_refused(node), "writes to be taken again", 30)

    def test_a_backup_succeeds_as_soon_as_an_expanded_write_has_room(self):
        cluster = self.make_cluster(1, shards=1, segment_size="2MiB", min_free_disk="16MiB")
        node, disk = cluster[1], SmallDisk(cluster[1].data, 128)
        cluster.disks.append(disk)
        cluster.start()
        disk.fill(leave_bytes=17 * MIB)
        self.assertEqual(node.call("SETBIT", "days", 6 * 8 * MIB, 1), 0)
        code, _, errors = invoke_kv([node], "backup", f"file://{cluster.directory}")
        self.assertNotEqual(code, 0)
        self.assertIn("no room to flush", errors)
        disk.release()
        code, _, errors = invoke_kv([node], "backup", f"file://{cluster.directory}")
        self.assertEqual(code, 0, errors)

    def test_written_full_by_clients(self):
        """Clients themselves fill the disk: the node stops them in time, survives a restart on the
        full disk, and takes deletions' worth of space back after more room is made."""
        cluster, disks = self._cluster_on_small_disks({1, 2, 3}, size_mib=64)
        value = os.urandom(100000)
        written = []
        with cluster[1].client(timeout_s=30) as client:
            for number in range(2000):
                reply = client.pipeline([("SET", f"k{number}", value)])[0]
                if isinstance(reply, ReplyError):
                    self.assertEqual(reply.code, "NOSPACE", reply.text)
                    break
                written.append(f"k{number}")
            else:
                self.fail("200 MB fit on a disk of 64 MiB")
            self.report(f"refused after {len(written) / 10:.0f} MB on a disk of 64 MiB")
            self.assertGreater(len(written), 50)
            for key in written[:: len(written) // 20]:
                self.assertEqual(client.call("GET", key), value)
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        for node in cluster.nodes:
            for key in written[:: len(written) // 20]:
                self.assertEqual(node.call("GET", key), value)
        self.assertEqual(len(disks), 3)

    @staticmethod
    def _write_until_refused(node, prefix, most=2000):
        """Values of 100 kB; their keys. A burst may be refused until the node has made the room that it can
        make: only what is refused for seconds is the end."""
        value = os.urandom(100000)
        written = []
        with node.client(timeout_s=30) as client:
            while len(written) < most:
                key = f"{prefix}{len(written)}"
                refused = time.monotonic()
                while isinstance(client.pipeline([("SET", key, value)])[0], ReplyError):
                    if time.monotonic() > refused + 3:
                        return written
                    time.sleep(0.1)
                written.append(key)
        return written

    def _wait_for_room(self, nodes):
        wait_for(
            lambda: all(node.call("SET", "after", "x" * 1000) == "OK" for node in nodes),
            "writes to be taken after deletes",
            30,
        )

    def test_deletes_make_room(self):
        """Who deletes on a full disk can write again at once, also after a restart in that state:
        as much as before, time after time."""
        cluster, disks = self._cluster_on_small_disks({1, 2, 3}, size_mib=64)
        first = self._write_until_refused(cluster[1], "a")
        self.assertGreater(len(first), 50)
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        self.assertEqual(cluster[2].call("FLUSHALL"), "OK")
        self._wait_for_room(cluster.nodes)
        wait_for(lambda: all(disk.free_bytes() > 40 * MIB for disk in disks.values()), "the files to shrink", 30)
        second = self._write_until_refused(cluster[1], "b")
        self.assertGreater(len(second), len(first) * 0.8)
        half = second[::2]
        self.assertEqual(cluster[3].call("DEL", *half), len(half))
        self._wait_for_room(cluster.nodes)
        # Who fell behind receives a snapshot beside its database: a disk has to hold both.
        self.assertEqual(cluster[3].call("FLUSHALL"), "OK")
        cluster.wait_caught_up()

    def test_full_follower_comes_back_after_deletes(self):
        """A node whose disk is smaller than the others' falls behind when it is full, and is whole
        again once the data fits, without anybody's help."""
        cluster, _ = self._cluster_on_small_disks({3}, size_mib=64)
        others = cluster.others(cluster[3])
        written = self._write_until_refused(others[0], "k", most=1000)
        self.assertEqual(len(written), 1000)
        self.assertTrue(cluster[3].is_running())
        self.assertEqual(others[0].call("FLUSHALL"), "OK")
        self.assertEqual(others[0].call("SET", "after", "1"), "OK")
        cluster.wait_ready(90)
        cluster.wait_caught_up()
        self.assertEqual(cluster[3].call("GET", "after"), b"1")

    @quick
    def test_no_byte_free(self):
        """On a disk that something else filled to the last byte a node starts, and receives a
        snapshot that is smaller than what it has."""
        cluster, disks = self._cluster_on_small_disks({3}, size_mib=128)
        others = cluster.others(cluster[3])
        value = os.urandom(100000)
        for number in range(200):
            self.assertEqual(others[0].call("SET", f"k{number}", value), "OK")
        cluster.wait_caught_up()
        wait_for(lambda: os.path.exists(os.path.join(cluster[3].data, "reserve")), "the reserve")
        disks[3].fill()
        cluster[3].kill()
        disks[3].fill()
        for number in range(100):
            self.assertEqual(others[0].call("SET", f"k{number}", value), "OK")
        self.assertEqual(others[0].call("FLUSHALL"), "OK")
        # It had lent its reserve to a snapshot when it died.
        os.rename(os.path.join(cluster[3].data, "reserve"), os.path.join(cluster[3].data, "shard-0.db.incoming"))
        cluster[3].start()
        cluster.wait_ready(60)
        cluster.wait_caught_up()
        self.assertEqual(cluster[3].call("DBSIZE"), 0)

    def test_no_room_for_another_log_segment(self):
        """The log's attempts to prepare a segment leave the free space to the rest of the node."""
        cluster = self.make_cluster(1, shards=4, segment_size="64MiB", min_free_disk="16MiB")
        node = cluster[1]
        cluster.disks.append(SmallDisk(node.data, 120))
        cluster.start()
        for number in range(1, 11):
            node.kill()
            node.start()
            cluster.wait_ready()
            self.assertEqual(node.call("INCR", "starts"), number)
        self.assertNotIn("disk nearly full", node.log())

    def test_one_follower_full(self):
        """One full disk does not stop the cluster; the node catches up when it has space again."""
        cluster, disks = self._cluster_on_small_disks({3})
        disks[3].fill(leave_bytes=2 * MIB)
        others = cluster.others(cluster[3])
        wait_for(lambda: others[0].call("SET", "k", "v") == "OK", "writes to be taken", 30)
        with Load(others, ["default"], writers_per_project=2, value_size=20000) as load:
            load.wait_for_writes(200)
        for node in others:
            self.assertEqual(load.lost(node), [])
        disks[3].release()
        cluster.wait_ready(60)
        cluster.wait_caught_up()
        self.assertEqual(load.lost(cluster[3]), [])

    def test_leaders_disk_full(self):
        """A leader whose own disk is full hands its shards to nodes that have space: clients are
        refused for a moment only, through any node. It does not lead again while its disk is full."""
        cluster, disks = self._cluster_on_small_disks({1, 2, 3})
        leader = cluster.leader_of()
        with Load(cluster.nodes, ["default"], writers_per_project=3, value_size=1000) as load:
            load.wait_for_writes(50)
            filled = time.monotonic()
            disks[leader.id].fill(leave_bytes=8 * MIB)
            wait_for(lambda: not leader.led_shards(), "the full node to lead nothing", 30)
            time.sleep(1)
            calm = time.monotonic()
            load.wait_for_writes(200)
            time.sleep(5)
        refused = [error for error in load.errors() if error[2].startswith("NOSPACE")]
        self.report(f"{len(refused)} refused, the last {max([e[1] for e in refused], default=filled) - filled:.2f} s after the disk was full")
        self.assertEqual([error for error in refused if error[0] > calm], [])
        self.assertEqual(leader.led_shards(), [])
        self.assertIn("transferring leadership because disk space is low", leader.log())
        for node in cluster.nodes:
            self.assertEqual(load.lost(node), [])
        disks[leader.id].release()
        cluster.wait_ready(60)
        cluster.wait_caught_up()
        self.assertEqual(load.lost(leader), [])


class FailedSyncTest(ClusterTest):
    @quick
    def test_failed_sync_stops_the_node(self):
        """After a failed fsync nobody knows what is on disk: the process says so and stops at once;
        the cluster goes on without it, and the node comes back by a plain start."""
        if Options.sanitizer():
            self.skipTest("the preloaded library does not mix with a sanitizer's")
        cluster = self.make_cluster(shards=1)
        shim = DiskFaults(cluster.directory)
        for node in cluster.nodes:
            node.start(shim.environment() if node.id == 2 else None)
        cluster.wait_ready()
        node = cluster[2]
        node.may_report = True
        others = cluster.others(node)
        with Load(others, ["default"], writers_per_project=4) as load:
            load.wait_for_writes(20)
            shim.fail()
            self.assertNotEqual(node.wait_exit(), 0)
            load.wait_for_writes(20)
        self.assertRegex(node.log(), re.compile("sync.*(Input/output error|EIO)", re.DOTALL))
        self.assertEqual([error for error in load.errors() if not error[2].startswith("UNCERTAIN")], [])
        shim.heal()
        node.start()
        cluster.wait_ready()
        cluster.wait_caught_up()
        for other in cluster.nodes:
            self.assertEqual(load.lost(other), [])

"""Collections and databases pass through every path that copies, repairs or restores a shard."""

import contextlib
import os
import sqlite3
import time

from harness import collection_data
from harness.case import asan, long
from harness.cluster import Options
from harness.collection_data import add, run
from harness.disk import SmallDisk
from harness.fixtures.archive import Archiver, clocks_apart, text_of
from harness.fixtures.collection_storage import MIB, PROJECTS, Collections, shard_bytes
from harness.fixtures.corruption import lose_large_value
from harness.fixtures.releases import LEVEL, RELEASES, build_release, release_before
from harness.fixtures.splits import shard_of
from harness.resp import ReplyError, project_in_shard
from harness.wait import wait_for


class CollectionStorageTest(Collections):
    @asan
    @long
    def test_snapshot_rebuild_split_and_quorum_recovery(self):
        settings = {"trailing_entries": 0, "snapshot_log_bytes": "64KiB", "scrub_interval": 0}
        cluster = self.cluster = self.start_cluster(shards=1, **settings)
        first, second, third = cluster.nodes
        third.stop()
        expected = self.write(first, "first")
        # This is far more log than a leader retains for a follower.
        for _ in range(100):
            first.call("SET", "filler", b"x" * 70000)
        cluster.start().wait_caught_up()
        third.wait_for_log("snapshot installed")
        self.assertEqual(self.read(third, level="EVENTUAL"), expected)

        third.stop()
        lose_large_value(third)
        cluster.start().wait_caught_up()
        self.assertEqual(self.read(third, level="EVENTUAL"), expected)
        third.wait_for_log("corrupt replica rebuilt")

        self.split(cluster)
        self.assertEqual([shard_of(first, project) for project in PROJECTS], [0, 1])
        self.assertEqual(self.read(second), expected)
        expected = self.write(second, "second")
        cluster.wait_caught_up()
        for node in cluster.nodes:
            node.kill()
        third.start()
        wait_for(lambda: third.call("PING"), "the survivor")
        self.confirm(self.plan())
        self.assertEqual(self.read(third), expected)
        self.write(third, "third")
        self.stop_and_verify(cluster)
        self.assert_no_corruption([first, second])

    @long
    def test_moves_beside_the_scrub_and_recovery_from_a_backup(self):
        cluster = self.cluster = self.make_placed("abcd", scrub_interval="1s").start()
        voters = self.settle(cluster)
        project = project_in_shard(1, cluster.n_shards)
        holders = [cluster[node] for node in voters[1]]
        (other,) = cluster.others(*holders)
        collection_data.write(other, project, "first")
        expected = collection_data.read(other, project)
        self.kv("cluster", "drain", holders[0].id)
        voters = self.settle(cluster)
        self.assertIn(other.id, voters[1])
        self.assertEqual(collection_data.read(other, project, "EVENTUAL"), expected)

        backup = os.path.join(cluster.directory, "backup")
        self.kv("backup", backup)
        self.lose_all_replicas(voters)
        self.confirm(self.plan(*self.source(holders[0], backup)))
        self.assertEqual(collection_data.read(holders[0], project), expected)
        collection_data.write(holders[0], project, "second")
        self.stop_and_verify(cluster)
        self.assert_no_corruption(cluster.nodes)

    @asan
    def test_backups_resharding_and_offline_recovery(self):
        cluster = self.start_cluster(1, shards=2)
        expected = self.write(cluster[1], "first")
        for shards in (2, 1):
            backup = os.path.join(cluster.directory, "backup")
            self.succeeds(cluster, "backup", backup)
            self.stop_and_verify(cluster)
            cluster = self.make_cluster(1, shards=shards)
            self.restore_into(cluster, backup)
            self.assertEqual(self.read(cluster.start()[1]), expected)
            before, expected = expected, self.write(cluster[1], f"in {shards} shards")
            old, new = (state[PROJECTS[0]][1, b"list"][3][1] for state in (before, expected))
            self.assertGreater(new, old, "the version")
        cluster[1].kill()
        self.tool("recover", "--config", cluster[1].config_path, "--i-accept-data-loss")
        self.assertEqual(self.read(cluster.start()[1]), expected)
        self.stop_and_verify(cluster)

    @long
    def test_point_in_time_and_single_project_restores(self):
        cluster = self.start_cluster(1, shards=1)
        node, project = cluster[1], PROJECTS[1]
        place = os.path.join(cluster.directory, "place")
        self.write(node, "in the backup")
        Archiver(self, cluster, place)
        self.wait_backups(place, 1)
        self.split(cluster)
        expected = self.write(node, "in the archive")
        contents = collection_data.read(node, project, exact=False)
        margin = clocks_apart(cluster) + 0.1
        until = text_of(time.time() + margin)
        time.sleep(2 * margin)
        collection_data.write(node, project, "too late")
        with node.client(project) as client:
            run(client, [("SELECT", 7), ("SADD", "too late", "member")])
        self.wait_archived(cluster)

        restored = self.restore(cluster, place, until)
        self.assertEqual(self.read(restored), expected)
        self.stop_and_verify(restored.cluster)
        options = ("--until", until, "--node-config", node.config_path, "--program", Options.binary)
        for target in (["copy"], [project, "--replace", "--yes"]):
            self.succeeds(cluster, "project", "restore", place, project, *target, *options)
            self.assertEqual(collection_data.read(node, target[0], exact=False), contents)
        self.stop_and_verify(cluster)

    def test_elements_can_be_removed_on_a_full_disk(self):
        if reason := SmallDisk.why_not():
            self.skipTest(reason)
        cluster = self.make_cluster(1, shards=1, segment_size="2MiB", min_free_disk="16MiB")
        node, disk = cluster[1], SmallDisk(cluster[1].data, 128)
        cluster.disks.append(disk)
        collection_data.write(cluster.start()[1], "default", "tag")
        # A compaction of this list does not fit on the full disk until the list is trimmed.
        for _ in range(24):
            node.call(*add("list", "bulk", ["b" * 500] * 2000))
        node.stop()
        with cluster.start()[1].client() as client:

            def is_full():
                return getattr(client.pipeline([("RPUSH", "probe", 1)])[0], "code", "") == "NOSPACE"

            client.call("SELECT", 1)
            tag = "default 1 tag"
            entry = client.call("XRANGE", "stream", "-", "+", "COUNT", 1)[0][0]
            # The filler takes any space that compaction frees in the meantime.
            wait_for(lambda: disk.fill(leave_bytes=4 * MIB) or is_full(), "NOSPACE")
            removals = (
                "LPOP list; RPOP list 2; BLPOP list 1; LMPOP 1 list LEFT;"
                "LMOVE list active LEFT RIGHT; UNLINK renamed; PEXPIRE hash 1;"
                "LTRIM list 5 -5; SPOP set; ZPOPMIN zset; BZPOPMAX zset 1; ZMPOP 1 zset MIN;"
                "ZREMRANGEBYRANK zset 0 5; ZREMRANGEBYSCORE zset 0 400"
            )
            commands = [
                *(text.split() for text in removals.split(";")),
                ("LREM", "small list", 0, tag),
                ("HDEL", "small hash", tag),
                ("SREM", "small set", tag),
                ("ZREM", "small zset", tag),
                ("XREADGROUP", "GROUP", tag, "other", "STREAMS", "stream", ">"),
                ("XAUTOCLAIM", "stream", tag, "other", 0, 0),
                ("XACK", "stream", tag, entry),
                ("XDEL", "stream", entry),
                ("XTRIM", "stream", "MAXLEN", 5),
                ("XGROUP", "DESTROY", "stream", tag),
                ("EVAL", "return redis.call('LPOP', KEYS[1])", 1, "list"),
                ("MULTI",),
                ("LPOP", "list"),
                ("EXEC",),
                ("QTAKE", "queue"),
            ]
            replies = run(client, commands)
            for command, reply in zip(commands, replies):
                self.assertTrue(reply, command)
            receipt, (job,) = replies[-1]
            self.assertTrue(client.call("QACK", "queue", job[0], receipt))
            node.call("LTRIM", "bulk", 0, 0)
            wait_for(lambda: shard_bytes(node) < 12 * MIB, "the purge and compaction", 60)
            wait_for(lambda: not is_full(), "writes to be accepted", 60)
        self.stop_and_verify(cluster)

    def test_level_4_refuses_collections_and_allows_a_rollback(self):
        """The cluster stays at level 4 for as long as its third member is down."""
        old, previous = build_release(RELEASES[4]), release_before()
        cluster = self.make_cluster(3, shards=1)
        node = cluster[1]

        def restart(binary, count=2):
            for each in cluster.running():
                each.stop()
            for each in cluster.nodes[:count]:
                if binary == previous:
                    self.tool("downgrade", "--config", each.config_path)
                each.binary = binary
                each.start()
            cluster.wait_ready(60)
            # A node is sure of the level once it has applied an entry of the current leader.
            node.call("DEL", "k")
            cluster.wait_caught_up()

        for each in cluster.nodes:
            each.binary = old
        cluster.start().wait_newest_level()
        restart(None)
        commands = "RPUSH k v; HSET k f v; SADD k m; ZADD k 1 m; XADD k * f v; QADD k job; HLEN k"
        remedy = "feature level [56].*CLUSTER LEVEL"
        with node.client() as client:
            once = ("ONCE", client.call("ONCE", "OPEN"), 1)
            for words in (text.split() for text in commands.split(";")):
                self.assertRaisesRegex(ReplyError, remedy, client.call, *words)
                self.assertRegex(str(client.pipeline([("MULTI",), words, ("EXEC",)])), remedy)
            for words in (
                ("FLUSHALL",),
                ("MOVE", "k", 1),
                ("COPY", "k", "k", "DB", 1),
                ("BLPOP", "k", 1),
                (*once, "RPUSH", "k", "v"),
                ("EVAL", "return redis.call('RPUSH', 'k', 'v')", 0),
            ):
                self.assertRaisesRegex(ReplyError, remedy, client.call, *words)
            run(client, [("FLUSHDB",), ("EVAL", "return redis.call('INCR', 'kept')", 0)])
            self.assertRaisesRegex(ReplyError, remedy, client.call, "SELECT", 1)
        backup = os.path.join(cluster.directory, "backup")
        self.succeeds(cluster, "backup", backup)
        with contextlib.closing(sqlite3.connect(os.path.join(backup, "shard-0.db"))) as database:
            self.assertNotIn("type", [row[1] for row in database.execute("PRAGMA table_info(kv)")])
        tools = ("--node-config", node.config_path, "--program", Options.binary)
        self.succeeds(cluster, "project", "restore", backup, "default", "copy", *tools)
        self.assertEqual(node.call("GET", "kept", project="copy"), b"1")
        restart(previous)
        self.assertEqual((node.call("GET", "kept"), node.call("DBSIZE")), (b"1", 1))

        restart(None, count=3)
        wait_for(lambda: node.info()["feature_level"] == str(LEVEL - 1), "the previous level")
        collection_data.write(node, "default", "tag")
        node.stop()
        node.binary = old
        node.start()
        self.assertNotEqual(node.wait_exit(), 0)
        node.wait_for_log("levels up to 4; start the release that wrote it")
        self.tool("verify", node.data)

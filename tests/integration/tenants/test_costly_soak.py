"""Costly requests and large deletions meet short timeouts, moves, full disks and cold caches."""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.case import big
from harness.disk import SmallDisk
from harness.fixtures.api import Api
from harness.fixtures.budget import UNION, fill
from harness.fixtures.collection_storage import shard_bytes
from harness.fixtures.placement import SHARDS, Placed, shards_of
from harness.resp import project_in_shard, shard_of
from harness.wait import wait_for

QUIET_COMMANDS = (("INCR", "n"), ("HLEN", "h"), ("EVAL", "return redis.call('incr', 'n')", 0))


def evict_files(node):
    for path in Path(node.data).rglob("*"):
        try:
            with open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        except (FileNotFoundError, IsADirectoryError):
            pass


class CostlySoakTest(Placed):
    def connect(self, node, project):
        return self.enterContext(node.client(project, timeout_s=300))

    def run_beside(self, cluster, project, work, commands=QUIET_COMMANDS):
        """Returns the result of `work`, during which the project uses all nodes without errors."""
        quiet = [
            (self.connect(node, project), command) for node in cluster.nodes for command in commands
        ]
        with ThreadPoolExecutor(1 + len(quiet)) as pool:
            running = pool.submit(work)
            while not running.done():
                for reply in pool.map(lambda pair: pair[0].call(*pair[1]), quiet):
                    self.assertIsInstance(reply, int)
        return running.result()

    @big
    def test_no_request_times_out_behind_a_long_one(self):
        cluster = self.start_cluster(3, shards=1, request_timeout_ms=1500)
        cluster.wait_newest_level()
        shop = self.connect(cluster[1], "shop")
        fill(shop, 20000)
        request = [("MULTI",), *[("ZINTERCARD", 2, "scores", "scores")] * 200, UNION, ("EXEC",)]
        replies = self.run_beside(cluster, "quiet", lambda: shop.pipeline(request))
        self.assertEqual(replies[-1], [20000] * 201)

    @big
    def test_the_largest_replies_cause_no_election(self):
        cluster = self.start_cluster(3, shards=1, election_ms=250)
        cluster.wait_newest_level()
        elements = [os.urandom(10000)] * 6000
        shops = [self.connect(node, "shop") for node in cluster.nodes]
        for _ in range(60):
            shops[0].call("RPUSH", "list", *elements[:100])
        script = ("return redis.call('lrange', 'list', 0, -1)", 0)
        term = cluster.leader_of().shards()[0]["term"]
        for shop in shops:
            for command in (("LRANGE", "list", 0, -1), ("EVAL_RO", *script), ("EVAL", *script)):
                self.assertTrue(shop.call(*command) == elements)
        self.assertEqual(cluster.leader_of().shards()[0]["term"], term)

    @big
    def test_a_resting_pipeline_keeps_its_order_while_its_leader_is_drained(self):
        cluster = self.make_placed("abcd").start()
        cluster.wait_newest_level()
        self.settle(cluster)
        drained = cluster.leader_of("shop")
        shop = self.connect(drained, "shop")
        fill(shop, 20000)

        def drain_under_load():
            for _ in range(60):
                shop.send(*UNION)
                shop.send("INCR", "n")
            for n in range(1, 61):
                self.assertEqual((shop.read(), shop.read()), (20000, n))
                if n == 15:
                    cluster.others(drained)[0].call("CLUSTER", "DRAIN", drained.id)

        quiet = project_in_shard(shard_of("shop", SHARDS), SHARDS)
        self.run_beside(cluster, quiet, drain_under_load)
        self.assertEqual(shards_of(self.settle(cluster), drained), set())

    @big
    def test_costly_deletions_continue_on_a_nearly_full_disk(self):
        if reason := SmallDisk.why_not():
            self.skipTest(reason)
        cluster = self.make_cluster(1, shards=1, segment_size="2MiB", min_free_disk="128MiB")
        cluster.disks.append(SmallDisk(cluster[1].data, 320))
        cluster.start().wait_newest_level()
        shop = self.connect(cluster[1], "shop")
        fill(shop, 200000)
        cluster.disks[0].fill(leave_bytes=100 << 20)
        wait_for(lambda: "NOSPACE" in str(shop.pipeline([("SET", "k", 1)])), "a nearly full disk")
        trims = [("ZREMRANGEBYRANK", "scores", 1, 10000)] * 19
        replies = self.run_beside(cluster, "quiet", lambda: shop.pipeline(trims), [("DEL", "k")])
        self.assertEqual(replies, [10000] * 19)

    @big
    def test_followers_with_cold_caches_take_over_a_large_deletion(self):
        cluster = self.start_cluster(3, shards=1)
        cluster.wait_newest_level()
        leader, value = cluster.leader_of(), os.urandom(1000)
        shop = self.connect(leader, "shop")
        for _ in range(800):
            shop.call("RPUSH", "list", *[value] * 1000)
        followers = cluster.others(leader)
        for node in followers:  # Mapped pages stay cached for as long as the process runs.
            node.stop()
            node.start()
            cluster.wait_caught_up(300)
        for node in followers:
            evict_files(node)
        first = leader.shards()[0]["applied"]
        shop.call("DEL", "list")
        wait_for(lambda: leader.shards()[0]["applied"] > first + 100, "the first pages to be freed")
        leader.kill()
        quiet = self.connect(followers[0], "quiet")
        quiet.call("INCR", "n")
        cluster.wait_ready()

        def readiness():
            return [Api(node).raw("GET", "/readyz")[::2] for node in followers]

        # /readyz reports a periodic sample, which may have been taken during the election.
        wait_for(lambda: "no leader known" not in str(readiness()), "a later sample", 5)

        def is_freed():
            quiet.call("INCR", "n")
            self.assertEqual(readiness(), [(200, b"ok\n")] * 2)
            return all(shard_bytes(node) < 200 << 20 for node in followers)

        wait_for(is_freed, "the disk space to be freed", 600)

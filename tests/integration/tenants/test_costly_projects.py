"""The work of a project is limited, counted and scheduled: see docs/limits.md."""

import os
import re
import select
import urllib.request
from binascii import crc_hqx

from harness.case import ClusterTest, asan
from harness.fixtures.budget import UNION, fill
from harness.fixtures.splits import splits_of
from harness.fixtures.usage import total
from harness.resp import ReplyError, project_in_shard
from harness.wait import wait_for


def waited_s(node, reason):
    with urllib.request.urlopen(f"http://127.0.0.1:{node.http_port}/metrics") as page:
        return float(re.search(f'_total{{reason="{reason}"}} (.*)', page.read().decode())[1])


class CostlyProjectTest(ClusterTest):
    def start(self, n=1, **settings):
        self.cluster = self.start_cluster(n, shards=1, **settings)
        self.cluster.wait_newest_level()
        self.node = self.cluster.leader_of()
        return self.connect("shop")

    def connect(self, project):
        return self.enterContext(self.node.client(project, timeout_s=120))

    @asan
    def test_large_edits_keep_both_trees_of_a_sorted_set(self):
        shop = self.start()
        pairs = sorted(fill(shop, 3000))
        for commands, kept in (
            ([UNION], pairs),
            ([("ZRANGESTORE", "top", "scores", 0, 1999, "REV")], pairs[1000:]),
            ([UNION, ("ZREMRANGEBYRANK", "top", 10, 2000)], pairs[:10] + pairs[2001:]),
            ([UNION, ("ZPOPMAX", "top", 500)], pairs[:2500]),
        ):
            shop.pipeline(commands)
            self.assertEqual(shop.call("ZRANGE", "top", 0, -1), [member for _, member in kept])
            scores = shop.call("ZMSCORE", "top", *[member for _, member in pairs])
            self.assertEqual(
                [int(score) for score in scores if score], [score for score, _ in kept]
            )

    def test_the_work_limit_covers_reads_writes_and_scripts(self):
        shop = self.start()
        fill(shop, 60000)
        self.node.call("PROJECT", "SET-LIMITS", "shop", "WORK", 1000000)
        script = "redis.call('set', 'k', 1) return redis.call('zunionstore', 'top', 1, 'scores')"
        for command in UNION, ("ZUNION", 3, *["scores"] * 3), ("EVAL", script, 0):
            with self.assertRaisesRegex(ReplyError, "TOOBIG"):
                shop.call(*command)
        self.assertEqual(shop.call("DBSIZE"), 1)
        self.node.call("PROJECT", "SET-LIMITS", "shop", "WORK", "default")
        self.assertEqual(shop.call(*UNION), 60000)

    def test_long_transactions_share_the_value_slots(self):
        """Two transactions take both slots of the node. A third project must get its turns."""
        size, n_counts = 16 << 20, 200
        cluster = self.start_cluster(1, shards=8, max_value=size, max_memory=512 << 20)
        cluster.wait_newest_level()
        node, names = cluster[1], [project_in_shard(shard, 8) for shard in range(3)]
        for name in names:
            node.call("SETBIT", "k", 8 * size - 1, 1, project=name)
        node.stop()
        cluster.start()  # A request does not copy a value that is in the memtable.
        *costly, neighbor = (self.enterContext(node.client(name, timeout_s=120)) for name in names)
        for client in costly:
            client.pipeline([("MULTI",)] + [("BITCOUNT", "k")] * n_counts)
        for client in costly:
            client.send("EXEC")
        n_reads = 0
        while not select.select([client.socket for client in costly], [], [], 0)[0]:
            self.assertEqual(neighbor.call("GETBIT", "k", 8 * size - 1), 1)
            n_reads += 1
        for client in costly:
            self.assertEqual(client.read(), [1] * n_counts)
        self.report(f"{n_reads} reads during the transactions")
        # A turn is measured in work and not in time. It lasts for about three commands.
        self.assertGreater(n_reads, n_counts // 20)

    def test_usage_counts_extra_work_once(self):
        shop = self.start(3, usage_interval_ms=1000)
        shop.call("SET", "bits", os.urandom(1 << 20))
        self.connect("quiet").call("SET", "k", "v")
        shop.call("COPY", "bits", "copy")
        wait_for(
            lambda: total(self.node, "shop", "writes") == 2 and total(self.node, "quiet", "writes"),
            "the reports",
        )
        written = total(self.node, "shop", "extra_work")
        self.assertTrue(20000 < written < 70000, written)
        shop.call("BITCOUNT", "bits")
        wait_for(lambda: total(self.node, "shop", "extra_work") > written, "the read's work")
        self.assertEqual(total(self.node, "quiet", "extra_work"), 0)

    def test_the_slow_log_and_the_metrics_of_a_follower_name_the_throttle(self):
        fill(self.start(3), 20000)
        follower, other = self.cluster.others(self.node)
        shop = self.enterContext(follower.client("shop", timeout_s=120))
        observer = self.enterContext(other.client("shop"))
        quiet = self.connect("quiet")

        def is_reported():
            quiet.call("INCR", "n")
            self.assertEqual(shop.call(*UNION), 20000)
            entries = observer.call("PROJECT", "SLOWLOG")
            is_logged = [b"wait", b"throttle"] in [each[-2:] for each in entries]
            return is_logged and waited_s(follower, "throttle") > 0

        wait_for(is_reported, "the reason", 120)

    def test_only_the_writes_of_a_cache_wait_for_evictions(self):
        shop = self.start()
        shop.call("SET", "k", bytes(1 << 20))
        copies = [("COPY", "k", n, "REPLACE") for n in range(40)]
        wait_for(lambda: shop.pipeline(copies) and waited_s(self.node, "credit"), "a wait", 120)
        self.assertEqual(waited_s(self.node, "eviction"), 0)
        self.node.call("PROJECT", "SET-QUOTA", "shop", 1 << 20)
        self.node.call("PROJECT", "SET-LIMITS", "shop", "MAXMEMORY-POLICY", "allkeys-lru")
        pages = [("SET", n, bytes(10000)) for n in range(1000)]
        wait_for(lambda: shop.pipeline(pages) and waited_s(self.node, "eviction"), "a wait", 120)

    def test_a_project_that_keeps_dominating_gets_its_own_shard(self):
        shop, quiet = self.start(shard_split_after="1s"), self.connect("quiet")
        fill(shop, 20000)

        def is_split():
            self.assertEqual(shop.pipeline([UNION] * 4), [20000] * 4)
            quiet.call("INCR", "n")
            return [split for split in splits_of(self.node) if split["state"] == b"done"]

        (split,) = wait_for(is_split, "the split", 60)
        self.assertEqual(split["first_slot"], split["last_slot"])
        self.assertEqual(split["first_slot"], crc_hqx(b"shop", 0) % 16384)

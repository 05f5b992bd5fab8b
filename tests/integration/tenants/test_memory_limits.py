"""A node fits its settings to the memory that it has, and to that of the other nodes."""

import resource
from pathlib import Path

from harness.case import ClusterTest
from harness.cluster import Options
from harness.resp import ReplyError, project_in_shard
from harness.server import end_with_parent
from harness.wait import wait_for

MIB = 1 << 20
WARNING = "the settings need more memory than the process has"
SCRIPT = "for i = 1, ARGV[1] do redis.call('SETBIT', i, 134217727, 1) end"


def exceeds_budget(node, mib):
    bitmaps = [("SETBIT", n, 2**27 - 1, 1) for n in range(mib // 16)]
    with node.client(timeout_s=120) as client:
        reply = client.pipeline([("MULTI",), *bitmaps, ("EXEC",), ("FLUSHALL",)])[-2]
    last = reply[-1] if isinstance(reply, list) else reply
    if isinstance(last, ReplyError) and "memory budget" not in last.text:
        raise last
    return isinstance(last, ReplyError)


class MemoryLimitsTest(ClusterTest):
    def start_limited(self, limit, **settings):
        def limit_process():
            end_with_parent()
            resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))

        if Options.sanitizer():
            self.skipTest("sanitizers do not run under a memory limit")
        cluster = self.make_cluster(1, shards=8, request_timeout_ms=60000, **settings)
        cluster[1].run(Options.binary, {}, limit_process)
        cluster.wait_settled()
        cluster.wait_newest_level()
        return cluster[1]

    def test_the_defaults_fit_a_small_host(self):
        node = self.start_limited(1024 * MIB)
        self.assertEqual(int(node.info("memory")["maxmemory"]), 512 * MIB)
        self.assertTrue(exceeds_budget(node, 1008))
        self.assertNotIn(WARNING, node.log())

    def test_a_setting_beyond_the_limit_gets_a_warning_and_a_smaller_budget(self):
        node = self.start_limited(768 * MIB, max_memory="4GiB")
        self.assertIn(WARNING, node.log())
        self.assertTrue(exceeds_budget(node, 1008))

    def test_shards_do_not_keep_the_matches_of_large_key_listings(self):
        node = self.start_limited(384 * MIB, max_memory="256MiB")
        keys = [f"{n:04}".encode().ljust(16000, b"x") for n in range(1000)]
        for shard in range(8):
            with node.client(project_in_shard(shard, 8), timeout_s=120) as client:
                self.assertEqual(set(client.pipeline([("SET", key, 1) for key in keys])), {"OK"})
                for pattern in ("*", "0*"):
                    self.assertTrue(client.call("KEYS", pattern) == keys)
        wait_for(lambda: node.rss_mib() < 8 * 16, "less memory than the matches need", 60)

    def test_the_smallest_node_determines_the_budget(self):
        cluster = self.make_cluster(3, shards=1, request_timeout_ms=60000)
        small, large = cluster[3], cluster.nodes[:2]
        small.write_config(max_memory="192MiB")
        cluster.start().wait_newest_level()
        self.assertIn(cluster.leader_of(), large)
        budget = (64 * MIB).to_bytes(8, "little")
        for file in (Path(node.data, "budgets") for node in large):
            wait_for(lambda f=file: f.exists() and budget in f.read_bytes(), "the saved budget")
        self.assertTrue(exceeds_budget(cluster[1], 96))

        for node in cluster.nodes:
            node.kill()
        for node in large:
            node.start()
        cluster.wait_ready()
        self.assertTrue(exceeds_budget(cluster[1], 96))
        with self.assertRaisesRegex(ReplyError, "memory budget"):
            cluster[1].call("EVAL", SCRIPT, 0, 6)

        small.write_config()
        small.start()
        for node in large:
            wait_for(lambda n=node: n.log().count("request budget changed") == 3, "the new budget")
        self.assertFalse(exceeds_budget(cluster[1], 96))

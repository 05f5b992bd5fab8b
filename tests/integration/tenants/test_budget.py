"""Small requests that cost far more than their size: each is refused or slowed down."""

import select

from harness.case import ClusterTest, asan
from harness.cluster import Options
from harness.fixtures.budget import SETTINGS, codes, transaction
from harness.resp import ReplyError, encode, project_in_shard
from harness.wait import wait_for

MIB = 1 << 20


class BudgetTest(ClusterTest):
    def start(self, n=1, **settings):
        self.cluster = self.start_cluster(n, **SETTINGS | settings)
        self.cluster.wait_newest_level()
        return self.connect(self.cluster.leader_of())

    def connect(self, node):
        client = node.client(timeout_s=120)
        self.addCleanup(client.close)
        return client

    def assert_peak_below(self, mib):
        for node in [] if Options.sanitizer() else self.cluster.nodes:
            with open(f"/proc/{node.process.pid}/status") as status:
                self.assertLess(
                    next(int(line.split()[1]) >> 10 for line in status if "VmHWM" in line), mib
                )

    def test_a_transaction_that_replicas_cannot_decode_is_refused(self):
        leader = self.start(3)
        for client in leader, self.connect(self.cluster.others(self.cluster.leader_of())[0]):
            reply = transaction(client, [("DEL", *[b"k"] * (2**20 - 2)), ("WATCHVER", "w", 0)])
            self.assertEqual(codes([reply]), {"TOOBIG"})
            self.assertEqual(client.call("SET", "k", "v"), "OK")

    def test_a_transaction_cannot_exhaust_the_memory(self):
        client = self.start(max_memory="512MiB")
        reply = transaction(client, [("SETBIT", "k", 2**27 - 1, 1), ("FLUSHDB",)] * 60)
        self.assertEqual(reply.code, "TOOBIG")
        reply = transaction(client, [("SETBIT", n, 2**27 - 1, 1) for n in range(60)])
        self.assertIn("memory budget", reply.text)
        self.assertEqual(client.call("DBSIZE"), 0)
        self.assert_peak_below(512)

    def begin_in_all_shards(self):
        """One worker has more waiting shards than it normally has threads."""
        self.start(shards=8, workers=1, max_memory="512MiB", shard_cache="8MiB")
        projects = [project_in_shard(shard, 8) for shard in range(8)]
        clients = [self.enterContext(self.cluster[1].client(p, timeout_s=120)) for p in projects]
        for client in clients:
            client.pipeline([("MULTI",), *[("SETBIT", n, 2**27 - 1, 1) for n in range(5)]])
        for client in clients:
            client.send("EXEC")
        return clients

    def test_large_requests_of_all_shards_take_turns(self):
        clients = self.begin_in_all_shards()
        self.assertEqual([client.read() for client in clients], [[0] * 5] * 8)
        self.assert_peak_below(384)  # Reads would add the pages of mapped files.
        reads = [("MULTI",), *[("GETBIT", n, 2**27 - 1) for n in range(3)], ("EXEC",)]
        for client in clients:
            client.send_raw(b"".join(encode(*command) for command in reads))
        for client in clients:
            self.assertEqual([client.read() for _ in reads][-1], [1] * 3)

    def test_a_node_stops_while_shards_wait_for_memory(self):
        clients = self.begin_in_all_shards()
        select.select([client.socket for client in clients], [], [], 120)
        for client in clients:
            client.close()
        self.cluster[1].stop(120)
        self.cluster.start()
        for shard in range(8):
            with self.cluster[1].client(project_in_shard(shard, 8), timeout_s=120) as client:
                self.assertIn(client.call("DBSIZE"), (0, 5))
        self.assert_peak_below(384)

    def test_a_command_is_refused_before_it_has_built_all_its_pages(self):
        client, group = self.start(max_memory="512MiB"), "g" * 1024
        for first in range(1, 50000, 5000):
            transaction(client, [("XADD", "s", n, "f", "v") for n in range(first, first + 5000)])
        client.call("XGROUP", "CREATE", "s", group, 0)
        with self.assertRaisesRegex(ReplyError, "TOOBIG"):
            client.call("XREADGROUP", "GROUP", group, "c" * 1024, "STREAMS", "s", ">")
        self.assertEqual(client.call("XPENDING", "s", group)[0], 0)
        self.assert_peak_below(512)

    def test_a_bloom_filter_works_but_endless_copies_do_not(self):
        client = self.start()
        client.call("SETBIT", "seen", 2**27 - 1, 1)
        offsets = range(0, 2**27, 40009)
        self.assertEqual(
            transaction(client, [("SETBIT", "seen", at, 1) for at in offsets]), [0] * len(offsets)
        )
        self.assertEqual(
            transaction(client, [("GETBIT", "seen", at) for at in offsets]), [1] * len(offsets)
        )
        reply = transaction(client, [("COPY", "seen", "copy", "REPLACE")] * 5000)
        self.assertEqual((reply.code, client.call("EXISTS", "copy")), ("TOOBIG", 0))

    def test_a_script_beyond_the_budget_writes_nothing(self):
        client = self.start(max_memory="256MiB")
        with self.assertRaisesRegex(ReplyError, "TOOBIG"):
            client.call(
                "EVAL",
                "redis.call('SADD', 's', 1) "
                "for i = 1, 8 do redis.call('SETBIT', i, 134217727, 1) end",
                0,
            )
        self.assertEqual(client.call("DBSIZE"), 0)

    def test_a_pipeline_of_copies_stays_within_max_memory(self):
        client = self.start(max_memory="512MiB")
        client.call("SETBIT", "template", 2**27 - 1, 1)
        for _ in range(100):
            client.pipeline([("RPUSH", "jobs", 1), ("LPOP", "jobs")])
        replies = client.pipeline([*[("COPY", "template", n) for n in range(40)], ("DBSIZE",)])
        self.assertEqual(replies, [1] * 40 + [41])
        self.assert_peak_below(512)

    def pop_without_reading(self, pop):
        count = 150
        other = self.start(max_memory_inflight="32MiB")
        client = self.connect(self.cluster[1])
        for n in range(count):
            client.call("RPUSH", "large", b"%03d" % n + bytes(MIB))
        client.call("RPUSH", "small", *range(3000))
        client.pipeline([(*pop, "small")] * 3000)
        client.send_raw(encode(*pop, "large") * count)
        wait_for(lambda: other.call("LLEN", "large") < count - 8, "the first pops", 120)
        for n in range(1, 50):
            self.assertEqual(other.call("INCR", "n"), n)
        self.assertGreater(other.call("LLEN", "large"), 0)
        self.assertEqual([int(client.read()[:3]) for _ in range(count)], list(range(count)))

    @asan
    def test_large_pops_wait_for_their_client_and_lose_nothing(self):
        self.pop_without_reading(["LPOP"])

    @asan
    def test_scripts_that_pop_wait_for_their_client_too(self):
        self.pop_without_reading(["EVAL", "return redis.call('LPOP', KEYS[1])", 1])

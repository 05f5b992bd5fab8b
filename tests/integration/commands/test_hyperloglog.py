"""HyperLogLogs on real clusters. HLL_ROUNDS=n lengthens the comparison with Redis."""

import os
import random

from harness.case import asan
from harness.cli import CliTest
from harness.fixtures.budget import SETTINGS, codes, transaction
from harness.fixtures.migration import MoveTest
from harness.fixtures.releases import start_unfinalized
from harness.fixtures.rest import Rest
from harness.fixtures.scripts import CALL
from harness.hyperloglogs import KEYS, RANK_MAX, dense_value, element_with_rank, random_command
from harness.redis_server import Redis
from harness.wait import wait_for

SEED = os.environ.get("IKV_TEST_SEED", "1")
REPLAYED = "redis.call('HINCRBY', 'calls', 'n', 1) " + CALL
SPARSE_HEADER = b"HYLL\x01" + bytes(10) + b"\x80"


class HyperLogLogTest(CliTest):
    def start_node(self, **settings):
        cluster = self.start_cluster(1, **SETTINGS, **settings)
        cluster.wait_newest_level()
        return cluster[1]

    @asan
    def test_random_commands_match_redis_across_crashes(self):
        cluster, rng = self.start_cluster(**SETTINGS), random.Random(SEED)
        cluster.wait_newest_level()
        redis = Redis(self).client()
        for _ in range(int(os.environ.get("HLL_ROUNDS", 1))):
            commands = [random_command(rng) for _ in range(400)]
            commands += [("MULTI",), *(random_command(rng) for _ in range(1000)), ("EXEC",)]
            commands += [("EVAL", CALL, 0, *random_command(rng)) for _ in range(100)]
            # Replicas replay the commands of these scripts, instead of storing their values.
            commands += [("EVAL", REPLAYED, 0, *random_command(rng)) for _ in range(50)]
            commands += [("MULTI",), *commands[350:400], commands[-1], ("EXEC",)]
            with rng.choice(cluster.nodes).client() as client:
                replies = client.pipeline(commands)
            for command, ours, theirs in zip(commands, replies, redis.pipeline(commands)):
                self.assertEqual(ours, theirs, f"{command!r:.200}")
            cluster.leader_of().kill()
            cluster.start().wait_caught_up()
            reads = [("PFCOUNT", key) for key in KEYS]
            for node in cluster.nodes:
                with node.client() as client:
                    client.call("CONSISTENCY", "EVENTUAL")
                    self.assertEqual(client.pipeline(reads), redis.pipeline(reads))

    def test_registers_have_the_bytes_of_redis(self):
        client, redis = self.enterContext(self.start_node().client()), Redis(self).client()
        additions = [("growing", *range(n, n + 20)) for n in range(0, 2400, 20)]
        additions += [(rank, element_with_rank(rank + 30, rank)) for rank in range(1, RANK_MAX + 1)]
        for key, *elements in additions:
            commands = [("PFADD", key, *elements), ("GETRANGE", key, 16, -1), ("PFCOUNT", key)]
            self.assertEqual(client.pipeline(commands), redis.pipeline(commands), key)
        sizes = client.pipeline([("STRLEN", key) for key in (32, 33, "growing")])
        self.assertEqual(sizes, [20, 12304, 12304])

    def test_costly_requests_are_limited(self):
        node = self.start_node()
        client = self.enterContext(node.client(timeout_s=120))
        client.call("SET", "slow", SPARSE_HEADER + b"\x40\x00" * 16384)
        client.call("SET", "huge", SPARSE_HEADER.ljust(16 << 20, b"\x7f"))
        client.call("PFADD", "dense", *range(5000))
        client.call("PFMERGE", "union", *["dense"] * 9999)
        self.assertEqual(client.call("PFCOUNT", "union", "slow"), client.call("PFCOUNT", "dense"))
        for name, n in ("PFCOUNT", 10001), ("PFMERGE", 10001), ("PFMERGE", 2**20 - 1):
            self.assertIn("at most 10000 keys", client.pipeline([(name, *[b"k"] * n)])[0].text)
        node.call("PROJECT", "SET-LIMITS", "default", "WORK", 1000000)
        # Reading the huge value would use half of the budget.
        commands = [("PFADD", "huge", 1), ("PFCOUNT", "huge"), ("PFMERGE", "new", "huge")] * 500
        commands += [("PFCOUNT", *["slow"] * 200)]
        self.assertEqual(codes(transaction(client, commands)), {"WRONGTYPE"})
        for keys in ["slow"] * 800, ["dense"] * 2000:
            commands = [("PFCOUNT", *keys), ("PFMERGE", "new", *keys)]
            replies = client.pipeline(commands + [("EVAL", CALL, 0, *each) for each in commands])
            replies += transaction(client, [("PFCOUNT", key, "none") for key in keys])[-1:]
            for reply in replies:
                self.assertIn("max_work", str(reply))
        self.assertEqual(client.call("EXISTS", "new"), 0)

    def test_a_value_cannot_outgrow_max_value(self):
        client = self.enterContext(self.start_node(max_value="8KiB").client())
        client.pipeline([("PFADD", "a", *range(1200)), ("PFADD", "b", *range(1200, 2400))])
        before = client.call("GET", "a")
        for reply in client.pipeline([("PFADD", "a", *range(2400)), ("PFMERGE", "a", "b")]):
            self.assertIn("12304 bytes exceeds", str(reply))
        self.assertEqual(client.call("GET", "a"), before)

    def test_rest_watches_and_scripts(self):
        node = self.start_node()
        rest, watch = Rest(self, node), self.enterContext(node.client())
        watch.call("WATCHKEYS", "")
        commands = [["PFADD", "a", 1, "x"], ["PFADD", "a", 1], ["PFMERGE", "a"]]
        commands += [["PFMERGE", "b", "a"], ["PFCOUNT", "b"], ["EVAL_RO", CALL, 0, "PFCOUNT", "a"]]
        self.assertEqual([rest("/", c)[1]["result"] for c in commands], [1, 0, "OK", "OK", 2, 2])
        events = (event[2:] for event in iter(watch.read, None) if event[2] != b"progress")
        self.assertEqual([next(events), next(events)], [[b"set", b"a"], [b"set", b"b"]])
        # Unlike a limit, this error lets a script keep its writes.
        script = "redis.call('APPEND', 'a', 'x') redis.call('PFCOUNT', 'a')"
        for command in ["EVAL", script, 0], ["PFCOUNT", "a"]:
            status, body = rest("/", command)
            self.assertEqual((status, body["error"].split()[0]), (400, "INVALIDOBJ"))

    def test_an_import_at_level_5_is_usable_after_an_upgrade(self):
        cluster, redis = self.make_cluster(1, shards=1), Redis(self)
        node = cluster[1]
        self.use(start_unfinalized(cluster))
        redis.client().call("PFADD", "k", "a", "b")
        result = self.json("import", redis.url, "--until-caught-up", "--quiet-period", "1ms")
        self.assertEqual(result["hyperloglogs"], ["k"])
        node.stop()
        node.binary = None
        cluster.start()
        wait_for(lambda: int(node.info()["feature_level"]) >= 6, "level 6")
        client = self.enterContext(node.client())
        self.assertEqual(client.call("EVAL", REPLAYED, 0, "PFADD", "k", "c"), 1)
        self.assertEqual(client.call("PFCOUNT", "k"), 3)


class HyperLogLogMoveTest(MoveTest):
    def test_counts_survive_an_import_and_an_export(self):
        self.start_source("--hll-sparse-max-bytes", "15000")
        sizes, rng = (0, 1, 100, 1500, 5000, 40000), random.Random(SEED)
        self.source.pipeline([("PFADD", n, *range(n)) for n in sizes])
        self.source.pipeline([("SET", -n, dense_value(rng)) for n in range(1, 20)])
        self.assertNotIn("HyperLogLog", self.run_import(self.redis.url, "--until-caught-up")[1])
        counts = [("PFCOUNT", key) for key in self.source.call("KEYS", "*")]
        self.assertEqual(self.copy.pipeline(counts), self.source.pipeline(counts))
        self.assertEqual(self.differences(self.redis), {}, "although Redis has cached its counts")
        self.source.call("PFADD", 5000, element_with_rank(0, 30))
        self.assertEqual(self.differences(self.redis), {(0, "5000"): "value"})

        for n in sizes:
            self.copy.call("PFADD", n, *range(-50, 0))
            self.copy.call("PFADD", f"new {n}", *range(n))
            self.copy.call("PFMERGE", f"union {n}", n, 100)
        back = self.go_back().client()
        for key in self.copy.call("KEYS", "*"):
            commands = [("PFCOUNT", key), ("PFCOUNT", key, key), ("PFADD", key, *"abcdef")] * 2
            self.assertEqual(back.pipeline(commands), self.copy.pipeline(commands), key)

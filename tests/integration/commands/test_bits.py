"""The bit commands on real clusters. BIT_ROUNDS=n lengthens the comparison with Redis."""

import os
import random
import tempfile

from harness.case import ClusterTest, asan
from harness.fixtures.rest import Rest
from harness.fixtures.scripts import CALL
from harness.redis_server import Redis
from harness.resp import ReplyError

KEYS = ("a", "b", "c", "d")
MIB = 1 << 20


def random_field(actions, max_width):
    width = random.choice([1, 8, max_width, random.randint(1, max_width)])
    action = random.choice(actions)
    words = ["OVERFLOW", random.choice(["WRAP", "SAT", "FAIL"]), action]
    words += [("i" if width == 64 else random.choice("iu")) + str(width)]
    words += [random.choice([random.randrange(200), f"#{random.randrange(4)}"])]
    # Redis's own overflow check overflows for larger operands.
    limit = 1 << random.choice([1, min(width, 61), 61])
    return words if action == "GET" else words + [random.randint(-limit, limit)]


def random_command(max_width=64):
    key = random.choice(KEYS)
    offset = random.randrange(random.choice([20, 300, 300, 50000]))
    span = random.choice([5, 40, 400])
    bounds = [random.randint(-span, span) for _ in range(2)] + [random.choice(["BIT", "BYTE"])]
    fields = [random_field(["GET", "SET", "INCRBY"], max_width) for _ in range(random.randrange(4))]
    sources = random.choices(KEYS, k=random.randint(1, 3))
    return random.choice(
        [
            ("SET", key, random.choice([b"\0", b"\xff", b"Z"]) * random.randrange(40)),
            (random.choice(["DEL", "GET"]), key),
            ("SETBIT", key, offset, random.randrange(2)),
            ("GETBIT", key, offset),
            ("BITCOUNT", key, *bounds[: random.choice([0, 2, 3])]),
            ("BITPOS", key, random.randrange(2), *bounds[: random.randrange(4)]),
            ("BITOP", random.choice(["AND", "OR", "XOR"]), key, *sources),
            ("BITOP", "NOT", key, sources[0]),
            ("BITFIELD", key, *sum(fields, [])),
            ("BITFIELD_RO", key, *random_field(["GET"], max_width)),
        ]
    )


class BitTest(ClusterTest):
    @asan
    def test_random_commands_match_redis_across_crashes(self):
        cluster = self.start_cluster(shards=1, request_timeout_ms=30000)
        with tempfile.TemporaryDirectory(prefix="ikv-redis-") as self.folder:
            redis = Redis(self).client()
            for _ in range(int(os.environ.get("BIT_ROUNDS", 1))):
                commands = [random_command() for _ in range(300)]
                commands += [("MULTI",), *(random_command() for _ in range(3000)), ("EXEC",)]
                # Lua's numbers cannot hold wider fields.
                commands += [("EVAL", CALL, 0, *random_command(50)) for _ in range(100)]
                with random.choice(cluster.nodes).client() as client:
                    replies = client.pipeline(commands)
                for command, ours, theirs in zip(commands, replies, redis.pipeline(commands)):
                    self.assertEqual(ours, theirs, command)
                cluster.leader_of().kill()
                cluster.start().wait_caught_up()
                reads = [("BITCOUNT", "a"), ("MGET", *KEYS)]
                for node in cluster.nodes:
                    with node.client() as client:
                        client.call("CONSISTENCY", "EVENTUAL")
                        self.assertEqual(client.pipeline(reads), redis.pipeline(reads))

    def test_large_values_and_limits(self):
        node = self.start_cluster(1, shards=1, request_timeout_ms=30000)[1]
        last = 16 * MIB * 8 - 1
        with node.client() as client:
            self.assertEqual(client.call("SETBIT", "a", last, 1), 0)
            self.assertEqual(client.call("BITPOS", "a", 1), last)
            self.assertEqual(client.call("BITOP", "NOT", "b", "a"), 16 * MIB)
            with self.assertRaisesRegex(ReplyError, "TOOBIG.*max_value"):
                client.call("SETBIT", "b", last + 1, 1)
            with self.assertRaisesRegex(ReplyError, "TOOBIG.*combine fewer keys"):
                client.call("BITOP", "OR", "b", *["a"] * 9)
            self.assertEqual(client.call("BITCOUNT", "b"), last)
            # This would take minutes if each missing source cost as much as the result.
            self.assertEqual(client.call("BITOP", "AND", "b", "a", *["none"] * 60000), 16 * MIB)
            once = ("ONCE", client.call("ONCE", "OPEN"), 1, "BITFIELD", "b")
            for _ in range(2):
                sums = client.call(*once, *["INCRBY", "u16", 5, 1] * 16000)
                self.assertEqual(sums, list(range(1, 16001)))

    def test_rest_and_notifications(self):
        node = self.start_cluster(1, shards=1)[1]
        commands = [
            ["SETBIT", "k", 7, 1],
            ["SETBIT", "k", 7, 1],
            ["BITFIELD", "k", "INCRBY", "u8", 0, 2, "OVERFLOW", "FAIL", "SET", "u1", 0, 2],
            ["BITOP", "NOT", "k", "none"],
        ]
        with node.client() as subscriber:
            subscriber.call("SUBSCRIBE", "__keyspace@0__:k")
            rest = Rest(self, node)
            self.assertEqual([rest("/", c)[1]["result"] for c in commands], [0, 1, [3, None], 0])
            self.assertEqual(
                [subscriber.read()[2] for _ in range(3)], [b"setbit", b"setbit", b"del"]
            )

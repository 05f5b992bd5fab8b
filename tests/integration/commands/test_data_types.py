"""Lists, hashes, sets and sorted sets that are too large for tests/conversations."""

import json
import os
import random
import tempfile
import urllib.request

from harness.case import ClusterTest, asan, big, quick
from harness.redis_server import Redis
from harness.resp import Client, ReplyError

MEMBERS = 1500
MIB = 1 << 20
FILLS = ("RPUSH list member", "HSET hash member value", "SADD set member", "ZADD zset score member")
READS = ("LRANGE list{} 0 -1", "HGETALL hash{}", "SMEMBERS set{}", "ZRANGE zset{} 0 -1 WITHSCORES")
TEMPLATES = (
    *FILLS * 4, "LPUSH list value", "LPOP list count", "RPOP list",
    "LMPOP 2 list list RIGHT COUNT count", "LMOVE list list LEFT RIGHT", "LINDEX list index",
    "LSET list index value", "LRANGE list index index", "LINSERT list AFTER member value",
    "LREM list index member", "LPOS list member RANK -1 COUNT 0", "LTRIM list count -9",
    "HDEL hash member member", "HMGET hash member member", "HINCRBY hash member index",
    "HSETNX hash member value", "SREM set member member", "SMOVE set set member", "SDIFF set set",
    "SINTERCARD 2 set set", "SUNIONSTORE set set set", "ZINCRBY zset score member",
    "ZREM zset member member", "ZREVRANK zset member", "ZCOUNT zset score score",
    "ZRANGE zset score score BYSCORE REV LIMIT count count WITHSCORES", "ZPOPMAX zset count",
    "ZPOPMIN zset", "ZREMRANGEBYRANK zset count count", "ZRANGESTORE zset zset count -2",
    "ZINTER 2 zset set WITHSCORES", "ZUNIONSTORE zset 2 zset zset AGGREGATE MAX",
)  # fmt: skip


def expand(template, dice):
    def word(name):
        number = dice.randrange(MEMBERS)
        if name in ("member", "value"):
            return str(number).ljust(5000 if number % 100 == 0 else number % 40, name[0])
        choices = {"score": number / 4 - 100, "index": number - MEMBERS // 2, "count": number % 40}
        return choices.get(name, f"{name}{number % 2}" if name.islower() else name)

    return [word(name) for name in template.split()]


def comparable(command, reply):
    if isinstance(reply, ReplyError):
        return reply.text
    if command[0] == "HGETALL" and isinstance(reply, list):
        return dict(zip(reply[::2], reply[1::2]))
    return sorted(reply) if command[0] in ("SMEMBERS", "SDIFF") else reply


class DataTypesTest(ClusterTest):
    def connect(self, **settings):
        self.node = self.start_cluster(1, shards=1, request_timeout_ms=60000, **settings)[1]
        return self.enterContext(self.node.client(timeout_s=120))

    def compare(self, ours, theirs, commands):
        replies = zip(commands, ours.pipeline(commands), theirs.pipeline(commands))
        for command, got, expected in replies:
            is_same = comparable(command, got) == comparable(command, expected)
            self.assertTrue(is_same, f"{command!s:.200}: {got!s:.200}, not {expected!s:.200}")

    def assert_too_big(self, client, remedy, *command):
        with self.assertRaisesRegex(ReplyError, f"TOOBIG.*{remedy}"):
            client.call(*command)

    @asan
    def test_random_commands_on_many_pages_match_redis(self):
        dice = random.Random(int(os.environ.get("IKV_TEST_SEED", "1")))
        self.folder = self.enterContext(tempfile.TemporaryDirectory(prefix="ikv-redis-"))
        redis = Redis(self)
        cluster = self.start_cluster(shards=1, request_timeout_ms=60000)
        contents = [read.format(n).split() for read in READS for n in (0, 1)]
        for protocol in (2, 3):
            theirs = Client(redis.port, protocol=protocol)
            with theirs, cluster[protocol].client(protocol=protocol) as ours:
                self.compare(ours, theirs, contents)
                fills = [fill + f" {fill.split(' ', 2)[2]}" * (MEMBERS // 8) for fill in FILLS * 8]
                self.compare(ours, theirs, [expand(fill, dice) for fill in fills])
                for count in range(0, 200, 10):
                    commands = [expand(dice.choice(TEMPLATES), dice) for _ in range(25)]
                    self.compare(ours, theirs, commands)
                    expected = min(count, theirs.call("SCARD", "set0"))
                    popped = ours.call("SPOP", "set0", count)
                    self.assertEqual(theirs.call("SREM", "set0", "", *popped), expected)
                self.compare(ours, theirs, contents)
            cluster.wait_caught_up()
            for node in cluster.nodes:
                with node.client() as ours, redis.client() as theirs:
                    ours.call("READONLY")
                    self.compare(ours, theirs, contents)
            if protocol == 2:  # The second round reads its pages from SSTables.
                for node in cluster.nodes:
                    node.stop()
                cluster.start()

    @quick
    def test_a_scan_that_deletes_its_results_sees_every_member(self):
        client = self.connect()
        members = {b"member:%d" % i for i in range(3000)}
        client.call("ZADD", "z", *(word for member in members for word in (1, member)))
        seen, cursor, steps = set(), 0, 0
        while cursor != b"0":
            cursor, page = client.call("ZSCAN", "z", cursor, "COUNT", 50)
            seen.update(page[::2])
            client.call("ZREM", "z", "", *page[2::2])
            steps += 1
        self.assertEqual(seen, members)
        self.assertGreater(steps, 10)

    @quick
    def test_rest_replies_have_the_shapes_of_resp2(self):
        self.connect()
        commands = [["HSET", "h", "f", 1], ["HGETALL", "h"], ["ZADD", "z", 1.5, "m"]]
        commands += [["ZPOPMIN", "z", 1], ["LPOP", "l", 2]]
        for path in ("pipeline", "multi-exec"):
            request = urllib.request.Request(
                f"http://127.0.0.1:{self.node.http_port}/{path}",
                json.dumps([*commands, ["DEL", "h"]]).encode(),
                {"Authorization": "Bearer default:open", "Content-Type": "application/json"},
            )
            with urllib.request.urlopen(request, timeout=60) as response:
                results = [each["result"] for each in json.load(response)]
                self.assertEqual(results, [1, ["f", "1"], 1, ["m", "1.5"], None, 1])

    def test_a_pop_whose_reply_does_not_fit_removes_nothing(self):
        client = self.connect(max_value="14MiB")
        element = bytes(13 * MIB)
        for _ in range(5):
            client.call("RPUSH", "l", element)
        self.assert_too_big(client, "max_value", "RPUSH", "l", "a", bytes(14 * MIB + 1))
        self.assert_too_big(client, "", "SADD", "s", "a", bytes(2 * MIB))
        self.assert_too_big(client, "LRANGE", "LRANGE", "l", 0, -1)
        self.assert_too_big(client, "COUNT", "LPOP", "l", 5)
        for pop in ("LPOP", "l"), ("RPOPLPUSH", "l", "m"), ("LMPOP", 1, "l", "LEFT"):
            reply = client.pipeline([("MULTI",), ("LPOP", "l", 4), pop, ("EXEC",)])[-1]
            self.assertEqual(reply.code, "TOOBIG")
        self.assertTrue(client.call("LPOP", "l", 4) == [element] * 4)
        self.assertEqual(client.pipeline([("LLEN", "l"), ("DBSIZE",)]), [1, 1])

    @big
    def test_ranges_of_a_million_members(self):
        client = self.connect()
        million, total = 1_000_000, 1_200_000
        for at in range(0, total, 20_000):
            members = [b"%036x" % (i * 0x9E3779B97F4A7C15 % 2**64) for i in range(at, at + 20_000)]
            client.call("ZADD", "z", *(word for pair in enumerate(members, at) for word in pair))
            client.call("SADD", "s", *members)
            client.call("RPUSH", "l", *[b"x"] * 40_000)
        self.assert_too_big(client, "LRANGE", "LRANGE", "l", 0, -1)
        self.assert_too_big(client, "LRANGE", "LREM", "l", 0, "x")
        self.assert_too_big(client, "LRANGE", "LPOS", "l", "missing")
        self.assert_too_big(client, "ZSCAN", "ZUNIONSTORE", "y", 1, "z")
        self.assert_too_big(client, "ZREMRANGEBYRANK", "ZREMRANGEBYSCORE", "z", 1, "+inf")
        self.assertEqual(len(client.call("ZRANGE", "z", 1, million, "WITHSCORES")), 2 * million)
        self.assertEqual(client.call("ZREMRANGEBYSCORE", "z", 1, million), million)
        self.assertEqual(len(client.call("SPOP", "s", million)), million)
        self.assertEqual(len(client.call("LPOP", "l", million)), million)
        self.assertEqual(client.call("LREM", "l", million, "x"), million)
        left = total - million
        lengths = client.pipeline([("ZCARD", "z"), ("SCARD", "s"), ("LLEN", "l")])
        self.assertEqual(lengths, [left, left, 2 * left])

    @big
    def test_a_pop_that_exceeds_the_reply_limit_only_in_resp_is_delivered(self):
        client = self.connect(max_memory_inflight="1MiB")
        for _ in range(51):
            client.call("RPUSH", "l", *[bytes(256)] * 5050)
        self.assertEqual(len(client.call("LPOP", "l", 51 * 5050)), 51 * 5050)

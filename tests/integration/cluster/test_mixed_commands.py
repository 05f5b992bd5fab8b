"""The previous release and this one agree on replies, events and digests under random commands."""

import json
import random

from harness.case import ClusterTest, big
from harness.cli import invoke_kv
from harness.fixtures.api import Api
from harness.fixtures.releases import LEVEL, digests, release_before, stop_in_one_state
from harness.fixtures.replies import as_map
from harness.resp import ReplyError
from harness.wait import wait_for

QUOTA = 200
FUTURE_MS = 4102444800000
OUT_OF_RANGE_MS = 2**63 - 1
SCRIPT = """
local replies = {}
for i, command in ipairs(cjson.decode(ARGV[1])) do replies[i] = redis.pcall(unpack(command)) end
return replies
"""
DRAIN = """
local n = 0
for _, id in ipairs(redis.call('LRANGE', 'wait', 0, -1)) do
    n = n + redis.call('DEL', 'job:' .. id, 'job:' .. id .. ':logs')
end
return n + redis.call('DEL', 'wait')
"""


class Generator:
    """Makes requests on a few keys. With short TTLs, their replies depend on when they run."""

    def __init__(self, short_ttls):
        self.short_ttls = short_ttls

    def key(self):
        return random.choice(["a", "b", "c", "d", "e", "longer-key", "the-longest-of-all-keys"])

    def value(self):
        return random.choice(["", "7", "1.5", 2**63 - 1, *("x" * n for n in (30, 60, 90, 120))])

    def expiry(self):
        if self.short_ttls and random.random() < 0.6:
            return ["PX", random.randint(1, 8)]
        later = ["PXAT", FUTURE_MS + random.randrange(3)]
        return random.choice([later, later, later, ["PXAT", 1], ["PX", OUT_OF_RANGE_MS]])

    def expire(self):
        unit, time_ms = self.expiry()
        return ["PEXPIRE" if unit == "PX" else "PEXPIREAT", self.key(), time_ms]

    def set(self):
        return ["SET", self.key(), self.value(), *random.choice([[], ["KEEPTTL"], self.expiry()])]

    def collection_write(self):
        key, other, member = self.key(), self.key(), random.choice("mno")
        return random.choice([
            ["HSET", key, member, self.value()],
            ["HINCRBY", key, member, 1],
            ["ZADD", key, random.choice([1, 2.5]), member],
            [random.choice(["RPUSH", "SADD"]), key, member, self.value()],
            [random.choice(["HDEL", "SREM", "ZREM"]), key, member],
            [random.choice(["LPOP", "ZPOPMIN"]), key],
            [random.choice(["RPOPLPUSH", "SUNIONSTORE"]), key, other],
            ["XADD", key, "1-*", member, self.value()],
        ])

    def write(self):
        key, other, value = self.key(), self.key(), self.value()
        return random.choice([
            *(self.collection_write() for _ in range(4)),
            self.set(),
            self.set(),
            self.set() + random.choice([["NX"], ["XX"], ["GET"], ["IFEQ", value], ["IFVER", 0]]),
            self.expire() + random.choice([[], ["NX"], ["XX"], ["GT"], ["LT"]]),
            [random.choice(["MSET", "MSETNX"]), key, value, other, self.value(), self.key(), "1"],
            [random.choice(["APPEND", "SETNX", "GETSET"]), key, value],
            [random.choice(["RENAME", "RENAMENX", "COPY", "DEL"]), key, other],
            [random.choice(["INCR", "PERSIST", "GETDEL"]), key],
            ["COPY", key, other, "REPLACE"],
            ["INCRBYFLOAT", key, random.choice(["0.25", "inf"])],
            ["SETRANGE", key, random.choice([0, 5, 100, 1 << 28]), value],
            ["GETEX", key, *random.choice([["PERSIST"], self.expiry()])],
            ["DELEX", key, "IFEQ", value],
        ])

    def command(self):
        key = self.key()
        return self.write() if random.random() < 0.7 else random.choice([
            [random.choice(["GET", "STRLEN", "TYPE", "EXPIRETIME", "PEXPIRETIME"]), key],
            [random.choice(["MGET", "EXISTS"]), key, self.key()],
            ["GETRANGE", key, random.randint(-40, 40), random.randint(-40, 40)],
            ["OBJECT", random.choice(["ENCODING", "FREQ", "REFCOUNT"]), key],
            ["MEMORY", "USAGE", key],
            [random.choice(["HGETALL", "SMEMBERS", "LLEN", "ZCARD", "XLEN"]), key],
        ])

    def part(self):
        key = self.key()
        return random.choice([
            self.set(), self.set(), self.set(), ["EXPIRE", key, *self.expiry()], ["SUM", key, 1],
            ["DEL", key], ["GET", key], ["PERSIST", key], ["CHECK", key, 0], ["EQUAL", key, "7"],
        ])

    def request(self):
        """Returns the request's commands, and whether ONCE may precede the last one."""
        commands = [self.command() for _ in range(random.randint(1, 5))]
        write, last = self.write(), self.set()
        return random.choice([
            (commands, False),
            ([write], True),
            # If all writes are malformed, ONCE stores nothing, and 80b680d4 hides their errors.
            ([["MULTI"], *commands, last, ["EXEC"]], last[-2:] != ["PX", OUT_OF_RANGE_MS]),
            ([["ATOMIC", *(word for _ in commands for word in self.part()), *self.set()]], True),
            ([["EVAL", SCRIPT, 0, json.dumps([list(map(str, each)) for each in commands])]], False),
        ])


def paged_commands():
    """Returns a few commands that keep changing the same large collections."""
    def members(n):
        return [f"{random.randrange(1500):040}" for _ in range(n)]

    key, (member, other) = random.choice("hlzx"), members(2)
    value = "v" * random.choice([0, 10, 10, 100, 200, 5000])
    if random.random() < 0.04:
        return random.choice([
            [["PEXPIREAT", key, FUTURE_MS + random.randrange(3)]],
            [["PERSIST", key]],
            [["RENAME", key, "moved"], ["RENAME", "moved", key]],
            [["COPY", "l", "copy", "REPLACE"], ["LPOP", "copy"], ["LPOP", "copy"]],
            [["SET", "copy", "a"], ["APPEND", "copy", "b"], ["DEL", "copy"]],
            [["LTRIM", "l", 30, -30]],
        ])
    return [random.choice([
        ["HSET", "h", member, value, *members(4)],
        ["HDEL", "h", member, other],
        ["HINCRBY", "h", member, 1],
        [random.choice(["LPUSH", "RPUSH"]), "l", value, *members(12)],
        ["LREM", "l", random.randint(-2, 2), member],
        ["LINSERT", "l", "AFTER", member, other],
        ["RPOP", "l"],
        ["ZADD", "z", *members(10)],
        ["ZPOPMIN", "z"],
        ["XADD", "x", "MAXLEN", "~", 200, "1-*", member, value],
    ])]


def comparable(reply, hides_versions=False):
    if isinstance(reply, ReplyError):
        return reply.text.replace("twin-", "main-")
    if isinstance(reply, list):
        return [each > 0 if hides_versions and isinstance(each, int)
                else comparable(each, hides_versions) for each in reply]
    return reply


def events_until_end(subscriber):
    events = []
    while events[-1:] != [[b"__keyspace@0__:end", b"expired"]]:
        events.append(subscriber.read()[2:])
    return events


class MixedCommandsTest(ClusterTest):
    def connect(self, nodes, project):
        return [self.enterContext(node.client(project)) for node in nodes]

    def compare_replies(self, nodes, name):
        """A gateway replies from its own replica, so each release serves one of two projects."""
        clients = []
        for node, project in zip(nodes, (f"main-{name}", f"twin-{name}")):
            node.call("PROJECT", "CREATE", project, "QUOTA", QUOTA)
            clients += self.connect([node], project)
        for _ in range(150):
            commands, _ = Generator(short_ttls=False).request()
            is_atomic = commands[0][0] == "ATOMIC"
            replies = [[comparable(reply, is_atomic) for reply in client.pipeline(commands)]
                       for client in clients]
            self.assertEqual(*replies, commands)

    def compare_pipelines(self, nodes, name):
        """Each log entry rewrites the same pages many times, and the quota refuses some writes."""
        commands = [command for _ in range(3000) for command in paged_commands()]
        commands.insert(300, ["FLUSHDB"])
        commands += [["HGETALL", "h"], ["LRANGE", "l", 0, -1], ["ZRANGE", "z", 0, -1]]
        replies = []
        for node, project in zip(nodes, (f"main-paged-{name}", f"twin-paged-{name}")):
            node.call("PROJECT", "CREATE", project, "QUOTA", 600_000)
            with node.client(project) as client:
                replies.append([comparable(reply) for first in range(0, len(commands), 200)
                                for reply in client.pipeline(commands[first:first + 200])])
        self.assertIn("QUOTA project", str(replies[0]))
        for command, old, new in zip(commands, *replies):
            self.assertEqual(old, new, command)

    def compare_stored_results(self, nodes, project):
        """The results stay in the digest. Returns the ONCE requests with their replies."""
        nodes[0].call("PROJECT", "CREATE", project, "QUOTA", QUOTA)
        clients = self.connect(nodes, project)
        subscribers = self.connect(nodes, project)
        for subscriber in subscribers:
            subscriber.call("PSUBSCRIBE", "__keyspace@0__:*")
        session = clients[0].call("ONCE", "OPEN", "TTL", 3600000)
        stored = []
        for number in range(1, 251):
            commands, allows_once = Generator(short_ttls=True).request()
            if allows_once:
                commands[-1] = ["ONCE", session, number, *commands[-1]]
            random.shuffle(clients)
            replies = comparable(clients[0].pipeline(commands))
            if allows_once:
                self.assertEqual(comparable(clients[1].pipeline(commands)), replies, commands)
                stored.append((commands, replies))
        nodes[0].call("PROJECT", "SET-QUOTA", project, 2 * QUOTA)
        clients[0].call("SET", "end", "", "PX", 50)
        self.assertEqual(*map(events_until_end, subscribers))
        return stored

    def wait_for_level(self, cluster, level):
        def levels():
            return {as_map(node.call("CLUSTER", "MEMBERS"))["level"] for node in cluster.nodes}

        wait_for(lambda: levels() == {level}, f"feature level {level}", 60)

    def make_leader(self, cluster, node):
        def leads():
            leader = cluster.leader_of()
            if leader is not node:
                with leader.client() as client:
                    client.pipeline([["CLUSTER", "TRANSFER", 0, node.id]])
            return leader is node

        wait_for(leads, f"node {node.id} to lead", 60)

    def check_long_commands(self, node):
        """Both releases must be able to decode their entries."""
        keys = [b"k"] * 65534
        with node.client() as client:
            transaction = [("MULTI",), ("DEL", *keys), ("WATCHVER", "w", 0), ("EXEC",)]
            self.assertEqual(client.call("DEL", *keys, *keys), 0)
            self.assertEqual(client.pipeline(transaction)[-1][0], 0)

    def check_scripts(self, node, project):
        """Scripts keep the rules of the previous level, whichever release runs them."""
        node.call("PROJECT", "CREATE", project)
        (client,) = self.connect([node], project)
        client.call("SELECT", 2)
        client.call("RPUSH", "wait", *range(300))
        client.call("MSET", *(word for i in range(300) for word in (f"job:{i}", 1)))
        self.assertEqual(client.call("EVAL_RO", "return redis.call('LLEN', 'wait')", 0), 300)
        node.call("PROJECT", "SET-QUOTA", project, 1)
        take = ("EVAL", "redis.call(unpack(ARGV)) return redis.call('SET', 'lock', 'a token')", 0)
        refused, taken = client.pipeline([(*take, "LLEN", "wait"), (*take, "LREM", "wait", 1, 0)])
        self.assertEqual((refused.code, taken), ("QUOTA", "OK"))
        once = ("ONCE", client.call("ONCE", "OPEN"), 1, "EVAL", DRAIN, 0)
        self.assertEqual([client.call(*once), client.call(*once)], [300, 300])
        self.assertEqual(client.pipeline([("SCRIPT", "KILL")])[0].code, "NOTBUSY")

    def check_diagnosis(self, nodes, project):
        """Each tool works through either release."""
        with nodes[0].client(project) as old, nodes[1].client(project) as new:
            old.pipeline([("SET", "a:1", "v", "EX", 9999), ("ZADD", "a:z", 1, "x", 2, "y")])
            for line in ("ELEMENTS a:z", "ELEMENTS a:z REVERSE", "ELEMENTS a:z CONTAINS x"):
                self.assertEqual(old.call(*line.split()), new.call(*line.split()), line)
            for client in (old, new):
                self.assertEqual(client.call("EVAL", "for i = 1, 6e6 do end return 1", 0), 1)
                self.assertIn("elements", str(client.call("PROJECT", "STATS")))
            self.assertIn(b"cmdstat_elements:", new.call("INFO", "all"))
        expected = Api(nodes[1]).get("prefixes", project=project)["prefixes"]
        self.assertEqual([(each["keys"], each["keys_without_ttl"]) for each in expected], [(2, 1)])
        for node in nodes:
            output = invoke_kv([node], "--json", "--project", project, "prefixes")[1]
            self.assertEqual(json.loads(output)["prefixes"], expected)

    def run_rounds(self, rounds):
        cluster = self.make_cluster(shards=1)
        nodes = cluster.nodes[:2]
        nodes[0].binary = release_before()
        cluster.start()
        self.wait_for_level(cluster, LEVEL - 1)
        stored = {}
        for number in range(rounds):
            self.make_leader(cluster, nodes[number % 2])
            self.compare_replies(nodes, number)
            for node in nodes:
                self.check_scripts(node, f"scripts-{number}-{node.id}")
            self.compare_pipelines(nodes, number)
            self.check_diagnosis(nodes, f"diagnosis-{number}")
            self.check_long_commands(nodes[1])
            stored[f"once-{number}"] = self.compare_stored_results(nodes, f"once-{number}")
        for error in ("QUOTA project", "QUOTA part", "not an integer", "invalid expire time"):
            self.assertTrue(error in str(stored), error)
        cluster.wait_caught_up()
        for node in cluster.nodes:
            self.assertEqual(node.info("cluster")["digest_mismatches"], "0")
        stop_in_one_state(cluster)
        self.assertEqual(*map(digests, nodes))

        nodes[0].binary = None
        cluster.start()
        with nodes[0].client() as client:
            raise_level = [["CLUSTER", "LEVEL", "RAISE", LEVEL]]
            wait_for(lambda: client.pipeline(raise_level) == ["OK"], "all members to connect")
        self.wait_for_level(cluster, LEVEL)
        for project, requests in stored.items():
            with nodes[0].client(project) as client:
                for commands, replies in requests:
                    self.assertEqual(comparable(client.pipeline(commands)), replies, commands)

    def test_a_token_gets_info_and_the_slow_log_from_both_releases(self):
        cluster = self.make_cluster(2, shards=1, slowlog_ms=1)
        cluster[1].binary = release_before()
        cluster.require_authentication()
        cluster.start()
        self.wait_for_level(cluster, LEVEL - 1)
        login = "shop", cluster[1].call("PROJECT", "CREATE", "shop", "TOKEN", "READWRITE").decode()
        cluster.wait_caught_up()
        for node in cluster.nodes:
            with node.client(credentials=login) as client:
                client.call("EVAL", "for i = 1, 6e6 do end redis.call('SET', KEYS[1], 1)", 1, "k")
                cluster.wait_caught_up()
                info = client.call("INFO", "all")
                self.assertIn(b"db0:keys=1,", info)
                self.assertIn(b"cmdstat_eval:calls=%d," % node.id, info, "the sum of both nodes")

        def logged_nodes(node):
            return {each["node"] for each in Api(node, login=login).get("slowlog")["operations"]}

        wait_for(lambda: all(logged_nodes(node) == {1, 2} for node in cluster.nodes), "both logs")

    def test_random_commands(self):
        self.run_rounds(2)

    @big
    def test_many_random_commands(self):
        self.run_rounds(40)

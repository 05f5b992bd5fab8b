"""A project sees nothing of a deleted project that had the same name, and vice versa."""

from harness.case import ClusterTest
from harness.fixtures.api import Api
from harness.fixtures.openapi import EXAMPLES, call_route
from harness.fixtures.permissions import registered
from harness.resp import ReplyError
from harness.wait import wait_for

NAME = "shop"
OLD, NEW = "0ldmarker", "n3wmarker"
SLOW = "for i = 1, 2e6 do end "


def writes(marker):
    """Uses the keys of the examples in test_acl.py and test_openapi.py, and the marker as a key."""
    lines = """SET @ @; SET s @; SET k @ EX 1000; HSET c @ @; RPUSH l @; SADD set@ @; ZADD z 1 @;
        XADD x * @ @; XGROUP CREATE x g 0; XREADGROUP GROUP g @ STREAMS x >; QADD kv:queue:q @;
        QADD kv:queue:@ @; PUBLISH @ @; SPUBLISH @ @; ATOMIC SET atomic@ @; MULTI; SET multi@ @;
        EXEC; SCAN 0 COUNT 1"""
    commands = [line.split() for line in lines.replace("@", marker).split(";")]
    return [("SELECT", 1), *commands, ("SELECT", 0), *commands]


class ReusedNameTest(ClusterTest):
    def start(self, n):
        self.cluster = self.make_cluster(n, shards=1, slowlog_ms=1)
        self.cluster.require_authentication()
        self.cluster.start().wait_newest_level()
        self.service = ("service", self.cluster.service_secret)
        return self.cluster[1], self.cluster[n]

    def create(self):
        with self.cluster[1].client() as admin:
            create = ("PROJECT", "CREATE", NAME, "TOKEN", "READWRITE")
            token = admin.pipeline([("PROJECT", "DELETE", NAME), create])[1]
        self.cluster.wait_caught_up()
        return NAME, token.decode()

    def connect(self, node, login, name="client"):
        client = node.client(credentials=login)
        self.addCleanup(client.close)
        client.pipeline([("PROJECT", "USE", NAME), ("CLIENT", "SETNAME", name)])
        return client

    def show_up_in_statistics(self, client, observer, marker):
        def is_listed():
            client.pipeline([("EVAL", SLOW, 0), *[("GET", marker)] * 200])
            replies = observer.pipeline([("SLOWLOG", "GET", -1), ("PROJECT", "HOTKEYS")])
            return all(marker in str(reply) for reply in replies)

        wait_for(is_listed, "the other node's statistics", 60)

    def replies_to_commands(self, node, login):
        examples = registered(node) | {"keys": ("*",), "slowlog get": (-1,)}
        # The examples add slow commands and overwrite keys, so the order matters.
        first = ("slowlog get", "project slowlog", "project hotkeys", "keys", "get", "scan")
        for name in (*first, *examples):
            with node.client(credentials=login) as client:
                yield name, client.pipeline([(*name.split(), *examples[name])])

    def replies_to_routes(self, node, login, wants_reads):
        api = Api(node, login=login)
        examples = dict(EXAMPLES, user=NAME, secret=login[1], id="0" * 16)
        for path, methods in api.get("openapi.json")["paths"].items():
            for method, operation in methods.items():
                if (method == "get") == wants_reads:
                    request = (api, method.upper(), path, operation, examples)
                    yield path, call_route(*request)

    def history(self, node, login, index):
        watcher = self.connect(node, login)
        events = [watcher.call("WATCHKEYS", "", "FROM", index)]
        self.connect(node, login).call("SET", "last", 1)
        while events[-1][-1] != b"last":
            events.append(watcher.read())
        self.assertIn("clear", str(events))
        return events

    def test_no_reply_contains_data_of_the_deleted_project(self):
        node, other = self.start(2)
        old = self.create()
        client = self.connect(node, old, OLD)
        index = self.connect(node, old).call("WATCHKEYS", "")[2]
        for command in writes(OLD):
            client.call(*command)
        client.call("ONCE", client.call("ONCE", "OPEN"), 1, "GETSET", "s", OLD)
        script = client.call("SCRIPT", "LOAD", f"return '{OLD}'")
        defaults = [("PROJECT", "LIMITS"), ("CONFIG", "GET", "notify-*")]
        expected = client.pipeline(defaults)
        client.call("CONFIG", "SET", "notify-keyspace-events", "Kg")
        node.call("PROJECT", "SET-LIMITS", NAME, "CONNECTIONS", 777)
        self.show_up_in_statistics(client, self.connect(other, old, OLD), OLD)
        for login in (old, self.service):
            for command in ("SUBSCRIBE", "SSUBSCRIBE", "PSUBSCRIBE", "WATCHKEYS"):
                self.connect(other, login, OLD).call(command, OLD)
        self.connect(other, old, OLD).send("BLPOP", OLD, 0)
        transaction = self.connect(other, old, OLD)
        transaction.pipeline([("MULTI",), ("SET", OLD, OLD)])
        client.send("EVAL", f"{SLOW * 10} return redis.call('SET', 's', '{OLD}')", 0)

        new = self.create()
        client.read(raise_errors=False)
        transaction.pipeline([("EXEC",)])
        client.pipeline([*writes(OLD), *[("GET", OLD)] * 1000])
        Api(node, login=old)("PUT", "key", {"value": OLD}, key=OLD)
        owner = self.connect(node, new, NEW)
        replies = [("evalsha", owner.pipeline([("EVALSHA", script, 0)]))]
        self.assertEqual(owner.pipeline(defaults), expected)
        for each in (node, other):
            replies += self.replies_to_routes(each, new, wants_reads=True)
            statistics = [("SLOWLOG", "GET", -1), ("PROJECT", "HOTKEYS")]
            replies.append(("service", self.connect(each, self.service).pipeline(statistics)))
        replies += [("history", self.history(node, login, index)) for login in (new, self.service)]
        replies += self.replies_to_commands(other, new)
        replies += self.replies_to_routes(other, new, wants_reads=False)
        self.assertEqual({name for name, reply in replies if OLD in str(reply)}, set())

        observer = self.connect(other, new)
        self.show_up_in_statistics(owner, observer, NEW)
        owner.call("SUBSCRIBE", NEW)
        self.assertIn(NEW, str(observer.call("CLIENT", "LIST")))
        self.assertIn(NEW, str(observer.call("PUBSUB", "CHANNELS")))

    def test_subscribers_and_waiters_end_with_their_project(self):
        node, _ = self.start(1)
        clients = []
        for login in (self.create(), self.service):
            subscriber, watcher, waiter = (self.connect(node, login) for _ in range(3))
            subscriber.call("PSUBSCRIBE", "*")
            watcher.call("WATCHKEYS", "")
            waiter.send("BLPOP", "l", 0)
            clients += [subscriber, watcher, waiter]
        wait_for(lambda: node.info("clients")["blocked_clients"] == "2", "the waiters")
        self.connect(node, self.create()).pipeline(writes(NEW))
        for client in clients:
            with self.assertRaisesRegex(ReplyError, "^NO(AUTH|PROJECT) "):
                while True:
                    self.assertNotIn(NEW, str(client.read()))

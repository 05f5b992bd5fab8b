"""The slow log, hot keys, statistics, MONITOR and CLIENT KILL, as a project's token sees them."""

import contextlib
import hashlib
import os
import random
import re
import signal
import time

from harness.case import ClusterTest, asan, big, quick
from harness.fixtures.api import Api
from harness.fixtures.permissions import documented, registered
from harness.fixtures.releases import RELEASES, build_release
from harness.fixtures.replies import as_map
from harness.resp import ReplyError, info_of
from harness.wait import wait_for

# The next command of a pipeline waits behind this one, which makes it slow on any machine.
DELAY = ("BLPOP", "delay", "0.003")
SLOW_SCRIPT = ("EVAL", "for i = 1, 2e6 do end", 1, "b")
PRIVATE = {"auth", "hello", "once", "config set", "command getkeys"}
PRIVATE |= {"client kill", "client context"}
PRIVATE |= {f"project {name}" for name in ("use", "info", "limits", "usage")}


def words_of(line):
    return re.findall(r'"((?:[^"\\]|\\.)*)"', line)


def read_until(monitor, *markers):
    """Returns the lines before the monitor has shown an ECHO of every marker."""
    lines, missing = [], {("ECHO", marker) for marker in markers}
    while missing:
        line = monitor.read()
        if tuple(words_of(line)) in missing:
            missing.remove(tuple(words_of(line)))
        else:
            lines.append(line)
    return lines


def keyspace(client):
    """Returns {database: (keys, keys that expire)}."""
    text = client.call("INFO", "keyspace").decode()
    found = re.findall(r"db(\d+):keys=(\d+),expires=(\d+)", text)
    return {int(number): (int(keys), int(expires)) for number, keys, expires in found}


def recount(client):
    counts = {}
    for database in (1, 0):
        client.call("SELECT", database)
        ttls = client.pipeline([("PTTL", key) for key in client.call("KEYS", "*")])
        if ttls:
            counts[database] = (len(ttls), sum(ttl > 0 for ttl in ttls))
    return counts


def random_writes(n, n_keys):
    commands = []
    for _ in range(n):
        key, other = (f"k{random.randrange(n_keys)}" for _ in range(2))
        lines = random.choice([
            "SET @ 1", "SET @ 1 EX 9999", "SET @ 1 KEEPTTL", "EXPIRE @ 9999", "EXPIRE @ -1",
            "PERSIST @", "DEL @", "RENAME @ #", "COPY @ # REPLACE", "MOVE @ 1", "APPEND @ 1",
            "SETBIT @ 9 1", "GETEX @ EX 9999", "MSET @ 1 # 1", "SADD @ a", "SPOP @", "INCR @",
            "SUNIONSTORE @ #", "ATOMIC SET @ 1 EX 9999 PERSIST # EXPIRE @ EX 8888", "GETSET @ 1",
            "ATOMIC DEL @ SET @ 1", "MULTI;SET @ 1 EX 9999;RENAME @ #;EXEC", "SELECT 0", "SELECT 1",
            "EVAL redis.call('setex','@',9999,1)redis.call('persist','#') 0",
        ])
        commands += map(str.split, lines.replace("@", key).replace("#", other).split(";"))
    return commands


class DiagnosisCase(ClusterTest):
    def start(self, n, **settings):
        self.cluster = self.make_cluster(n, shards=1, **settings)
        self.cluster.require_authentication()
        self.cluster.start().wait_newest_level()
        self.service = ("service", self.cluster.service_secret)
        self.shop, self.other = self.create("shop"), self.create("other")

    def create(self, name):
        token = self.cluster[1].call("PROJECT", "CREATE", name, "TOKEN", "READWRITE")
        self.cluster.wait_caught_up()
        return name, token.decode()

    def add_token(self, access):
        return "shop", self.cluster[1].call("PROJECT", "TOKEN", "ADD", "shop", access).decode()

    def connect(self, node=1, login=None):
        client = self.enterContext(self.cluster[node].client(credentials=login or self.shop))
        if login == self.service:
            client.call("PROJECT", "USE", "shop")
        return client

    def monitor(self, node=1, login=None):
        client = self.connect(node, login)
        self.assertEqual(client.call("MONITOR"), "OK")
        return client

    def read_to_close(self, client):
        """A connection that stays open fails the test with a timeout."""
        with contextlib.suppress(ConnectionResetError):
            return client.read_rest()
        return b""


class RecordingTest(DiagnosisCase):
    def slow_words(self, client, name):
        entries = client.call("SLOWLOG", "GET", -1)
        found = ([word.decode() for word in entry[3]] for entry in entries if entry[5] == name)
        return [words for words in found if words[:2] != ["blpop", "delay"]]

    @asan
    def test_every_command_is_shown_as_it_was_sent(self):
        self.start(1, slowlog_ms=1)
        observer, monitor = self.connect(), self.monitor()
        examples = registered(observer)
        permissions = documented(examples)
        replacements = {"@user": "shop", "@secret": self.shop[1]}
        session = observer.call("ONCE", "OPEN")
        expected, without_operation = [], set()
        for number, (name, example) in enumerate(examples.items(), 1):
            sent = [*name.split(), *(replacements.get(word, word) for word in example)]
            shown = [*name.split(), "(redacted)"] if name in PRIVATE and example else sent
            flags = observer.call("COMMAND", "INFO", name.replace(" ", "|"))[0]
            prefixes = [(), ("ONCE", session, number)] if "write" in flags[2] and flags[3] else [()]
            for prefix in prefixes:
                label = f"{number}-{len(prefix)}".encode()
                with self.cluster[1].client(credentials=self.shop) as client:
                    client.call("CLIENT", "SETNAME", label)
                    client.pipeline([DELAY, (*prefix, *sent)])
                logged = self.slow_words(observer, label)
                observer.call("SLOWLOG", "RESET")
                self.assertIn(logged, ([], [shown]), name)
                if flags[3] and not logged:
                    without_operation.add(name)
                if permissions[name]["writer"] == "yes":
                    expected.append(shown)
        self.assertLessEqual(without_operation, {"watchver", "ssubscribe", "sunsubscribe"})
        observer.call("ECHO", "end")
        lines = map(words_of, read_until(monitor, "end"))
        self.assertEqual([words for words in lines if words[0].islower()], expected)

    @quick
    @asan
    def test_long_commands_are_cut_and_secrets_are_hidden(self):
        self.start(1, slowlog_ms=1)
        monitor, client = self.monitor(), self.connect(login=self.service)
        token, secret = self.other[1], self.cluster.admin_secret
        client.call("CLIENT", "SETNAME", "service")
        for sent, shown in [
            (["set", "k", "v" * 8_000_064], ["set", "k", "v" * 64 + "... (8000000 more bytes)"]),
            (["del", *"k" * 40], ["del", *"k" * 15, "... (of 40 arguments)"]),
            (["get", ""], ["get", ""]),
            (["set", "k", f"a:{token}"], ["set", "k", f"a:{token[:20]}(redacted)"]),
            (["set", "k", f"{'a' * 55}:{secret}@{'b' * 999}"], ["set", "k", "(redacted)"]),
            (["project", "info", "shop"], ["project", "info", "(redacted)"]),
        ]:
            client.pipeline([DELAY, sent])
            self.assertIn(shown, self.slow_words(client, b"service"))
        client.pipeline([("MULTI",), ("INCR", "a"), SLOW_SCRIPT, ("EXEC",)])
        self.assertIn(["exec", "(keys: a, b)"], self.slow_words(client, b"service"))
        for name in ("PROJECT INFO", "PROJECT USE", "GET"):
            client.call(*name.split(), "other")
        self.connect().pipeline([("AUHT", secret), ("CONFIG", "SETT", secret), ("ECHO", "end")])
        text = str(read_until(monitor, "end"))
        self.assertIn('[0 service:0] "get" ""', text)
        for hidden in (token[21:], secret[:8], "other"):
            self.assertNotIn(hidden, text)

    @quick
    def test_the_slow_log_samples_a_burst(self):
        self.start(1, slowlog_ms=1)
        client = self.connect()
        client.pipeline([("SET", "k", "v")] * 20_000)
        newest_id = client.call("SLOWLOG", "GET", 1)[0][0]
        self.assertLess(newest_id, 10_000)

    @asan
    def test_a_token_sees_which_script_was_slow_but_not_which_service_sent_it(self):
        self.start(2, slowlog_ms=1)
        for node in (1, 2):
            client = self.connect(node, self.service)
            client.call("CLIENT", "SETNAME", "internal")
            for command in ("EVAL", "EVAL_RO"):
                scripts = ("return 1", "for i = 1, 3e7 do end", "return 2")
                client.pipeline([(command, text, 0, b"a\xffb") for text in scripts])
        api = Api(self.cluster[1], login=self.shop)

        def entries_of(text):
            return [each for each in api.get("slowlog")["operations"] if text in each["words"]]

        wait_for(lambda: len(entries_of(scripts[2])) == 4, "the entries of both nodes")
        self.assertEqual([each["script_cpu_ms"] > 0 for each in entries_of(scripts[1])], [True] * 4)
        for each in entries_of(scripts[2]):
            self.assertEqual((each["script_cpu_ms"], each["words"][3]), (0, r"a\xffb"))
            self.assertEqual((each["client"], each["name"]), ("service:0", ""))
        for login, shown in (self.shop, "service:0', b''"), (self.service, r"\.1:\d+', b'internal"):
            entries = self.connect(1, login).call("SLOWLOG", "GET", -1)
            for entry in (each for each in entries if each[3][0] == b"eval"):
                self.assertRegex(str(entry[4:]), shown)

    @asan
    def test_another_node_knows_the_database_and_the_source(self):
        self.start(2, slowlog_ms=1)
        client, api = self.connect(2), Api(self.cluster[1], login=self.shop)
        source = "for i = 1, 2e6 do end\n--" + "x" * 500_000
        sha = hashlib.sha1(source.encode()).hexdigest()
        client.call("SELECT", 3)
        client.call("SCRIPT", "LOAD", source)
        client.call("EVAL", source, 0)
        client.call("ONCE", client.call("ONCE", "OPEN"), 1, "EVALSHA", sha, 0)
        client.pipeline([("MULTI",), ("EVALSHA", sha, 0), ("EXEC",)])

        def calls():
            entries = api.get("slowlog")["operations"]
            return {(each["words"][0], each["db"]) for each in entries if each["script"] == sha}

        wait_for(lambda: calls() == {("eval", 3), ("evalsha", 3), ("exec", 3)}, "the slow calls")
        for node in self.cluster.nodes:
            shown = Api(node, login=self.shop).get("script", sha=sha.upper())
            self.assertEqual(shown["source"], source)
        self.assertEqual(Api(self.cluster[1], login=self.other)("GET", "script", sha=sha)[0], 404)

        def hot_keys():
            for db in (0, 3):
                client.pipeline([("SELECT", db), *[("GET", "k")] * 200])
            return {(each["key"], each["db"]) for each in api.get("hotkeys")["keys"]}

        wait_for(lambda: hot_keys() == {("k", 0), ("k", 3)}, "the hot keys", 60)

    @quick
    def test_a_source_hides_tokens_and_needs_a_valid_one(self):
        self.start(1)
        client = self.connect()
        sha = client.call("SCRIPT", "LOAD", f"return '{self.other[1]}'")
        self.assertRegex(client.call("SCRIPT", "SHOW", sha), rb"^return 'ikv_\w{16}_?\(redacted\)$")
        self.cluster[1].call("PROJECT", "TOKEN", "REVOKE", "shop", self.shop[1][4:20])
        with self.assertRaisesRegex(ReplyError, "NOAUTH"):
            client.call("SCRIPT", "SHOW", sha)

    @quick
    def test_hot_keys_include_scripts_and_atomic(self):
        self.start(1)
        client = self.connect()
        commands = [
            ("EVAL", "return 1", 1, "script", "argument"), ("EVAL_RO", "return 1", 1, "read-only"),
            ("ATOMIC", "SUM", "sum", 1, "GET", "read"),
            ("ONCE", client.call("ONCE", "OPEN"), 1, "ATOMIC", "SET", "once", 1),
            ("MULTI",), ("EVAL", "return 1", 1, "queued"), ("EXEC",), ("GET", self.other[1]),
        ]

        def has_all():
            client.pipeline(commands * 20)
            keys = {as_map(key)["key"] for key in as_map(client.call("PROJECT", "HOTKEYS"))["keys"]}
            token_id = self.other[1][:20].encode()
            return keys == {b"script", b"read-only", b"sum", b"read", b"once", b"queued", token_id}

        wait_for(has_all, "the hot keys")


class StatisticsTest(DiagnosisCase):
    @quick
    @asan
    def test_a_token_sees_its_own_counts_from_all_nodes(self):
        self.start(2)
        self.connect(1, self.other).pipeline([("GET", "k"), ("LLEN", "k"), ("NOSUCH",)])
        first, second = self.connect(1), self.connect(2)
        first.pipeline([("CLIENT", "MAINT_NOTIFICATIONS", "ON")])  # ioredis ignores the error.
        first.call("ONCE", first.call("ONCE", "OPEN"), 1, "SET", "k", "v")
        lines = """HSET h f 1; GET k; GET no; MGET k no no; EXISTS k no; HGETALL h; HGETALL no;
            HMGET h no no; GETEX k; GET h; MULTI; GET k; SMEMBERS no; EXEC"""
        for client in (first, second):
            client.pipeline([line.split() for line in lines.split(";")])
        stats = Api(self.cluster[2], login=self.shop).get("stats")
        expected = {"nodes": 2, "calls": 30, "failed": 2, "hits": 12, "misses": 14}
        self.assertEqual({name: stats[name] for name in expected}, expected)
        self.assertEqual(stats["errors"], [{"code": "WRONGTYPE", "count": 2}])
        commands = {each["name"]: each for each in stats["commands"]}
        self.assertEqual([commands[name]["calls"] for name in ("set", "once", "get")], [1, 1, 8])
        self.assertEqual(commands["set"]["p99_us"], commands["set"]["total_us"])
        self.assertGreater(stats["bytes_sent"], 0)

        info = dict(re.findall(r"(\S+?):(\S+)", first.call("INFO", "all").decode()))
        self.assertRegex(info["cmdstat_get"], r"^calls=8,.*failed_calls=2$")
        self.assertRegex(info["latency_percentiles_usec_set"], r"^p50=\d+,p99=")
        self.assertEqual((info["errorstat_WRONGTYPE"], info["keyspace_hits"]), ("count=2", "12"))
        self.assertEqual(info["total_connections_received"], "2")
        self.assertNotIn("cmdstat_llen", info)
        text = first.pipeline([("MULTI",), ("INFO",), ("EXEC",)])[2][0].decode()
        self.assertEqual(text.count("total_commands_processed"), 1)
        self.assertEqual(text.index("used_memory"), text.index("used_memory:"))

        second.send("BLPOP", "list", 0)
        wait_for(lambda: info_of(first, "clients")["blocked_clients"] == "1", "the waiter")
        second.close()
        wait_for(lambda: info_of(first, "clients")["connected_clients"] == "1", "the disconnect")
        self.assertEqual(info_of(first, "clients")["blocked_clients"], "0")

        self.cluster[1].call("PROJECT", "DELETE", "shop")
        stats = as_map(self.connect(1, self.create("shop")).call("PROJECT", "STATS"))
        self.assertEqual((stats["calls"], stats["bytes_sent"], stats["commands"]), (0, 0, []))

    @quick
    @asan
    def test_expiring_keys_are_counted(self):
        self.start(1)
        node, client = self.cluster[1], self.connect()
        client.pipeline([("SETEX", "a", 1000, 1), ("SETEX", "b", 3000, 1), ("PSETEX", "c", 1, 1)])
        wait_for(lambda: keyspace(client) == {0: (2, 2)}, "the expiry")
        average_ms = int(info_of(client, "keyspace")["db0"]["avg_ttl"])
        self.assertAlmostEqual(average_ms, 2_000_000, delta=200_000)
        self.connect(1, self.other).call("SETEX", "k", 1000, 1)
        staged = [("MULTI",), ("STAGE", "USE", 1), ("SETEX", "s", 1000, 1), ("EXEC",)]
        for last in (("STAGE", "ABORT", 1), ("STAGE", "COMMIT", 1), ("FLUSHDB",)):
            client.pipeline([*random_writes(400, 30), ("STAGE", "BEGIN", 1), *staged, last])
            counts = recount(client)
            self.assertEqual(keyspace(client), counts)
            node.stop()
            self.cluster.start()
            node.call("PROJECT", "DELETE", "other")
            client = self.connect()
            self.assertEqual(keyspace(client), counts)
            totals = tuple(map(sum, zip(*counts.values())))
            self.assertEqual(keyspace(node).get(0, ()), totals, "without cached scripts")

    def test_keys_of_level_5_are_counted_during_writes(self):
        cluster = self.make_cluster(1, shards=1)
        node = cluster[1]
        node.binary = build_release(RELEASES[5])
        cluster.start()
        wait_for(lambda: node.info()["feature_level"] == "5", "the release's feature level")
        with node.client("shop") as client:
            client.pipeline([("SET", f"k{i}", 1, *["EX", 9999] * (i % 2)) for i in range(9000)])
        node.stop()
        node.binary = None
        cluster.start()
        with node.client("shop") as client:
            wait_for(lambda: client.call("PFCOUNT", "none") == 0, "level 6, which starts the count")
            client.pipeline(random_writes(2000, 9000))
            counts = recount(client)
            wait_for(lambda: keyspace(client) == counts, "the count")


class ConnectionsTest(DiagnosisCase):
    @quick
    @asan
    def test_a_monitor_follows_its_project_on_all_nodes(self):
        self.start(2)
        reader = self.add_token("READONLY")
        monitor, client = self.monitor(1, reader), self.connect(2)
        self.connect(2, self.other).call("GET", "foreign")
        client.pipeline([("SELECT", 3), ("SET", "k", b'"\r\n\xff'), ("ECHO", "end")])
        _, line = read_until(monitor, "end")
        self.assertRegex(line, r"^\d+\.\d{6} \[3 127\.0\.0\.1:\d+\] ")
        self.assertEqual(words_of(line), ["SET", "k", r"\"\r\n\xff"])

        others = [self.monitor(2) for _ in range(3)]
        with self.assertRaisesRegex(ReplyError, "^BUSY a project can have 4 monitors"):
            client.call("MONITOR")
        others[0].send("RESET")
        wait_for(lambda: client.pipeline([("MONITOR",)]) == ["OK"], "the monitor to end")

        self.cluster[1].call("PROJECT", "TOKEN", "REVOKE", "shop", reader[1][4:20])
        old = self.connect(2)
        old.call("GET", "later")
        self.assertNotIn(b"later", self.read_to_close(monitor))

        self.cluster[1].call("PROJECT", "DELETE", "shop")
        self.shop = self.create("shop")
        monitor = self.connect()
        wait_for(lambda: monitor.pipeline([("MONITOR",)]) == ["OK"], "the old monitors to end")
        old.pipeline([("GET", "old")])
        Api(self.cluster[2], login=self.shop)("PUT", "key", {"value": "v"}, key="new")
        self.connect(2).call("ECHO", "end")
        text = str(read_until(monitor, "end"))
        self.assertEqual(('"old"' in text, '"new"' in text), (False, True))

    def test_a_monitor_that_falls_behind_is_disconnected(self):
        self.start(1)
        self.monitor()
        client = self.connect()

        def is_gone():
            client.pipeline([("EXISTS", *[b"\0" * 250] * 30)] * 30)
            return b"flags=O" not in client.call("CLIENT", "LIST")

        wait_for(is_gone, "the disconnect", 60)
        self.cluster[1].wait_for_log("the monitor fell behind")

    @quick
    @asan
    def test_client_kill_is_confined_to_the_project(self):
        self.start(2)
        client = self.connect()
        spared = [self.connect(2, self.other), self.connect(2, self.service)]
        for each in spared:
            self.assertEqual(client.call("CLIENT", "KILL", "ID", each.call("CLIENT", "ID")), 0)
        for words in (("USER", "other"), ("USER", ""), ("MAXAGE", 9999), ("TYPE", "master")):
            self.assertEqual(client.call("CLIENT", "KILL", *words), 0)
        reader = self.connect(1, self.add_token("READONLY"))
        with self.assertRaisesRegex(ReplyError, "^NOPERM"):
            reader.call("CLIENT", "KILL", "TYPE", "normal")
        named, subscriber, waiter = (self.connect(2) for _ in range(3))
        subscriber.call("SUBSCRIBE", "news")
        waiter.send("BLPOP", "list", 0)
        address = re.search(rb" addr=(\S+)", named.call("CLIENT", "INFO"))[1]
        self.assertEqual(client.call("CLIENT", "KILL", address), "OK")
        self.assertEqual(client.call("CLIENT", "KILL", "TYPE", "pubsub"), 1)
        self.assertEqual(client.call("CLIENT", "KILL", "USER", "shop"), 2)
        self.assertEqual(client.call("CLIENT", "KILL", "SKIPME", "no"), 1)
        for each in (named, subscriber, waiter, reader, client):
            self.assertEqual(self.read_to_close(each), b"")
        self.cluster[1].call("CLIENT", "KILL", "TYPE", "normal")
        self.assertEqual([each.call("PING") for each in spared], ["PONG", "PONG"])


class DiagnosisSoakTest(DiagnosisCase):
    def disturb(self, number):
        node = self.cluster[random.choice((2, 3))]
        if number % 3 == 0:
            node.kill()
            node.start()
        elif number % 3 == 1:
            node.process.send_signal(signal.SIGSTOP)
            time.sleep(random.uniform(0.5, 4))
            self.assertIn("redis_version", info_of(self.steady))
            node.process.send_signal(signal.SIGCONT)
        elif number == 2:
            self.cluster[1].call("CLUSTER", "ISOLATE", "shop")
        self.cluster.wait_ready()

    @big
    def test_counts_and_monitors_survive_faults(self):
        self.start(3)
        monitor, self.steady = self.monitor(), self.connect()
        for number in range(int(os.environ.get("DIAGNOSIS_ROUNDS", 30))):
            self.disturb(number)
            clients = [self.connect(node) for node in (1, 2, 3)]
            for node, client in enumerate(clients):
                marker = f"probe-{number}-{node}"

                def is_tapped():
                    client.call("ECHO", marker)
                    self.steady.call("ECHO", "mark")
                    return marker in str(read_until(monitor, "mark"))

                wait_for(is_tapped, "the monitor to reach the node")
            for node, client in enumerate(clients):
                numbered = [("STRLEN", f"{node}-{i}") for i in range(500)]
                client.pipeline([*random_writes(500, 300), *numbered, ("ECHO", node)])
            text = "".join(read_until(monitor, "0", "1", "2"))
            counts = recount(self.steady)
            for node, client in enumerate(clients):
                seen = re.findall(rf'"STRLEN" "{node}-(\d+)"', text)
                self.assertEqual(seen, [str(i) for i in range(500)])
                wait_for(lambda: keyspace(client) == counts, "the replica's counts")
                client.close()

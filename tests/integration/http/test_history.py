"""What is looked at when something is slow or was: the last days, slow operations, busy and large
keys. Any node tells it for all."""

import os
import time

from harness.case import ClusterTest, quick
from harness.cli import USAGE, CliTest
from harness.disk import SmallDisk
from harness.fixtures.api import Api
from harness.fixtures.projects import token_id
from harness.wait import wait_for


def points(answer, node, name):
    """What is known of a figure."""
    found = next(one for one in answer["nodes"] if one["id"] == node)
    return [value for value in found[name] if value is not None]


def marks(answer, node):
    return [mark["kind"] for mark in answer["marks"] if mark["node"] == node]


class HistoryTest(ClusterTest):
    def wait_for_history(self, node, condition, what):
        """The answer that fulfils it; a file is written every ten seconds."""

        def ask():
            answer = Api(node).get("history")
            return answer if condition(answer) else None

        return wait_for(ask, what, 60)

    def test_figures_and_marks_of_a_dead_node(self):
        cluster = self.start_cluster(3, shards=3)
        first, second, third = cluster.nodes
        with third.client() as client:
            client.pipeline(
                [("SET", f"key:{i}", "x") for i in range(2000)] + [("INCR", "key:1")] * 500
            )
        self.wait_for_history(
            first,
            lambda answer: any(value > 0 for value in points(answer, 3, "errors_per_second")),
            "requests",
        )
        third.kill()
        answer = self.wait_for_history(second, lambda answer: "down" in marks(answer, 3), "a mark")
        self.assertTrue(any(value > 0 for value in points(answer, 3, "requests_per_second")))
        self.assertTrue(any(value > 0 for value in points(answer, 3, "errors_per_second")))
        self.assertTrue(all(value > 0 for value in points(answer, 3, "disk_free_bytes")))
        self.assertEqual(max(points(answer, 3, "unserved_per_second")), 0)
        leads = [mark for mark in answer["marks"] if mark["kind"] == "leads" and mark["node"] != 3]
        self.assertEqual({shard for mark in leads for shard in mark["shards"]}, {0, 1, 2})
        third.start()
        # Each node keeps its own history, and the outage may have been too short for the other.
        answer = self.wait_for_history(second, lambda answer: "up" in marks(answer, 3), "a mark")
        self.assertIn("started", marks(answer, 3))

    def test_it_survives_kills_and_what_becomes_of_its_file(self):
        node = self.start_cluster(1, shards=1)[1]
        path = os.path.join(node.data, "history")
        started_ms = time.time() * 1000
        wait_for(lambda: os.path.exists(path), "the file", 30)
        before = self.wait_for_history(
            node, lambda answer: len(points(answer, 1, "memory_bytes")) > 2, "points"
        )
        node.kill()
        node.start()
        after = self.wait_for_history(
            node, lambda answer: points(answer, 1, "memory_bytes"), "points"
        )
        self.assertEqual(after["from_ms"], before["from_ms"])
        self.assertLess(after["from_ms"], started_ms + 10000)
        for damage in (self.cut_in_half, self.fill_with_noise, self.make_a_directory):
            node.kill()
            damage(path)
            node.start()
            self.wait_for_history(
                node, lambda answer: points(answer, 1, "memory_bytes"), "new points"
            )
            self.assertEqual(node.call("SET", "key", "value"), "OK")
        node.wait_for_log("cannot save the metric history")

    @staticmethod
    def cut_in_half(path):
        os.truncate(path, os.path.getsize(path) // 2 + 5)

    @staticmethod
    def fill_with_noise(path):
        size = os.path.getsize(path)
        with open(path, "wb") as file:
            file.write(os.urandom(size))

    @staticmethod
    def make_a_directory(path):
        os.unlink(path)
        os.mkdir(path)

    def test_it_goes_on_while_the_disk_is_full(self):
        """That hour is the one to be looked at."""
        if SmallDisk.why_not():
            self.skipTest(SmallDisk.why_not())
        cluster = self.make_cluster(1, shards=1, segment_size="2MiB", min_free_disk="16MiB")
        node = cluster[1]
        disk = SmallDisk(node.data, 64)
        cluster.disks.append(disk)
        cluster.start()
        wait_for(lambda: os.path.exists(os.path.join(node.data, "history")), "the file", 30)
        file = os.stat(os.path.join(node.data, "history"))
        self.assertGreaterEqual(file.st_blocks * 512, file.st_size)  # there are no holes to fill
        disk.fill()
        self.wait_for_history(node, lambda answer: "disk_full" in marks(answer, 1), "a mark")
        full_at = time.time()
        time.sleep(22)  # twice the time between two writes
        node.kill()
        node.start()
        answer = self.wait_for_history(
            node, lambda answer: points(answer, 1, "disk_free_bytes"), "points"
        )
        self.assertIn("disk_full", marks(answer, 1))
        at_s = [answer["from_ms"] / 1000 + i * answer["step_ms"] / 1000 for i in range(400)]
        free = answer["nodes"][0]["disk_free_bytes"]
        while_full = [value for at, value in zip(at_s, free) if full_at < at < full_at + 12]
        self.assertTrue(
            while_full and all(value is not None for value in while_full), (while_full, answer)
        )

    @quick
    def test_parameters(self):
        api = Api(self.start_cluster(1, shards=1)[1])
        for query in ({"step": -1}, {"from": "yesterday"}, {"node": 2**40}, {"nodes": 1}):
            self.assertEqual(api("GET", "history", **query)[0], 400, query)
        self.assertEqual(api.get("history", node=9)["nodes"], [])
        self.assertEqual(api.get("history", **{"from": 2**62, "to": 5})["marks"], [])
        self.assertEqual(api("GET", "hotkeys")[0], 400)


class SlowTest(ClusterTest):
    def start_guarded(self, **settings):
        """Three nodes with the projects `mine` and `other`: (cluster, their tokens)."""
        cluster = self.make_cluster(3, shards=2, slowlog_ms=1, **settings)
        cluster.require_authentication()
        cluster.start()
        tokens = {}
        with cluster[1].client() as client:
            client.call("AUTH", "admin", cluster.admin_secret)
            for name in ("mine", "other"):
                tokens[name] = client.call("PROJECT", "CREATE", name, "TOKEN", "READWRITE").decode()
            self.reading = client.call("PROJECT", "TOKEN", "ADD", "mine", "READONLY").decode()
        return cluster, tokens

    def test_projects_see_their_own(self):
        cluster, tokens = self.start_guarded()
        first, second, third = cluster.nodes
        apis = {name: Api(first, login=(name, token)) for name, token in tokens.items()}
        for name, token in tokens.items():
            with third.client() as client:
                client.call("AUTH", name, token)
                client.call("CLIENT", "SETNAME", "batch")
                for _ in range(40):
                    client.pipeline([("SET", f"key-of-{name}", "v" * 100_000)] * 8)
                    client.pipeline([("GET", f"key-of-{name}")] * 8)
        admin = Api(first, login=("admin", cluster.admin_secret))
        for name, api in apis.items():
            keys = wait_for(lambda api=api: api.get("hotkeys")["keys"], "busy keys", 30)
            self.assertEqual([key["key"] for key in keys], [f"key-of-{name}"])
            self.assertGreater(keys[0]["requests_per_second"], 0)
            slow = wait_for(lambda api=api: self.slow_sets(api), "slow ones", 30)
            self.assertEqual({operation["project"] for operation in slow}, {name})
            sets = [operation for operation in slow if operation["words"][0] == "set"]
            self.assertEqual({operation["node"] for operation in sets}, {3})
            self.assertEqual(sets[0]["words"][1], f"key-of-{name}")
            self.assertRegex(sets[0]["words"][2], r"^v+\.\.\. \(\d+ more bytes\)$")
            self.assertEqual(sets[0]["name"], "batch")
        self.assertEqual(apis["mine"]("GET", "slowlog", project="other")[0], 403)
        self.assertEqual(apis["mine"]("GET", "hotkeys", project="other")[0], 403)
        reader = Api(second, login=("mine", self.reading))
        self.assertTrue(reader.get("slowlog")["operations"])
        self.assertEqual(reader("DELETE", "slowlog")[0], 403)
        projects = {
            operation["project"] for operation in admin.get("slowlog", limit=1000)["operations"]
        }
        self.assertLessEqual({"mine", "other"}, projects)
        self.assertEqual(apis["mine"]("DELETE", "slowlog")[0], 204)
        wait_for(
            lambda: not self.slow_sets(Api(second, login=("mine", tokens["mine"]))),
            "an empty list",
            30,
        )
        self.assertTrue(self.slow_sets(apis["other"]))
        # A connection outlives its token, which is worth nothing from then on.
        with second.client() as client, first.client() as another:
            client.call("AUTH", "mine", tokens["mine"])
            self.assertGreaterEqual(client.call("SLOWLOG", "LEN"), 0)
            another.call("AUTH", "admin", cluster.admin_secret)
            revoked = another.call("PROJECT", "TOKEN", "REVOKE", "mine", token_id(tokens["mine"]))
            self.assertEqual(revoked, 1)
            for words in (("SLOWLOG", "GET"), ("PROJECT", "HOTKEYS"), ("PROJECT", "SLOWLOG")):
                wait_for(
                    lambda words=words: self.is_refused(client, words), f"{words} to be refused", 30
                )

    @staticmethod
    def slow_sets(api):
        """All slow operations, once there is a SET among them."""
        slow = api.get("slowlog", limit=200)["operations"]
        return slow if any(operation["words"][0] == "set" for operation in slow) else None

    @staticmethod
    def is_refused(client, words):
        try:
            client.call(*words)
            return False
        except Exception as error:  # noqa: BLE001 - which one is asked below
            return "NOAUTH" in str(error)

    @quick
    def test_slowlog_as_redis_answers_it(self):
        node = self.start_cluster(1, shards=1, slowlog_ms=1)[1]
        with node.client() as client:
            self.assertEqual(client.call("SLOWLOG", "GET"), [])

            def is_slow():
                client.pipeline([("SET", "k", "v" * 1000)] * 100)
                return client.call("SLOWLOG", "LEN") >= 2

            wait_for(is_slow, "an operation of a millisecond", 30)
            entries = client.call("SLOWLOG", "GET", "-1")
            self.assertEqual({len(entry) for entry in entries}, {6})
            entries = [entry for entry in entries if entry[3][0] == b"set"]
            number, at_s, duration_us, words, peer, name = entries[0]
            self.assertGreater(number, entries[1][0])
            self.assertLess(abs(at_s - time.time()), 60)
            self.assertGreaterEqual(duration_us, 1000)
            self.assertEqual(words[:2], [b"set", b"k"])
            self.assertTrue(peer.startswith(b"127.0.0.1:"))
            self.assertEqual(name, b"")
            self.assertEqual(client.call("SLOWLOG", "RESET"), "OK")
            self.assertLess(client.call("SLOWLOG", "LEN"), 2)

    def test_large_keys(self):
        node = self.start_cluster(1, shards=1)[1]
        with node.client(project="shop") as client:
            for begin in range(0, 5000, 1000):
                client.pipeline(
                    [("SET", f"key:{i}", "x" * (i % 50)) for i in range(begin, begin + 1000)]
                )
            client.call("SET", "large", "x" * 70_000, "EX", "1000")
            client.call("SET", b"\xff<b>", "x" * 60_000)
        api = Api(node)
        answer = api.get("bigkeys", project="shop", limit=3)
        seen, keys = answer["seen"], answer["keys"]
        while answer["next"] is not None:
            answer = api.get("bigkeys", project="shop", limit=3, after=answer["next"])
            seen, keys = seen + answer["seen"], keys + answer["keys"]
        self.assertEqual(seen, 5002)
        keys.sort(key=lambda key: -key["size"])
        self.assertEqual([key["size"] for key in keys[:3]], [70_000, 60_000, 49])
        self.assertEqual(keys[0]["key"], "large")
        self.assertGreater(keys[0]["ttl_ms"], 0)
        self.assertEqual(keys[1]["key_base64"], "/zxiPg==")


class CommandLineTest(CliTest):
    @quick
    def test_slowlog_and_hotkeys(self):
        cluster = self.start_cluster(1, shards=1, slowlog_ms=1)
        self.use(cluster)
        with cluster[1].client("shop") as client:

            def is_slow():
                client.pipeline([("SET", "busy key", "v" * 1000)] * 100)
                return client.call("SLOWLOG", "LEN") > 5

            wait_for(is_slow, "operations of a millisecond", 30)
        self.assertRegex(self.run_cli("hotkeys", "-p", "shop").text, r"^ +\d+\.\d /s  busy key\n$")
        slow = self.run_cli("slowlog", "-p", "shop", "--limit", "50").text
        wait = r"(  \(wait: (window|leader|pipeline)\))?"
        self.assertRegex(slow, rf" ms  node 1  set busy key v+\.\.\. \(936 more bytes\){wait}\n")
        key = self.json("hotkeys", "-p", "shop")
        self.assertEqual((key["key"], key["is_cut"]), ("busy key", False))
        self.assertIn("--limit", self.run_cli("slowlog", "--limit", "x", expect=USAGE).err)
        self.assertIn("--limit", self.run_cli("hotkeys", "--limit", "x", expect=USAGE).err)

    @quick
    def test_slowlog_shows_each_source_once(self):
        cluster = self.start_cluster(1, shards=1, slowlog_ms=1)
        self.use(cluster)
        with cluster[1].client() as client:
            client.call("SELECT", 4)
            sha = client.call("SCRIPT", "LOAD", "for i = 1, 2e6 do end\nreturn 7")
            client.pipeline([("EVALSHA", sha, 0)] * 2)
            self.assertIn("--scripts", self.run_cli("slowlog").err)
            text = self.run_cli("slowlog", "--scripts").text
            self.assertRegex(text, r"evalsha \w+ 0  \(database 4\).*\n    for i = 1, 2e6 do end\n")
            self.assertEqual(text.count("\n    return 7\n"), 1)
            client.call("SCRIPT", "FLUSH")
        self.assertIn("the source is not in", self.run_cli("slowlog", "--scripts").text)

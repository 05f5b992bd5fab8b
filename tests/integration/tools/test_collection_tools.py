"""Collections and databases in exports, imports, the command line and the HTTP API."""

import itertools
import json
import os
import signal
import subprocess

from harness.case import asan, big, long, quick
from harness.cli import INTERRUPTED, LOCAL, NO, OK, REFUSED, USAGE, CliTest
from harness.contents import BINARY, contents_of, fill
from harness.fixtures.api import code
from harness.fixtures.collection_tools import REPLACE, ToolsTest, chunks, record
from harness.fixtures.releases import RELEASES, build_release
from harness.fixtures.rest import Rest
from harness.redis_server import Redis
from harness.resp import info_of
from harness.wait import wait_for


class TransferTest(ToolsTest):
    @asan
    def test_every_type_survives_repeated_round_trips(self):
        fill(self.client)
        for name, delay in (("leased", 0), ("due", 0), ("delayed", 9_000_000)):
            self.client.call("QADD", "kv:queue:q", BINARY, "ID", name, "DELAY", delay)
        self.client.call("QTAKE", "kv:queue:q", "LEASE", 900_000)
        expected = contents_of(self.client)
        by_cli = self.run_cli("export", "--format", "lines").out
        by_http = self.api.raw("GET", "/api/v1/export?project=default")[2]
        copy = self.node.client("copy")
        for words in (("--dry-run",), (), REPLACE):
            result = json.loads(self.load(by_http, "-p", "copy", "--json", *words).out)
            self.assertEqual(result.get("imported", result.get("checked")), len(expected))
            self.assertEqual(contents_of(copy), {} if "--dry-run" in words else expected)
        copy.pipeline([("SELECT", 4), ("SET", "extra", 1)])
        for strategy in ("replace", "merge"):
            status, result = self.post(by_cli, f"project=copy&strategy={strategy}")
            self.assertEqual((status, result.get("keys")), (200, len(expected)), result)
            self.assertEqual(contents_of(copy), expected)

        self.assertIn(
            "names its databases", self.load(by_cli, "--db", 3, "-p", "x", expect=LOCAL).err
        )
        self.load(self.run_cli("export", "--format", "lines", "--db", 15).out, "--db", 3, *REPLACE)
        moved = {(3, key): value for (db, key), value in expected.items() if db == 15}
        self.assertEqual(contents_of(self.client), {**expected, **moved})

    @quick
    def test_other_formats_refuse_what_they_cannot_hold(self):
        self.run_cli("set", "a", 1, "--db", 1)
        self.assertIn("database 1 has keys", self.run_cli("export", expect=LOCAL).err)
        self.assertEqual(json.loads(self.run_cli("export", "--db", 1).out), {"a": 1})
        self.assertIn("ambiguous", self.run_cli("import", stdin=record(), expect=LOCAL).err)
        self.client.call("SADD", "s", 1)
        for name in ("object", "csv"):
            self.assertIn('"s" is a set', self.run_cli("export", "-f", name, expect=LOCAL).err)
            self.assertEqual(code(self.ask("GET", "export", format=name)), (400, "ERR"))

    @asan
    def test_a_failed_import_keeps_the_old_key_and_leaves_nothing(self):
        self.client.call("RPUSH", "k", "old")
        self.client.call("PROJECT", "SET-QUOTA", "default", 1_500_000)
        expected = contents_of(self.client)
        cases = [
            (chunks(0, 12), "last chunk"),
            (chunks(0, 1) + b'{"key":"other","value":"v"}\n', "last chunk"),
            (chunks(0, 1) + record(chunk=2), "previous chunk"),
            (chunks(0, 1) + record(chunk=1, db=1), "previous chunk"),
            (chunks(0, 16) + record(chunk=16), "quota"),
            (record(elements=[]), "empty"),
            (record(elements=[None]), "must consist of"),
            (record(db=16), "db must be"),
            (record("graph"), "type must be"),
            (record("hash", [["field"]]), "length"),
            (record("zset", [["m", "nan"]]), "score"),
            (record("zset", [["m", "1e999"]]), "float"),
            (record("stream", [["entry", "not an ID", "f", "v"]]), "ERR"),
        ]
        for text, message in cases:
            with self.subTest(text=text[-80:]):
                for words in ((), REPLACE, ("--skip-refused",)):
                    result = self.load(text, *words, expect=None)
                    self.assertIn(result.code, (NO, LOCAL, REFUSED))
                    self.assertIn(message, result.err)
                for strategy in ("merge", "replace"):
                    self.assertIn(
                        message, str(self.post(text, f"project=default&strategy={strategy}"))
                    )
                self.assertEqual(contents_of(self.client), expected)

    def start_unfinished_import(self):
        process = self.spawn("import", "--format", "lines", stdin=subprocess.PIPE)
        process.stdin.write(chunks(0, 25))
        process.stdin.flush()
        return process, wait_for(lambda: self.client.call("KEYS", b"\0*"), "the temporary key")[0]

    def test_an_interrupted_import_never_shows_a_part(self):
        self.client.call("RPUSH", "k", "old")
        expected = contents_of(self.client)
        rest = chunks(25, 40) + record(chunk=40)
        process, _ = self.start_unfinished_import()
        process.send_signal(signal.SIGINT)
        process.communicate(rest)
        self.assertEqual((process.returncode, contents_of(self.client)), (INTERRUPTED, expected))

        process, temporary = self.start_unfinished_import()
        self.client.call("PEXPIREAT", temporary, 1)
        self.assertIn(b"unfinished collection", process.communicate(rest)[1])
        self.assertEqual((process.returncode, contents_of(self.client)), (REFUSED, expected))

        process, temporary = self.start_unfinished_import()
        process.kill()
        self.assertGreater(self.client.call("PTTL", temporary), 0)
        self.assertEqual(self.client.call("LLEN", "k"), 1)
        self.load(chunks(0, 25) + rest)
        self.assertEqual(self.client.pipeline([("LLEN", "k"), ("PTTL", "k")]), [801, -1])

    def export_with_changes(self, changes, *words):
        """Makes a change early in each attempt, while the full pipe holds the export back."""
        process = self.spawn("export", "--format", "lines", *words)
        lines = []
        for line in process.stdout:
            lines.append(line)
            if b'"chunk":0' in line[:100] and changes:
                self.client.call(*changes.pop())
        return process.wait(), b"".join(lines), process.stderr.read().decode()

    def test_a_collection_that_changes_during_an_export(self):
        self.client.call("RPUSH", "k", *(f"{i:100000}" for i in range(50)))
        copy = self.node.client("copy")
        status, text, _ = self.export_with_changes([("LPOP", "k")])
        self.assertEqual((status, text.count(b'"discard":true')), (OK, 1))
        for words in ((), REPLACE):
            self.load(text, "-p", "copy", *words)
            self.assertTrue(contents_of(copy) == contents_of(self.client))

        status, text, err = self.export_with_changes([("LPUSH", "k", "x")] * 3)
        self.assertEqual((status, b"invoke_kv_end" in text), (REFUSED, False))
        self.assertIn('"k" changed', err)
        status, text, err = self.export_with_changes([("LPUSH", "k", "x")] * 3, "--allow-torn")
        self.assertEqual((status, "marked as torn" in err), (OK, True))
        self.assertIn("may be inconsistent", self.load(text, "--dry-run").err)

        self.load(self.export_with_changes([("DEL", "k")])[1])
        self.assertEqual(contents_of(self.client), {})

    @big
    def test_a_million_members_move_in_bounded_memory(self):
        for first in range(0, 1_000_000, 10_000):
            self.client.call("RPUSH", "k", *(f"{i:100}" for i in range(first, first + 10_000)))
        for words in (("export",), ("import", "-p", "copy")):
            process = self.spawn(*words, self.path("list.jsonl"), "--quiet")
            peaks_kib = []

            def has_ended(process=process, peaks_kib=peaks_kib):
                with open(f"/proc/{process.pid}/status") as status:
                    peaks_kib += [int(line.split()[1]) for line in status if "VmHWM" in line]
                return process.poll() is not None

            wait_for(has_ended, "the transfer", 600)
            self.report(f"{words[0]} of 100 MB: {max(peaks_kib) // 1024} MiB of memory")
            self.assertEqual(process.returncode, OK)
            self.assertLess(max(peaks_kib), 64 * 1024)
        self.assertEqual(self.node.client("copy").call("LLEN", "k"), 1_000_000)


class BrowsingTest(ToolsTest):
    @quick
    @asan
    def test_the_command_line(self):
        self.client.pipeline(
            [("SELECT", 2), ("RPUSH", "l", *range(1500)), ("HSET", "h", "f", BINARY)]
        )
        db = ("--db", 2)
        self.run_cli("set", "s", "v", *db)
        self.run_cli("set", "zero", "v")
        self.assertEqual(self.run_cli("list", *db).text, "h\nl\ns\n")
        self.assertEqual(self.run_cli("list", "--types", *db).text, "hash\th\nlist\tl\nstring\ts\n")
        self.assertEqual(self.json("type", "h", *db), {"key": "h", "found": True, "type": "hash"})
        self.assertIn("invoke-kv elements", self.run_cli("get", "h", *db, expect=REFUSED).err)
        self.assertEqual(self.run_cli("elements", "h", *db).out, b"f\t" + BINARY + b"\n")
        page = self.json("elements", "l", "--limit", 2, *db)
        rest = self.run_cli("elements", "l", "--after", page["next"], *db).text.split()
        self.assertEqual(page["elements"] + rest, [str(i) for i in range(1500)])
        self.client.call("LPOP", "l")
        change = self.json("watch", "l", "--from", page["version"], "--count", 1, *db)
        self.assertEqual((change["kind"], change["key"]), ("change", "l"))
        for command in ("type", "elements"):
            self.run_cli(command, "h", expect=NO)
        self.run_cli("list", "--db", 16, expect=USAGE)
        self.run_cli("clear", "--yes", "--db", 0)
        self.assertEqual(len(contents_of(self.client)), 3)
        self.run_cli("clear", "--yes")
        self.assertEqual(contents_of(self.client), {})

    @quick
    @asan
    def test_the_api_searches_in_both_directions(self):
        # Some members are too long for a cursor, which then has only a rank.
        members = [f"{i:05}" + "x" * (600 if i % 100 == 0 else 0) for i in range(10_500)]
        self.client.pipeline([("SADD", "set", *members), ("RPUSH", "list", *members)])
        for key, text, reverse in itertools.product(("set", "list"), ("00x", "absent"), (0, 1)):
            query = {"key": key, "contains": text, "reverse": reverse, "limit": 40}
            pages = [self.ask("GET", "elements", **query)[1]]
            while pages[-1]["next"] is not None:
                pages.append(self.ask("GET", "elements", after=pages[-1]["next"], **query)[1])
            found = [pair for page in pages for pair in zip(page["ranks"], page["elements"])]
            expected = [pair for pair in enumerate(members) if text in pair[1]]
            self.assertEqual(found, sorted(expected, reverse=reverse), query)
            self.assertGreater(len(pages), 1, query)

    @quick
    @asan
    def test_usage_by_prefix(self):
        self.client.pipeline([
            ("SELECT", 2),
            *(("SET", f"app:session:{i:04}", "data") for i in range(1500)),
            *(("SET", f"app:cache:{i:04}", "v", "EX", 9000) for i in range(500)),
            ("HSET", b"\xff/a/b", "field", "value"),
            ("SET", "plain", "v"),
        ])
        usage = self.json("prefixes", "--db", 2)
        self.assertEqual(usage["prefixes"], [
            {"prefix": "app:", "db": 2, "keys": 2000, "bytes": 37_500, "keys_without_ttl": 1500},
            {"prefix_base64": "/y9hLw==", "db": 2, "keys": 1, "bytes": 23, "keys_without_ttl": 1},
        ])
        project = self.api.get("project", name="default")
        self.assertEqual(usage["total"]["bytes"], project["used_bytes"])
        page, listed = {"next": ""}, []
        while page["next"] is not None:
            page = self.ask("GET", "prefixes", db=2, after=page["next"])[1]
            listed += page["prefixes"]
        self.assertEqual(listed, usage["prefixes"])
        table = self.run_cli("prefixes", "app:", "--db", 2, "--limit", 1).text.splitlines()
        self.assertEqual([" ".join(line.split()) for line in table[1:]], [
            "1,500 29.3 KiB 100% app:session:",
            "500 7.3 KiB 0% (other keys)",
            "2,000 36.6 KiB 75% (total)",
        ])
        self.assertEqual(self.json("prefixes", "--db", 2, "--separators", "#")["prefixes"], [])
        self.assertEqual(self.json("prefixes", "--db", 0)["total"]["keys"], 0)
        self.run_cli("set", "two\nlines:1", "v")
        self.assertRegex(self.run_cli("prefixes").text, r"%   0  two\\x0alines:\n")
        self.run_cli("prefixes", "--separators", "é", expect=USAGE)
        self.run_cli("prefixes", "--limit", 101, expect=USAGE)
        self.assertEqual(code(self.ask("GET", "prefixes", after="00")), (400, "ERR"))

    @quick
    @asan
    def test_scans_cover_all_databases(self):
        for db in (0, 2, 15):
            self.client.pipeline([("SELECT", db), ("MSET", "a:1", "v" * db, "a:2", "")])

        def scan(route, field, after="", **query):
            found = []
            while after is not None:
                page = self.ask("GET", route, after=after, **query)[1]
                found, after = found + page[field], page["next"]
            return sorted(each["db"] for each in found)

        usage = self.json("prefixes")
        sizes = [(each["db"], each["bytes"]) for each in usage["prefixes"]]
        self.assertEqual(sizes, [(15, 21), (2, 8), (0, 6)])
        self.assertEqual(usage["total"]["bytes"], 35)
        table = self.run_cli("prefixes", "--limit", 1).text
        self.assertRegex(table, r"15  a:\n.* 0  .other.*\n.* 2  .other")
        self.assertEqual(scan("prefixes", "prefixes"), [0, 2, 15])
        self.assertEqual(scan("prefixes", "databases"), [0, 2, 15])
        self.assertEqual(scan("bigkeys", "keys"), [0, 0, 2, 2, 15, 15])
        self.assertEqual(scan("bigkeys", "keys", db=0), [0, 0])
        # Pages end by time, so only a constructed cursor is certain to resume within a database.
        tag = b"\xff\xff\xff\xff/db"
        self.assertEqual(scan("bigkeys", "keys", (tag + b"\x02a:2").hex()), [2, 15, 15])
        for cursor, query in (tag, {}), (tag + b"\x10", {}), (tag + b"\x02", {"db": 1}):
            response = self.ask("GET", "bigkeys", after=cursor.hex(), **query)
            self.assertEqual(code(response), (400, "ERR"))

    @quick
    @asan
    def test_the_api_lists_and_pages(self):
        fields = [f"{i}" + "x" * (i % 2 * 5000) for i in range(7)]
        self.client.pipeline([("SELECT", 2), *(("HSET", "h", field, BINARY) for field in fields)])
        self.assertEqual(self.ask("PUT", "key", {"value": "v"}, key="s", db=2)[0], 200)
        entries = [self.ask("GET", "key", key=key, db=2)[1] for key in "hs"]
        self.assertEqual([(e.get("type"), e.get("length"), e.get("value")) for e in entries],
                         [("hash", 7, None), (None, None, "v")])
        self.assertEqual(self.ask("GET", "keys", values=1, db=2)[1]["entries"], entries)
        self.assertEqual(
            self.ask("POST", "keys/read", {"keys": ["h", "s"]}, db=2)[1]["entries"], entries
        )
        self.assertEqual(self.ask("GET", "bigkeys", db=2)[1]["keys"][0], {**entries[0], "db": 2})
        self.assertEqual(code(self.ask("GET", "value", key="h", db=2)), (409, "WRONGTYPE"))
        self.assertEqual(code(self.ask("GET", "elements", key="h")), (404, "NOKEY"))
        page, elements = {"next": ""}, []
        while page["next"] is not None:
            page = self.ask("GET", "elements", key="h", limit=3, after=page["next"], db=2)[1]
            elements += page["elements"]
        self.assertEqual(elements, [[field, {"base64": "/wAK"}] for field in fields])
        self.assertEqual(
            code(self.ask("POST", "key/copy", key="h", to="s", db=2)), (409, "CHANGED")
        )
        self.assertEqual(self.ask("POST", "key/copy", key="h", to="i", db=2)[0], 204)
        self.assertEqual(self.ask("DELETE", "keys", match="*", db=2)[1]["deleted"], 3)

    @quick
    def test_the_api_edits_elements(self):
        def edit(kind, action, key=None, **members):
            body = {"type": kind, "action": action, **members}
            return self.ask("PATCH", "elements", body, key=key or kind)[0]

        for kind in ("hash", "zset"):
            self.assertEqual([edit(kind, "add", member="m", value="1") for _ in "ab"], [204, 409])
            self.assertEqual(edit(kind, "set", member="m", value="2"), 204)
            self.assertEqual(edit(kind, "set", member="m", value="3", if_version=1), 409)
            self.assertEqual(self.ask("GET", "elements", key=kind)[1]["elements"], [["m", "2"]])
            self.assertEqual([edit(kind, "remove", member="m") for _ in "ab"], [204, 404])
        self.assertEqual([edit("list", "add", value=value) for value in "aba"], [204] * 3)
        self.assertEqual(edit("list", "set", member="1", value_base64="/wAK"), 204)
        self.assertEqual(edit("list", "remove", member="2"), 204)
        self.assertEqual(self.client.call("LRANGE", "list", 0, -1), [b"a", BINARY])
        self.assertEqual(edit("set", "add", "list", member="m"), 409)
        self.assertEqual([edit("hash", "set", member="m"), edit("stream", "add")], [400, 400])

    @quick
    def test_rest_prints_scores_as_javascript_does(self):
        scores = ["-inf", "-1.1", "0", "1e-7", "0.000001", "0.1", "0.30000000000000004", "12",
                  "1798671234567891200", "100000000000000000000", "1.5e+21"]
        pairs = [cell for score in scores for cell in (score, score)]
        self.client.call("ZADD", "z", *pairs)
        self.assertEqual(
            Rest(self, self.node)("/zrange/z/0/-1/withscores"), (200, {"result": pairs})
        )
        self.assertEqual(Rest(self, self.node)("/zscan/z/0"), (200, {"result": ["0", pairs]}))
        for protocol in (2, 3):
            self.assertEqual(
                self.node.client("default", protocol=protocol).call("ZSCAN", "z", 0, "MATCH", 0.1),
                [b"0", [b"0.1", b"0.10000000000000001"]],
            )

    def wait_for_waiters(self, count):
        wait_for(lambda: int(info_of(self.client)["blocked_clients"]) == count, f"{count} waiters")

    @quick
    @asan
    def test_a_rest_request_waits_until_its_client_disconnects(self):
        session = self.client.call("ONCE", "OPEN").decode()
        connections = [Rest(self, self.node).connection for _ in range(3)]
        for connection, prefix in zip(connections, ([], ["ONCE", session, 1, "DONE", 1], [])):
            body = json.dumps([*prefix, "BQTAKE", "jobs", 0])
            connection.request("POST", "/", body, {"Authorization": "Bearer any"})
        self.wait_for_waiters(3)
        connections[0].close()
        connections[1].close()
        self.wait_for_waiters(1)
        self.client.pipeline([("QADD", "jobs", "", "ID", name) for name in "ab"])
        self.assertEqual(json.load(connections[2].getresponse())["result"][1][0][0], "a")
        self.assertEqual(self.client.call("QTAKE", "jobs")[1][0][0], b"b")


class OtherClustersTest(CliTest):
    def test_a_failover_during_an_import_repeats_no_element(self):
        cluster = self.start_cluster(3, shards=1)
        cluster.wait_newest_level()
        self.use(cluster)
        elements = [str(i) for i in range(60_000)]
        self.run_cli("project", "create", "shop")
        leader = cluster[self.json("usage", "-p", "shop")["leader"]]
        client = next(node for node in cluster.nodes if node is not leader).client("shop")
        process = self.spawn(
            "import", "-p", "shop", self.path("list.jsonl", record(elements=elements))
        )
        wait_for(lambda: client.call("DBSIZE"), "the first chunk", pause_s=0.001)
        leader.kill()
        self.assertEqual(process.wait(120), OK)
        cluster.wait_ready(60)
        self.assertTrue(self.run_cli("elements", "k", "-p", "shop").text.split() == elements)

    @long
    def test_a_release_without_collections_refuses_them(self):
        cluster = self.make_cluster(1, shards=1)
        node = cluster[1]
        node.binary = build_release(RELEASES[4])
        self.use(cluster.start())
        old_cli = os.path.join(os.path.dirname(node.binary), "../client/cli/invoke-kv")
        node.call("SET", "k", "old")
        for text in (record(), b'{"key":"k","db":1,"value":"new"}'):
            path = self.path("new.jsonl", text)
            result = subprocess.run(
                [old_cli, "import", path], env=self.environment, capture_output=True
            )
            self.assertEqual((result.returncode, b"unknown field" in result.stderr), (LOCAL, True))
            for words in ((), REPLACE):
                self.run_cli("import", path, *words, expect=REFUSED)
        self.run_cli("export", path)
        subprocess.run([old_cli, "import", "-q", *REPLACE, path], env=self.environment, check=True)
        redis = Redis(self)
        redis.client().pipeline([("SET", "a", 1), ("SADD", "s", 1), ("SELECT", 1), ("SET", "k", 2)])
        self.assertIn(
            "skipped: sets (1)",
            self.run_cli("import", redis.url, "--until-caught-up", expect=NO).err,
        )
        self.assertEqual(node.call("MGET", "k", "a"), [b"old", b"1"])

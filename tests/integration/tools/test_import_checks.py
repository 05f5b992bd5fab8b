"""Migration of a shared Keyv table, dry runs, CSV for spreadsheets, and malformed large files."""

import csv
import io
import json
import random
import re
import subprocess

from harness.case import asan, gate_asan, long, quick
from harness.cli import LOCAL, NO, OK, REFUSED, USAGE, CliTest, program
from harness.cluster import SEED, Options
from harness.fixtures.api import Api
from harness.fixtures.releases import RELEASES, build_release

MIGRATE = ("import", "--format", "csv", "--keyv", "kv", "--all-projects")


def table(rows):
    out = io.StringIO()
    csv.writer(out).writerows(rows)
    return out.getvalue().encode()


def keyv(value, **members):
    return json.dumps({"value": value, **members}, separators=(",", ":"))


def http_import(node, body, query):
    status, _, answer = Api(node).raw("POST", f"/api/v1/import?project=web&{query}", body)
    return status, json.loads(answer)


def refused_lines(result):
    return sorted(int(line) for line in re.findall(r": line (\d+): ", result.err))


class ImportChecksTest(CliTest):
    def start_node(self, **settings):
        cluster = self.start_cluster(1, shards=1, **settings)
        self.use(cluster)
        return cluster[1]

    @gate_asan
    @asan
    def test_all_projects_are_created_and_filled(self):
        cluster = self.make_cluster(1)
        cluster.require_authentication()
        cluster.start()
        self.use(cluster)
        login = ("--user", "service", "--secret-file", self.path("secret", cluster.service_secret))
        rows = [(f"p{i % 3}:k:{i}", keyv(i)) for i in range(3300)]
        rows += [("p0:k:0", keyv("last", expires=2**53 + 2**41)), ("gone:k", keyv(1, expires=5))]
        dry = self.run_cli(*MIGRATE, *login, "--dry-run", stdin=table(rows))
        self.assertIn("projects: 3, of which 3 would be created", dry.err)
        self.assertNotIn("warning", dry.err)
        secret = cluster[1].call("CREDENTIAL", "CREATE", "invoke", "PLATFORM").decode()
        platform = ("--user", "invoke", "--secret-file", self.path("platform", secret))
        for new, user in ((3, platform), (0, login)):
            result = self.json(*MIGRATE, *user, stdin=table(rows))
            self.assertEqual((result["imported"], result["new_projects"]), (3301, new))
        for n in range(3):
            expected = {f"k:{i}": i or "last" for i in range(n, 3300, 3)}
            self.assertEqual(self.json("export", "-p", f"p{n}", *login), expected)
        large = table([("new:k", keyv("x" * size)) for size in (2**24 - 2, 2**24 - 1)])
        dry = self.run_cli(*MIGRATE, *platform, "--dry-run", stdin=large, expect=REFUSED)
        self.assertEqual(refused_lines(dry), [2])
        self.run_cli("import", "--all-projects", expect=USAGE)
        self.run_cli(*MIGRATE, "--strategy", "replace", expect=USAGE)

    @quick
    def test_dry_run_applies_the_default_quota_to_new_projects(self):
        cluster = self.make_cluster(1, shards=1, default_quota=100)
        cluster.require_authentication()
        cluster.start()
        self.use(cluster)
        node = cluster[1]
        node.call("PROJECT", "CREATE", "large", "QUOTA", 1000)
        secret = node.call("CREDENTIAL", "CREATE", "invoke", "PLATFORM").decode()
        migrate = (*MIGRATE, "--user", "invoke", "--secret-file", self.path("platform", secret))
        # With its key and quotes, a value of 97 characters fills the default quota exactly.
        sizes = (("a:k", 97), ("b:k", 98), ("a:l", 1), ("b:l", 97), ("large:k", 500))
        data = table([(key, keyv("x" * size)) for key, size in sizes])
        dry = self.run_cli(*migrate, "--dry-run", stdin=data, expect=REFUSED)
        self.assertEqual(refused_lines(dry), [2, 3])
        self.assertIn("100 bytes (default_quota)", dry.err)
        self.assertEqual(node.call("PROJECT", "LIST")[1], [b"large"])
        real = self.run_cli(*migrate, "--skip-refused", stdin=data, expect=NO)
        self.assertEqual(refused_lines(real), [2, 3])

    @quick
    def test_dry_run_applies_the_default_quota_without_authentication(self):
        node = self.start_node(default_quota=100)
        for strategy in ("merge", "replace"):
            dry = ("import", "-p", "new", "--dry-run", "--strategy", strategy)
            self.run_cli(*dry, stdin=json.dumps({"k": "x" * 97}).encode())
            result = self.run_cli(*dry, stdin=json.dumps({"k": "x" * 98}).encode(), expect=REFUSED)
            self.assertIn("with a larger quota", result.err)
        self.assertEqual(node.call("PROJECT", "LIST")[1], [])

    @quick
    def test_batches_fit_a_small_max_value(self):
        node = self.start_node(max_value="64KiB")
        rows = [(f"{i:04}" + "k" * 4000, "v" * 1000) for i in range(300)]
        status, answer = http_import(node, table(rows), "format=csv")
        self.assertEqual((status, answer.get("keys")), (200, 300), answer)
        exported = self.run_cli("export", "-p", "web", "--format", "csv").out
        _, *records = csv.reader(io.StringIO(exported.decode()))
        self.assertTrue(records == [[*row, ""] for row in rows], exported[:100])

    @quick
    def test_a_namespace_column_may_contain_colons(self):
        node = self.start_node()
        header = ("key", "value", "namespace", "expires")
        data = table([header, ("a", keyv(1), "shop", ""), ("b", keyv(2), "shop:eu", "")])
        self.run_cli("import", "--keyv", "kv", "-p", "shop", stdin=data)
        self.run_cli(*MIGRATE, stdin=data)
        self.assertEqual(node.call("KEYS", "*", project="shop"), [b"a"])
        self.assertEqual(node.call("KEYS", "*", project="shop:eu"), [b"b"])

    @quick
    @asan
    def test_dry_run_lists_the_rows_that_the_import_refuses(self):
        node = self.start_node(max_value=1000)
        self.run_cli("project", "create", "small", "--quota", "100")
        rows = [
            ("a:fits", keyv("x" * 998)),
            ("small:fits", keyv("x" * 90)),
            ("a:", keyv(1)),
            ("no namespace", keyv(1)),
            ("n" * 129 + ":k", keyv(1)),
            ("a:buffer", keyv(":base64:AA==")),
            ("a:large", keyv("x" * 999)),
            ("a:" + "k" * 70000, keyv(1)),
            ("a:wide", keyv(1), "extra"),
            ("small:over", keyv("x" * 90)),
        ] + [(f"a:{i}", keyv("x" * 900)) for i in range(1000)]
        # In the second round, overwritten keys must not count twice against the quota.
        for projects in (["small"], ["a", "small"]):
            dry = self.run_cli(*MIGRATE, "--dry-run", stdin=table(rows), expect=LOCAL)
            self.assertEqual(refused_lines(dry), list(range(3, 11)))
            self.assertEqual(sorted(p.decode() for p in node.call("PROJECT", "LIST")[1]), projects)
            real = self.run_cli(*MIGRATE, "--skip-refused", stdin=table(rows), expect=NO)
            self.assertEqual(refused_lines(real), refused_lines(dry))
            self.assertEqual(node.call("DBSIZE", project="a"), 1001)
        replace = ("import", "-p", "a", "--strategy", "replace", "--yes")
        self.run_cli(*replace, stdin=json.dumps({"k": "x" * 999}).encode(), expect=REFUSED)
        self.assertEqual(node.call("DBSIZE", project="a"), 1001)

    def compare_with_dry_run(self, rows):
        """Imports (key, size) pairs, and returns the lines that both runs have refused."""
        data = table((key, "x" * size) for key, size in rows)
        words = ("import", "-p", "web", "--format", "csv")
        dry = self.run_cli(*words, "--dry-run", stdin=data, expect=None)
        expected = NO if refused_lines(dry) else OK
        real = self.run_cli(*words, "--skip-refused", stdin=data, expect=expected)
        self.assertEqual(refused_lines(dry), refused_lines(real), rows)
        self.assertEqual(dry.code, REFUSED if refused_lines(real) else OK, dry.err)
        return refused_lines(real)

    @quick
    @asan
    def test_dry_run_judges_a_batch_by_its_net_effect(self):
        node = self.start_node()
        node.call("PROJECT", "CREATE", "web", "QUOTA", 1000)
        self.assertEqual(self.compare_with_dry_run([("a", 900)]), [])
        self.assertEqual(self.compare_with_dry_run([("b", 900), ("a", 1)]), [])
        self.assertEqual(self.compare_with_dry_run([("c", 900), ("c", 1)]), [])
        self.assertEqual(self.compare_with_dry_run([("d", 1), ("d", 900)]), [2])
        # The row that frees the space is first in the next batch, and then last in the same one.
        for padding, status in ((999, 507), (998, 200)):
            data = table([("a", "x" * 900), *[("c", "x")] * padding, ("b", "x")])
            for dry in (1, 0):
                self.assertEqual(http_import(node, data, f"format=csv&dry_run={dry}")[0], status)
        chance = random.Random(SEED)
        for _ in range(20):
            keys = chance.choices("abcdef", k=chance.randint(2, 12))
            self.compare_with_dry_run([(key, chance.randint(1, 400)) for key in keys])

    @quick
    def test_dry_run_lets_a_collection_replace_itself_at_the_quota(self):
        cluster = self.make_cluster(1, shards=1)
        cluster.require_authentication()
        self.use(cluster.start())
        cluster[1].call("PROJECT", "CREATE", "web", "QUOTA", 1000)
        admin = ("--user", "admin", "--secret-file", self.path("admin", cluster.admin_secret))
        token = self.run_cli("project", "token", "add", "web", "readwrite", *admin).text
        login = ("-p", "web", "--token-file", self.path("token", token))
        with cluster[1].client() as client:
            client.call("AUTH", "web", token.strip())
            client.call("HSET", "hash", "field", "x" * 700)
        data = self.run_cli("export", *login, "--format", "lines").out
        for options in (("--dry-run",), ()):
            self.run_cli("import", *login, *options, stdin=data)

    def test_dry_run_judges_each_row_at_level_6(self):
        cluster = self.make_cluster(1, shards=1)
        cluster[1].binary = build_release(RELEASES[6])
        self.use(cluster.start())
        cluster[1].call("PROJECT", "CREATE", "web", "QUOTA", 1000)
        self.assertEqual(self.compare_with_dry_run([("a", 900), ("b", 900), ("a", 1)]), [2])

    @quick
    @asan
    def test_dry_run_continues_in_every_format(self):
        node = self.start_node()
        good = '{"key":"a","value":"1"}'
        bad_quotes = 'key,value\na,1"\nb,2\nc,"3"x\n'
        for text in (
            '{\n"": 1,\n"a": 2,\n"": [\n]}',
            '{"invoke_kv_lines":1}\n{"key\n' + good + '\n{"key":"b"}\n{"invoke_kv_end":3}',
            '[\n{"key":"a"},\n' + good + ",\n7]",
            "INSERT INTO keyv VALUES\n('a',NULL),\n('b','2'),\n('','3');",
            "COPY keyv (key, value) FROM stdin;\na\t\\q\nb\t2\nc\t\\N\n\\.\n",
            bad_quotes,
        ):
            result = self.run_cli("import", "--dry-run", stdin=text.encode(), expect=LOCAL)
            self.assertEqual(refused_lines(result), [2, 4], text)
            status, answer = http_import(node, text.encode(), "dry_run=1")
            self.assertEqual(status, 400)
            self.assertEqual([row["line"] for row in answer["refused"]], [2, 4], text)
        # After a stray quote, the following lines may be part of a value rather than rows.
        self.run_cli("import", "--skip-refused", stdin=bad_quotes.encode(), expect=LOCAL)

    @quick
    @asan
    def test_http_dry_run_checks_the_limits_of_the_server(self):
        node = self.start_node(max_value=1000)
        node.call("PROJECT", "CREATE", "web", "QUOTA", 6500)
        good = [("key", "value")] + [(f"{i:04}", "v") for i in range(1200)]
        bad = [("over", "x" * 600), ("large", "x" * 1001), ("", "x"), ("fits", "x")]
        # In the second round, overwritten keys must not count twice against the quota.
        for stored in (0, 1200):
            status, answer = http_import(node, table(good + bad), "dry_run=1")
            rows = [(row["line"], row["code"]) for row in answer["refused"]]
            self.assertEqual(rows, [(1202, "QUOTA"), (1203, "TOOBIG"), (1204, "ERR")])
            self.assertEqual((status, answer["complete"]), (507, True))
            self.assertEqual(http_import(node, table(good), "dry_run=1")[1]["keys"], 1200)
            self.assertEqual(node.call("DBSIZE", project="web"), stored)
            self.assertEqual(http_import(node, table(good), "dry_run=0")[0], 200)
        for body, query, expected in (
            (table(good[:1] + [("", "x")] * 1001), "", (400, 1000)),
            (b'{"": 1,\n"a": ', "&format=object", (400, 2)),
        ):
            status, answer = http_import(node, body, "dry_run=1" + query)
            self.assertEqual((status, len(answer["refused"])), expected)
            self.assertFalse(answer["complete"])

    @quick
    def test_http_export_skips_unfinished_uploads(self):
        node = self.start_node()
        node.call("SET", b"\0stream:id:file", b"\xff")
        for expected in ({}, {"a": 1}):
            body = Api(node).raw("GET", "/api/v1/export?project=default&format=object")[2]
            self.assertEqual(json.loads(body), expected)
            node.call("SET", "a", "1")

    @quick
    def test_csv_has_no_formulas_and_imports_exactly(self):
        node = self.start_node()
        texts = ["=1+2", "+A1", "-1+2", "@SUM(A1)", "\t=1", "'=1", "'", "-5", keyv(1, expires=5)]
        pairs = {f"{key}{i}": value for key in texts for i, value in enumerate(texts)}
        node.call("MSET", *(text for pair in pairs.items() for text in pair))
        node.call("PEXPIRE", "=1+20", 2**52)
        api = Api(node)
        exports = {
            "cli": self.run_cli("export", "--format", "csv").out,
            "http": api.raw("GET", "/api/v1/export?project=default&format=csv")[2],
        }
        rows = list(csv.reader(io.StringIO(exports["cli"].decode())))
        for cell in (cell for row in rows for cell in row):
            self.assertNotRegex(cell, r"^\s*([=+@]|-(?!\d+$))")
        exports["requoted"] = table(rows)
        for name, data in exports.items():
            self.run_cli("import", "-p", name, stdin=data)
            values = [value.decode() for value in node.call("MGET", *pairs, project=name)]
            self.assertEqual(values, list(pairs.values()))
            self.assertGreater(node.call("PTTL", "=1+20", project=name), 2**51)
        self.run_cli("import", stdin=b'key,value,ttl_ms\n"=old","\'=1",\n')
        self.assertEqual(node.call("GET", "=old"), b"'=1")

    @long
    def test_an_unclosed_quote_needs_bounded_memory(self):
        if Options.sanitizer():
            self.skipTest("sanitizers need unlimited address space")
        self.start_node()
        script = 'ulimit -c 0 -v 500000; { printf %s "$1"; tr "\\0" x </dev/zero; } | "$0" import'
        for start in ('key,value\na,"', "INSERT INTO keyv VALUES\n('a','", '{\n"a":"'):
            command = ["bash", "-c", script, program(), start]
            result = subprocess.run(command, env=self.environment, capture_output=True, text=True)
            self.assertEqual(result.returncode, LOCAL, result.stderr)
            self.assertRegex(result.stderr, "line 2: .*missing closing quote")

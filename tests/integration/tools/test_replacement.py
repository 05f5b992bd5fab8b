"""Replacing a project's keys by import or restore, and merging restored keys."""

import json
import subprocess

from harness.case import asan
from harness.cli import LOCAL, NO, OK, REFUSED, USAGE
from harness.cluster import Options
from harness.contents import contents_of, fill
from harness.fixtures.api import Api
from harness.fixtures.collection_tools import REPLACE, ToolsTest, chunks, record
from harness.fixtures.releases import start_unfinalized
from harness.redis_server import Redis
from harness.wait import wait_for


class ReplacementTest(ToolsTest):
    def back_up(self):
        self.run_cli("backup", self.path("backup"))

    def restore(self, *words, expect=OK):
        tools = ("--node-config", self.node.config_path, "--program", Options.binary, "--yes")
        command = ("project", "restore", self.path("backup"), "default")
        return self.run_cli(*command, *words, *tools, expect=expect)

    def restart_and_verify(self):
        self.node.stop()
        verify = [Options.binary, "verify", self.node.data]
        done = subprocess.run(verify, capture_output=True, check=False)
        self.assertEqual(done.returncode, 0, done)
        self.node.start()
        self.node.cluster.wait_ready()
        self.client = self.node.client("default")

    @asan
    def test_a_project_above_its_quota_with_a_long_entry_comes_back(self):
        fill(self.client)
        self.client.call("XADD", "wide", "1-1", *range(2 * 32766))
        self.client.call("PROJECT", "SET-QUOTA", "default", 1000)
        expected = contents_of(self.client)
        exported = self.run_cli("export", "-f", "lines").out
        self.load(exported, *REPLACE)  # This does not increase the usage.
        self.back_up()
        self.client.call("DEL", "wide")
        smaller = contents_of(self.client)
        self.assertIn("nothing was changed", self.load(exported, *REPLACE, expect=REFUSED).err)
        self.assertEqual(self.post(exported, "project=default&strategy=replace")[0], 507)
        self.assertEqual(contents_of(self.client), smaller)
        for bring_back in (
            lambda: self.assertIn("cannot grow", self.restore("default", "--replace").err),
            lambda: self.load(exported, *REPLACE, "--ignore-quota"),
            lambda: self.post(exported, "project=default&strategy=replace&ignore_quota=1"),
        ):
            self.client.call("DEL", "wide")
            bring_back()
            self.assertEqual(contents_of(self.client), expected)
        self.load(exported, "-p", "merged")
        self.assertEqual(contents_of(self.node.client("merged")), expected)
        self.restore("small", "--quota", 1000, expect=REFUSED)
        self.restart_and_verify()

    def test_a_killed_or_refused_import_keeps_the_old_keys(self):
        self.client.call("SET", "k", "old")
        process = self.spawn("import", "-f", "lines", *REPLACE, stdin=subprocess.PIPE)
        process.stdin.write(chunks(0, 40))
        process.stdin.flush()
        process.kill()
        self.client.call("PROJECT", "SET-QUOTA", "default", 1000)
        redis = Redis(self)
        redis.client().call("SET", "large", bytes(2000))
        self.run_cli("import", redis.url, "--until-caught-up", *REPLACE, expect=REFUSED)
        self.assertEqual(contents_of(self.client), {(0, b"k"): ("string", False, b"old")})

    @asan
    def test_a_replacement_survives_restarts_a_split_and_resharding(self):
        def stage(*commands):
            replies = self.client.pipeline([("MULTI",), ("STAGE", "USE", 1), *commands, ("EXEC",)])
            self.assertFalse([r for r in replies[-1] if isinstance(r, Exception)])

        self.client.call("STAGE", "BEGIN", 1)
        stage(("SET", "k", "new"), ("RPUSH", "list", *range(3000)), ("SET", "brief", 1, "PX", 1))
        self.client.call("SET", "k", "old")
        old_version = self.client.call("GETVER", "k")[1]
        self.restart_and_verify()
        self.client.call("STAGE", "COMMIT", 1)
        new = self.client.call("GETVER", "k")
        self.assertGreater(new[1], old_version)
        for project in "abcdef":
            self.load(record(), "-p", project, *REPLACE)
        self.run_cli("cluster", "split", 0)
        self.client.call("PROJECT", "DELETE", "a")
        self.client.call("EVAL", "return redis.call('rpush', KEYS[1], 'x')", 1, "list")
        self.client.call("COPY", "list", "copy")
        self.client.call("PEXPIRE", "list", 1)
        wait_for(lambda: self.client.call("DBSIZE") == 2, "the purge")
        self.restart_and_verify()
        self.assertEqual(self.client.call("GETVER", "k"), new)
        self.assertEqual(self.client.call("LLEN", "copy"), 3001)
        for project in "bcdef":
            self.assertEqual(self.node.client(project).call("LRANGE", "k", 0, -1), [b"a"])

        self.client.call("STAGE", "BEGIN", 1)
        stage(("SET", "k", "not committed"))
        self.back_up()
        resharded = self.make_cluster(1, shards=3)
        resharded.write_configs()
        restore = ("restore", self.path("backup"), "--config", resharded[1].config_path)
        subprocess.run([Options.binary, *restore], capture_output=True, check=True)
        copy = resharded.start()[1].client("default")
        self.assertEqual(contents_of(copy), contents_of(self.client))
        self.assertGreaterEqual(copy.call("GETVER", "k")[1], new[1])

    def test_a_cluster_without_stages_keeps_its_keys_too(self):
        cluster = self.make_cluster(1, shards=1)
        self.node = cluster[1]
        self.use(start_unfinalized(cluster))
        self.api, client = Api(self.node), self.node.client("default")
        large = record(elements=["x" * 2000])
        self.assertEqual(self.post(large, "project=default&strategy=replace")[0], 200)
        self.back_up()
        self.load(record(), *REPLACE)
        many = json.dumps(dict.fromkeys(range(40000), 1)).encode()
        self.assertIn("level 6", self.run_cli("import", *REPLACE, stdin=many, expect=REFUSED).err)
        for quota, code, element in ((1000, REFUSED, b"a"), (3000, OK, b"x" * 2000)):
            client.call("PROJECT", "SET-QUOTA", "default", quota)
            self.restore("default", "--replace", expect=code)
            self.assertEqual(client.call("LRANGE", "k", 0, -1), [element])
            self.assertEqual(client.call("PROJECT", "LIST")[1], [b"default"])
        redis = Redis(self)
        move = ("import", redis.url, "--until-caught-up", "--quiet-period", "1ms", *REPLACE)
        self.run_cli(*move, expect=REFUSED)
        redis.client().call("MSET", "", "skipped", "new", 1)
        self.run_cli(*move, expect=REFUSED)
        self.run_cli("import", *REPLACE, stdin=b"{}", expect=LOCAL)
        self.assertEqual(client.call("KEYS", "*"), [b"k"])
        self.run_cli(*move, "--skip-refused", expect=NO)
        self.assertEqual(client.call("KEYS", "*"), [b"new"])

    def test_a_file_without_keys_replaces_nothing_unless_asked(self):
        expired = b'key,value\nk,"{""value"":1,""expires"":1000}"\n'
        route = "/api/v1/import?project=default&strategy=replace"
        for text, n_expired in ((b"{}", 0), (expired, 1)):
            self.client.call("SET", "own", 1)
            refused = self.run_cli("import", *REPLACE, stdin=text, expect=LOCAL)
            self.assertIn("--allow-empty", refused.err)
            self.assertEqual(self.api.raw("POST", route, text)[0], 400)
            self.assertEqual(self.client.call("DBSIZE"), 1)
            result = self.json("import", *REPLACE, "--allow-empty", stdin=text)
            self.assertEqual((result.get("expired", 0), self.client.call("DBSIZE")), (n_expired, 0))
            self.client.call("SET", "own", 1)
            result = json.loads(self.api.raw("POST", f"{route}&allow_empty=1", text)[2])
            self.assertEqual((result.get("expired", 0), self.client.call("DBSIZE")), (n_expired, 0))
        other = b"key,value\nother:k,1\n"
        self.run_cli("import", *REPLACE, "--keyv", "projects", stdin=other, expect=LOCAL)

    def test_restored_keys_merge_into_a_live_project(self):
        fill(self.client)
        expected = contents_of(self.client)
        self.back_up()
        self.client.call("MSET", "hash", 1, "large set", 1, "large zset", 1, "string", "kept")
        before = contents_of(self.client)
        listed = self.restore("default", "hash", "--dry-run").text
        self.assertEqual(listed, "db 0: hash\ndb 15: hash\n")
        self.assertIn('"nope" did not exist', self.restore("default", "nope", expect=NO).err)
        self.restore("default", "hash", "--replace", expect=USAGE)
        self.assertEqual(contents_of(self.client), before)
        result = self.restore("default", "hash", "--match", "large *set", "--only-db", 0, "--json")
        self.assertEqual(json.loads(result.out.splitlines()[-1])["imported"], 3)
        expected[0, b"string"] = before[0, b"string"]
        self.assertEqual(contents_of(self.client), expected)

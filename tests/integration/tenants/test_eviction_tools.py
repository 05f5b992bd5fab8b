"""Eviction in the settings, figures, events, imports and restores."""

import http.client
import json
import signal
import subprocess

from harness.audit import audit_records
from harness.cli import NO, OK, REFUSED, CliTest
from harness.cluster import Options, run_server
from harness.fixtures.api import Api, read_event
from harness.fixtures.metrics import figures
from harness.fixtures.migration import ImportTest
from harness.fixtures.releases import build_release
from harness.fixtures.usage import fields, set_limits, total
from harness.redis_server import Redis
from harness.resp import ReplyError, info_of
from harness.wait import wait_for

POLICY = "maxmemory-policy"
QUOTA = 100_000
VALUE = "v" * 1000
REPLACE = ("--strategy", "replace", "--yes")


def fill(client, count):
    replies = client.pipeline([("SET", f"k{i}", VALUE) for i in range(count)])
    assert replies == ["OK"] * count, replies


def lines(count, **members):
    return "".join(
        json.dumps({"key": f"f{i}", "value": VALUE, **members}) + "\n" for i in range(count)
    )


def long_list(count, **members):
    entry = {"key": "list", "type": "list", "elements": [VALUE] * count, **members}
    return json.dumps(entry) + "\n"


def settled(node, project="default"):
    def within_quota():
        info = fields(node.call("PROJECT", "INFO", project))
        return info["used_bytes"] <= info["quota_bytes"] and info

    return wait_for(within_quota, "the evictions")


def wait_audited(node, **wanted):
    wait_for(lambda: audit_records(node.log(), outcome="ok", **wanted), f"the record {wanted}")


class TokenTest(CliTest):
    def test_config_sets_the_selected_database_on_any_node(self):
        cluster = self.make_cluster(3, shards=1)
        cluster.require_authentication()
        cluster.start().wait_newest_level()
        cluster[1].call("PROJECT", "CREATE", "shop")
        writer, reader = (
            cluster[1].call("PROJECT", "TOKEN", "ADD", "shop", access)
            for access in ("READWRITE", "READONLY")
        )
        for db, node in enumerate(cluster.nodes, 1):
            client, admin = node.client(), node.client()
            admin.call("PROJECT", "USE", "shop")
            client.call("AUTH", "shop", writer)
            for each in (client, admin):
                each.call("SELECT", db)
            for policy in ("volatile-ttl", "noeviction", "allkeys-lru"):
                _, info, config = client.pipeline(
                    [
                        ("CONFIG", "SET", POLICY, policy),
                        ("INFO", "memory"),
                        ("CONFIG", "GET", POLICY),
                    ]
                )
                self.assertIn(f"maxmemory_policy:{policy}\r\n".encode(), info)
                self.assertEqual(config[1].decode(), policy)
                self.assertEqual(info_of(admin)["maxmemory_policy"], policy)
            wait_audited(
                node, action="config.set", target="shop", detail=f"DB {db} {POLICY} allkeys-lru"
            )
            client.call("SELECT", 0)
            self.assertEqual(info_of(client)["maxmemory_policy"], "noeviction")
        client.call("CONFIG", "SET", *(POLICY, "noeviction") * 40, POLICY, "allkeys-lfu")
        wait_audited(node, detail=f"DB 0 {POLICY} allkeys-lfu")
        self.assertRaisesRegex(
            ReplyError, "must be one of", client.call, "CONFIG", "SET", POLICY, "1=allkeys-lru"
        )
        client.call("AUTH", "shop", reader)
        self.assertRaisesRegex(
            ReplyError, "NOPERM", client.call, "CONFIG", "SET", POLICY, "allkeys-lru"
        )

    def test_an_import_that_cannot_count_evictions_warns(self):
        cluster = self.make_cluster(1, shards=1)
        cluster.require_authentication()
        cluster.start().wait_newest_level()
        node = cluster[1]
        node.call("PROJECT", "CREATE", "shop", "QUOTA", QUOTA)
        set_limits(node, "shop", POLICY, "volatile-lru")
        token = node.call("PROJECT", "TOKEN", "ADD", "shop", "READWRITE").decode()
        self.environment["INVOKE_KV_TOKEN"] = token
        words = ("import", "--server", f"{node.host}:{node.port}", "--project", "shop")
        self.run_cli(*words, self.path("keys.jsonl", lines(300)), "--dry-run", expect=REFUSED)
        process = self.spawn(*words, "--format", "lines", stdin=subprocess.PIPE)
        process.stdin.write(lines(1500, ttl_ms=3_600_000).encode())
        process.stdin.flush()
        wait_for(lambda: settled(node, "shop")["evicted_keys"] > 0, "an eviction")
        node.call("PROJECT", "TOKEN", "REVOKE", "shop", token[4:20])
        self.assertIn(b"may have evicted keys", process.communicate(timeout=60)[1])
        self.assertNotEqual(process.returncode, OK)


class EarlierReleaseTest(CliTest):
    def test_a_watch_starts_on_a_node_without_eviction(self):
        cluster = self.make_cluster(1, shards=1)
        cluster[1].binary = build_release("ef068b1d")
        self.use(cluster.start())
        watch = self.spawn("watch", "--count", 1, "--json")
        self.assertIn(b"watching from", watch.stderr.readline())
        self.run_cli("import", self.path("one.jsonl", lines(1)))
        self.assertEqual(json.loads(watch.communicate(timeout=30)[0])["key"], "f0")


class CacheTest(ImportTest):
    """Database 1 of the default project is a cache."""

    def setUp(self):
        super().setUp()
        self.node = self.cluster[1]
        self.api = Api(self.node)
        self.node.call("PROJECT", "CREATE", "default", "QUOTA", QUOTA)
        set_limits(self.node, "default", POLICY, "1=allkeys-lru")
        self.cache = self.connect()

    def connect(self):
        client = self.node.client("default")
        client.call("SELECT", 1)
        return client

    def assert_evicts(self, report, may_lack_keys):
        self.assertGreater(report["evicted_keys"] + report["bytes_to_evict"], 0)
        self.assertEqual(report["may_lack_keys"], may_lack_keys)

    def test_the_cli_and_the_api_set_policies(self):
        longest = ",".join(f"{db}=volatile-random" for db in range(16))
        limits = self.json("project", "limits", "default", f"--{POLICY}", longest)
        self.assertEqual(limits["maxmemory_policy"], longest)
        wait_audited(self.node, detail=f"{POLICY} {longest}")
        for policy in ("2=allkeys-lfu", None):
            status, limits = self.api(
                "PATCH", "project/limits", {"maxmemory_policy": policy}, name="default"
            )
            self.assertEqual((status, limits["maxmemory_policy"]), (200, policy))
            wait_audited(
                self.node, protocol="http", detail=f"MAXMEMORY-POLICY {policy or 'DEFAULT'}"
            )
        for invalid in ("16=allkeys-lru", "1=lru", "1=allkeys-lru,1=noeviction", ""):
            self.run_cli("project", "limits", "default", f"--{POLICY}", invalid, expect=REFUSED)
        self.assertIn("noeviction (default)", self.run_cli("project", "limits", "default").text)

    def test_figures_count_evictions_without_a_warning(self):
        fill(self.cache, 300)
        settled(self.node)
        self.cache.call("CONFIG", "SET", POLICY, "allkeys-lfu")
        self.node.call("PROJECT", "SET-QUOTA", "default", QUOTA + 5000)
        evicted = 300 - self.cache.call("DBSIZE")
        self.assertEqual(int(info_of(self.cache)["evicted_keys"]), evicted)
        self.assertEqual(self.node.call("PROJECT", "DATABASES"), [0, 1])

        def metric(name):
            return sum(
                value for *_, value in figures(self.node).samples.get(f"invokekv_{name}", [])
            )

        wait_for(lambda: metric("evicted_keys_total") == evicted, "the count of evictions")
        key = self.cache.call("RANDOMKEY")
        for words in (
            ("OBJECT", "FREQ"),
            ("EVAL", "return redis.call('OBJECT', 'FREQ', KEYS[1])", 1),
        ):
            self.assertRaisesRegex(ReplyError, "not tracked", self.cache.call, *words, key)
        self.node.stop()
        self.cluster.start().wait_newest_level()
        wait_for(
            lambda: metric("project_evictable_bytes") > 0.9 * (QUOTA + 5000),
            "the project's metrics",
        )
        self.assertEqual(metric("projects_near_quota"), 0)
        self.assertEqual(self.json("usage")["evicted_keys"], evicted)
        for usage in (
            self.json("usage", "--from", "2000-01-01"),
            self.api.get("project/usage", name="default"),
        ):
            self.assertEqual(sum(day["evicted_keys"] for day in usage["days"]), evicted)
        self.node.call("PROJECT", "DELETE", "default")
        self.node.call("PROJECT", "CREATE", "default")
        self.assertEqual(
            [total(self.node, name, "evicted_keys") for name in ("default", "")], [evicted, 0]
        )

    def test_every_listener_sees_a_removal(self):
        self.cache.call("SET", "victim", 1)
        plain, named, subscriber = self.connect(), self.connect(), self.connect()
        index = plain.call("WATCHKEYS", "victim")[2]
        subscriber.call("SUBSCRIBE", "__keyspace@1__:victim")
        fill(self.cache, 1000)
        self.assertEqual(subscriber.read()[2], b"evicted")
        named.call("WATCHKEYS", "victim", "FROM", index, "EVICTED")
        for client, kind in ((plain, b"del"), (named, b"evicted")):
            self.assertEqual(
                next(event for event in iter(client.read, None) if event[2] != b"progress")[2], kind
            )
        self.assertEqual(
            self.json("watch", "victim", "--db", 1, "--from", index, "--count", 1)["kind"],
            "evicted",
        )
        connection = http.client.HTTPConnection(self.node.host, self.node.http_port, timeout=30)
        self.addCleanup(connection.close)
        connection.request(
            "GET", f"/api/v1/changes?project=default&db=1&prefix=victim&from={index}"
        )
        stream = connection.getresponse()
        self.assertEqual(read_event(stream)[1], "progress")
        self.assertEqual(read_event(stream)[1:], ("del", {"key": "victim", "evicted": True}))

    def test_the_released_cli_watches_and_restores_a_cache(self):
        old = build_release("ef068b1d").replace("node/invoke-kvd", "client/cli/invoke-kv")

        def run(*words):
            return json.loads(
                subprocess.check_output(
                    [old, *map(str, words), "--json"], env=self.environment, timeout=60
                )
            )

        self.cache.call("SET", "victim", 1)
        index = self.connect().call("WATCHKEYS", "victim")[2]
        self.node.call("PROJECT", "SET-QUOTA", "default", 1)
        self.assertEqual(run("watch", "--db", 1, "--from", index, "--count", 1)["kind"], "del")
        self.node.call("PROJECT", "SET-QUOTA", "default", QUOTA)
        fill(self.cache, 3)
        self.run_cli("backup", self.path("backup"))
        tools = ("--node-config", self.node.config_path, "--program", Options.binary)
        self.assertEqual(
            run("project", "restore", self.path("backup"), "default", "copy", *tools)["imported"], 3
        )

    def test_a_file_import_reports_evictions(self):
        small, large = self.path("small.jsonl", lines(50)), self.path("large.jsonl", lines(300))
        self.assertNotIn("evicted_keys", self.json("import", small, "--db", 1))
        self.cache.call("FLUSHDB")
        fill(self.cache, 90)
        for dry in (["--dry-run"], []):
            self.assert_evicts(self.json("import", small, "--db", 1, *dry, expect=NO), True)
        for dry in (["--dry-run"], []):
            self.assert_evicts(self.json("import", small, *dry), False)
        self.assertEqual(self.node.call("DBSIZE"), 50)
        self.run_cli("import", large, "--dry-run", expect=REFUSED)
        cached = self.path("cached.jsonl", lines(300, db=1))
        self.assertIn(
            "nothing was changed", self.run_cli("import", cached, *REPLACE, expect=REFUSED).err
        )
        for dry in (["--dry-run"], []):
            result = self.run_cli("import", cached, *REPLACE, "--ignore-quota", *dry, expect=NO)
            self.assertIn("imported keys may be among them", result.err)
            self.assertNotIn("cannot grow", result.err)
        settled(self.node)
        self.assertNotIn("evicted_keys", self.json("import", small, "--db", 1, *REPLACE))

    def test_an_http_import_reports_evictions(self):
        fill(self.cache, 90)
        for count, query, expected in (
            (50, "db=1", 507),
            (50, "db=0", 200),
            (300, "db=1&strategy=replace&ignore_quota=1", 507),
        ):
            for dry in (1, 0):
                path = f"/api/v1/import?project=default&format=lines&dry_run={dry}&{query}"
                status, _, body = self.api.raw("POST", path, lines(count))
                self.assertEqual(status, expected, body)
                self.assert_evicts(json.loads(body), expected == 507)
        for text in (lines(1, value="v" * QUOTA), lines(1, key="k" * 70_000), lines(50) + "{"):
            body = self.api.raw("POST", "/api/v1/import?project=default&format=lines&db=1", text)[2]
            self.assertIn("may have evicted keys", json.loads(body)["error"]["message"])

    def post(self, text, dry):
        path = f"/api/v1/import?project=default&format=lines&dry_run={dry}"
        return json.loads(self.api.raw("POST", path, text)[2])

    def test_a_failed_import_reports_evictions(self):
        self.node.call("PROJECT", "SET-QUOTA", "default", 1_000_000)
        redis = Redis(self)
        redis.client().call("RPUSH", "list", *[VALUE] * 3000)
        path = self.path("list.jsonl", long_list(3000))
        for source in ([path], [redis.url, "--until-caught-up"]):
            fill(self.cache, 900)
            replaced = self.run_cli("import", *source, "--db", 0, *REPLACE, expect=REFUSED)
            self.assertNotIn("evicted", replaced.err)
            self.assertEqual(self.cache.call("DBSIZE"), 900)
            merged = self.run_cli("import", *source, "--db", 1, expect=REFUSED)
            self.assertIn(f"{900 - self.cache.call('DBSIZE')} keys were evicted", merged.err)

    def test_a_dry_run_refuses_what_eviction_cannot_make_room_for(self):
        set_limits(self.node, "default", POLICY, "1=allkeys-lru,2=volatile-lru")
        for text in (
            lines(1, db=1, value="v" * QUOTA),
            long_list(300, db=1),
            lines(60) + lines(1, db=1, value=VALUE * 50),
            lines(300, db=2),
        ):
            path = self.path("keys.jsonl", text)
            self.assertEqual(self.post(text, 1)["refused"][0]["code"], "QUOTA")
            result = self.run_cli("import", path, "--dry-run", expect=REFUSED)
            self.assertIn("would exceed its quota", result.err)
            self.assertIn("QUOTA", self.run_cli("import", path, expect=REFUSED).err)
            self.cache.call("FLUSHALL")
        self.assert_evicts(self.post(lines(300, db=2, ttl_ms=3_600_000), 1), True)
        redis = Redis(self)
        source = redis.client()
        fill(source, 60)
        source.call("SELECT", 1)
        source.call("SET", "large", VALUE * 50)
        for option in ("--dry-run", "--until-caught-up"):
            self.run_import(redis.url, option, expect=REFUSED)
        fill(source, 300)
        self.cache.call("FLUSHALL")
        for db, status in ((1, NO), (2, REFUSED)):
            self.run_import(f"{redis.url}/1", "--db", db, "--dry-run", expect=status)

    def test_batches_fit_beside_the_other_databases(self):
        text = lines(80) + lines(300, db=1)
        redis = Redis(self)
        source = redis.client()
        fill(source, 80)
        source.call("SELECT", 1)
        fill(source, 300)
        for words in ([self.path("keys.jsonl", text)], [redis.url, "--until-caught-up"]):
            self.assertEqual(self.json("import", *words, "--dry-run", expect=NO)["checked"], 380)
            self.assertEqual(self.json("import", *words, expect=NO)["imported"], 380)
            self.cache.call("FLUSHALL")
        for dry in (1, 0):
            report = self.post(text, dry)
            self.assertEqual((report["keys"], report["stored"]), (380, not dry))
            self.assert_evicts(report, True)

    def test_an_import_from_redis_reports_evictions(self):
        redis = Redis(self, f"--{POLICY}", "allkeys-lfu")
        source = redis.client()
        source.call("SELECT", 1)
        fill(source, 10)
        self.assertIn(
            f"project limits default --{POLICY} DB=allkeys-lfu",
            self.run_import(redis.url, "--dry-run")[1],
        )
        process = self.start_import(redis.url, "--json")
        self.wait_until_caught_up(process)
        for i in range(80):
            self.cache.call("SET", f"other{i}", VALUE)
        fill(source, 80)
        process.send_signal(signal.SIGINT)
        results = [self.finish(process, NO)]
        self.cache.call("FLUSHDB")
        self.cache.call("SET", "other", VALUE * 80)
        results.append(self.run_import(redis.url, "--json", "--until-caught-up", expect=NO))
        fill(source, 300)
        for words in (["--dry-run"], ["--until-caught-up", *REPLACE, "--ignore-quota"]):
            results.append(self.run_import(redis.url, "--json", *words, expect=NO))
        for out, err in results:
            self.assert_evicts(json.loads(out), True)
            self.assertNotIn("are copied", err)

    def test_a_backup_above_the_quota_is_restored_with_its_policy(self):
        fill(self.cache, 95)
        set_limits(self.node, "default", "STATE", "readonly")  # This postpones the evictions.
        self.node.call("PROJECT", "SET-QUOTA", "default", 90_000)
        backup = self.path("backup")
        self.run_cli("backup", backup)
        set_limits(self.node, "default", "STATE", "active")
        settled(self.node)

        def restore(*words, expect=OK):
            tools = (
                "--node-config",
                self.node.config_path,
                "--program",
                Options.binary,
                "--yes",
                "--json",
            )
            return (
                self.run_cli("project", "restore", backup, "default", *words, *tools, expect=expect)
                .out.strip()
                .split(b"\n")[-1]
            )

        restore("roomy")
        self.assertEqual(settled(self.node, "roomy")["keys"], 95)
        self.assertEqual(
            self.json("project", "limits", "roomy")["maxmemory_policy"], "1=allkeys-lru"
        )
        restore("tight", "--quota", 50_000, expect=REFUSED)
        for words in (["--replace"], ["--match", "*"]):
            self.assert_evicts(json.loads(restore("default", *words, expect=NO)), True)

        copy = self.make_cluster(1, default_quota=90_000)
        status, _, err = run_server("restore", backup, "--config", copy[1].config_path)
        self.assertEqual(status, 0, err)
        self.assertIn("will be evicted", err)
        copy.start().wait_newest_level()
        self.use(copy)
        self.assertEqual(self.json("usage")["keys"], 95)
        set_limits(copy[1], "default", "STATE", "active")
        self.assert_evicts(json.loads(restore("overdrawn", expect=NO)), True)
        for project in ("default", "overdrawn"):
            self.assertIn(settled(copy[1], project)["keys"], range(70, 95))

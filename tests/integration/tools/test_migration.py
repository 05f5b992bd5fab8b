"""The whole move from Redis: the check, the cutover, the comparison and the way back."""

import json
import os
import random
import signal

from harness.case import asan
from harness.cli import LOCAL, NO, OK, REFUSED, UNREACHABLE, USAGE, CliTest
from harness.cluster import Options
from harness.contents import contents_of, fill
from harness.fixtures.migration import NO_TRACKING, MoveTest
from harness.redis_server import redis_program
from harness.resp import info_of
from harness.wait import wait_for

LENIENT = ("--ttl-tolerance", "2m")  # A slow machine must not cause differences.


def stat(client, name):
    return int(info_of(client, "stats")[name])


class FollowTest(MoveTest):
    def test_a_forgotten_writer_is_named(self):
        self.start_source()
        self.source.call("CLIENT", "SETNAME", "billing")
        for write in (("SET", "late", 1), ("DEL", "late")):
            process = self.follow("--json", "--quiet-period", "5s")
            process.send_signal(signal.SIGINT)
            next(line for line in process.stderr if line.startswith(b"checking that"))
            self.source.call(*write)
            out, err = self.finish(process, NO)
            self.assertNotIn("are copied", err)
            self.assertEqual(json.loads(out)["written_keys"], ["late"])
            self.assertIn("name=billing", json.loads(out)["writers"][0])

    def test_the_cutover_can_wait_for_the_last_writer(self):
        self.start_source()
        process = self.follow("--quiet-period", "3s", "--within", "2m")
        process.send_signal(signal.SIGINT)
        next(line for line in process.stderr if line.startswith(b"checking that"))
        self.source.call("SET", "late", 1)
        self.finish(process, OK)
        self.assertEqual(self.copy.call("GET", "late"), b"1")

    def test_notifications_can_be_assumed_where_config_is_disabled(self):
        no_config = ("--rename-command", "CONFIG", "", "--notify-keyspace-events", "AK")
        self.start_source(*NO_TRACKING, *no_config)
        self.assertIn("--notifications", self.run_import(self.redis.url, expect=REFUSED)[1])
        process = self.follow("--notifications", "assume")
        self.source.call("RPUSH", "l", 1)
        self.assertIn("invoke-kv compare", self.cut_over(process)[1])
        self.assertEqual(self.differences(self.redis), {})

    def test_until_caught_up_only_warns_about_a_consumer(self):
        self.start_source()
        fill(self.source)
        process = self.start_import(self.redis.url, "--until-caught-up", "--quiet-period", "5s")
        next(line for line in process.stderr if line.startswith(b"checking that"))
        self.source.call("XACK", "stream", "workers", "9-1")
        self.assertIn('still being written include: "stream"', self.finish(process, OK)[1])

    @asan
    def test_only_differences_are_written(self):
        self.start_source()
        source, padding = self.source, "x" * 500
        for i in range(1, 1001):
            value = f"{i}{padding}"
            source.pipeline([
                ("ZADD", "z", i / 7, value), ("SADD", "s", value), ("HSET", "h", i, value),
                ("RPUSH", "l", value), ("XADD", "x", i, "f", value),
                ("XADD", "idle", i, "f", value),
            ])  # fmt: skip
        process = self.follow()
        used = self.json("usage")["used_bytes"]
        self.copy.call("PROJECT", "SET-QUOTA", "default", used + 50_000)
        before = stat(self.copy, "total_net_input_bytes")
        source.pipeline([
            ("ZINCRBY", "z", 5, f"9{padding}"), ("ZPOPMIN", "z"), ("SPOP", "s"), ("SADD", "s", ""),
            ("HDEL", "h", 4), ("HSET", "h", 5, "new"), ("PEXPIRE", "h", 9_000_000),
            ("LPUSH", "l", "a", "b"), ("RPOP", "l", 3), ("RPUSH", "l", "c"),
            ("XDEL", "x", 500), ("XADD", "x", "MAXLEN", 990, "*", "f", "v"),
            ("XGROUP", "CREATE", "idle", "g", 0),
            ("XREADGROUP", "GROUP", "g", "c", "COUNT", 2, "STREAMS", "idle", ">"),
        ])  # fmt: skip
        self.cut_over(process)
        self.assertLess(stat(self.copy, "total_net_input_bytes") - before, 100_000)
        self.assertEqual(contents_of(self.copy), contents_of(source))

    @asan
    def test_random_changes_converge(self):
        self.start_source()
        dice = random.Random(int(os.environ.get("IKV_TEST_SEED", 1)))
        fill(self.source)
        keys = ["large list", "large set", "large hash", "large zset", "stream"]
        process = self.follow()
        for step in range(10):
            n, key = dice.randrange(1, 600), dice.choice(keys)
            changes = [
                ("LPUSH", keys[0], n, n), ("LREM", keys[0], 2, n % 7), ("LSET", keys[0], n, "set"),
                ("LTRIM", keys[0], 3, -5), ("SPOP", keys[1], 50), ("SADD", keys[1], n),
                ("HDEL", keys[2], f"f{n}"), ("HINCRBY", keys[2], "f1", 1),
                ("ZADD", keys[3], n, f"m{n}"), ("ZREMRANGEBYRANK", keys[3], n, n + 20),
                ("XDEL", "stream", f"{n}-1"), ("XADD", "stream", "MAXLEN", 550, "*", "a", n),
                ("XGROUP", "CREATE", "stream", n % 2, 0), ("XGROUP", "DESTROY", "stream", n % 3),
                ("XAUTOCLAIM", "stream", "workers", n % 3, 0, n, "COUNT", 5),
                ("PEXPIRE", key, 9_000_000), ("PERSIST", key), ("COPY", key, "any", "REPLACE"),
            ]  # fmt: skip
            self.source.pipeline([*dice.sample(changes, 9), ("SET", "step", step)])
            wait_for(lambda step=step: self.copy.call("GET", "step") == b"%d" % step, "a round")
        self.cut_over(process)
        self.assertEqual(contents_of(self.copy), contents_of(self.source))

    @asan
    def test_either_side_may_restart(self):
        self.start_source()
        fill(self.source)
        self.copy.call("SET", "own", 1)
        process = self.follow()
        process.send_signal(signal.SIGSTOP)
        self.source.call("CLIENT", "KILL", "TYPE", "pubsub")
        self.source.pipeline([("DEL", "hash"), ("SPOP", "large set"), ("SET", "new", 1), ("SAVE",)])
        self.redis.end()
        process.send_signal(signal.SIGCONT)
        self.redis.start()
        self.wait_until_caught_up(process)
        self.cluster[1].kill()
        self.redis.client().call("LPOP", "large list")
        self.cluster.start()
        self.cut_over(process)
        self.assertEqual(self.differences(self.redis, *LENIENT), {(0, "own"): "extra"})

    def test_a_source_that_restarts_empty_does_not_empty_the_project(self):
        self.start_source()
        self.source.call("SET", "k", 1)
        process = self.follow()
        self.redis.end()
        self.redis.start()
        self.assertIn("0 of its 1 key;", self.finish(process, REFUSED)[1])
        self.assertEqual(self.copy.call("GET", "k"), b"1")

    def test_keyspace_notifications_replace_tracking(self):
        self.start_source(*NO_TRACKING)
        self.assertIn("--notifications", self.run_import(self.redis.url, expect=REFUSED)[1])
        for events, words in (("", ("--notifications", "enable")), ("AK", ())):
            self.source.call("CONFIG", "SET", "notify-keyspace-events", events)
            process = self.follow(*words)
            self.source.pipeline([("INCR", "a:b"), ("SELECT", 3), ("RPUSH", "l", 1), ("SELECT", 0)])
            self.cut_over(process)
            self.assertEqual(self.differences(self.redis), {})
            setting = self.source.call("CONFIG", "GET", "notify-keyspace-events")[1]
            self.assertEqual(setting.decode(), events)
        process = self.follow()
        self.source.call("SWAPDB", 0, 3)
        self.assertIn("SWAPDB", self.finish(process, UNREACHABLE)[1])


class DatabasesTest(MoveTest):
    """Redis reports a changed name without its database, but the project must keep its own keys."""

    def write(self, client, database, *commands):
        client.call("SELECT", database)
        for command in commands:
            client.call(*command)

    def read(self, database, key):
        self.copy.call("SELECT", database)
        return self.copy.call("GET", key)

    def wait_copied(self, database, key, value):
        wait_for(lambda: self.read(database, key) == value, f"{key} in database {database}")

    def check_all_databases(self, *settings):
        self.start_source(*settings)
        names = ("set", "deleted", "moved", "copied", "renamed", "expired")
        for database in (0, 1, 2):
            self.write(self.copy, database, ("SET", "own", 1))
        self.write(self.copy, 0, *(("SET", name, "own") for name in names))
        self.write(self.source, 1, *(("SET", name, "old") for name in names))
        process = self.follow()
        self.write(
            self.source, 1,
            ("SET", "set", "new"), ("DEL", "deleted"), ("MOVE", "moved", 2),
            ("COPY", "copied", "copied", "DB", 2), ("RENAME", "renamed", "other"),
            ("PEXPIRE", "expired", 1),
        )  # fmt: skip
        self.write(self.source, 3, ("SET", "own", "theirs"))
        self.source.call("SELECT", 1)
        wait_for(lambda: self.source.call("GET", "expired") is None, "the expiry")
        self.cut_over(process)
        kept = [(0, name) for name in names] + [(database, "own") for database in (0, 1, 2)]
        self.assertEqual(self.differences(self.redis), dict.fromkeys(kept, "extra"))

    @asan
    def test_a_change_deletes_nothing_in_other_databases(self):
        self.check_all_databases()

    def test_a_notification_deletes_nothing_in_other_databases(self):
        self.check_all_databases(*NO_TRACKING, "--notify-keyspace-events", "EA")

    def test_a_database_that_is_not_imported_has_no_effect(self):
        self.start_source()
        self.write(self.copy, 5, ("SET", "jobs", "own"))
        self.write(self.source, 1, ("SET", "deleted", 1))
        process = self.start_import(f"{self.redis.url}/1", "--db", "5", "--quiet-period", "3s")
        self.wait_until_caught_up(process)
        self.write(self.source, 1, ("DEL", "deleted"))
        process.send_signal(signal.SIGINT)
        next(line for line in process.stderr if line.startswith(b"checking that"))
        self.write(self.source, 0, ("SET", "jobs", "theirs"))
        self.finish(process, OK)
        self.assertEqual([self.read(5, "jobs"), self.read(5, "deleted")], [b"own", None])

    def test_a_name_is_released_when_its_copy_is_deleted(self):
        self.start_source()
        self.source.call("SET", "jobs", "old")
        process = self.follow()
        self.source.call("MOVE", "jobs", 1)
        self.wait_copied(0, "jobs", None)
        self.write(self.copy, 0, ("SET", "jobs", "own"))
        self.write(self.source, 1, ("SET", "jobs", "new"))
        self.cut_over(process)
        self.assertEqual([self.read(0, "jobs"), self.read(1, "jobs")], [b"own", b"new"])

    def test_flushes_and_swaps_delete_nothing(self):
        self.start_source()
        self.write(self.copy, 0, ("SET", "jobs", "own"))
        for command in (("FLUSHDB",), ("FLUSHALL",), ("SWAPDB", 1, 2)):
            self.write(self.source, 1, ("SET", "jobs", "theirs"))
            process = self.follow()
            self.source.call(*command)
            self.assertIn(command[0], self.finish(process, UNREACHABLE)[1])
            self.assertEqual([self.read(0, "jobs"), self.read(1, "jobs")], [b"own", b"theirs"])


class CheckAndReturnTest(MoveTest):
    def test_the_dry_run_reports_what_would_not_work(self):
        self.start_source("--maxmemory-policy", "allkeys-lru")
        library = "#!lua name=shop\nredis.register_function('one', function() return 1 end)"
        self.source.pipeline([("FUNCTION", "LOAD", library), ("FCALL", "one", 0)])
        self.source.call("ZADD", "z", *(cell for i in range(500) for cell in (1, i)))
        has_field_ttls = self.source.pipeline(
            [("HSET", "h", "f", 1), ("HEXPIRE", "h", 9000, "FIELDS", 1, "f")]
        )[1] == [1]
        self.run_cli("project", "create", "small", "--quota", 1000)
        found = self.json("import", self.redis.url, "--dry-run", "-p", "small", expect=REFUSED)
        self.assertEqual((found["quota_bytes"], found["eviction_policy"]), (1000, "allkeys-lru"))
        self.assertEqual(found["function_libraries"], ["shop"])
        self.assertEqual(found.get("hashes_with_field_ttls", 0), int(has_field_ttls))
        self.assertEqual({"fcall", "zadd"} & set(found["missing_commands"]), {"fcall"})
        self.assertIn('"shop"', self.run_import(self.redis.url, "--until-caught-up")[1])
        self.assertEqual(self.json("usage")["used_bytes"], found["bytes"])
        self.source.call("SADD", "wide", "m" * 1_200_000)
        self.assertIn('"wide"', self.run_import(self.redis.url, "--dry-run", expect=NO)[1])

    @asan
    def test_the_way_back_is_exact_and_compare_finds_each_difference(self):
        copy = self.cluster[1].client("default")
        fill(copy)
        copy.pipeline([
            *(("XADD", "trimmed", i, "f", "v") for i in range(1, 5)),
            *(("XGROUP", "CREATE", "trimmed", group, 0) for group in "ab"),
            *(("XREADGROUP", "GROUP", group, "c", "STREAMS", "trimmed", ">") for group in "ab"),
            ("XTRIM", "trimmed", "MAXLEN", 1),
        ])  # fmt: skip
        redis = self.go_back()
        self.assertEqual(self.differences(redis, *LENIENT), {})
        planted = {
            ("DEL", "string"): "extra", ("SET", "new", 1): "missing", ("SET", "hash", 1): "type",
            ("LMOVE", "large list", "large list", "LEFT", "RIGHT"): "value",
            ("ZINCRBY", "large zset", 1e-9, "m7"): "value",
            ("HSET", "large hash", "f9", 8): "value",
            ("PEXPIRE", "large set", 9_000_000): "ttl", ("PEXPIRE", "zset", 5_000_000): "ttl",
            ("XACK", "stream", "workers", "5-1"): "groups", ("XSETID", "empty stream", 9): "value",
        }  # fmt: skip
        redis.client().pipeline([*planted, ("SELECT", 15), ("APPEND", "hash", "!")])
        copy.pipeline([("SELECT", 4), ("SET", "only here", 1), ("SELECT", 0)])
        expected = {(0, command[1]): kind for command, kind in planted.items()}
        expected |= {(15, "hash"): "value", (4, "only here"): "extra"}
        self.assertEqual(self.differences(redis, *LENIENT), expected)
        self.assertEqual(self.differences(redis, "--match", "n*"), {(0, "new"): "missing"})
        self.run_cli("compare", "nonsense", expect=USAGE)
        copy.call("QADD", "kv:queue:q", "job")
        self.assertIn("kv.queue", self.run_cli("export", "-f", "resp", expect=LOCAL).err)

    def test_an_rdb_file_is_imported(self):
        self.start_source()
        fill(self.source)
        self.source.call("SAVE")
        dump, only_here = self.path("dump.rdb"), {"PATH": self.folder}
        self.assertIn("install", self.run_import(dump, expect=LOCAL, **only_here)[1])
        os.symlink(redis_program(), self.path("redis-server"))
        self.run_import(dump, **only_here)
        self.assertEqual(self.differences(self.redis, *LENIENT), {})
        os.truncate(dump, 500)
        self.assertIn("cannot load", self.run_import(dump, expect=LOCAL, **only_here)[1])


class ConsistentExportTest(CliTest):
    def test_the_backup_role_exports_a_busy_project_after_a_split(self):
        cluster = self.make_cluster(1, shards=2)
        cluster.require_authentication()
        self.use(cluster.start())
        admin = cluster[1].client(credentials=("admin", cluster.admin_secret))
        login = ("--user", "admin", "--secret-file", cluster.settings["admin_token_file"])
        cluster.wait_newest_level()
        self.run_cli("cluster", "split", 0, *login)
        secret = self.path("secret", admin.call("CREDENTIAL", "CREATE", "nightly", "BACKUP"))
        export = ("export", "--consistent", "--program", Options.binary, self.path("out.jsonl"))
        # These four names fall into the four quarters of the slots.
        for project, length in (("a", 1), ("b", 1), ("c", 1), ("d", 50)):
            token = admin.call("PROJECT", "CREATE", project, "TOKEN", "READWRITE")
            admin.call("PROJECT", "USE", project)
            admin.call("SET", "length", admin.call("RPUSH", "list", *["x" * 100_000] * length))
            login = ("--user", "nightly", "--secret-file", secret)
            process = self.spawn(*export, "-p", project, *login)
            while process.poll() is None:
                admin.pipeline([("MULTI",), ("RPUSH", "list", 1), ("INCR", "length"), ("EXEC",)])
            self.assertEqual(process.returncode, OK, process.communicate())
            with open(export[-1], "rb") as file:
                _, counter, *chunks, _ = map(json.loads, file)
            self.assertEqual(int(counter["value"]), sum(len(c["elements"]) for c in chunks))
        self.run_cli(*export, "-p", project, "--token", token, expect=REFUSED)

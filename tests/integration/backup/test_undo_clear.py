"""`project undo-clear` brings back what a clear deleted, and keeps what happened afterwards."""

import itertools
import os
import re
import signal
import time

from harness.case import long
from harness.cli import LOCAL, NO, REFUSED, USAGE
from harness.cluster import Options
from harness.fixtures.archive import Archiver, Archives
from harness.fixtures.backup_targets import Places
from harness.wait import wait_for


class UndoClearTest(Places, Archives):
    def begin(self, **settings):
        self.cluster = self.start_cluster(1, shards=1, **settings)
        self.cluster.wait_newest_level()
        self.use(self.cluster)
        self.node = self.cluster[1]
        self.target = os.path.join(self.folder, "all")
        os.mkdir(self.target)
        self.conf = self.configure(target=self.target)
        self.shop = self.node.client("shop")
        self.addCleanup(self.shop.close)
        self.shop.call("SET", "old", "in the backup")
        self.run_cli("backup", self.conf)
        self.archiver = Archiver(self, self.cluster, self.conf)

    def words(self, *options, project="shop", program=None):
        tools = ("--program", program or Options.binary)
        return ("project", "undo-clear", self.conf, project, *tools, *options)

    def undo(self, *options, **how):
        return self.run_cli(*self.words("--yes", *options), **how)

    def strings(self, client=None):
        client = client or self.shop
        names = [name for name in client.call("KEYS", "*") if client.call("TYPE", name) == "string"]
        return {name.decode(): client.call("GET", name).decode() for name in names}

    def after_search(self, command):
        """Returns an invoke-kvd that runs the shell command when it has read the archive."""
        path = self.path("server", f'#!/bin/sh\n"{Options.binary}" "$@" || exit\n{command} >&2\n')
        os.chmod(path, 0o755)
        return path

    def after_first_search(self, *commands):
        client = f"redis-cli -e -p {self.node.port} --user shop --pass any"
        done = os.path.join(self.folder, "searched")
        steps = " && ".join(f"{client} {command} >&2" for command in commands)
        return self.after_search(f"[ ! -e {done} ] || exit 0\n{steps} && touch {done}")

    def test_later_writes_and_deletions_are_kept(self):
        self.begin()
        shop = self.shop
        names = "kept rewritten deleted in-multi in-atomic in-once transient aborted failed".split()
        shop.pipeline([("SET", name, "before") for name in names])
        shop.call("SET", "timed", "before", "EX", 1000)
        shop.call("SET", "brief", "before", "PX", 500)
        expiry_ms = shop.call("PEXPIRETIME", "timed")
        shop.call("HSET", "hash", "field", "before")
        shop.call("RPUSH", "pushed", "before")
        shop.call("RPUSH", "polled", "job")
        shop.call("RPUSH", "large", *range(20000))
        self.node.call("SET", "neighbor", "before", project="other")
        self.node.call("FLUSHDB", project="other")
        shop.pipeline([("SET", "same-entry", "before"), ("FLUSHDB",), ("SET", "new", "after")])

        shop.call("SET", "rewritten", "after")
        shop.call("DEL", "deleted")
        shop.pipeline([("MULTI",), ("UNLINK", "in-multi"), ("EXEC",)])
        shop.call("ATOMIC", "DEL", "in-atomic")
        self.run_cli("--project", "shop", "delete", "in-once", expect=NO)
        shop.call("SET", "transient", "after", "PX", 1)
        self.assertEqual(shop.call("ATOMIC", "CHECK", "new", 0, "DEL", "failed"), 1)
        shop.call("WATCH", "new")
        self.node.call("SET", "new", "after", project="shop")
        self.assertIsNone(shop.pipeline([("MULTI",), ("DEL", "aborted"), ("EXEC",)])[-1])
        shop.call("RPUSH", "pushed", "after")
        self.assertIsNone(shop.call("LPOP", "polled"))
        self.node.call("DEL", "kept", project="other")
        time.sleep(0.5)  # for "brief" to expire

        started = time.monotonic()
        result = self.undo()
        elapsed_ms = (time.monotonic() - started) * 1000
        before = ("kept", "aborted", "failed", "timed", "same-entry")
        expected = dict.fromkeys(before, "before") | {"old": "in the backup"}
        self.assertEqual(self.strings(), expected | {"rewritten": "after", "new": "after"})
        self.assertEqual(shop.call("HGET", "hash", "field"), b"before")
        self.assertEqual(shop.call("LRANGE", "pushed", 0, -1), [b"after"])
        self.assertEqual(shop.call("LRANGE", "polled", 0, -1), [b"job"])
        self.assertEqual(shop.call("LRANGE", "large", 0, -1), [b"%d" % i for i in range(20000)])
        self.assertAlmostEqual(shop.call("PEXPIRETIME", "timed"), expiry_ms, delta=elapsed_ms)
        self.assertEqual(self.node.call("DBSIZE", project="other"), 0)
        self.assertEqual(result.text, "restored: 9 keys\n")
        self.assertRegex(result.err, r"9 to restore, \d expired since, 7 written or deleted since")
        self.assertIn('db 0: "pushed"', result.err)

    def test_every_way_to_remove_a_missing_key_counts(self):
        """The project must end up like a twin that ran the same requests without the clear."""
        stage = ("STAGE", "BEGIN", 7), ("MULTI",), ("STAGE", "USE", 7)
        removals = [
            ("DEL", "KEY"),
            ("SET", "KEY", "after", "PXAT", 1),
            ("SET", "KEY", "after", "XX", "GET", "EXAT", 1),
            ("GETDEL", "KEY"),
            ("GETEX", "KEY", "PXAT", 1),
            ("EXPIRE", "KEY", 0),
            ("PEXPIRE", "KEY", -1),
            ("SINTERSTORE", "KEY", "missing"),
            ("ZUNIONSTORE", "KEY", 1, "missing"),
            ("ZRANGESTORE", "KEY", "missing", 0, -1),
            ("BITOP", "OR", "KEY", "missing"),
        ]
        others = [
            ("SET", "KEY", "after", "IFEQ", "other", "PXAT", 1),
            ("SET", "KEY", "after", "NX", "PXAT", 1),
            ("EXPIRE", "KEY", 1000),
            ("EXPIRE", "KEY", 0, "GT"),
            ("BITOP", "OR", "to", "KEY"),
        ]
        cases = [[each] for each in removals + others]
        cases += [[("MULTI",), each, ("EXEC",)] for each in removals + others]
        cases += [[*stage, each, ("EXEC",), ("STAGE", "ABORT", 7)] for each in removals]
        cases += [
            [("ATOMIC", "SET", "KEY", "after", "PXAT", 1)],
            [("ATOMIC", "SET", "KEY", "after", "EXPIRE", "KEY", "PXAT", 1)],
            [("SET", "text", 1), ("MULTI",), ("SINTERSTORE", "KEY", "text"), ("EXEC",)],
        ]
        names = [" ".join(str(word) for each in case for word in each) for case in cases]
        self.begin()
        with self.node.client("twin") as twin:
            for client in (self.shop, twin):
                client.pipeline([("SET", name, "before") for name in names])
            self.shop.call("FLUSHDB")
            for client, (name, case) in itertools.product((self.shop, twin), zip(names, cases)):
                client.pipeline([[name if w == "KEY" else w for w in each] for each in case])
            self.undo()
            kept = [{key for key in names if each.call("GET", key)} for each in (self.shop, twin)]
        self.assertEqual(*kept)
        self.assertEqual(len(kept[0]), 2 * len(others) + len(removals) + 1)

    def test_the_time_of_the_audit_record(self):
        """A replacement at that time deletes everything, and says so before it does."""
        self.begin()
        self.shop.call("FLUSHDB")
        self.node.wait_for_log("action=project.clear")
        audited = re.search(r"time=(\S+) .*action=project.clear", self.node.log())[1]
        self.run_cli("backup", self.conf)  # The newest backup no longer has the keys.
        self.shop.call("SET", "new", "after")  # A restore includes all of the clear's millisecond.
        self.assertEqual(self.json(*self.words("--dry-run"))["restorable"], 1)

        tools = ("--node-config", self.node.config_path, "--program", Options.binary)
        replace = ("project", "restore", self.conf, "shop", "shop", "--replace", *tools)
        cleared = re.search(r"cleared at (.*),", self.undo("--dry-run", "--at", audited).err)[1]
        code, shown = self.on_terminal(*replace, "--until", cleared, answer="n\n")
        history = self.node.info("cluster")["cluster_history"]
        self.assertEqual(code, NO, shown)
        self.assertRegex(
            shown,
            rf"(?s)source: project shop of cluster {history} as of {cleared}, with 0 keys.*"
            rf"project shop of cluster {history}, with 1 key now and 0 after.*undo-clear.*\[y/N\]",
        )
        self.assertEqual(self.strings(), {"new": "after"})
        code, shown = self.on_terminal(*self.words("--at", audited), answer="y\n")
        self.assertEqual(code, 0, shown)
        self.assertEqual(self.strings(), {"old": "in the backup", "new": "after"})

    def test_several_clears_databases_and_a_split(self):
        self.begin()
        with self.node.client("shop") as third:
            third.call("SELECT", 3)
            third.pipeline([("SET", "old", "three"), ("SET", "deleted", "three")])
            self.shop.pipeline([("SET", "both", "first"), ("SET", "deleted", "zero")])
            self.shop.call("FLUSHALL")
            third.call("DEL", "deleted")
            self.run_cli("cluster", "isolate", "shop")
            wait_for(lambda: self.json("project", "info", "shop")["shard"] > 0, "the split")
            self.shop.call("SET", "both", "second")
            third.call("SET", "new", "three")
            self.shop.call("FLUSHDB")

            latest = self.undo()
            self.assertEqual(self.strings(), {"both": "second"})
            (earlier,) = re.findall(r"--at '(.*)'", latest.err)
            self.assertIn("in databases 0, 3", self.undo("--at", earlier).err)
            expected = {"old": "in the backup", "both": "second", "deleted": "zero"}
            self.assertEqual(self.strings(), expected)
            self.assertEqual(self.strings(third), {"old": "three", "new": "three"})

    def test_a_write_during_the_command_is_kept(self):
        self.begin()
        self.shop.call("SADD", "small", "before")
        self.shop.call("RPUSH", "large", *range(20000))
        self.shop.call("FLUSHDB")
        write = f"redis-cli -p {self.node.port} --user shop --pass any MSET old 1 small 2 large 3"
        result = self.json(*self.words("--yes", program=self.after_search(write)))
        self.assertEqual(result, {"restored": 0, "kept": 3})
        self.assertEqual(self.strings(), {"old": "1", "small": "2", "large": "3"})
        self.assertEqual(self.shop.call("DBSIZE"), 3)

    def test_changes_before_the_answer_are_kept(self):
        """The second search undoes the confirmed clear, although it is no longer the latest."""
        self.begin()
        self.shop.call("SET", "deleted", "before")
        self.shop.call("FLUSHDB")
        program = self.after_first_search("DEL deleted", "SET discarded 1", "FLUSHDB")
        code, shown = self.on_terminal(*self.words(program=program), answer="y\n")
        self.assertEqual(code, 0, shown)
        self.assertRegex(shown, r"(?s)Restore 2 keys.*restored: 1 key")
        self.assertEqual(self.strings(), {"old": "in the backup"})

    def test_a_project_that_is_replaced_before_the_answer_gets_no_keys(self):
        self.begin()
        self.shop.call("FLUSHDB")
        program = self.after_first_search("PROJECT DELETE shop", "SET discarded 1", "FLUSHDB")
        code, shown = self.on_terminal(*self.words(program=program), answer="y\n")
        self.assertEqual(code, REFUSED, shown)
        self.assertIn("can no longer be undone", shown)
        self.assertEqual(self.node.call("DBSIZE", project="shop"), 0)

    def test_an_interrupted_run_can_be_repeated(self):
        self.begin()
        self.shop.pipeline([("SET", f"key-{i}", "x" * 1000) for i in range(2000)])
        self.shop.call("FLUSHDB")
        self.run_cli("project", "quota", "shop", "1MiB")
        self.assertIn("run the command again", self.undo(expect=REFUSED).err)
        deleted, changed, *_ = self.shop.call("KEYS", "key-*")
        self.shop.pipeline([("DEL", deleted), ("SET", changed, "after")])
        self.run_cli("project", "quota", "shop", "1GiB")
        self.undo()
        self.assertEqual(self.shop.call("DBSIZE"), 2000)
        self.assertEqual(self.shop.call("MGET", deleted, changed), [None, b"after"])

    def test_a_cache_does_not_evict_later_writes(self):
        self.begin()
        self.run_cli("project", "quota", "shop", "1MiB")
        self.shop.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        self.shop.pipeline([("SET", f"before-{i}", "x" * 8000) for i in range(100)])
        self.shop.call("FLUSHDB")
        self.shop.pipeline([("SET", f"after-{i}", "x" * 8000) for i in range(100)])
        advice = re.search(r"quota to (\d+) bytes", self.undo(expect=REFUSED).err)
        self.assertEqual(self.shop.call("DBSIZE"), 100)
        self.run_cli("project", "quota", "shop", advice[1])
        self.undo()
        self.assertEqual(self.shop.call("DBSIZE"), 201)

    def test_a_lagging_archive_is_waited_for(self):
        self.begin()
        self.shop.call("SET", "deleted", "before")
        self.shop.call("FLUSHDB")
        self.wait_archived(self.cluster)
        self.archiver.process.send_signal(signal.SIGSTOP)
        self.shop.call("DEL", "deleted")
        refusal = self.undo("--wait", 1, expect=LOCAL).err
        self.assertRegex(refusal, r"(?s)project restore .* --until .*lacks the latest writes")
        self.assertEqual(self.strings(), {})
        waiting = self.spawn(*self.words("--yes"))
        self.archiver.process.send_signal(signal.SIGCONT)
        self.assertEqual(waiting.wait(90), 0, waiting.stderr.read())
        self.assertEqual(self.strings(), {"old": "in the backup"})

    def test_refusals_change_nothing(self):
        self.begin()
        self.run_cli(*self.words(project="shap"), expect=NO)
        self.assertNotIn("shap", self.run_cli("project", "list").text)
        self.undo("--wait", "soon", expect=USAGE)
        self.assertIn("not a valid time", self.undo("--at", "soon", expect=LOCAL).err)
        self.shop.call("FLUSHDB")
        self.assertIn("--yes", self.run_cli(*self.words(), expect=USAGE).err)
        refusal = self.undo("--at", int(time.time()) - 3600, expect=LOCAL).err
        self.assertRegex(refusal, "(?s)pass --at '.*within a minute of that time")

        # The keys belong to the project's previous owner.
        self.run_cli("project", "delete", "shop", "--yes")
        self.run_cli("project", "create", "shop")
        self.assertIn("no clear has deleted keys", self.undo(expect=LOCAL).err)
        self.assertEqual(self.node.call("DBSIZE", project="shop"), 0)

        stranger = self.start_cluster(1, shards=1)
        stranger[1].call("SET", "key", "value", project="shop")
        self.use(stranger)
        self.assertIn("the archive of this cluster", self.undo(expect=LOCAL).err)

    @long
    def test_a_gap_after_the_clear_is_refused(self):
        sizes = {"segment_size": "1MiB", "snapshot_log_bytes": "256KiB", "archive_log": "1MiB"}
        self.begin(trailing_entries=16, **sizes)
        self.shop.call("FLUSHDB")
        self.wait_archived(self.cluster)
        self.archiver.process.kill()
        for _ in range(200):
            self.node.call("SET", "filler", os.urandom(65536))
        self.node.wait_for_log("the log waits no longer to be archived")
        Archiver(self, self.cluster, self.conf).wait_says("a gap: entries")
        self.wait_backups(self.target, 2)
        refusal = self.undo(expect=LOCAL).err
        self.assertIn("never archived", refusal)
        self.assertEqual(self.strings(), {})

        before = re.search(r"--until '(.*)'", refusal)[1]
        tools = ("--node-config", self.node.config_path, "--program", Options.binary)
        self.run_cli("project", "restore", self.conf, "shop", "copy", "--until", before, *tools)
        self.assertEqual(self.node.call("GET", "old", project="copy"), b"in the backup")

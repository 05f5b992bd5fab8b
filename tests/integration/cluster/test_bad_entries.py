"""Clusters that an earlier release has halted or crashed with one request, and the way out."""

import contextlib
import json
import os
import re
import resource
import signal
import subprocess
import time
from pathlib import Path

from harness.audit import audit_records
from harness.case import big, long
from harness.cli import NO, REFUSED
from harness.cluster import Options, run_server
from harness.fixtures.archive import Archiver
from harness.fixtures.recovery import Recoveries
from harness.fixtures.releases import INVALID, LEVEL_5_RELEASE, build_release
from harness.remedies import expect_remedy
from harness.resp import ConnectionLost, ReplyError, encode, project_in_shard
from harness.server import end_with_parent
from harness.wait import wait_for

MEMORY_LIMIT = 512 << 20
SHOP, ELSEWHERE = (project_in_shard(shard, 2) for shard in range(2))
FATAL = [["MULTI"], *(["SETBIT", key, 2**27 - 1, 1] for key in range(36)), ["EXEC"]]


def limit_memory(limit=MEMORY_LIMIT):
    end_with_parent()
    resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))


class BadEntries(Recoveries):
    def begin(self, n=3, shards=2, archives=False):
        cluster = self.cluster = self.make_cluster(n, shards=shards, default_quota="4GiB")
        for node in cluster.nodes:
            node.binary = build_release(LEVEL_5_RELEASE)
        cluster.start().wait_newest_level()
        self.target = os.path.join(cluster.directory, "target")
        if archives:
            Archiver(self, cluster, self.target)
            self.wait_backups(self.target, 1)
        cluster[1].call("SET", "before", 1, project=SHOP)
        return cluster

    def send(self, commands):
        client = self.cluster.leader_of(SHOP).client(SHOP)
        self.addCleanup(client.close)
        client.send_raw(b"".join(encode(*command) for command in commands))

    def halt(self):
        self.send(INVALID)
        for node in self.cluster.nodes:
            node.wait_for_log("halted=yes")

    def upgrade(self, *nodes):
        for node in nodes:
            node.kill()
            node.binary = None
            node.start()
        for node in nodes:
            node.wait_for_log("replica halted at a bad entry", 60)

    def crash(self, commands):
        """Leaves all nodes stopped, after the leader has died."""
        if Options.sanitizer():
            self.skipTest("sanitizers do not run under a memory limit")
        leader = self.cluster.leader_of(SHOP)
        for node in self.cluster.nodes:
            node.may_report = True
            resource.prlimit(node.process.pid, resource.RLIMIT_DATA, (MEMORY_LIMIT, MEMORY_LIMIT))
        self.send(commands)
        leader.wait_exit(120)
        for node in self.cluster.nodes:
            node.kill()
            node.binary = None

    def supervise(self, *nodes):
        """Restarts the nodes until each has halted the shard."""

        def has_halted(node):
            if not node.is_running():
                node.run(Options.binary, {}, limit_memory)
                return False
            with contextlib.suppress(OSError, ConnectionLost):
                node.call("PING")
                return "halted at a bad entry" in node.log().rpartition("event=starting")[2]
            return False

        wait_for(lambda: sum(map(has_halted, nodes)) == len(nodes), "the halt", 170, 0.1)

    def problems(self):
        status = json.loads(self.kv("cluster", "status", "--json", expect=None)[0])
        return {one["code"]: one["parameters"] for one in status["details"]}

    def discard(self):
        plan = self.plan("--discard")
        self.confirm(plan, "--discard")
        return plan

    def assert_keys(self, node, *keys):
        found = wait_for(lambda: node.call("KEYS", "*", project=SHOP), "the shard to serve")
        self.assertCountEqual(found, [key.encode() for key in keys])

    def assert_archive_continues(self, *keys):
        wait_for(lambda: self.cluster[1].call("SET", "later", 1, project=SHOP), "a write")
        self.wait_archived(self.cluster)
        self.assert_keys(self.restore(self.cluster, self.target, "latest"), "later", *keys)

    def assert_verify_fails(self, node, cause):
        status, out, _ = run_server("verify", node.data)
        self.assertRegex(out, f"shard 0: BAD ENTRY: .*'{SHOP}'.* {cause}")
        self.assertEqual(status, 3)


class InvalidEntryTest(BadEntries):
    @long
    def test_the_only_shard_continues_and_so_does_its_archive(self):
        cluster = self.begin(shards=1, archives=True)
        backup = os.path.join(cluster.directory, "backup")
        self.kv("backup", backup)
        self.halt()
        cluster[3].stop()
        self.upgrade(cluster[1], cluster[2])
        self.assert_verify_fails(cluster[3], "is invalid")
        expect_remedy(self, cluster, "shard_halted", "halted_at_entry")
        problems = self.problems()
        self.assertEqual(problems["shard_halted"]["name"], SHOP)
        self.assertFalse({"shards_corrupt", "replica_corrupt"} & problems.keys())
        refusal = self.kv("cluster", "recover", *self.source(cluster[1], backup), expect=REFUSED)[1]
        self.assertIn("recover --discard", refusal)
        shown = self.kv("cluster", "recover", "--discard", expect=NO)[0]
        self.assertRegex(shown, f"DISCARDS: .* {problems['shard_halted']['entry']} .*{SHOP}")
        with self.assertRaisesRegex(ReplyError, "recovery_plan_changed"):
            cluster[1].call("CLUSTER", "RECOVER", "CONFIRM", shown.split()[2])

        plan = self.discard()
        self.assertEqual(plan["lost_nodes"], [])
        (record,) = audit_records(cluster[1].log(), action="cluster.discard", outcome="ok")
        self.assertEqual(record["target"], plan["plan"])
        cluster[3].binary = None
        cluster[3].start()
        self.assert_keys(cluster[3], "before")
        self.assert_archive_continues("before")

    @big
    def test_cluster_time_does_not_stop_while_the_shard_is_halted(self):
        outage_s = 4
        node = self.begin(1, shards=1)[1]
        self.halt()
        node.kill()
        time.sleep(outage_s)
        self.upgrade(node)
        time.sleep(outage_s)
        self.discard()
        self.assert_keys(node, "before")
        sent_s = time.time()
        node.call("PEXPIRE", "before", 60000, project=SHOP)
        due_s = node.call("PEXPIRETIME", "before", project=SHOP) / 1000
        self.assertGreater(due_s, sent_s + 60 - 1)

    def test_an_offline_recovery_leaves_it_out(self):
        node = self.begin(1)[1]
        self.halt()
        node.stop()
        status, _, err = run_server("recover", "--config", node.config_path, "--i-accept-data-loss")
        self.assertEqual(status, 0, err)
        self.assertIn("discarded the invalid operation", err)
        node.binary = None
        node.start()
        self.assert_keys(node, "before")

    @big
    def test_a_repair_that_halts_again_is_no_success(self):
        cluster = self.begin()
        backup = os.path.join(cluster.directory, "backup")
        self.kv("backup", backup)
        self.halt()
        for node in cluster.nodes:
            node.kill()
            node.binary = None
            Path(node.data, "shard-0.db").write_bytes(b"not a database" * 1000)
            Path(node.data, "shard-0.db-wal").unlink(missing_ok=True)
        for node in cluster.nodes:
            node.start()
        wait_for(lambda: all(node.call("PING") for node in cluster.nodes), "the nodes")
        plan = self.plan(*self.source(cluster[1], backup))
        self.assertIn("halted", self.confirm(plan, expect=REFUSED))
        self.discard()
        self.assert_keys(cluster[2], "before")


class FatalEntryTest(BadEntries):
    def test_status_reports_a_suspect_until_it_has_been_applied(self):
        if Options.sanitizer():
            self.skipTest("sanitizers do not run under a memory limit")
        # With eight shards, the attempt that finds the write to be large fits the limit.
        cluster = self.cluster = self.start_cluster(2, shards=8)
        leader = cluster.leader_of(SHOP)
        (node,) = cluster.others(leader)
        node.may_report = True
        status = Path(f"/proc/{node.process.pid}/status").read_text()
        limit = (int(re.search(r"VmData:\s*(\d+)", status)[1]) << 10) + (100 << 20)
        resource.prlimit(node.process.pid, resource.RLIMIT_DATA, (limit, limit))
        self.send([*FATAL[:13], ["FLUSHDB"], ["SET", "kept", 1], ["EXEC"]])
        node.wait_exit(120)
        leader.kill()  # Without a quorum, the node cannot retry the entry.
        node.run(Options.binary, {})
        expect_remedy(self, cluster, "entry_suspect")
        leader.start()
        self.assert_keys(node, "kept")

    @long
    def test_one_shard_halts_until_the_discard(self):
        cluster = self.begin(1, archives=True)
        node = cluster[1]
        self.crash([["SET", "first", 1], *FATAL, ["SET", "last", 1]])
        self.supervise(node)
        wait_for(lambda: node.call("SADD", "set", 1, project=ELSEWHERE), "the other shard")
        self.assertEqual(self.problems()["shard_halted"]["name"], SHOP)
        node.stop()
        self.assert_verify_fails(node, "ended the process")
        self.supervise(node)
        self.assertNotIn("WARNING", self.kv("cluster", "recover", "--discard", expect=NO)[0])
        self.assertFalse(self.discard()["shards"][0]["discards"]["may_change_results"])
        self.assert_keys(node, "before", "first", "last")
        self.assertEqual(list(Path(node.data).glob("bad-entry*")), [])
        self.wait_backups(self.target, 2)
        self.assert_archive_continues("before", "first", "last")

    @long
    def test_the_plan_advises_starting_a_lost_node_instead(self):
        cluster = self.begin(shards=1)
        self.crash([*FATAL[:-1], ["DEL", *range(36)], ["SET", "kept", 1], ["EXEC"]])
        self.supervise(cluster[1], cluster[2])
        shown = " ".join(self.kv("cluster", "recover", "--discard", expect=NO)[0].split())
        self.assertIn("node 3: lost", shown)
        self.assertRegex(shown, "WARNING: .* other results or take effect twice.* start the lost")
        self.assertTrue(self.plan("--discard")["shards"][0]["discards"]["may_change_results"])

        cluster[3].start()  # It has no memory limit, so it applies the operation.
        self.assert_keys(cluster[3], "before", "kept")

    @big
    def test_two_operations_on_three_nodes_and_a_restore(self):
        cluster = self.begin(archives=True)
        self.crash([*FATAL, ["SET", "between", 1], *FATAL, ["SET", "last", 1]])
        self.supervise(*cluster.nodes)
        plan = self.plan("--discard")
        wait_for(lambda: cluster[3].call("SADD", "set", 1, project=ELSEWHERE), "the other shard")

        restored = self.make_cluster(1, shards=2, name=cluster.name)[1]
        words = [Options.binary, "restore", self.target, "--until", "latest"]
        words += ["--config", restored.config_path]
        self.confirm(plan, "--discard", expect=None)
        self.supervise(*cluster.nodes)
        for hints in (1, 1, 0):
            run = subprocess.run(
                words, capture_output=True, text=True, preexec_fn=limit_memory, check=False
            )
            found = re.findall(r"pass --discard (\S+)", run.stderr)
            self.assertEqual((len(found), run.returncode != 0), (hints, bool(hints)), run.stderr)
            words += [f"--discard={one}" for one in found]
        restored.start()
        self.assert_keys(restored, "before", "between", "last")

        self.discard()
        self.kv("cluster", "status", "--wait-healthy")
        self.assert_keys(cluster[3], "before", "between", "last")

    @big
    def test_a_node_with_more_memory_rebuilds_the_others(self):
        cluster = self.begin(shards=1)
        self.crash([*FATAL[:-1], ["DEL", *range(36)], ["SET", "kept", 1], ["EXEC"]])
        self.supervise(*cluster.nodes)
        cluster[3].stop()
        cluster[3].write_config(min_free_disk="1000GiB")
        self.supervise(cluster[3])
        cluster[1].stop()
        cluster[1].start()
        expect_remedy(self, cluster, "replica_halted")
        self.assert_keys(cluster[2], "before", "kept")
        cluster[3].stop()
        cluster[3].write_config()
        cluster[3].run(Options.binary, {}, limit_memory)

    @big
    def test_an_xreadgroup_with_long_names(self):
        node = self.begin(1, shards=1)[1]
        group = "g" * 1024
        with node.client(SHOP) as client:
            for first in range(1, 100000, 5000):
                adds = [["XADD", "s", n, "f", "v"] for n in range(first, first + 5000)]
                client.pipeline([["MULTI"], *adds, ["EXEC"]])
            client.call("XGROUP", "CREATE", "s", group, 0)
        self.crash([["XREADGROUP", "GROUP", group, "c" * 1024, "STREAMS", "s", ">"]])
        self.supervise(node)
        self.discard()
        self.assertEqual(wait_for(lambda: node.call("XLEN", "s", project=SHOP), "a read"), 100000)
        self.assertEqual(node.call("XPENDING", "s", group, project=SHOP)[0], 0)

    @big
    def test_only_kills_near_the_memory_limit_count(self):
        node = self.begin(1, shards=1)[1]
        self.crash([["MULTI"], *(["SETBIT", key, 2**27 - 1, 1] for key in range(120)), ["EXEC"]])

        def kill_while_applying(limit):
            note = Path(node.data, "bad-entry-0.note")
            for _ in range(3):
                starts = node.log().count("event=started")
                node.run(Options.binary, {}, lambda: limit_memory(limit))
                wait_for(lambda n=starts: node.log().count("event=started") > n, "the start")
                wait_for(lambda: note.exists() and note.stat().st_size, "the note", 60, 0.005)
                node.kill()
                self.assertEqual(node.wait_exit(), -signal.SIGKILL)

        node.write_config(max_memory="512MiB")
        kill_while_applying(8 << 30)
        node.write_config(max_memory="4GiB")
        kill_while_applying(1536 << 20)
        node.run(Options.binary, {}, lambda: limit_memory(1536 << 20))
        node.wait_for_log("replica halted at a bad entry")
        self.assertEqual(re.findall(r"deaths=(\d+)", node.log()), ["1", "2", "3"])

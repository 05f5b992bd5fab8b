"""The archive stays complete when shards move without an archiver, or split under an old one."""

import glob
import os
import shutil
import signal
import time

from harness.case import long
from harness.cli import LOCAL, invoke_kv
from harness.cluster import Options
from harness.fixtures.archive import Archiver, Archives, clocks_apart, metric, text_of
from harness.fixtures.placement import on_disk
from harness.fixtures.releases import build_release
from harness.fixtures.split_backups import SplitBackups
from harness.fixtures.splits import PROJECTS, fields, shard_of
from harness.resp import ReplyError, project_in_shard
from harness.wait import wait_for

PROJECT = project_in_shard(1, 2)


def archive_state(node):
    return fields(node.call("CLUSTER", "ARCHIVE", "STATE"))


def plan_of(node):
    return fields(node.call("CLUSTER", "PLAN"))


class MovesTest(Archives):
    def begin(self, n, **settings):
        """Starts a cluster whose archiver dies before an important write and a FLUSHDB."""
        archiver = self.start_archiving(n, **settings)
        archiver.process.kill()
        archiver.process.wait()
        self.write_and_clear()
        return self.voters()

    def start_archiving(self, n, **settings):
        cluster = self.start_cluster(n, shards=2, snapshot_log_bytes="1MiB", **settings)
        self.cluster, self.place = cluster, os.path.join(cluster.directory, "place")
        cluster.wait_newest_level()
        archiver = Archiver(self, cluster, self.place)
        self.wait_backups(self.place, 1)
        wait_for(lambda: len(self.voters()) == min(n, 3), "surplus replicas to be dropped")

        def is_truncated():
            self.write_padding()
            return all(archive_state(node)["shards"][1][0] > 2 for node in self.voters())

        wait_for(is_truncated, "a truncated log, so that new replicas need snapshots", 60, 1)
        self.wait_archived(cluster)
        return archiver

    def write_and_clear(self):
        cluster = self.cluster
        cluster[1].call("SET", "key", "unarchived", project=PROJECT)
        margin = clocks_apart(cluster) + 0.2
        self.moment = time.time() + margin
        wait_for(lambda: time.time() > self.moment + margin, "the recovery target to pass")
        cluster[1].call("FLUSHDB", project=PROJECT)

    def add_node(self):
        node = self.cluster.add_node()
        self.cluster.reload()
        node.start()
        self.change("add", node)
        return node

    def write_padding(self, mib=2):
        with self.cluster.nodes[-1].client(PROJECT) as client:
            for _ in range(8 * mib):
                client.call("SET", "padding", "x" * (128 << 10))

    def voters(self):
        nodes = self.cluster.running()
        return [node for node in nodes if node.shards()[1]["role"] in ("leader", "follower")]

    def change(self, verb, *nodes):
        for node in nodes:
            self.succeeds(self.cluster, "cluster", verb, node.id)

    def begin_change(self, verb, node, delay):
        other = self.cluster.others(node)[0]
        wait_for(lambda: other.call("CLUSTER", verb, node.id), "the change to be accepted")
        wait_for(lambda: delay.encode() in plan_of(other)["waits"], f"the plan to say: {delay}", 60)

    def assert_no_gap(self):
        self.wait_archived(self.cluster)
        self.assertEqual(metric(self.cluster.running()[0], "invokekv_archive_gaps_total"), 0)
        restored = self.restore(self.cluster, self.place, text_of(self.moment))
        self.assertEqual(restored.call("GET", "key", project=PROJECT), b"unarchived")

    @long
    def test_former_replicas_keep_their_logs_across_a_crash(self):
        former = self.begin(6, replicas=3)
        self.change("drain", *former)
        for node in former:
            node.kill()
        Archiver(self, self.cluster, self.place).wait_says("waiting for an unreachable node")
        self.cluster.start()
        self.assert_no_gap()
        wait_for(lambda: all(1 not in on_disk(node) for node in former), "the replicas to go")

    @long
    def test_the_last_copy_delays_a_removal_and_a_move_back(self):
        last, *others = self.begin(6, replicas=3)
        self.change("drain", last)
        self.write_padding()
        # The last replica to be filled leads, so that `last` cannot catch up from the log.
        self.change("drain", others[0])
        before = self.voters()
        self.change("drain", others[1])
        for node in others:
            self.change("remove", node)
            self.cluster.drop_node(node)
        self.cluster.reload()
        self.begin_change("REMOVE", last, f"the removal of node {last.id} waits for the archiver")
        words = ("cluster", "remove", last.id, "--within", "3s")
        self.assertEqual(invoke_kv(self.cluster.nodes, *words)[0], 1)

        (newest,) = set(self.voters()) - set(before)
        self.succeeds(self.cluster, "cluster", "transfer", 1, "--to", newest.id)
        self.change("add", last)
        drained = self.cluster.others(last, newest)[0]
        self.begin_change("DRAIN", drained, f"a move to node {last.id} waits for the archiver")
        words = ("cluster", "drain", drained.id, "--within", "3s")
        self.assertEqual(invoke_kv(self.cluster.nodes, *words)[0], 1)
        Archiver(self, self.cluster, self.place)
        self.change("drain", drained)
        self.assert_no_gap()

    @long
    def test_a_new_node_replaces_the_only_one(self):
        (old,) = self.begin(1)
        new = self.add_node()
        wait_for(lambda: archive_state(new)["place"], "the new node to learn of the archive")
        self.begin_change("REMOVE", old, f"the removal of node {old.id} waits for the archiver")
        wait_for(lambda: new.shards()[1]["voters"] == 1, "the old node to leave shard 1")
        self.write_padding(8)
        Archiver(self, self.cluster, self.place)
        self.change("remove", old)
        self.cluster.drop_node(old)
        self.assert_no_gap()

    @long
    def test_only_nodes_that_the_archiver_has_not_discovered_have_the_entries(self):
        archiver = self.start_archiving(3, replicas=3)
        archiver.process.send_signal(signal.SIGSTOP)
        old = self.voters()
        new = [self.add_node() for _ in range(3)]
        self.change("drain", *old)
        self.succeeds(self.cluster, "cluster", "split", 1)
        self.write_and_clear()
        self.change("add", old[0])
        self.change("drain", new[0])
        first, *_, split_index = archive_state(old[0])["shards"][2]
        self.assertGreater(first, split_index + 1, "the old node has all entries of the child")
        archiver.process.send_signal(signal.SIGCONT)
        self.assert_no_gap()

    @long
    def test_archive_log_limits_what_a_former_replica_keeps(self):
        former = self.begin(4, replicas=3, archive_log="2MiB")[0]
        self.write_padding()
        self.change("drain", former)
        former.wait_for_log("reached the archive_log limit")
        wait_for(lambda: 1 not in on_disk(former), "the replica to go")


class OldArchiverTest(SplitBackups, Archives):
    def test_a_report_that_omits_a_shard_is_rejected(self):
        node = self.begin()
        self.split("SPLIT", 0)
        with node.client() as client:
            with self.assertRaisesRegex(ReplyError, "2 shards, not 1"):
                client.call("CLUSTER", "ARCHIVE", "REPORT", 7, 0, 0, 0, 1)
            self.assertEqual(fields(client.call("CLUSTER", "ARCHIVE", "STATE"))["writer"], 0)
            client.call("CLUSTER", "ARCHIVE", "REPORT", 7, 0, 0, 0, 1, 1)
        self.assertEqual(archive_state(node)["writer"], 7)

    @long
    def test_it_works_until_a_split_and_then_yields(self):
        binary = os.path.join(os.path.dirname(build_release("4cc8fe9")), "../client/cli/invoke-kv")
        node = self.begin()
        place = self.path("place")
        old = Archiver(self, self.cluster, place, binary=binary)
        self.wait_backups(place, 1)
        node.call("SET", "key", "before", project=PROJECTS[0])
        self.wait_archived(self.cluster)
        self.assertIn('"before"', self.tool(*self.latest(place, PROJECTS[0])))

        self.split("SPLIT", 0)
        project = next(name for name in PROJECTS if shard_of(node, name) == 1)
        later = self.path("later")
        self.run_cli("backup", f"file://{later}")
        node.call("SET", "key", "after", project=project)
        wait_for(
            lambda: "archiver is too old" in self.run_cli("cluster", "status", expect=None).text,
            "cluster status to report the archiver",
        )
        node.call("SET", "another", "write", project=project)
        old.wait_says("the archiver is too old")
        tools = ("--node-config", node.config_path, "--program", Options.binary)
        words = ("project", "restore", place, project, project, "--replace", "--yes", *tools)
        self.assertIn("lacks shard 1", self.run_cli(*words, expect=LOCAL).err)
        self.assertEqual(node.call("GET", "key", project=project), b"after")
        config = self.make_cluster(1)[1].config_path
        said = self.tool("restore", place, "--until", "latest", "--config", config, status=1)
        self.assertIn("lacks shard 1", said)

        # A backup that has the shard helps only if it is newer than the end of the archive.
        shutil.copytree(f"{place}/archive", f"{later}/archive")
        self.assertIn("lacks shard 1", self.tool(*self.latest(later, project), status=1))
        self.run_cli("backup", f"file://{later}")
        self.assertIn('"after"', self.tool(*self.latest(later, project)))

        Archiver(self, self.cluster, place)
        self.wait_archived(self.cluster)
        self.assertIn('"after"', self.tool(*self.latest(place, project)))
        self.assertEqual(len(glob.glob(f"{place}/backups/*/*/backup.json")), 1)
        self.assertNotIn("too old", self.run_cli("cluster", "status", expect=None).text)

    def latest(self, place, project):
        return (*self.project_words(place, project), "--until", "latest")

"""A running node repairs corrupt shard files from its peers, and reports what it cannot repair."""

import contextlib
import os
import shutil
import sqlite3
from pathlib import Path

from harness.case import ClusterTest, asan, quick
from harness.cli import invoke_kv
from harness.cluster import run_server
from harness.disk import DiskFaults
from harness.fixtures.api import Api
from harness.fixtures.corruption import files_of, lose_large_value, problems
from harness.fixtures.releases import release_before
from harness.fixtures.splits import ask_for_split
from harness.segments import flip_bit
from harness.wait import wait_for

VALUES = {f"key:{i:04}": b"value-%d-end" % i * 10 for i in range(500)}
VALUES["large"] = b"large-value" * 3000


def live_files(node):
    """Returns the database, an SSTable and a blob file of a stopped node. The manifest must name
    them, because a node leaves obsolete files for its next start to delete."""
    path = Path(node.data, "shard-0.db")
    with contextlib.closing(sqlite3.connect(f"{path.as_uri()}?immutable=1", uri=True)) as database:
        query = "SELECT row_parts.file, row_values.file FROM row_parts, row_values"
        rows, values = database.execute(query).fetchone()
    return path, f"{path}-rows-{rows}", f"{path}-values-{values}"


def flip(node, kind, text):
    paths = [path for path in files_of(node, kind) if text in path.read_bytes()]
    assert paths, f"{node} has no file with {text}"
    for path in paths:
        flip_bit(path, path.read_bytes().find(text))


class CorruptionTest(ClusterTest):
    def start_with_cold_data(self, n, **settings):
        cluster = self.start_cluster(n, shards=1, **settings)
        cluster.wait_newest_level()
        return self.write_cold_data(cluster)

    def write_cold_data(self, cluster):
        cluster[1].call("MSET", *(word for pair in VALUES.items() for word in pair))
        cluster.wait_caught_up()
        for node in cluster.nodes:
            node.stop()
            node.start()
            cluster.wait_ready()
        return cluster

    def read_locally(self, node):
        with node.client() as client:
            client.call("CONSISTENCY", "EVENTUAL")
            self.assertEqual(client.call("MGET", *VALUES), list(VALUES.values()))

    def wait_for_rebuilds(self, node, count):
        wait_for(lambda: node.log().count("corrupt replica rebuilt") == count, "a rebuild")

    def check_repair_is_reported(self, api, node):
        def marks():
            return {mark["kind"] for mark in api.get("history", node=node.id)["marks"]}

        wait_for(lambda: marks() >= {"quarantined", "rebuilt"}, "the repair in the history")
        kept = {event["event"] for event in api.get("cluster")["events"] if event["important"]}
        self.assertLessEqual({"corrupt replica quarantined", "corrupt replica rebuilt"}, kept)

    @quick
    @asan
    def test_truncated_mapped_files(self):
        cluster = self.start_with_cold_data(3, scrub_interval=0)
        node = cluster.leader_of()
        for count, kind in enumerate(["rows", "values"], 1):
            for path in files_of(node, kind):
                os.truncate(path, 4096)
            self.read_locally(node)
            self.wait_for_rebuilds(node, count)
        self.read_locally(node)
        self.check_repair_is_reported(Api(cluster.others(node)[0]), node)
        node.stop()
        self.assertEqual(run_server("verify", node.data)[0], 0)

    def split_after(self, kind, damage):
        cluster = self.start_with_cold_data(3, scrub_interval=0)
        node = cluster.leader_of()
        self.read_locally(node)
        for path in files_of(node, kind):
            damage(path)
        ask_for_split(node, "SPLIT", 0)
        node.wait_for_log("corrupt replica rebuilt")
        status, out, err = invoke_kv(cluster.nodes, "cluster", "status", "--wait-healthy")
        self.assertEqual(status, 0, out + err)
        self.assertEqual(len(node.shards()), 2)
        self.read_locally(node)

    def test_a_split_finds_an_sstable_missing(self):
        self.split_after("rows", os.unlink)

    def test_a_split_finds_a_blob_file_missing(self):
        self.split_after("values", os.unlink)

    def test_a_split_finds_an_sstable_truncated(self):
        self.split_after("rows", lambda path: os.truncate(path, 4096))

    def test_unreadable_files_are_rebuilt_at_startup_and_in_a_split(self):
        cluster = self.start_with_cold_data(3, scrub_interval=0)
        node = cluster[1]
        trigger = Path(cluster.directory, "unreadable")
        node.environment = DiskFaults(cluster.directory).environment()
        node.environment["UNREADABLE_FILE"] = str(trigger)
        for index in range(3):
            node.stop()
            os.link(live_files(node)[index], trigger)
            node.start()
            self.wait_for_rebuilds(node, index + 1)
            trigger.unlink()
        os.link(files_of(node, "values")[0], trigger)
        ask_for_split(node, "SPLIT", 0)
        self.wait_for_rebuilds(node, 4)
        status, out, err = invoke_kv(cluster.nodes, "cluster", "status", "--wait-healthy")
        self.assertEqual(status, 0, out + err)
        self.read_locally(node)

    def test_a_value_that_all_replicas_lack_is_reported_and_causes_no_rebuilds(self):
        cluster = self.start_with_cold_data(3, scrub_interval=0)
        for node in cluster.nodes:
            lose_large_value(node)
        with cluster[1].client() as client:
            client.pipeline([("GET", "large")])
        wait_for(lambda: "shards_corrupt" in problems(cluster), "the report")
        for node in cluster.nodes:
            self.assertNotIn("corrupt replica rebuilt", node.log())

    def test_corrupt_peers_of_the_previous_release_cause_no_rebuild(self):
        cluster = self.make_cluster(3, shards=1, scrub_interval="200ms")
        for node in cluster.nodes[1:]:
            node.binary = release_before()
            node.write_config(scrub_interval=0)  # The peers must not know that they are corrupt.
        cluster.start()
        self.write_cold_data(cluster)
        for node in cluster.nodes:
            node.stop()
            lose_large_value(node)
        for node in cluster.nodes:
            node.start()
        for node in cluster.nodes[1:]:
            node.wait_for_log("corrupt replica quarantined.*writing a snapshot")
        wait_for(lambda: "shards_corrupt" in problems(cluster), "the report")
        self.assertNotIn("corrupt replica rebuilt", cluster[1].log())

    def test_the_scrub_finds_cold_corruption_and_reports_the_disk(self):
        cluster = self.start_with_cold_data(3, scrub_interval="200ms", quarantine_size="400KiB")
        node = cluster[2]
        flip(node, "rows", b"value-250-end")
        self.wait_for_rebuilds(node, 1)
        flip(node, "values", b"large-value")
        self.wait_for_rebuilds(node, 2)
        self.assertNotIn("disk_suspect", problems(cluster))
        files_of(node, "values")[0].unlink()
        self.wait_for_rebuilds(node, 3)
        wait_for(lambda: problems(cluster) == {"disk_suspect"}, "a warning about the disk")
        self.read_locally(node)
        kept = Path(node.data, "quarantine")
        wait_for(lambda: len(list(kept.glob("*-shard-0.db"))) in (1, 2), "the oldest copy to go")

    def test_a_single_node_keeps_its_files(self):
        cluster = self.start_with_cold_data(1, scrub_interval="200ms")
        node = cluster[1]
        [blob] = files_of(node, "values")
        intact = shutil.copy(blob, cluster.directory)
        flip(node, "values", b"large-value")
        wait_for(lambda: problems(cluster) == {"shards_corrupt", "replica_corrupt"}, "the reasons")
        with node.client() as client:
            bad, good = client.pipeline([("GET", "large"), ("GET", "key:0001")])
            self.assertIn("no healthy replica", str(bad))
            self.assertNotIn(node.data, str(bad))
            self.assertEqual(good, VALUES["key:0001"])
            self.assertEqual(client.call("SET", "new", "1"), "OK")
        node.stop()
        self.assertIn("in shard files only", run_server("verify", node.data)[1])
        shutil.copy(intact, blob)
        cluster.start()
        self.read_locally(node)
        wait_for(lambda: not problems(cluster), "a healthy cluster")

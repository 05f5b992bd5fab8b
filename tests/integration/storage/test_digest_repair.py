"""The first build of release 7 stored wrong digests when it rolled back a STAGE COMMIT."""

import os

from harness.case import long
from harness.cli import invoke_kv
from harness.cluster import run_server
from harness.fixtures.archive import Archiver, Archives
from harness.fixtures.releases import RELEASES, build_release, digests, stop_in_one_state
from harness.wait import wait_for

ATTEMPTS = 20  # The fault needs all writes of an attempt in one log entry.
NEIGHBORS = "shop", "blog"
REPAIRED = "repaired the digests"


class DigestRepairTest(Archives):
    def start_builds(self, n, upgraded=()):
        cluster = self.make_cluster(n, shards=1)
        for node in cluster.nodes:
            node.binary = None if node.id in upgraded else build_release(RELEASES[7])
        cluster.start()
        for node in cluster.nodes:
            wait_for(lambda n=node: n.info()["feature_level"] == "7", "feature level 7")
        return cluster

    def upgrade(self, node):
        node.stop()
        node.binary = None
        node.start()

    def refuse_replacements(self, node):
        """Each refused transaction follows edits of the neighbors."""
        node.call("PROJECT", "CREATE", "importer", "QUOTA", 100000)
        with node.client("importer") as client:
            client.call("SET", "large", bytes(60000))
            client.call("STAGE", "BEGIN", 1)
            client.pipeline([("MULTI",), ("STAGE", "USE", 1), ("SET", "k", "staged"), ("EXEC",)])
            attempt = []
            for project in NEIGHBORS:
                attempt += [("PROJECT", "USE", project), *[("HINCRBY", "stats", "visits", 1)] * 2]
            attempt += [("PROJECT", "USE", "importer"), ("MULTI",)]
            attempt += [("COPY", "large", "large", "DB", database) for database in (1, 2)]
            attempt += [("STAGE", "COMMIT", 1, "DB"), ("EXEC",)]
            for _ in range(ATTEMPTS):
                self.assertEqual(client.pipeline(attempt)[-1].code, "QUOTA")

    def clear_blog(self, node):
        """This moves the project's error into the shard's digest."""
        with node.client("blog") as client:
            client.call("FLUSHDB")

    def assert_data(self, node):
        with node.client("shop") as client:
            self.assertEqual(int(client.call("HGET", "stats", "visits")), 2 * ATTEMPTS)
        with node.client("importer") as client:
            self.assertEqual(client.call("KEYS", "*"), [b"large"])

    def assert_whole(self, cluster):
        self.succeeds(cluster, "cluster", "status", "--wait-healthy")
        self.assert_data(cluster[1])
        self.succeeds(cluster, "backup", os.path.join(cluster.directory, "after"))
        stop_in_one_state(cluster)
        for node in cluster.nodes:
            self.assertEqual(digests(node), digests(cluster[1]))
            status, out, err = run_server("verify", node.data)
            self.assertEqual((status, REPAIRED in out), (0, False), out + err)

    def assert_backup_fails(self, cluster):
        path = os.path.join(cluster.directory, "damaged")
        self.assertNotEqual(invoke_kv(cluster.nodes, "backup", path)[0], 0)

    @long
    def test_an_upgrade_returns_a_shard_that_is_down_on_all_nodes(self):
        cluster = self.start_builds(3)
        self.refuse_replacements(cluster[1])
        self.clear_blog(cluster[1])
        cluster.wait_caught_up()
        for node in cluster.nodes:
            node.stop()
        for node in cluster.nodes:
            node.start()
            node.wait_for_log("corrupt replica quarantined")
        for node in cluster.nodes:
            node.may_report = True
            self.upgrade(node)
        cluster[1].wait_for_log(REPAIRED)
        self.assert_whole(cluster)

    def test_a_repair_is_stored_at_once(self):
        cluster = self.start_builds(1)
        self.refuse_replacements(cluster[1])
        cluster[1].stop()
        status, out, err = run_server("verify", cluster[1].data)
        self.assertEqual((status, REPAIRED in out), (0, True), out + err)
        self.assert_data(cluster.start()[1])  # The faulty build refuses wrong digests.

    def test_a_restore_replays_the_entries(self):
        cluster = self.start_builds(1)
        place = os.path.join(cluster.directory, "place")
        Archiver(self, cluster, place)
        self.wait_backups(place, 1)
        self.refuse_replacements(cluster[1])
        self.clear_blog(cluster[1])
        self.wait_archived(cluster)
        self.assert_backup_fails(cluster)
        self.assert_data(self.restore(cluster, place, "latest"))

    @long
    def test_an_upgraded_node_rebuilds_the_replicas_of_the_faulty_build(self):
        cluster = self.start_builds(3, upgraded=[3])
        self.refuse_replacements(cluster[1])
        cluster.wait_caught_up()
        for node in cluster[1], cluster[2]:
            node.stop()
            node.start()
            node.wait_for_log("corrupt replica quarantined")
            node.wait_for_log("corrupt replica rebuilt", 60)
        self.assert_whole(cluster)

    def test_a_logged_replacement_above_the_quota_keeps_its_result(self):
        cluster = self.start_builds(3, upgraded=[2])
        cluster[1].call("PROJECT", "CREATE", "importer", "QUOTA", 100000)
        with cluster[1].client("importer") as client:
            client.call("STAGE", "BEGIN", 1)
            stage = [("MULTI",), ("STAGE", "USE", 1), ("SET", "a", bytes(95000)), ("EXEC",)]
            client.pipeline(stage)
            commit = [("MULTI",), ("STAGE", "COMMIT", 1), ("SET", "b", bytes(95000)), ("EXEC",)]
            self.assertEqual(client.pipeline(commit)[-1], ["OK", "OK"])
        stop_in_one_state(cluster)
        self.assertEqual(digests(cluster[2]), digests(cluster[1]))

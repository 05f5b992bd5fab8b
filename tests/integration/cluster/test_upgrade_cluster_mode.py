"""Projects from before feature level 7 keep the slot map that rueidis needs for its failover."""

import os
import tempfile

from harness.case import ClusterTest, big, quick
from harness.cli import invoke_kv
from harness.cluster import run_server
from harness.fixtures.releases import LEVEL, RELEASES, build_release
from harness.fixtures.replies import as_map
from harness.fixtures.splits import ask_for_split, shard_of
from harness.resp import ReplyError, projects_of_shards
from harness.wait import wait_for

RUEIDIS = "CLIENT", "SETINFO", "LIB-NAME", "rueidis"


def own_setting(node, project):
    return as_map(node.call("PROJECT", "LIMITS", project))["cluster_enabled"]


class ClusterModeTest(ClusterTest):
    def start_release_6(self, n, **settings):
        cluster = self.make_cluster(n, **settings)
        for node in cluster.nodes:
            node.binary = build_release(RELEASES[6])
        cluster.start().wait_newest_level()
        return cluster

    def upgrade(self, cluster):
        """Release 6 cannot run beside this one. The cluster then enables level 7 by itself."""
        for node in cluster.nodes:
            node.stop()
            node.binary = None
        cluster.start()

    def order_newest_level(self, node):
        def is_accepted():
            with node.client() as client:
                return client.pipeline([("CLUSTER", "LEVEL", "RAISE", LEVEL)]) == ["OK"]

        wait_for(is_accepted, "all members to be connected")

    def finalize(self, cluster):
        self.order_newest_level(cluster[1])
        cluster.wait_newest_level()

    def gets_slots(self, node, project):
        """Replays the library's handshake, and checks that CONFIG GET agrees with its outcome."""
        with node.client(project) as client:
            queries = [("CLUSTER", "SLOTS"), ("CLUSTER", "SHARDS")]
            _, *maps, setting = client.pipeline(
                [RUEIDIS, *queries, ("CONFIG", "GET", "cluster-enabled")]
            )
        for reply in maps:
            if setting == [b"cluster-enabled", b"yes"]:
                self.assertIsInstance(reply, list)
            else:
                self.assertIn("cluster support disabled", str(reply))
        return isinstance(maps[0], list)

    def assert_modes(self, cluster, expected):
        for node in cluster.nodes:
            self.assertEqual({name: self.gets_slots(node, name) for name in expected}, expected)

    def test_only_the_projects_from_before_the_finalization_keep_cluster_mode(self):
        cluster = self.start_release_6(3, shards=2)
        node = cluster[1]
        old = [*projects_of_shards(2), "suspended", "isolated"]
        for project in old:
            node.call("SET", "key", "value", project=project)
        node.call("PROJECT", "SET-LIMITS", "suspended", "STATE", "SUSPENDED", "RATE", 500)
        node.call("CONFIG", "SET", "cluster-enabled", "no", project="hidden")
        ask_for_split(node, "ISOLATE", "isolated")
        wait_for(lambda: shard_of(node, "isolated") >= 2, "the split")
        node.call("PROJECT", "CREATE", "recent")
        self.upgrade(cluster)

        # A node reports level 7 before the shards from splits have it.
        self.order_newest_level(node)

        def is_finalized():
            self.assert_modes(cluster, {"isolated": True})
            return own_setting(node, "isolated") == b"yes"

        wait_for(is_finalized, "the child shard to be finalized")
        cluster.wait_newest_level()
        node.call("PROJECT", "CREATE", "new")
        expected = dict.fromkeys([*projects_of_shards(2), "isolated", "recent"], True)
        expected |= {"hidden": False, "new": False, "missing": False}
        self.assert_modes(cluster, expected)
        limits = as_map(node.call("PROJECT", "LIMITS", "suspended"))
        self.assertEqual(
            [limits[name] for name in ("cluster_enabled", "state", "requests_per_second")],
            [b"yes", b"suspended", 500],
        )

        node.call("CONFIG", "SET", "cluster-enabled", "default", project="recent")
        for each in cluster.nodes:
            each.kill()
        cluster.start().wait_newest_level()
        cluster.wait_caught_up()
        self.assert_modes(cluster, expected | {"recent": False})

    def test_the_timer_keeps_cluster_mode_on_nodes_without_a_replica(self):
        cluster = self.start_release_6(4, shards=4, replicas=3)
        projects = projects_of_shards(4)
        for project in projects:
            cluster[1].call("SET", "key", "value", project=project)
        self.upgrade(cluster)
        cluster[1].call("CLUSTER", "LEVEL", "AFTER", 1)

        def is_finalized():
            self.assert_modes(cluster, dict.fromkeys(projects, True))
            return all(own_setting(cluster[1], project) == b"yes" for project in projects)

        wait_for(is_finalized, "all shards to be finalized")
        cluster.wait_newest_level()
        self.assertTrue(is_finalized())

    def test_a_hidden_cluster_stays_hidden(self):
        cluster = self.start_release_6(1, shards=1, cluster_enabled="no")
        cluster[1].call("PROJECT", "CREATE", "shop")
        self.upgrade(cluster)
        self.finalize(cluster)
        self.assertIsNone(own_setting(cluster[1], "shop"))
        self.assert_modes(cluster, {"shop": False})

    def restore(self, source, shards):
        target = self.make_cluster(1, shards=shards)
        with tempfile.TemporaryDirectory() as directory:
            backup = os.path.join(directory, "backup")
            self.assertEqual(invoke_kv(source.nodes, "backup", backup)[0], 0)
            status, _, err = run_server("restore", backup, "--config", target[1].config_path)
            self.assertEqual(status, 0, err)
        target.start().wait_newest_level()
        return target

    def test_a_restore_keeps_the_mode_of_each_project(self):
        before = self.start_release_6(1, shards=1)
        before[1].call("PROJECT", "CREATE", "old")
        restored = self.restore(before, 1)
        restored[1].call("PROJECT", "CREATE", "new")
        self.assert_modes(restored, {"old": True, "new": False})
        self.assert_modes(self.restore(restored, 2), {"old": True, "new": False})

    @quick
    def test_config_get_reports_the_mode_of_the_connection(self):
        cluster = self.start_cluster(1, shards=1)
        cluster.wait_newest_level()
        client = self.enterContext(cluster[1].client("shop"))
        client.call("SET", "key", "value")
        for library, mode in (("ioredis", b"yes"), ("rueidis", b"no"), ("SE.Redis", b"no")):
            client.call("CLIENT", "SETINFO", "LIB-NAME", library)
            _, slots, setting = client.pipeline(
                [("INCR", "counter"), ("CLUSTER", "SLOTS"), ("CONFIG", "GET", "cluster-enabled")]
            )
            self.assertEqual((isinstance(slots, list), setting[1]), (mode == b"yes", mode), library)

    def test_an_unavailable_shard_does_not_select_standalone_mode(self):
        cluster = self.start_cluster(shards=1, request_timeout_ms=1000)
        cluster.wait_newest_level()
        client = self.enterContext(cluster[1].client("shop"))
        client.call(*RUEIDIS)
        self.assertRaisesRegex(ReplyError, "cluster support", client.call, "CLUSTER", "SLOTS")
        for node in cluster.nodes[1:]:
            node.kill()
        (reply,) = client.pipeline([("CLUSTER", "SLOTS")])
        self.assertIsInstance(reply, ReplyError)
        self.assertNotIn("cluster", str(reply).lower())

    @big
    def test_a_shard_with_the_most_projects_is_finalized(self):
        cluster = self.start_release_6(3, shards=1)
        names = [f"project-{number}" for number in range(100_000)]
        chunks = [names[first : first + 5000] for first in range(0, len(names), 5000)]
        with cluster[1].client() as client:
            for chunk in chunks:
                client.pipeline([("PROJECT", "CREATE", name) for name in chunk])
        self.upgrade(cluster)
        self.finalize(cluster)
        with cluster[2].client() as client:
            for chunk in chunks:
                replies = client.pipeline([("PROJECT", "LIMITS", name) for name in chunk])
                self.assertEqual({as_map(each)["cluster_enabled"] for each in replies}, {b"yes"})

"""A cluster that the level 2 release has founded outgrows its three machines, and the clients of
that release go on."""

import itertools

from harness.case import long
from harness.fixtures.placement import PROJECTS, SHARDS, Placed, fill, shards_of
from harness.fixtures.releases import LEVEL, RELEASES, build_release, level_2_release
from harness.fixtures.replies import as_map
from harness.library_load import LibraryLoad
from harness.load import Load
from harness.resp import shard_of
from harness.wait import wait_for


class GrowthTest(Placed):
    def wait_for_level(self, cluster, level):
        def levels():
            return {as_map(node.call("CLUSTER", "MEMBERS"))["level"] for node in cluster.nodes}

        wait_for(lambda: levels() == {level}, "the common level", 60)

    def grow(self, cluster):
        self.wait_for_level(cluster, LEVEL - 1)
        self.succeeds(cluster, "cluster", "level", LEVEL)
        self.wait_for_level(cluster, LEVEL)
        cluster.settings["replicas"] = 3
        for _ in range(2):
            new = cluster.add_node()
            cluster.reload()
            new.start()
            self.succeeds(cluster, "cluster", "add", new.id)
        return self.settle(cluster)

    def drain_under_old_clients(self, cluster, node):
        clients = LibraryLoad(self, level_2_release(), [node], "older", 14, 4000)
        self.assertEqual({shard_of(name, SHARDS) for name in clients.projects}, set(range(SHARDS)))
        self.succeeds(cluster, "cluster", "drain", node.id)
        self.assertEqual(shards_of(self.settle(cluster), node), set())
        clients.wait_for_additions()
        clients.finish()

    @long
    def test_from_three_nodes_to_five_under_load(self):
        releases = [build_release(RELEASES[level]) for level in range(3, LEVEL)]
        cluster = self.make_cluster(shards=SHARDS)
        for node in cluster.nodes:
            node.binary = level_2_release()
        cluster.start()
        self.wait_for_level(cluster, 2)
        fill(cluster[1], "before")
        with Load(list(cluster.nodes), PROJECTS, pause_s=0.005) as upgrade:
            for binary, node in itertools.product((*releases, None), cluster.nodes):
                upgrade.wait_for_writes(10, 60)
                node.stop()
                node.binary = binary
                node.start()
                cluster.wait_ready(60)
        with Load(list(cluster.nodes), PROJECTS, pause_s=0.005) as growth:
            voters = self.grow(cluster)
            growth.wait_for_writes(10)
        self.assertEqual(growth.errors(), [])
        for node in cluster.nodes:
            self.assertIn(len(shards_of(voters, node) - {0}), (2, 3, 4), voters)
            self.assertEqual(upgrade.lost(node) + growth.lost(node), [])
            self.assert_filled(node, "before")
            self.assertEqual(node.info("cluster")["digest_mismatches"], "0")
        self.drain_under_old_clients(cluster, cluster[1])

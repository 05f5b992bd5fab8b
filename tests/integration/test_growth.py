"""A cluster that the release before has founded outgrows its three machines, and the clients of
that release go on."""

import json
import os
import subprocess

from harness.case import long
from harness.cli import program
from harness.load import Load
from harness.resp import shard_of
from harness.wait import wait_for
from test_members import as_map
from test_placement import PROJECTS, SHARDS, Placed, fill, shards_of
from test_upgrade import release_before

COUNTED = [f"older-{number}" for number in range(14)]


def counters(node):
    return [int(node.call("GET", "counter", project=project) or 0) for project in COUNTED]


def wait_for_additions(node):
    before = counters(node)
    wait_for(lambda: all(a < b for a, b in zip(before, counters(node))), "all counters to grow", 60)


class GrowthTest(Placed):
    def wait_for_level(self, cluster, level):
        def levels():
            return {as_map(node.call("CLUSTER", "MEMBERS"))["level"] for node in cluster.nodes}

        wait_for(lambda: levels() == {level}, "the common level", 60)

    def grow(self, cluster):
        self.succeeds(cluster, "cluster", "level", "3")
        self.wait_for_level(cluster, 3)
        cluster.settings["replicas"] = 3
        for _ in range(2):
            new = cluster.add_node()
            cluster.reload()
            new.start()
            self.succeeds(cluster, "cluster", "add", new.id)
        return self.settle(cluster)

    def start_old_clients(self, node):
        """tests/client/load.c with the library of the release before, which is told of one node."""
        self.assertEqual({shard_of(project, SHARDS) for project in COUNTED}, set(range(SHARDS)))
        libraries = os.path.realpath(os.path.join(os.path.dirname(release_before()), "../client"))
        arguments = ["-p", "4000", f"127.0.0.1:{node.port}", "older", str(len(COUNTED)), "4", "0"]
        process = subprocess.Popen(
            [program("tests/client/client_load"), *arguments],
            env={**os.environ, "LD_LIBRARY_PATH": libraries},
            stdout=subprocess.PIPE,
            text=True,
        )
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        wait_for_additions(node)
        with open(f"/proc/{process.pid}/maps", encoding="utf-8") as file:
            self.assertIn(f"{libraries}/libinvokekv.so", file.read())
        return process

    def drain_under_old_clients(self, cluster, node):
        clients = self.start_old_clients(node)
        self.succeeds(cluster, "cluster", "drain", node.id)
        self.assertEqual(shards_of(self.settle(cluster), node), set())
        wait_for_additions(node)
        clients.terminate()
        told = json.loads(clients.communicate(timeout=60)[0])
        self.report(f"clients of the release before: {told}")
        self.assertEqual((told["failed"], told["unknown"], told["wrong"]), (0, 0, 0))

    @long
    def test_from_three_nodes_to_five_under_load(self):
        cluster = self.make_cluster(shards=SHARDS)
        for node in cluster.nodes:
            node.binary = release_before()
        cluster.start()
        self.wait_for_level(cluster, 2)
        fill(cluster[1], "before")
        with Load(list(cluster.nodes), PROJECTS, pause_s=0.005) as upgrade:
            for node in cluster.nodes:
                upgrade.wait_for_writes(10, 60)
                node.stop()
                node.binary = None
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

"""Nodes return to copies of their disks that were taken at different moments."""

import os
import shutil
import subprocess

from harness.case import long
from harness.cluster import Options
from harness.fixtures.recovery import Recoveries


class RolledBackNodesTest(Recoveries):
    def diverge(self):
        """Nodes 1 and 2 forget writes that node 3 has, and accept others at the same indexes."""
        self.cluster = cluster = self.start_cluster(shards=1)
        older, newest = cluster.nodes[:2], cluster[3]
        newest.may_report = True
        cluster[1].call("SET", "balance", "first")
        for node in cluster.nodes:
            node.stop()
        for node in older:
            shutil.copytree(node.data, node.data + "-copy")
        cluster.start()
        for _ in range(20):
            newest.call("SET", "balance", "before the restore")
        cluster.wait_caught_up()
        for node in cluster.nodes:
            node.stop()
        for node in older:
            shutil.rmtree(node.data)
            os.rename(node.data + "-copy", node.data)
            node.start()
        cluster.wait_ready()
        for _ in range(50):
            cluster[1].call("SET", "balance", "after the restore")

        for message in ("fatal: shard 0: this node's log has diverged", "cannot start.*diverged"):
            newest.start()
            self.assertNotEqual(newest.wait_exit(), 0)
            self.assertRegex(newest.log(), message + ".*replace the node")
        self.assertEqual(cluster[2].call("GET", "balance"), b"after the restore")
        return newest

    @long
    def test_the_node_with_another_history_stops_and_is_replaced(self):
        node = self.diverge()
        self.wipe(node)
        self.kv("cluster", "replace", node.id)
        node.start()
        self.kv("cluster", "status", "--wait-healthy")
        self.kv("cluster", "transfer", 0, "--to", node.id)
        self.assertEqual(node.call("GET", "balance"), b"after the restore")

    @long
    def test_an_offline_recovery_keeps_the_history_of_that_node(self):
        node = self.diverge()
        for other in self.cluster.others(node):
            other.stop()
        words = ["recover", "--config", node.config_path, "--i-accept-data-loss"]
        subprocess.run([Options.binary, *words], check=True, capture_output=True)
        node.start()
        self.cluster.wait_ready()
        self.assertEqual(node.call("GET", "balance"), b"before the restore")

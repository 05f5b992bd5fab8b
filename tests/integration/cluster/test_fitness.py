"""A node that is unfit to lead yields its shards, and status makes maintenance wait."""

import json
import signal
import time

from harness.case import ClusterTest, long
from harness.cli import OK, invoke_kv
from harness.disk import DiskFaults
from harness.remedies import expect_remedy
from harness.wait import wait_for


def status(cluster, *arguments):
    return invoke_kv(cluster.nodes, "cluster", "status", *arguments)


def reports(cluster, code, node):
    details = json.loads(status(cluster, "--json")[1])["details"]
    return any(item["code"] == code and item["parameters"]["node"] == node.id for item in details)


class FitnessTest(ClusterTest):
    def assert_maintenance_waits(self, cluster):
        self.assertNotEqual(status(cluster, "--wait-healthy", "--within", "1s")[0], OK)

    @long
    def test_a_leader_whose_disk_hangs_yields(self):
        cluster = self.start_cluster(shards=3)
        faults = DiskFaults(cluster.directory)
        hung, gateway = cluster[2], cluster[1]
        hung.stop()
        hung.start(faults.environment())
        gateway.call("CLUSTER", "REBALANCE")
        cluster.wait_settled()

        faults.hang()
        wait_for(lambda: gateway.call("INCR", "n") and not hung.led_shards(), "node 2 to yield")
        expect_remedy(self, cluster, "disk_stalled")
        self.assertTrue(reports(cluster, "disk_stalled", hung))
        self.assert_maintenance_waits(cluster)

        faults.resume()
        self.assertEqual(status(cluster, "--wait-healthy")[0], OK)

    @long
    def test_a_node_that_keeps_pausing_is_reported_until_it_restarts(self):
        cluster = self.start_cluster(shards=3)
        unstable = cluster[2]

        def pause_until_reported():
            unstable.process.send_signal(signal.SIGSTOP)
            time.sleep(1.5)
            unstable.process.send_signal(signal.SIGCONT)
            time.sleep(2)
            return reports(cluster, "node_unstable", unstable)

        wait_for(pause_until_reported, "status to report the relapses", 60)
        expect_remedy(self, cluster, "node_unstable")
        self.assert_maintenance_waits(cluster)
        self.assertFalse(unstable.led_shards())

        unstable.stop()
        unstable.start()
        wait_for(lambda: not reports(cluster, "node_unstable", unstable), "the report to end")
        cluster.wait_settled()

"""A project's limits and state survive an upgrade, a rollback, a split and a restore."""

import os

from harness.cluster import run_server
from harness.fixtures.placement import Placed
from harness.fixtures.releases import build_release
from harness.fixtures.replies import as_map
from harness.fixtures.splits import shard_of
from harness.fixtures.usage import MOVING, errors, fields, set_limits
from harness.wait import wait_for

EVENTS = "notify-keyspace-events"


class ProjectSettingsTest(Placed):
    def check(self, cluster, rate):
        cluster.wait_caught_up()
        for node in cluster.nodes:
            with node.client(MOVING) as client:
                limits = fields(client.call("PROJECT", "LIMITS"))
                found = limits["requests_per_second"], limits["max_connections"], limits["state"]
                self.assertEqual(found, (rate, 0, b"readonly"))
                self.assertEqual(client.call("CONFIG", "GET", EVENTS)[1], b"gK")
                self.assertIn("read-only", errors(client, ("SET", "k", "v"))[0])

    def switch(self, cluster, node, binary):
        node.stop()
        if binary is not None:
            self.assertEqual(run_server("go-back", "--config", node.config_path)[0], 0)
        node.binary = binary
        node.start()
        cluster.wait_ready(60)
        cluster.wait_settled()

    def check_restore(self, cluster, rate, shards):
        backup = os.path.join(cluster.directory, f"backup-{rate}-{shards}")
        self.succeeds(cluster, "backup", backup)
        restored = self.make_cluster(1, shards=shards)
        self.restore_into(restored, backup)
        self.check(restored.start(), rate)
        restored[1].stop()

    def test_from_the_release_that_packed_them(self):
        old = build_release("ef068b1d")
        cluster = self.make_cluster(2, shards=1)
        first, second = cluster.nodes
        first.binary = second.binary = old
        cluster.start().wait_newest_level()
        with first.client(MOVING) as client:
            client.call("CONFIG", "SET", EVENTS, "Kg")
        set_limits(first, MOVING, "RATE", 1000, "CONNECTIONS", 0, "STATE", "READONLY")

        for node in cluster.nodes:
            self.switch(cluster, node, build_release("80b680d4"))
        self.check(cluster, 1000)
        set_limits(second, MOVING, "RATE", 2000)
        self.check_restore(cluster, 2000, shards=2)

        for node in cluster.nodes:
            self.switch(cluster, node, build_release("2cf15cd1"))
        self.switch(cluster, second, None)
        wait_for(lambda: as_map(second.call("CLUSTER", "MEMBERS"))["level"] >= 7, "level 7")
        self.check(cluster, 2000)
        set_limits(second, MOVING, "RATE", 3000)
        self.check_restore(cluster, 3000, shards=1)
        self.succeeds(cluster, "cluster", "split", 0)
        self.switch(cluster, first, None)
        self.assertEqual(shard_of(first, MOVING), 1)
        self.check(cluster, 3000)
        self.check_restore(cluster, 3000, shards=3)

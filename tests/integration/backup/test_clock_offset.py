"""Point-in-time recovery and cluster health while cluster time differs from wall time."""

import os
import time

from harness.cluster import Options, run_server
from harness.fixtures.archive import Archiver, Archives, metric
from harness.remedies import expect_remedy
from harness.wait import wait_for
from harness.walls import HOUR_S, Walls

ERROR = "invokekv_cluster_time_error_seconds"


class ClockOffsetTest(Archives):
    def setUp(self):
        super().setUp()
        if Options.sanitizer():
            self.skipTest("libfaketime does not work with the sanitizers")

    def start_and_step(self, before_s, after_s):
        """Starts a cluster with one offset on all wall clocks, and then gives each its own."""
        cluster = self.make_cluster(3, shards=1)
        walls = Walls(cluster)
        for node in cluster.nodes:
            walls.set(node, before_s)
        cluster.start()
        cluster.wait_newest_level()
        for node, offset_s in zip(cluster.nodes, after_s):
            walls.set(node, offset_s)
        step_s = abs(sorted(after_s)[1] - before_s)
        wait_for(
            lambda: abs(max(metric(node, ERROR) for node in cluster.nodes) - step_s) < 10,
            "the leader to notice the step",
        )
        return cluster, walls

    def restart(self, cluster):
        for node in cluster.nodes:
            node.kill()
        cluster.start()

    def check_restore(self, offset_s):
        # The preferred leader keeps a wrong clock.
        cluster, _ = self.start_and_step(offset_s, (HOUR_S, 0, 0))
        place = os.path.join(cluster.directory, "place")
        cluster[2].call("SET", "order", "new", project="shop")
        Archiver(self, cluster, place)
        self.wait_backups(place, 1)
        cluster[2].call("SET", "order", "paid", "EX", 300, project="shop")
        time.sleep(0.3)
        moment = f"{time.time():.3f}"
        time.sleep(0.3)
        cluster[2].call("FLUSHDB", project="shop")
        self.succeeds(cluster, "backup", f"file://{place}")  # A restore must skip this backup.
        self.wait_archived(cluster)

        tools = ("--node-config", cluster[2].config_path, "--program", Options.binary)
        words = ("project", "restore", place, "shop", "copy", "--until", moment)
        self.succeeds(cluster, *words, *tools)
        self.assertEqual(cluster[2].call("GET", "order", project="copy"), b"paid")
        restored = self.restore(cluster, place, moment)
        self.assertEqual(restored.call("GET", "order", project="shop"), b"paid")

        config = self.make_cluster(1, shards=1, name=cluster.name)[1].config_path
        future = f"{time.time() + 120:.3f}"
        status, _, err = run_server("restore", place, "--until", future, "--config", config)
        self.assertNotEqual(status, 0)
        self.assertIn("the archive of shard 0 ends at", err)

    def test_restore_after_slow_clocks_were_corrected(self):
        self.check_restore(-600)

    def test_restore_after_fast_clocks_were_corrected(self):
        self.check_restore(600)

    def test_a_restore_warns_if_the_clocks_jumped_past_its_time(self):
        cluster = self.make_cluster(1, shards=1)
        walls, node = Walls(cluster), cluster[1]
        cluster.start().wait_newest_level()
        place = os.path.join(cluster.directory, "place")
        Archiver(self, cluster, place)
        self.wait_backups(place, 1)
        for offset_s in (HOUR_S, 0):
            walls.set(node, offset_s)
            wait_for(lambda: abs(metric(node, ERROR) - offset_s) < 10, "the step")
            node.call("INCR", "counter")
        self.wait_archived(cluster)
        config = self.make_cluster(1, shards=1, name=cluster.name)[1].config_path
        moment = f"{time.time() + 60:.3f}"
        _, _, err = run_server("restore", place, "--until", moment, "--config", config)
        self.assertIn("writes after that jump are not restored", err)

    def test_correcting_the_clocks_ends_the_warning(self):
        cluster, walls = self.start_and_step(0, (0, 600, 600))
        expect_remedy(self, cluster, "clock_offset")
        for node in cluster.nodes:
            walls.set(node, 0)

    def test_status_names_the_one_wrong_clock(self):
        cluster, walls = self.start_and_step(0, (0, 0, -3 * HOUR_S - 60))
        expect_remedy(self, cluster, "clock_differs")
        status = self.succeeds(cluster, "cluster", "status")
        self.assertIn("the clock of node 3 is 3 hours behind", status)
        walls.set(cluster[3], 0)

    def test_a_full_restart_ends_a_lag_of_hours(self):
        cluster, _ = self.start_and_step(-3 * HOUR_S, (0, 0, 0))
        expect_remedy(self, cluster, "clock_offset")
        self.restart(cluster)
        cluster[1].call("SET", "key", "value", "EXAT", int(time.time()) - 60)
        self.assertIsNone(cluster[1].call("GET", "key"))

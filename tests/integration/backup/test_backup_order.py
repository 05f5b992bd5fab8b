"""Backups follow the cluster's history, whatever the clocks of the hosts that take them say."""

import os
import time

from harness import walls
from harness.cluster import Options, run_server
from harness.fixtures.archive import Archiver, Archives
from harness.fixtures.backup_targets import Places

DAY_S = 24 * 3600
YEAR_S = 366 * DAY_S


class BackupOrderTest(Places, Archives):
    def setUp(self):
        super().setUp()
        if Options.sanitizer():
            self.skipTest("libfaketime does not work with the sanitizers")
        self.cluster = self.start_cluster(1, shards=2)
        self.cluster.wait_newest_level()
        self.use(self.cluster)
        self.target = os.path.join(self.folder, "all")
        os.mkdir(self.target)
        self.conf = self.configure(target=self.target, keep_daily=2, keep_weekly=0, keep_monthly=0)

    def back_up(self, value, offset_s=0):
        """Takes a scheduled backup with this value, on a host whose clock is off by so much."""
        self.cluster[1].call("SET", "state", value)
        walls.write(self.path("clock"), f"{offset_s:+d}")
        result = self.timer(self.conf, "--now", environment=walls.environment(self.path("clock")))
        return result.text.split("verified: ")[1].split(",")[0]

    def paths(self):
        return [backup["backup"] for backup in self.listed(self.conf)]

    def restored_value(self):
        cluster = self.make_cluster(1, shards=2)
        status, out, err = run_server("restore", self.conf, "--config", cluster[1].config_path)
        self.assertEqual(status, 0, out + err)
        return cluster.start()[1].call("GET", "state")

    def test_a_host_whose_clock_is_ahead(self):
        first = self.back_up("first")
        ahead = self.back_up("ahead", YEAR_S)
        self.assertEqual(self.paths(), [first, ahead])
        last = self.back_up("last")
        self.assertEqual(self.paths()[-2:], [ahead, last])
        self.assertEqual(self.restored_value(), b"last")
        year_ahead = os.path.basename(ahead)[:4]
        self.assertLess(self.json("backup", "--verify", self.conf)["created"][:4], year_ahead)

    def test_no_wrong_clock_expires_the_backup_of_today(self):
        """That backup is the only base for a restore of today's writes, under either setting."""
        first = self.back_up("first")
        for settings in ({"keep_archive_days": 7, "keep_daily": 1}, {"keep_daily": 2}):
            self.conf = self.configure(
                target=self.target, keep_weekly=0, keep_monthly=0, **settings
            )
            for days in (-400, 400, 401, 402):
                self.back_up(days, days * DAY_S)
                self.assertIn(first, self.paths(), f"{settings}, with a clock {days} days ahead")

    def test_retention_follows_clocks_that_all_move_ahead(self):
        """Cluster time does not follow such a step while the nodes run."""
        self.cluster = self.make_cluster(1, shards=1)
        clocks = walls.Walls(self.cluster)
        self.use(self.cluster.start())
        self.cluster.wait_newest_level()
        self.conf = self.configure(target=self.target, keep_daily=2, keep_weekly=0, keep_monthly=0)
        taken = []
        for offset_s in (0, 400 * DAY_S, 401 * DAY_S):
            clocks.set(self.cluster[1], offset_s)
            taken.append(self.back_up(offset_s, offset_s))
        self.assertEqual(self.paths(), taken[1:])

    def test_a_host_whose_clock_is_behind(self):
        first = self.back_up("first")
        Archiver(self, self.cluster, self.conf)
        self.cluster[1].call("SET", "state", "between")
        self.wait_archived(self.cluster)
        moment = f"{time.time():.3f}"
        self.wait_archived(self.cluster)
        behind = self.back_up("behind", -YEAR_S)
        self.assertEqual(self.paths(), [first, behind])
        self.assertEqual(self.restored_value(), b"behind")

        # A host with a correct clock sees that the newest backup is not of today.
        self.assertIn("verified:", self.timer(self.conf).text)
        restored = self.restore(self.cluster, self.conf, moment)
        self.assertEqual(restored.call("GET", "state"), b"between")

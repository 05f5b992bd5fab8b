"""Retention keeps the backups that point-in-time recovery and a rollback depend on."""

import json
import os
import time

from harness.case import long
from harness.cluster import run_server
from harness.fixtures.archive import Archiver, Archives, text_of
from harness.fixtures.backup_targets import HOUR, Places
from harness.fixtures.releases import next_release
from harness.fixtures.replies import as_map


class RetentionTest(Places, Archives):
    def begin(self, **node_settings):
        self.cluster = self.start_cluster(1, shards=1, **node_settings)
        self.node = self.cluster[1]
        self.fill(self.cluster)
        self.target = os.path.join(self.folder, "all")
        os.mkdir(self.target)

    def keep_one(self, **settings):
        return self.configure(
            target=self.target, keep_daily=1, keep_weekly=0, keep_monthly=0, **settings
        )

    def back_up(self, conf):
        self.timer(conf, "--now")
        return self.paths(conf)[-1]

    def paths(self, conf):
        return [backup["backup"] for backup in self.listed(conf)]

    def write_then_flush(self, value):
        """Returns a time at which the key had this value."""
        self.node.call("SET", "order", value)
        self.wait_archived(self.cluster)
        moment = text_of(time.time())
        self.wait_archived(self.cluster)
        self.node.call("FLUSHDB")
        return moment

    @long
    def test_each_stretch_of_the_archive_keeps_a_base(self):
        sizes = {"segment_size": "1MiB", "snapshot_log_bytes": "256KiB", "archive_log": "1MiB"}
        self.begin(trailing_entries=16, **sizes)
        conf = self.keep_one(keep_archive_days=7)
        self.back_up(conf)
        archiver = Archiver(self, self.cluster, conf)
        before_gap = self.write_then_flush("1")
        self.back_up(conf)
        archiver.process.kill()
        for _ in range(200):
            self.node.call("SET", "filler", os.urandom(65536))
        self.node.wait_for_log("the log waits no longer to be archived")
        self.back_up(conf)
        Archiver(self, self.cluster, conf).wait_says("a gap: entries")
        after_gap = self.write_then_flush("2")
        self.back_up(conf)
        self.age_backups(self.cluster, 72 * HOUR)
        self.back_up(conf)
        self.assertEqual(len(self.paths(conf)), 3)
        for moment, value in ((before_gap, b"1"), (after_gap, b"2")):
            self.assertEqual(self.restore(self.cluster, conf, moment).call("GET", "order"), value)

    def test_a_split_needs_no_additional_base(self):
        self.begin()
        conf = self.keep_one(keep_archive_days=7)
        first = self.back_up(conf)
        Archiver(self, self.cluster, conf)
        self.wait_archived(self.cluster)
        self.run_cli("cluster", "split", "0")
        self.back_up(conf)
        self.wait_archived(self.cluster)
        last = self.back_up(conf)
        self.assertEqual(self.paths(conf), [first, last])

    def test_the_last_backup_before_a_feature_level_is_kept(self):
        self.begin()
        conf = self.keep_one()
        self.back_up(conf)
        before = self.back_up(conf)
        self.node.stop()
        self.node.binary = next_release()
        self.cluster.start()
        level = as_map(self.node.call("CLUSTER", "LEVEL"))["level"]
        self.run_cli("cluster", "level", str(level + 1))
        self.cluster.wait_newest_level()
        for _ in range(2):
            self.run_cli("backup", "--scheduled", "--now", conf, "--program", next_release())
            self.assertEqual(self.paths(conf)[:-1], [before])
            self.remove_recorded_level(before)
        config = self.make_cluster(1, shards=1)[1].config_path
        status, out, err = run_server("restore", f"{self.target}/{before}", "--config", config)
        self.assertEqual(status, 0, out + err)

    def remove_recorded_level(self, backup):
        """Older releases do not record the level in the manifest."""
        path = f"{self.target}/{backup}/backup.json"
        with open(path, encoding="utf-8") as file:
            manifest = json.load(file)
        manifest["shards"][0].pop("level", None)
        with open(path, "w", encoding="utf-8") as file:
            json.dump(manifest, file)

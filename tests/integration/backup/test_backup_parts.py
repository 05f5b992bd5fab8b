"""Backups in a place are a shard's files: one fetches only those that the one before lacks."""

import glob
import os
import re
import shutil

from harness.case import asan
from harness.cli import LOCAL, NO
from harness.cluster import run_server
from harness.fixtures.backup_targets import HOUR, Places
from harness.s3 import S3Store
from harness.wait import wait_for

KEYS = 3000
VALUE = b"x" * 1000
LARGE = b"y" * 100000


class PartsTest(Places):
    def begin(self):
        self.node = self.start_cluster(1, shards=1, snapshot_log_bytes="64MiB")[1]
        self.cluster = self.node.cluster
        self.cluster.wait_newest_level()
        self.fill(self.cluster, KEYS)
        self.call("SET", "large", LARGE)

    def call(self, *words, node=None):
        with (node or self.node).client("shop") as client:
            return client.call(*words)

    def in_directory(self):
        self.begin()
        self.place = os.path.join(self.folder, "all")
        os.mkdir(self.place)
        return self.configure(target=self.place)

    def back_up(self, conf, **how):
        """Bytes that the node had to send for it, and those that were unchanged."""
        before = int(self.node.info()["total_net_output_bytes"])
        said = self.timer(conf, "--now", **how).text
        self.assertIn("verified: ", said)
        unchanged = re.search(r"unchanged since the previous backup: (\d+) bytes", said)
        sent = int(self.node.info()["total_net_output_bytes"]) - before
        return sent, int(unchanged.group(1)) if unchanged else 0

    def check_restored(self, source):
        cluster = self.make_cluster(1, shards=1)
        status, out, err = run_server("restore", source, "--config", cluster[1].config_path)
        self.assertEqual(status, 0, out + err)
        node = cluster.start()[1]
        self.assertEqual(self.call("DBSIZE", node=node), KEYS + 1)
        for key, value in (("key-0", None), ("key-1", VALUE), ("large", LARGE), ("new", b"1")):
            self.assertEqual(self.call("GET", key, node=node), value)

    def change(self):
        self.call("SET", "new", "1")
        self.call("DEL", "key-0")

    def check_second_is_small(self, conf):
        sent, unchanged = self.back_up(conf)
        self.assertGreater(sent, KEYS * len(VALUE))
        self.assertEqual(unchanged, 0)
        self.change()
        sent, unchanged = self.back_up(conf)
        self.assertLess(sent, KEYS * len(VALUE) / 5)
        self.assertGreater(unchanged, KEYS * len(VALUE) + len(LARGE))
        self.assertEqual(len(self.listed(conf)), 1)  # the first is gone, with its files
        self.check_restored(conf)

    def largest_part(self):
        return max(glob.glob(f"{self.place}/backups/*/*/shard-0.db-rows-*"), key=os.path.getsize)

    @asan
    def test_in_a_directory(self):
        conf = self.in_directory()
        self.check_second_is_small(conf)
        wait_for(lambda: not glob.glob(f"{self.node.data}/*.snapshot*"), "the snapshot to go")
        # Each is whole by itself, wherever it is taken.
        copy = shutil.copytree(os.path.dirname(self.largest_part()), f"{self.folder}/copy")
        self.assertEqual(self.json("backup", "--verify", copy)["backup"], "good")
        self.check_restored(copy)
        os.remove(os.path.join(copy, os.path.basename(self.largest_part())))
        refused = self.run_cli("backup", "--verify", copy, expect=LOCAL)
        self.assertIn("shard-0.db-rows-", refused.err)

    def test_backups_are_incremental_after_a_restore(self):
        self.begin()
        manual = os.path.join(self.folder, "manual")
        self.run_cli("backup", manual)
        self.node.stop()
        shutil.rmtree(self.node.data)
        status, out, err = run_server("restore", manual, "--config", self.node.config_path)
        self.assertEqual(status, 0, out + err)
        self.cluster.start()
        self.assertEqual(self.call("GET", "large"), LARGE)
        wait_for(lambda: not glob.glob(f"{self.node.data}/*.db-*-0"), "the legacy file to go")
        place = os.path.join(self.folder, "all")
        os.mkdir(place)
        self.check_second_is_small(self.configure(target=place))

    def test_in_an_s3_store_with_a_key(self):
        self.begin()
        key = self.path("key", "0123456789abcdef" * 4 + "\n")
        keys = self.path("keys", "aws_access_key_id = test:key\naws_secret_access_key = secret\n")
        target = S3Store(self).url("of%20all")
        self.check_second_is_small(self.configure(target=target, key_file=key, credentials=keys))

    def test_damage_is_not_handed_on(self):
        conf = self.in_directory()
        self.back_up(conf)
        with open(self.largest_part(), "r+b") as file:
            file.seek(50000)
            file.write(b"damage")
        self.change()
        self.assertIn("creating a full backup", self.timer(conf, "--now", expect=NO).err)
        self.check_restored(conf)

    def test_a_part_that_is_gone_is_fetched(self):
        conf = self.in_directory()
        self.back_up(conf)
        os.remove(self.largest_part())
        self.change()
        self.assertGreater(self.back_up(conf, expect=NO)[0], KEYS * len(VALUE))
        self.check_restored(conf)

    def test_weeks_have_nothing_in_common(self):
        conf = self.in_directory()
        self.back_up(conf)
        self.age_backups(self.cluster, 7 * 24 * HOUR)
        self.assertEqual(self.back_up(conf)[1], 0)
        self.assertEqual(len(self.listed(conf)), 2)

"""Corruption in the backup target: every affected backup is marked, reported and replaced."""

import glob
import os
import shutil
import time

from harness.cli import LOCAL, NO
from harness.fixtures.api import Api
from harness.fixtures.backup_targets import HOUR, Places
from harness.fixtures.metrics import figures
from harness.remedies import expect_remedy
from harness.wait import wait_for


def overwrite(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(b"corruption")


class CorruptionTest(Places):
    def make_backups(self, **settings):
        """Makes three verified backups, of which the last two share the file self.shared."""
        self.cluster = self.start_cluster(1, shards=1)
        self.use(self.cluster)
        self.target = os.path.join(self.folder, "all")
        os.mkdir(self.target)
        at = time.strftime("%H:%M", time.localtime(time.time() - 12 * HOUR))
        self.conf = self.configure(target=self.target, at=at, **settings)
        self.timer(self.conf)
        self.age_backups(self.cluster, 24 * HOUR)
        self.fill(self.cluster, 300)
        self.timer(self.conf)
        # Link the files here: on a Monday the product would share none with the day before.
        today = self.directories()[-1]
        self.age_backups(self.cluster, 24 * HOUR)
        shutil.copytree(self.directories()[-1], today, copy_function=os.link)
        self.shared = max(glob.glob(f"{today}/*-rows-*"), key=os.path.getsize)
        self.assertEqual(self.states(), ["proved"] * 3)

    def directories(self):
        return sorted(glob.glob(f"{self.target}/backups/*/*"))

    def states(self):
        return [backup["state"] for backup in self.listed(self.conf)]

    def wait_alert_metric(self, value):
        name = "invokekv_backup_troubles"
        wait_for(lambda: figures(self.cluster[1]).value(name) == value, f"{name} to be {value}")

    def assert_reported(self, text):
        [problem] = self.json("cluster", "status", expect=NO)["problems"]
        self.assertTrue(problem.startswith(text), problem)
        self.wait_alert_metric(1)

    def test_all_backups_with_a_corrupt_file_are_marked_and_reported(self):
        self.make_backups(keep_daily=3, keep_weekly=0, keep_monthly=0)
        overwrite(self.shared, 5000)
        self.assertIn("found 2 corrupt backups", self.timer(self.conf, "--now", expect=NO).err)
        self.assertEqual(self.states(), ["proved", "corrupt", "corrupt", "proved"])
        self.assertEqual(len(glob.glob(f"{self.target}/backups/*/*/proved.json")), 2)
        self.assert_reported("2 corrupt backups")
        api = Api(self.cluster[1])
        expect_remedy(self, self.cluster, "backup_corrupt")
        wait_for(lambda: "--remove-corrupt" in str(api.get("cluster")["problems"]), "the advice")

        self.age_backups(self.cluster, 24 * HOUR)
        self.timer(self.conf)
        self.run_cli("backup", "--check", self.conf)
        self.assertEqual(self.states(), ["proved", "corrupt", "corrupt", "proved", "proved"])
        self.assert_reported("2 corrupt backups")

        self.run_cli("backup", "--remove-corrupt", self.conf)
        self.assertEqual(self.states(), ["proved"] * 3)
        self.run_cli("cluster", "status")
        self.wait_alert_metric(0)

    def test_a_failed_manual_check_is_followed_up(self):
        self.make_backups()
        overwrite(self.shared, 5000)
        self.run_cli("backup", "--verify", self.directories()[1], expect=LOCAL)
        self.assertEqual(self.states(), ["proved", "whole", "proved"])
        self.timer(self.conf, expect=NO)
        self.assertEqual(self.states(), ["proved", "corrupt", "corrupt", "proved"])

    def test_a_host_that_cannot_verify_deletes_nothing(self):
        self.make_backups()
        overwrite(self.shared, 5000)
        self.run_cli("backup", "--verify", self.conf, expect=LOCAL)
        self.assertEqual(self.states(), ["whole"] * 3)
        with open(self.conf, "a", encoding="utf-8") as file:
            file.write("keep_daily = 1\nkeep_weekly = 0\nkeep_monthly = 0\n")
        self.run_cli("backup", "--scheduled", self.conf, "--program", "false", expect=LOCAL)
        self.assertEqual(self.states(), ["whole", "corrupt", "corrupt"])
        self.assertIn("intact: ", self.timer(self.conf).text)
        self.assertEqual(self.states(), ["proved", "corrupt", "corrupt", "proved"])

    def test_a_corrupt_encryption_header(self):
        self.make_backups(key_file=self.path("key", "0123456789abcdef" * 4))
        overwrite(self.shared, 10)
        self.timer(self.conf, "--now", expect=NO)
        self.assertEqual(self.states(), ["proved", "corrupt", "corrupt", "proved"])

    def test_a_corrupt_list_of_files(self):
        self.make_backups()
        overwrite(f"{self.directories()[2]}/shard-0.db.parts", 0)
        self.timer(self.conf, "--now", expect=NO)
        self.assertEqual(self.states(), ["proved", "corrupt", "corrupt", "proved"])

    def test_a_corrupt_manifest(self):
        self.make_backups()
        overwrite(f"{self.directories()[0]}/backup.json", 0)
        self.timer(self.conf, expect=NO)
        self.assertEqual(self.states(), ["corrupt", "proved", "proved"])
        self.assert_reported("1 corrupt backup in")

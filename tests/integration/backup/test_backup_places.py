"""Backups in a place for all of them, a directory or an S3 store: made, listed, checked, encrypted;
and what the package's timer does on every host."""

import glob
import os
import time

from harness.case import quick
from harness.cli import INTERRUPTED, LOCAL, NO, USAGE
from harness.cluster import Options
from harness.fixtures.api import Api
from harness.fixtures.backup_targets import HOUR, Places
from harness.fixtures.metrics import figures
from harness.s3 import FaultyWay, S3Store
from harness.wait import wait_for


class PlacesTest(Places):
    @quick
    def test_backups_in_a_directory(self):
        cluster = self.start_cluster(1, shards=2)
        self.fill(cluster)
        place = f"file://{self.folder}/all"
        self.assertEqual(self.listed(place), [])
        for _ in range(2):
            told = self.json("backup", place)
            self.assertEqual((told["backup"], told["keys"], told["shards"]), ("complete", 50, 2))
        found = self.listed(place)
        self.assertEqual([backup["state"] for backup in found], ["whole", "whole"])
        self.assertEqual(self.json("backup", "--verify", place)["backup"], "good")
        newest = os.path.join(self.folder, "all", found[1]["backup"])
        self.assertEqual(self.json("backup", "--verify", newest)["backup"], "good")
        with open(os.path.join(newest, "shard-1.db"), "r+b") as file:
            file.truncate(4096)
        result = self.run_cli("backup", "--verify", place, expect=LOCAL)
        self.assertIn("shard-1.db has 4096 bytes", result.err)
        self.run_cli("backup", "--rate", "fast", place, expect=USAGE)
        self.assert_no_scratch()

    def test_backups_in_an_s3_store(self):
        store = S3Store(self)
        cluster = self.start_cluster(3, shards=2)
        self.fill(cluster)
        key = self.path("key", "0123456789abcdef" * 4 + "\n")
        credentials = self.path(
            "credentials",
            "[default]\naws_access_key_id = test:key\naws_secret_access_key = secret\n",
        )
        place = store.url("of%20all", key_file=key)
        self.assertEqual(self.json("backup", place)["keys"], 50)
        self.assertEqual([backup["state"] for backup in self.listed(place)], ["whole"])
        self.assertEqual(self.json("backup", "--verify", place)["backup"], "good")
        named = store.url("of%20all", key_file=key, credentials=credentials)
        self.assertEqual(self.json("backup", "--verify", named)["backup"], "good")

        other = store.url("of%20all", key_file=self.path("other", "f" * 64))
        for what in ("--verify", "--list"):
            self.assertIn("another key", self.run_cli("backup", what, other, expect=LOCAL).err)
        plain = self.run_cli("backup", "--verify", store.url("of%20all"), expect=LOCAL)
        self.assertIn("no key is configured", plain.err)
        wrong = self.run_cli("backup", place, expect=LOCAL, environment=store.keys("wrong"))
        self.assertIn("SignatureDoesNotMatch", wrong.err)
        missing = self.run_cli("backup", "s3://backups/all", expect=USAGE)
        self.assertIn("endpoint=", missing.err)
        self.assert_no_scratch()

    def test_large_files_go_in_parts_and_over_lost_connections(self):
        store = S3Store(self)
        cluster = self.start_cluster(1, shards=1)
        self.use(cluster)
        with cluster[1].client("shop") as client:
            for i in range(3):
                client.call("SET", f"large-{i}", os.urandom(8 << 20))
        way = FaultyWay(self, store)
        place = store.url(endpoint=f"http://127.0.0.1:{way.port}")
        self.assertGreater(self.json("backup", place)["bytes"], 24 << 20)
        self.assertEqual([backup["state"] for backup in self.listed(place)], ["whole"])
        self.assertEqual(self.json("backup", "--verify", place)["keys"], 3)
        self.assertEqual(way.lost, ["joined", "told", "rest"])


class TimerTest(Places):
    def test_the_last_word_of_a_backup_is_the_one_that_stays(self):
        node = self.start_cluster(1, shards=1)[1]
        begun = int(time.time()) - 60
        with node.client() as client:
            for size in range(1, 400):  # the file of the one before is still being written
                self.assertEqual(client.call("CLUSTER", "BACKUP", "PROVED", begun, size, 1), "OK")
        node.stop()
        node.start()
        wait_for(lambda: self.size(node) > 0, "the node to tell of the backup")
        self.assertEqual(self.size(node), 399)

    def test_the_timer_makes_and_proves_what_is_due(self):
        cluster = self.start_cluster(3, shards=2)
        self.fill(cluster)
        idle = self.timer(self.configure(keep_daily=1))
        self.assertIn("does not set a backup target", idle.err)
        self.assertEqual(self.age(cluster[1]), 0)

        place = os.path.join(self.folder, "all")
        conf = self.configure(target=place, keep_daily=2, keep_weekly=0, keep_monthly=0)
        self.assertIn("is its disk mounted?", self.timer(conf, expect=LOCAL).err)
        os.mkdir(place)  # nobody else makes it
        self.assertIn("verified: ", self.timer(conf).text)
        for _ in range(2):  # as on the other hosts, and an hour later
            self.assertEqual(self.timer(conf).text, "")
        found = self.listed(conf)
        self.assertEqual([backup["state"] for backup in found], ["proved"])
        self.assert_no_scratch()
        backups = Api(cluster[3]).get("cluster")["backups"]
        self.assertTrue(backups["wanted"])
        self.assertEqual(backups["newest_ms"], backups["proved_ms"])
        self.assertLess(abs(backups["proved_ms"] / 1000 - time.time()), 600)
        self.assertTrue(0 < backups["next_ms"] / 1000 - time.time() < 25 * HOUR)
        self.assertIsNone(backups["archive_behind_ms"])

        cluster[2].stop()  # every node tells of it, also after a restart
        cluster.start()
        for node in cluster.nodes:
            wait_for(lambda node=node: self.size(node) > 8192, "the size of the backup")
            self.assertTrue(0 < self.age(node) < 600)

        self.age_backups(cluster, 24 * HOUR)
        self.assertIn("verified: ", self.timer(conf).text)
        self.age_backups(cluster, 24 * HOUR)
        self.assertIn("removed: ", self.timer(conf).text)
        self.assertEqual(len(self.listed(conf)), 2)
        self.run_cli("backup", "--forget", conf)
        wait_for(lambda: self.age(cluster[3]) == 0, "nodes to forget it")

        def is_forgotten():  # nodes tell each other once a second
            backups = Api(cluster[1]).get("cluster")["backups"]
            return (backups["wanted"], backups["newest_ms"]) == (False, None)

        wait_for(is_forgotten, "the API to forget it")

    def test_uploads_that_are_stopped_or_die_leave_nothing(self):
        way = FaultyWay(self, S3Store(self))
        place = f"s3://backups/all?endpoint=http://127.0.0.1:{way.port}&region=test-1"
        cluster = self.start_cluster(1, shards=1)
        self.use(cluster)
        with cluster[1].client("shop") as client:
            for i in range(3):
                client.call("SET", f"large-{i}", os.urandom(8 << 20))
        stopped = self.spawn("backup", "--rate", "8MiB", place)
        wait_for(lambda: way.uploads, "an upload to begin", 30, 0.001)
        stopped.terminate()
        _, err = stopped.communicate(timeout=20 * Options.slowdown())
        self.assertEqual(stopped.returncode, INTERRUPTED, err)
        self.assertEqual(way.uploads, ["begun", "dropped"])
        self.assertEqual(self.listed(place), [])
        way.uploads.clear()
        dying = self.spawn("backup", place)
        wait_for(lambda: way.uploads, "an upload to begin", 30, 0.001)
        dying.kill()
        dying.communicate()
        self.timer(self.configure(target=place), "--now")
        self.assertEqual(way.uploads, ["begun", "begun", "dropped"])

    def test_a_backup_that_does_not_restore_is_none(self):
        cluster = self.start_cluster(1, shards=1)
        self.fill(cluster)
        place = os.path.join(self.folder, "all")
        at = time.strftime("%H:%M", time.localtime(time.time() - 12 * HOUR))
        os.mkdir(place)
        conf = self.configure(target=place, at=at)
        self.run_cli("backup", conf)
        # No backup is verified yet, so the timer does not wait for this one's creator to do that.
        # What is wrong with this host says nothing against the backup.
        failing = self.path("failing", "#!/bin/sh\necho no room >&2\nexit 1\n")
        os.chmod(failing, 0o700)
        words = ("backup", "--scheduled", conf, "--program", failing)
        self.assertIn("is not verified", self.run_cli(*words, expect=LOCAL).err)
        self.assertEqual([backup["state"] for backup in self.listed(conf)], ["whole"])
        [database] = glob.glob(f"{place}/backups/*/*/shard-0.db")
        manifest = os.path.join(os.path.dirname(database), "backup.json")
        with open(manifest, encoding="utf-8") as file:
            text = file.read()
        with open(manifest, "w", encoding="utf-8") as file:  # as if it had been made so
            file.write(text.replace('"index": ', '"index": 1'))
        result = self.timer(conf, expect=NO)
        self.assertIn("because it failed verification", result.err)
        self.assertEqual(self.listed(conf), [])
        wait_for(lambda: self.age(cluster[1]) > 0, "the age of none")
        self.assertEqual(figures(cluster[1]).value("invokekv_backup_size_bytes"), 0)
        self.assertIn("verified: ", self.timer(conf).text)

    def test_two_hosts_at_once_do_no_harm(self):
        cluster = self.start_cluster(3, shards=2)
        self.fill(cluster)
        os.mkdir(os.path.join(self.folder, "all"))
        conf = self.configure(target=os.path.join(self.folder, "all"))
        words = ("backup", "--scheduled", "--now", conf, "--program", Options.binary)
        processes = [self.spawn(*words) for _ in range(2)]
        for process in processes:
            out, err = process.communicate(timeout=120 * Options.slowdown())
            self.assertEqual(process.returncode, 0, err)
            self.assertIn(b"verified: ", out)
        # One of them may have removed the other's, which is of the same day.
        states = [backup["state"] for backup in self.listed(conf)]
        self.assertIn(states, (["proved"], ["proved", "proved"]))
        self.assert_no_scratch()

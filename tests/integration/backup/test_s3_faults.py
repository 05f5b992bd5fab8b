"""What S3 stores do besides answering: they demand checksums, fail for a moment, replace keys, cut
lists, keep versions."""

import os
import re
from unittest import mock

from harness.case import big, long, quick
from harness.cli import LOCAL
from harness.fixtures.archive import Archiver, Archives
from harness.fixtures.backup_targets import NAMES, OddPlaces
from harness.odd_s3 import OddStore
from harness.s3 import S3Store
from harness.wait import wait_for


class ListsTest(OddPlaces):
    def setUp(self):
        super().setUp()
        for name in NAMES:
            self.store.files[f"{name}/begun"] = b"x"

    @quick
    def test_a_list_is_whole(self):
        self.assertEqual(self.names(), NAMES)
        self.store.forgets_tokens = True
        self.assertEqual(self.names(), NAMES)
        self.store.forgets_tokens = False
        self.store.repeats_tokens = True
        self.assertEqual(self.names(), NAMES)
        self.store.cuts_lists = 2
        self.assertEqual(self.names(), NAMES)

    @quick
    def test_a_list_without_an_end_is_an_error(self):
        self.store.forgets_tokens = self.store.ignores_names = True
        result = self.run_cli("backup", "--list", self.store.url(), expect=LOCAL)
        self.assertIn("list of files does not end", result.err)

    @quick
    def test_what_passes_is_tried_again(self):
        self.store.failures = [
            ("^GET .*list-type", 400, "RequestTimeout"),
            ("^GET .*continuation-token", 503, "SlowDown"),
            ("^GET .*continuation-token", 0, "0"),
        ]
        self.assertEqual(self.names(), NAMES)
        self.assertEqual(self.store.failures, [])

    def test_a_failure_that_takes_long_is_tried_again_too(self):
        self.store.failures = [("^GET .*list-type", 0, "9")]
        self.assertEqual(self.names(), NAMES)

    @quick
    def test_keys_that_expired_are_told(self):
        self.store.key = "another"
        result = self.run_cli("backup", "--list", self.store.url(), expect=LOCAL)
        self.assertIn("ExpiredToken", result.err)
        self.assertIn("set `credentials` to its path", result.err)


class UploadsTest(OddPlaces):
    @quick
    def test_versions_that_stay_are_told(self):
        cluster = self.start_cluster(1, shards=1)
        self.use(cluster)
        conf = self.path("backup.conf", f"target = {self.store.url()}\n")
        self.assertNotIn("versions", self.run_cli("backup", "--check", conf).err)
        self.store.denies_versions = True
        told = self.run_cli("backup", "--check", conf).err
        self.assertIn("a lifecycle rule with NoncurrentVersionExpiration", told)
        self.assertEqual(self.store.files, {})

    def test_a_large_backup_goes_on_after_failures(self):
        cluster = self.start_cluster(1, shards=1)
        self.fill_large(cluster)
        self.store.failures = [
            ("^POST .*uploads=", 500, "InternalError"),
            ("^PUT .*partNumber=1&", 400, "RequestTimeout"),
            ("^PUT .*partNumber=2&", 0, "0"),
            ("^POST .*uploadId=", 503, "ServiceUnavailable"),
            ("^PUT .*backup.json", 400, "BadDigest"),
        ]
        self.assertEqual(self.json("backup", self.store.url())["keys"], 3)
        self.assertEqual(self.store.failures, [])
        self.store.failures = [("^GET .*shard-0.db", 500, "InternalError")]
        self.assertEqual(self.json("backup", "--verify", self.store.url())["backup"], "good")

    @long
    def test_what_is_removed_leaves_no_versions(self):
        store = S3Store(self)
        cluster = self.start_cluster(1, shards=1)
        self.environment.update(store.keys())
        self.use(cluster)
        target = store.url().replace("//backups/", "//versions/")
        self.run_cli("backup", "--check", self.path("backup.conf", f"target = {target}\n"))
        self.assertEqual(store.versions(), ([], []))

    @big
    def test_a_store_may_take_minutes_to_join_a_file(self):
        cluster = self.start_cluster(1, shards=1)
        self.fill_large(cluster)
        self.store.joining_s = 100
        self.assertEqual(self.json("backup", self.store.url())["keys"], 3)
        joins = [asked for asked in self.store.asked if re.match("POST .*uploadId=1", asked)]
        self.assertEqual(len(joins), 1)


class ArchivesTest(Archives):
    def setUp(self):
        super().setUp()
        keys = mock.patch.dict(os.environ, S3Store.keys())
        keys.start()
        self.addCleanup(keys.stop)

    def test_keys_are_replaced_while_the_archiver_runs(self):
        store = OddStore(self)
        cluster = self.start_cluster(1, shards=1)
        credentials = os.path.join(cluster.directory, "credentials")

        def write_keys():
            with open(credentials + ".new", "w", encoding="utf-8") as file:
                file.write(f"aws_access_key_id = {store.key}\naws_secret_access_key = x\n")
            os.rename(credentials + ".new", credentials)

        write_keys()
        archiver = Archiver(self, cluster, store.url(credentials=credentials))
        archiver.wait_says("archiving cluster")
        wait_for(lambda: any(name.endswith("backup.json") for name in store.files), "a backup", 60)
        self.wait_archived(cluster)
        store.key = "new"
        cluster[1].call("SET", "after", "1")
        wait_for(lambda: store.refused_keys, "a request with the old key")
        write_keys()
        self.wait_archived(cluster)
        with open(archiver.log, encoding="utf-8") as log:
            self.assertNotIn("cannot", log.read())

    @long
    def test_a_restore_finds_files_that_are_joined_while_they_are_listed(self):
        store = OddStore(self)
        store.key = S3Store.keys()["AWS_ACCESS_KEY_ID"]
        cluster = self.start_cluster(1, shards=1)
        archiver = Archiver(self, cluster, store.url())
        before = {}

        def is_joined():
            """`before` has the files as they were written."""
            cluster[1].call("INCR", "n")
            now = dict(store.files)
            names = [name for name in now if "archive/" in name]
            if all(name[-1] in "08" for name in names):
                before.update(now)
            return len(before) > 12 and len(names) < 5 and now

        wait_for(lambda: any(name.endswith("backup.json") for name in store.files), "a backup", 60)
        joined = wait_for(is_joined, "files to be joined", 90, 0.2)
        archiver.process.kill()
        archiver.process.wait()
        found = []
        for first in (joined, before):
            store.files, store.later = dict(first), dict(joined)
            with self.restore(cluster, store.url(), "latest").client() as client:
                found.append(client.call("GET", "n"))
        self.assertGreater(int(found[0]), 10)
        self.assertEqual(found[0], found[1])

    @long
    def test_a_bucket_with_versions_hides_nothing(self):
        store = S3Store(self)
        place = store.url().replace("//backups/", "//versions/")
        cluster = self.start_cluster(1, shards=1)
        archiver = Archiver(self, cluster, place)
        archiver.wait_says("archiving cluster")

        def has_backup():
            return " unverified " in self.succeeds(cluster, "backup", "--list", place)

        def has_joined():
            """Of the first dozen of files there is one."""
            cluster[1].call("INCR", "n")
            shown, hidden = store.versions()
            numbers = [int(name.split("/")[-1][:16], 16) for name in shown if "archive/" in name]
            return not hidden and max(numbers, default=0) - len(numbers) >= 10

        wait_for(has_backup, "a backup", 60)
        wait_for(has_joined, "files to be joined and removed", 90, 0.5)
        self.wait_archived(cluster)
        archiver.process.kill()
        with self.restore(cluster, place, "latest").client() as client:
            self.assertEqual(client.call("GET", "n"), cluster[1].call("GET", "n"))

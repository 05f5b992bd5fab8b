"""GET /backups lists the backups, and the periods that can really be restored."""

import os

from harness.case import long
from harness.fixtures.api import Api
from harness.fixtures.archive import Archiver, Archives
from harness.fixtures.backup_targets import Places
from harness.resp import ReplyError
from harness.wait import wait_for

UNKNOWN: dict[str, object] = {"listed_ms": None, "total": 0, "backups": [], "windows": []}


class BackupListingTest(Places, Archives):
    def begin(self, n=1, **settings):
        self.cluster = self.start_cluster(n, **settings)
        self.cluster.wait_newest_level()
        self.fill(self.cluster)
        self.target = os.path.join(self.folder, "all")
        os.mkdir(self.target)
        self.conf = self.configure(target=self.target)

    def shown(self, node=1):
        return Api(self.cluster[node]).get("backups")

    def assert_restorable(self, window):
        for time_ms in (window["from_ms"], window["to_ms"]):
            restored = self.restore(self.cluster, self.conf, str(time_ms))
            self.assertEqual(restored.call("DBSIZE", project="shop"), 50)

    def test_every_node_lists_the_backups_and_the_window(self):
        self.begin(2, shards=2)
        self.assertEqual(self.shown(), UNKNOWN)
        self.timer(self.conf)
        self.run_cli("backup", self.conf)
        self.run_cli("backup", f"file://{self.folder}/one-off")
        listed = self.listed(self.conf)[::-1]
        for node in (1, 2):
            shown = self.shown(node)
            self.assertEqual((shown["total"], shown["windows"]), (2, []))
            self.assertEqual(
                [(one["name"], one["bytes"]) for one in shown["backups"]],
                [(os.path.basename(one["backup"]), one["bytes"]) for one in listed],
            )
            self.assertEqual([one["state"] for one in shown["backups"]], ["unverified", "verified"])

        Archiver(self, self.cluster, self.conf)
        self.wait_archived(self.cluster)
        (window,) = wait_for(lambda: self.timer(self.conf) and self.shown()["windows"], "a window")
        self.assert_restorable(window)
        self.run_cli("backup", "--forget", self.conf)
        self.assertEqual(self.shown(), UNKNOWN)

    def test_the_window_grows_with_the_archive_until_a_gap(self):
        self.begin(shards=1)
        node = self.cluster[1]

        def end_after_report(age_ms, gaps):
            node.call("CLUSTER", "ARCHIVE", "REPORT", 7, age_ms, gaps, 0, 1)
            return self.shown()["windows"][0]["to_ms"]

        node.call("CLUSTER", "BACKUP", "LIST", 0, 1, 1, 1000, 2000)
        lagging = end_after_report(3_600_000, 0)
        self.assertGreater(lagging, 2000)
        current = end_after_report(600_000, 0)
        self.assertGreaterEqual(current, lagging + 3_000_000)
        self.assertEqual([end_after_report(0, 1), end_after_report(0, 1)], [current, current])

        backup = ("name", "verified", 1, 1)
        for words in (
            (),
            (0, 1, 0),
            (0, 0, 1, 5),
            (1, 0, 0, "a b", *backup[1:]),
            (1, 0, 0, "name", "good", 1, 1),
            (201, 0, 0, *backup * 201),
            (0, 0, 51, *[1] * 102),
        ):
            with self.assertRaisesRegex(ReplyError, "syntax error"):
                node.call("CLUSTER", "BACKUP", "LIST", *words)
        self.assertEqual(self.shown()["windows"], [{"from_ms": 1000, "to_ms": current}])

    @long
    def test_a_gap_divides_the_window(self):
        sizes = {"segment_size": "1MiB", "snapshot_log_bytes": "256KiB", "archive_log": "1MiB"}
        self.begin(shards=1, trailing_entries=16, **sizes)
        self.timer(self.conf)
        archiver = Archiver(self, self.cluster, self.conf)
        self.wait_archived(self.cluster)
        archiver.process.kill()
        for _ in range(200):
            self.cluster[1].call("SET", "filler", os.urandom(65536))
        self.cluster[1].wait_for_log("the log waits no longer to be archived")
        Archiver(self, self.cluster, self.conf).wait_says("a gap: entries")
        self.wait_backups(self.target, 2)
        wait_for(
            lambda: self.timer(self.conf) and len(self.shown()["windows"]) == 2,
            "two windows",
            60,
            0.5,
        )
        newer, older = self.shown()["windows"]
        self.assertLess(older["to_ms"], newer["from_ms"])
        self.assert_restorable(older)
        self.assert_restorable(newer)

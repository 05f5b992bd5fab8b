"""Backups that fail or were never made: nodes, status, console and metrics say so, and why."""

import json
import os
import socket

from harness.case import long
from harness.cli import LOCAL, NO, OK, USAGE
from harness.cluster import Options
from harness.fixtures.api import Api
from harness.fixtures.backup_targets import Places
from harness.fixtures.metrics import figures
from harness.remedies import expect_remedy
from harness.s3 import S3Store
from harness.wait import require, wait_for


class BackupHealthTest(Places):
    def setUp(self):
        super().setUp()
        self.host = socket.gethostname()

    def problems(self, cluster, expect=NO):
        """What `cluster status` says, and the console, which lags a second behind."""
        self.use(cluster)

        def both():
            result = self.run_cli("--json", "cluster", "status", expect=None)
            require(result.code == expect, result)
            told = json.loads(result.text)["problems"]
            shown = Api(cluster[1]).get("cluster")["problems"]
            require(told == [one["text"] for one in shown], (told, shown))
            self.assertTrue(all(one["cure"] for one in shown), shown)
            return [told]

        return wait_for(both, "status and console to agree")[0]

    def figures(self, node):
        """Whether backups are wanted and none was ever proved, and how many troubles there are."""
        seen = figures(node)
        names = ("missing", "troubles")
        wanted = seen.value("invokekv_backup_age_seconds") > 0
        return [wanted, *(seen.value(f"invokekv_backup_{name}") for name in names)]

    def test_a_target_that_never_worked(self):
        cluster = self.start_cluster(3, shards=1)
        self.assertEqual(self.problems(cluster, expect=OK), [])
        self.assertEqual(self.figures(cluster[2]), [False, 0, 0])
        place = os.path.join(self.folder, "all")
        conf = self.configure(target=place, scratch=self.folder)
        for command in ("--check", "--scheduled"):
            self.run_cli("backup", command, conf, expect=LOCAL)
            [problem] = self.problems(cluster)
            self.assertIn(f"there is no backup yet: backups fail on {self.host}: ", problem)
            self.assertIn(f"there is no directory {place}", problem)
        for node in cluster.nodes:
            wait_for(lambda node=node: self.figures(node) == [True, 1, 1], "all to know")
        self.run_cli("cluster", "status", "--wait-healthy")  # one more node may be stopped

        cluster[2].stop()  # that one is wanted is kept
        cluster[2].start()
        wait_for(lambda: self.figures(cluster[2]) == [True, 1, 0], "a node to remember")

        self.run_cli("backup", "--check", self.configure(at="noon", target=place), expect=USAGE)
        self.assertIn("expected a time of day", self.problems(cluster)[0])
        os.mkdir(place)
        conf = self.configure(target=place, scratch=self.folder)
        self.run_cli("backup", "--check", conf)
        self.assertEqual(self.problems(cluster, expect=OK), [])
        self.assertIn("none yet", self.run_cli("cluster", "status").text)
        self.assertIn("verified: ", self.timer(conf).text)
        self.assertIn("the last verified backup", self.run_cli("cluster", "status").text)
        wait_for(lambda: self.figures(cluster[3]) == [True, 0, 0], "a node to know of it")

        self.run_cli("backup", "--forget", conf)
        self.assertIsNone(self.json("cluster", "status")["backups"])

    def test_what_a_store_answers_stays_text(self):
        store = S3Store(self)
        cluster = self.start_cluster(1, shards=1)
        self.use(cluster)
        self.environment.update(store.keys("mistyped"))
        conf = self.configure(target=store.url("all"))
        self.timer(conf, expect=LOCAL)
        [problem] = self.problems(cluster)
        self.assertIn("SignatureDoesNotMatch", problem)
        with cluster[1].client("shop") as client:
            said = "<b>%s \r\nready:0\r\n\x1b[2J"
            client.call("CLUSTER", "BACKUP", "TROUBLE", "BACKUP", self.host, said)
        [problem] = self.problems(cluster)
        said = f"backups fail on {self.host}: <b>%s   ready:0   [2J"
        self.assertEqual(problem, f"there is no backup yet: {said}")

    def test_an_archive_that_never_worked(self):
        cluster = self.start_cluster(1, shards=1)
        self.use(cluster)
        place = os.path.join(self.folder, "all")
        conf = self.configure(target=place)
        archiver = self.spawn("archive", conf)
        wait_for(lambda: self.figures(cluster[1])[2] == 1, "the archiver to tell", 60)
        [problem] = self.problems(cluster)
        self.assertIn(f"archiving fails on {self.host}: there is no directory", problem)
        os.mkdir(place)
        wait_for(lambda: self.figures(cluster[1])[2] == 0, "the archiver to succeed", 60)
        archiver.terminate()
        archiver.communicate(timeout=60 * Options.slowdown())
        with cluster[1].client() as client:
            client.call("CLUSTER", "BACKUP", "FORGET")

        way = self.path("client.conf", f"server = 127.0.0.1:{cluster[1].port}\n")
        del self.environment["INVOKE_KV_SERVER"]
        conf = self.configure(at="noon", client=way, target=place)
        archiver = self.spawn("archive", conf)
        self.assertEqual(archiver.wait(60 * Options.slowdown()), USAGE)
        [problem] = self.problems(cluster)
        self.assertIn("expected a time of day", problem)

    def test_a_run_reports_whether_the_check_detects_its_failure(self):
        cluster = self.start_cluster(1, shards=1)
        self.use(cluster)

        def cause():
            result = self.run_cli("--json", "cluster", "status", expect=NO)
            [problem] = json.loads(result.text)["details"]
            return problem.get("cause")

        place = self.path("all")
        os.mkdir(place)
        blocker = self.path("all/backups", "")
        conf = self.configure(target=place)
        self.timer(conf, expect=LOCAL)
        self.assertEqual(cause(), "backup_check_failed")
        os.unlink(blocker)
        self.run_cli("backup", "--scheduled", conf, "--program", self.path("missing"), expect=LOCAL)
        self.assertIsNone(cause())

    @long
    def test_the_archiver_ends_the_report_of_a_repaired_target(self):
        cluster = self.start_cluster(1, shards=1)
        self.use(cluster)
        place = self.path("all")
        os.mkdir(place)
        blocker = self.path("all/backups", "")
        conf = self.configure(target=place)
        self.run_cli("backup", "--check", conf, expect=LOCAL)
        expect_remedy(self, cluster, "backup_check_failed")
        archiver = self.spawn("archive", conf)
        for line in archiver.stderr:
            if b"cannot write to the target" in line:
                break
        self.assertIn("cannot write to the target", self.problems(cluster)[0])
        os.unlink(blocker)
        wait_for(lambda: self.figures(cluster[1])[2] == 0, "the check to be repeated", 60)

        # A check that passes says nothing about a failed verification.
        archiver.terminate()
        archiver.communicate(timeout=60 * Options.slowdown())
        cluster[1].call("CLUSTER", "BACKUP", "TROUBLE", "BACKUP", self.host, "does not verify")
        archiver = self.spawn("archive", conf)
        for line in archiver.stderr:
            if b"archiving cluster" in line:
                break
        self.assertIn("does not verify", self.problems(cluster)[0])
        self.timer(conf, "--now")

    def test_another_host_that_proves_one(self):
        """A failure counts until its host succeeds, or a newer backup was proved."""
        none = "there is no backup yet"
        cluster = self.start_cluster(1, shards=1)
        self.use(cluster)
        with cluster[1].client("shop") as client:
            client.call("CLUSTER", "BACKUP", "TROUBLE", "BACKUP", "elsewhere", "full")
            client.call("CLUSTER", "BACKUP", "TROUBLE", "BACKUP", self.host, "full")
            client.call("CLUSTER", "BACKUP", "TROUBLE", "BACKUP", "third", "")
            self.assertEqual(
                self.problems(cluster),
                [
                    f"{none}: backups fail on elsewhere: full",
                    f"backups fail on {self.host}: same reason",
                ],
            )
            client.call("CLUSTER", "BACKUP", "TROUBLE", "BACKUP", self.host, "")
            self.assertEqual(self.problems(cluster), [f"{none}: backups fail on elsewhere: full"])
            os.mkdir(os.path.join(self.folder, "all"))
            self.timer(self.configure(target=os.path.join(self.folder, "all")))
            self.assertEqual(self.problems(cluster, expect=OK), [])

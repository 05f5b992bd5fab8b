"""Every health problem has a test that follows its advice and ends with a healthy cluster.

Such a test calls expect_remedy(), or await_problem() in tests/sim/scenarios/remedies.c. This file
covers the problems that the runbook's tests and the simulator do not."""

import os
import re
import shutil
import signal
import time
import unittest
from pathlib import Path

from harness.case import big, long, quick
from harness.cli import LOCAL
from harness.cluster import ROOT, free_port
from harness.fixtures.backup_targets import Places
from harness.fixtures.certificates import make_certificate
from harness.fixtures.corruption import files_of, problems
from harness.fixtures.recovery import Recoveries
from harness.fixtures.releases import LEVEL, RELEASES, build_release, release_before
from harness.remedies import expect_remedy
from harness.wait import wait_for
from harness.walls import HOUR_S, Walls

# The status never shows this reason, because a node does not start with the wrong certificate.
# test_the_certificate_of_another_node() checks that, and follows the advice.
NEVER_REPORTED = {"certificate_mismatch"}


def problems_without_a_test(table, scenarios, tests):
    entries = re.split(r"(?m)^REASON\(", table)[1:]
    advised = dict(re.match(r'(\w+), "(\w+)"', one).groups() for one in entries if ".advice" in one)
    simulated = re.findall(r"(?m)^ +await_problem\(REASON_(\w+)\)", scenarios)
    calls = "".join(re.findall(r"(?m)^ +expect_remedy\(([^)]*)\)", tests))
    return {
        code for name, code in advised.items() if name not in simulated and f'"{code}"' not in calls
    }


class CoverageTest(unittest.TestCase):
    @quick
    def test_every_problem_has_a_test(self):
        table = Path(ROOT, "protocol/health/reasons.def").read_text()
        scenarios = Path(ROOT, "tests/sim/scenarios/remedies.c").read_text()
        folder = Path(ROOT, "tests/integration")
        paths = [*folder.glob("*/test_*.py"), *folder.glob("harness/fixtures/*.py")]
        tests = "".join(path.read_text() for path in paths)
        self.assertEqual(problems_without_a_test(table, scenarios, tests), NEVER_REPORTED)
        table += 'REASON(NEW, "new", "text", .advice = WAIT)\n'
        self.assertEqual(problems_without_a_test(table, scenarios, tests), NEVER_REPORTED | {"new"})


class NodeRemedies(Recoveries):
    def begin(self, n=3, **settings):
        self.cluster = self.start_cluster(n, shards=1, **settings)
        return self.cluster

    def replace(self, node):
        node.kill()
        self.wipe(node)
        self.kv("cluster", "replace", node.id)

    @big
    def test_wrong_node_lines(self):
        cluster = self.begin()
        node, other = cluster[1], cluster[3]
        config = Path(node.config_path)
        correct = config.read_text()
        node.stop()
        config.write_text(correct.replace(f":{other.peer_port}\n", f":{free_port()}\n"))
        node.start()
        expect_remedy(self, cluster, "peer_unreachable")
        for one in (node, cluster[2]):
            one.stop()
            one.write_config()
            path = Path(one.config_path)
            path.write_text(re.sub(r"node = 3 .*\n", "", path.read_text()))
            one.start()
        other.stop()
        expect_remedy(self, cluster, "node_not_configured")
        cluster.write_configs()
        cluster.reload()
        other.start()

    @big
    def test_a_majority_in_one_zone(self):
        cluster = self.make_placed("aab").start()
        expect_remedy(self, cluster, "zone_majority")
        cluster[1].write_config(zone="c")
        cluster.reload()

    @big
    def test_a_node_of_another_cluster(self):
        foreign = self.begin()[3]
        for node in self.cluster.nodes:
            node.stop()
        node = self.begin()[3]
        self.replace(node)
        shutil.copytree(foreign.data, node.data)
        node.start()
        expect_remedy(self, self.cluster, "cluster_mismatch")
        self.replace(node)
        node.start()

    @big
    def test_fenced_nodes(self):
        _, *lost = self.begin().nodes
        for node in lost:
            node.kill()
        self.confirm(self.plan())
        self.bring_back(lost)
        expect_remedy(self, self.cluster, "directory_fenced")
        for node in lost:
            self.replace(node)
            node.start()

    @big
    def test_older_releases(self):
        node = self.begin()[3]
        self.replace(node)
        node.binary = build_release(RELEASES[LEVEL - 2])
        node.start()
        expect_remedy(self, self.cluster, "release_incompatible")
        node.stop()
        node.binary = release_before()
        node.start()
        expect_remedy(self, self.cluster, "release_too_old")
        node.stop()
        node.binary = None
        node.start()

    @big
    def test_a_failing_disk(self):
        cluster = self.begin(scrub_interval="200ms")
        node = cluster[3]
        node.call("SET", "key", "value")
        cluster.wait_caught_up()
        node.stop()
        cluster.start()
        for count in (1, 2, 3):
            for path in files_of(node, "rows"):
                path.unlink()
            wait_for(lambda: node.log().count("corrupt replica rebuilt") >= count, "a rebuild")
        expect_remedy(self, cluster, "disk_suspect")
        self.replace(node)
        node.start()

    @long
    def test_diverged_replicas(self):
        """The leader gets the state files of another history, so only its digest differs."""
        cluster = self.begin(1)
        leader = cluster[1]
        leader.may_report = True
        leader.stop()
        original = shutil.copytree(leader.data, leader.data + "-original")
        cluster.start()
        leader.call("SET", "key", "other history")
        leader.stop()
        other = Path(shutil.move(leader.data, leader.data + "-other"))
        os.rename(original, leader.data)
        cluster.start()
        for _ in range(10):
            leader.call("SET", "unrelated", 1)
        followers = [cluster.add_node(), cluster.add_node()]
        cluster.write_configs()
        cluster.reload()
        for node in followers:
            node.start()
            self.kv("cluster", "add", node.id)
        self.kv("cluster", "status", "--wait-healthy")
        leader.stop()
        for path in Path(leader.data).glob("shard-0.db*"):
            path.unlink()
        for path in other.glob("shard-0.db*"):
            shutil.copy(path, leader.data)
        cluster.start()
        cluster.wait_settled()
        self.assertEqual(leader.call("GET", "key"), b"other history")

        with leader.client() as client:
            for _ in range(600):
                client.call("INCR", "counter")
        expect_remedy(self, cluster, "replicas_diverged")
        wait_for(lambda: not leader.led_shards(), "the diverged leader to yield")
        self.assertIsNone(leader.call("GET", "key"))
        mismatches = [node.info("cluster")["digest_mismatches"] != "0" for node in cluster.nodes]
        self.assertEqual(mismatches, [True, False, False])
        self.replace(leader)
        leader.start()

    def renew(self, cluster):
        for path in Path(cluster.certificate("")).glob("node-*"):
            path.unlink()
        cluster.make_certificates()
        for node in cluster.running():
            node.send_signal(signal.SIGHUP)

    @big
    def test_certificates(self):
        cluster = self.make_cluster(3, shards=1).use_tls(peers="required").start()
        certs = cluster.certificate("")
        Path(certs, "peer.ext").write_text("subjectAltName = URI:invoke-kv://test/node/2\n")
        soon = time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + 15))
        dates = ("-not_before", "20200101000000Z", "-not_after", soon)
        make_certificate(certs, "node-2", "ca", "peer", *dates)
        cluster.reload()
        expect_remedy(self, cluster, "certificate_expiring", "certificate_expired")
        self.renew(cluster)

    @big
    def test_the_certificate_of_another_node(self):
        cluster = self.make_cluster(3, shards=1).use_tls(peers="required").start()
        node = cluster[2]
        node.stop()
        for end in ("pem", "key"):
            shutil.copy(cluster.certificate(f"node-3.{end}"), cluster.certificate(f"node-2.{end}"))
        node.start()
        self.assertNotEqual(node.wait_exit(), 0)
        self.assertIn("invoke-kv://test/node/2", node.log_tail(1))
        expect_remedy(self, cluster, "node_down")
        self.renew(cluster)
        node.start()


class BackupRemedies(Places):
    @big
    def test_backups(self):
        cluster = self.make_cluster(1, shards=1)
        walls = Walls(cluster)
        self.use(cluster.start())
        target = self.path("all")
        os.mkdir(target)
        conf = self.configure(target=target)
        self.run_cli("backup", "--check", conf)
        walls.set(cluster[1], 7 * HOUR_S)
        expect_remedy(self, cluster, "backup_missing")
        self.timer(conf)
        self.run_cli("cluster", "status")

        os.rename(target, target + "-unmounted")
        self.timer(conf, "--now", expect=LOCAL)
        expect_remedy(self, cluster, "backup_failing")
        os.rename(target + "-unmounted", target)
        self.run_cli("backup", "--check", conf)
        self.run_cli("cluster", "status")

        walls.set(cluster[1], 50 * HOUR_S)
        expect_remedy(self, cluster, "backup_overdue")
        self.run_cli("backup", "--forget", conf)

        # Resetting the clock would also end the backup problem, so that must have ended first.
        wait_for(lambda: problems(cluster) == {"clock_offset"}, "only the clock's warning")
        walls.set(cluster[1], 0)

    @big
    def test_a_missing_archive_target(self):
        cluster = self.start_cluster(1, shards=1)
        self.use(cluster)
        # The nodes ignore the first error, because another archiver has just reported progress.
        cluster[1].call("CLUSTER", "ARCHIVE", "REPORT", 1, 0, 0, 0, 0)
        self.spawn("archive", self.configure(target=self.path("all")))
        expect_remedy(self, cluster, "archive_failing")
        os.mkdir(self.path("all"))

    @big
    def test_a_stopped_archiver(self):
        cluster = self.start_cluster(1, shards=1)
        self.use(cluster)
        # The last archiver stopped when it was more than five minutes behind.
        cluster[1].call("CLUSTER", "ARCHIVE", "REPORT", 1, 301_000, 0, 0, 0)
        expect_remedy(self, cluster, "archive_lagging")
        os.mkdir(self.path("all"))
        self.spawn("archive", self.configure(target=self.path("all")))
        wait_for(lambda: not self.json("cluster", "status", expect=None)["problems"], "archiving")

"""Executes each procedure of docs/runbook.md, with and without `replicas`.

A test is named after its section, and fails unless it runs all of the section's code blocks."""

import os
import re
import shutil
import unittest
from pathlib import Path

from harness import runbook
from harness.case import big, quick
from harness.cli import NO, REFUSED
from harness.cluster import Options
from harness.disk import DiskFaults, SmallDisk, newest_records, overwrite
from harness.fixtures.archive import Archiver
from harness.fixtures.certificates import make_certificate
from harness.fixtures.placement import PROJECTS, SHARDS, Placed, fill
from harness.fixtures.releases import INVALID, LEVEL_5_RELEASE, build_release
from harness.lanes import Multiplexed
from harness.remedies import expect_remedy
from harness.resp import encode
from harness.wait import require, wait_for


class Procedures:
    replicas: int

    def setUp(self):
        self.section = runbook.sections()[self._testMethodName.removeprefix("test_")]
        self.blocks = runbook.code_blocks(self.section)

    def prepare(self, n=None, **settings):
        defaults = {"shards": SHARDS, "replicas": self.replicas, "segment_size": "4MiB"}
        n = n or (4 if self.replicas else 3)
        self.cluster = self.make_cluster(n, name="prod", **{**defaults, **settings})
        return self.cluster

    def begin(self, cluster=None):
        cluster = (cluster or self.prepare()).start(60)
        cluster.wait_newest_level()
        replicas = cluster.settings["replicas"]
        wait_for(lambda: self.ask(cluster, "plan")["replicas"] == replicas, "the placement", 60)
        fill(cluster[1], "before")
        self.execute(1, "kv cluster status --wait-healthy")
        return cluster

    def finish(self):
        self.assertEqual(self.blocks, [], "these commands of the runbook were not executed")
        self.execute(1, "kv cluster status --wait-healthy")
        for node in self.cluster.nodes:
            self.assert_filled(node, "before")
        fill(self.cluster[2], "after")
        self.assert_filled(self.cluster[1], "after")

    def execute(self, node, script, expect=0):
        status, output = runbook.shell(self.cluster[node], script)
        self.assertIn(expect, (None, status), f"{script}\n{output}")
        return output

    def paste(self, *nodes):
        """Runs the next code block on each of the nodes."""
        block = self.blocks.pop(0)
        return "".join(self.execute(node, block) for node in nodes)

    def inline(self, node, command, expect=0, **placeholders):
        """Runs a command that the section's prose quotes."""
        self.assertIn(f"`{command}`", self.section)
        for name, value in placeholders.items():
            command = command.replace(name, str(value))
        return self.execute(node, command, expect)

    def wait_shown(self, text, command="kv cluster status", node=1):
        def is_shown():
            output = self.execute(node, command, None)
            require(text in output, output)
            return True

        wait_for(is_shown, f"{command} to show: {text}", 60, 0.5)

    def lose_disk(self, number):
        node = self.cluster[number]
        node.kill()
        shutil.rmtree(node.data)
        os.mkdir(node.data)

    @big
    def test_first_steps(self):
        node = self.begin()[2]
        node.stop()
        node.write_config(shards="many")
        node.start()
        node.wait_exit()
        self.paste(1)
        self.wait_shown("node 2 is down")
        journal = self.inline(2, "journalctl -u invoke-kv -n 50 --no-pager")
        self.assertIn("shards", journal.splitlines()[-1])
        node.write_config()
        node.start()
        self.finish()

    @big
    def test_symptoms(self):
        """Covers the cluster commands of the tables that belong to no other section."""
        cluster = self.begin()
        cluster[2].pause()
        self.wait_shown("node 2 is ")
        expect_remedy(self, self.cluster, "node_unresponsive")
        self.inline(2, "systemctl restart invoke-kv")
        self.execute(1, "kv cluster status --wait-healthy")
        new = cluster.add_node()
        cluster.reload()
        new.start()
        self.wait_shown("not a member of the cluster")
        self.inline(1, "kv cluster add ID", ID=new.id)
        self.wait_shown("ok", "curl -s 127.0.0.1:7301/readyz", new.id)
        self.execute(1, f"kv project quota {PROJECTS[0]} 1KiB")
        self.execute(1, f"kv --project {PROJECTS[0]} set more data", REFUSED)
        self.inline(1, "kv project quota NAME 2GiB", NAME=PROJECTS[0])
        self.execute(1, f"kv --project {PROJECTS[0]} set more data")
        self.finish()

    @big
    def test_a_node_keeps_crashing(self):
        cluster = self.begin()
        for _ in range(3):
            cluster[2].kill()
            cluster.start(60)
        expect_remedy(self, cluster, "crash_loop")
        self.paste(2)
        self.finish()

    @big
    def test_a_node_is_unfit_to_lead(self):
        cluster = self.prepare()
        faults = DiskFaults(cluster.directory)
        cluster[2].environment = faults.environment()
        self.begin(cluster)
        faults.hang()
        fill(cluster[1], "before")
        self.wait_shown("the disk of node 2 has completed no write")
        journal = self.inline(2, "journalctl -u invoke-kv | grep unfit")
        self.assertIn("the disk does not complete writes", journal)
        faults.resume()
        self.inline(1, "kv cluster rebalance")
        self.finish()

    @big
    def test_a_node_is_down(self):
        self.begin()[2].kill()
        self.wait_shown("node 2 is down")
        expect_remedy(self, self.cluster, "node_down")
        self.paste(2)
        self.assertRegex(self.paste(2), "^healthy")
        self.finish()

    @big
    def test_a_shard_has_halted(self):
        cluster = self.prepare()
        for node in cluster.nodes:
            node.binary = build_release(LEVEL_5_RELEASE)
        leader = self.begin(cluster).leader_of(PROJECTS[1])
        with leader.client(PROJECTS[1]) as client:
            client.pipeline(INVALID)
        leader.wait_for_log("cannot decode a log entry")
        for node in cluster.nodes:
            node.kill()
            node.binary = None
            node.start()
        self.wait_shown("shard 1 has halted at log entry", self.blocks.pop(0))
        plan = self.execute(1, self.blocks.pop(0), NO)
        self.execute(1, self.blocks.pop(0).replace("PLAN", re.search(r"plan (\w+)", plan)[1]))
        self.paste(1)
        self.finish()

    @big
    def test_replacing_a_node(self):
        cluster = self.begin()
        self.lose_disk(2)
        cluster[2].start()
        self.wait_shown("lost its disk")
        expect_remedy(self, self.cluster, "peer_refused", "directory_mismatch")
        self.inline(1, "kv cluster add 2", REFUSED)
        self.paste(2)
        self.assertIn("removed from every shard", self.paste(3).splitlines()[-1])
        self.paste(2)
        self.finish()

    @big
    def test_replacing_two_nodes(self):
        self.begin(self.prepare(5, replicas=5 if self.replicas else 0))
        for node in (4, 5):
            self.lose_disk(node)
        self.wait_shown("DEGRADED")
        self.paste(4, 5)
        for node in (1, 4, 1, 5):
            self.paste(node)
        shards = self.ask(self.cluster, "status")["shards"]
        self.assertEqual({shard["voters"] for shard in shards}, {5})
        self.finish()

    def test_recovering_from_quorum_loss(self):
        cluster = self.begin()
        if self.replicas:
            self.settle(cluster)

        def is_replicated():
            shards = (shard for node in cluster.nodes for shard in node.shards().values())
            return all(int(shard["keys"]) == 200 for shard in shards if shard["role"] != "none")

        wait_for(is_replicated, "the survivors to have every key")
        for node in (2, 3):
            self.lose_disk(node)
        self.wait_shown("quorum lost")
        expect_remedy(self, self.cluster, "quorum_lost")
        self.wait_shown("--confirm", self.blocks[0])
        plan = re.search(r"--confirm (\w+)", self.execute(1, self.blocks.pop(0), NO))[1]
        self.execute(1, self.blocks.pop(0).replace("PLAN", plan))
        self.paste(1)
        self.paste(2, 3)
        self.paste(1)
        self.finish()

    @big
    def test_recovering_offline_from_one_node(self):
        self.begin(self.prepare(3)).wait_caught_up()
        for node in (2, 3):
            self.lose_disk(node)
        self.wait_shown("quorum lost")
        self.paste(1)
        self.paste(2, 3)
        self.paste(1)
        self.finish()

    @big
    def test_shards_do_not_move(self):
        cluster = self.begin(self.prepare(4, repair_after="10s"))
        if not self.replicas:
            self.assertIn("setting is not in effect", self.inline(1, "kv cluster plan"))
            self.inline(1, "kv cluster level")
            cluster.settings["replicas"] = 3
            cluster.write_configs()
            cluster.reload()
        self.settle(cluster)
        self.execute(1, "kv cluster drain 4")
        cluster[3].kill()
        self.wait_shown("too few nodes", "kv cluster plan")
        self.assertRegex(self.inline(1, "kv cluster plan"), r"\n3 +- +lost")
        self.inline(1, "kv cluster add ID", ID=4)
        self.settle(cluster)
        cluster[3].start()
        self.finish()

    @big
    def test_a_node_is_short_of_memory(self):
        if Options.sanitizer():
            self.skipTest("sanitizers change the memory of a process")
        caches = {"shard_cache": "2MiB", "feed_history": "1MiB"}
        cluster = self.begin(self.prepare(max_memory="128MiB", **caches))
        hog = self.enterContext(Multiplexed(cluster[1].port))
        for _ in range(200):
            if cluster[1].info()["memory_pressure"] != "0":
                break
            for lane in [hog.lane("hog") for _ in range(150)]:
                # The node does not close lanes that hold so little.
                lane.send_raw(encode("MULTI") + encode("ECHO", bytes(900)))
            self.assertEqual(lane.read(), "OK")
        expect_remedy(self, cluster, "memory_short")
        self.wait_shown("is 'hog'")
        self.assertEqual(cluster[1].call("SET", "k", "v", project="quiet"), "OK")
        hog.close()
        self.finish()

    @big
    def test_the_disk_is_nearly_full(self):
        if reason := SmallDisk.why_not():
            self.skipTest(reason)
        cluster = self.prepare(min_free_disk="16MiB")
        cluster.disks += [SmallDisk(node.data, 96) for node in cluster.nodes]
        self.begin(cluster)
        self.execute(1, "kv set spare 1")
        cluster.disks[1].fill(leave_bytes=14 << 20)
        expect_remedy(self, self.cluster, "disk_full")
        for disk in cluster.disks:
            disk.fill(leave_bytes=14 << 20)
        self.wait_shown("all shards are read-only")
        expect_remedy(self, self.cluster, "shards_read_only")
        self.execute(1, "kv set more data", REFUSED)
        self.execute(1, "kv delete spare")
        self.execute(1, "kv clear --yes")
        self.assertIn("96M", self.paste(2))
        for disk in cluster.disks:
            disk.release()
        self.inline(1, "kv cluster status --wait-healthy")
        self.finish()

    @big
    def test_backups_are_failing(self):
        host = Path(self.begin()[2].directory)
        settings = f"target = {host}/target\nclient = {host}/client.conf\nscratch = {host}\n"
        (host / "backup.conf").write_text(settings)
        (host / "target").touch()
        self.inline(2, "systemctl start invoke-kv-backup", None)
        self.wait_shown("backups fail on")
        expect_remedy(self, self.cluster, "first_backup_failing")
        self.assertNotIn("OK:", self.execute(2, self.blocks[0], None))
        (host / "target").unlink()
        (host / "target").mkdir()
        self.assertIn("OK:", self.paste(2))
        self.inline(2, "systemctl start invoke-kv-backup")
        self.assertIn("the last verified backup", self.inline(1, "kv cluster status"))
        self.finish()

    @big
    def test_a_project_was_cleared_by_mistake(self):
        host = Path(self.begin()[2].directory)
        settings = f"target = {host}/target\nclient = {host}/client.conf\nscratch = {host}\n"
        (host / "backup.conf").write_text(settings)
        (host / "target").mkdir()
        self.execute(2, "kv --project shop set old 1; systemctl start invoke-kv-backup")
        Archiver(self, self.cluster, str(host / "backup.conf"))
        self.execute(1, "kv --project shop clear --yes; kv --project shop set new 2")
        self.assertIn("restorable: 1 key", self.paste(2))
        self.assertIn("restored: 1 key", self.paste(2))
        self.assertEqual(self.cluster[1].call("MGET", "old", "new", project="shop"), [b"1", b"2"])
        self.finish()

    @big
    def test_a_sync_to_disk_failed(self):
        cluster = self.prepare()
        faults = DiskFaults(cluster.directory)
        cluster[2].environment = faults.environment()
        cluster[2].may_report = True
        self.begin(cluster)
        faults.fail()
        self.execute(1, f"kv --project {PROJECTS[0]} set more data", None)
        self.assertNotEqual(cluster[2].wait_exit(), 0)
        faults.heal()
        self.assertRegex(self.paste(2), "all checks passed$")
        cluster[2].start()
        self.finish()

    @big
    def test_a_certificate_has_expired(self):
        cluster = self.prepare(3)
        self.begin(cluster.use_tls(peers="required"))
        certs = cluster.certificate("")
        Path(certs, "peer.ext").write_text("subjectAltName = URI:invoke-kv://prod/node/2\n")
        dates = ("-not_before", "20200101000000Z", "-not_after", "20210101000000Z")
        make_certificate(certs, "node-2", "ca", "peer", *dates)
        self.execute(2, "systemctl restart invoke-kv")
        self.assertNotEqual(cluster[2].wait_exit(), 0)
        self.assertIn("expired", cluster[2].log_tail(1))
        loads = cluster[1].log().count("certificate loaded")
        os.symlink(certs, Path(cluster[1].directory, "certs"))
        self.paste(1)
        self.paste(1, 2, 3)
        wait_for(lambda: cluster[1].log().count("certificate loaded") > loads, "the reload")
        self.finish()

    @big
    def test_the_ca_expires(self):
        cluster = self.prepare(3)
        certs, installed = cluster.certificate(""), cluster.certificate("installed.pem")
        cluster.use_tls(peers="required", peer_tls_ca=installed)
        shutil.copy(Path(certs, "ca.pem"), installed)
        self.begin(cluster)
        os.symlink(certs, Path(cluster[1].directory, "certs"))
        expire = "openssl x509 -in certs/ca.pem -key certs/ca.key -days 0 -out certs/installed.pem"
        self.execute(1, f"{expire} && cp certs/installed.pem certs/ca.pem")
        self.execute(2, "systemctl restart invoke-kv")
        self.assertNotEqual(cluster[2].wait_exit(), 0)
        self.assertIn("expired", cluster[2].log_tail(1))
        self.paste(1)
        self.execute(1, "cp bundle.pem certs/installed.pem")
        self.blocks += runbook.code_blocks(runbook.sections()["a_certificate_has_expired"])
        self.paste(1)
        self.paste(1, 2, 3)
        self.finish()

    @big
    def test_checking_a_data_directory(self):
        node = self.begin()[2]
        self.inline(2, "invoke-kvd verify DIR", 1, DIR="data")
        node.stop()
        self.inline(2, "invoke-kvd verify DIR", 0, DIR="data")
        copy = shutil.copytree(node.data, Path(node.directory, "copy"))
        overwrite(copy / "log" / Path(newest_records(node)[0]).name, 0, b"corrupt")
        self.assertIn("CORRUPT", self.inline(2, "invoke-kvd verify DIR", 2, DIR="copy"))
        node.start()
        self.finish()


class WithoutReplicas(Procedures, Placed):
    replicas = 0


class WithReplicas(Procedures, Placed):
    replicas = 3


class CoverageTest(unittest.TestCase):
    @quick
    def test_every_section_has_tests(self):
        here = {name.removeprefix("test_") for name in dir(Procedures) if name.startswith("test_")}
        on_hosts = {"the_control_machine_is_lost"}  # See ansible/tests/first_day.py.
        self.assertEqual(set(runbook.sections()), here | on_hosts)

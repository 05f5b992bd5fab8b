"""Backups are taken while the cluster goes on, checked, and restored into clusters of any size; a
cluster that lost its majority is recovered from what is left; data directories are verified."""

import contextlib
import json
import os
import re
import shutil
import sqlite3
import subprocess
import time
from unittest import mock

from harness.case import gate_asan, quick, sanitizer
from harness.cli import CommandLineTest, invoke_kv, program
from harness.cluster import Options, free_port, run_server
from harness.disk import DiskFaults
from harness.load import Load
from harness.wait import TimedOut, wait_for


def flip(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset)
        byte = file.read(1)
        file.seek(offset)
        file.write(bytes([byte[0] ^ 0x40]))


class Tools(CommandLineTest):
    def server(self, *arguments):
        return run_server(*arguments, timeout_s=60)

    def restore(self, cluster, backup):
        for node in cluster.nodes:
            status, out, err = self.server("restore", backup, "--config", node.config_path)
            self.assertEqual(status, 0, out + err)
            self.assertIn(f"restored node {node.id}", out)

    def fill(self, cluster, n=200):
        """Keys of six projects, one with a large value each."""
        for project in (f"project-{i}" for i in range(6)):
            with cluster[1].client(project) as client:
                client.pipeline([("SET", f"key-{i}", f"{project} {i}") for i in range(n)])
                client.call("SET", "large", b"x" * 300000)

    def check(self, node, n=200):
        for project in (f"project-{i}" for i in range(6)):
            with node.client(project) as client:
                values = client.pipeline([("GET", f"key-{i}") for i in range(n)])
                self.assertEqual(values, [f"{project} {i}".encode() for i in range(n)])
                self.assertEqual(client.call("STRLEN", "large"), 300000)
                self.assertEqual(client.call("DBSIZE"), n + 1)


class BackupTest(Tools):
    @gate_asan
    @sanitizer
    def test_backup_under_load_wipe_restore(self):
        cluster = self.start_cluster(shards=4, core_dumps="yes")
        self.fill(cluster)
        with cluster[1].client("expiring") as client:
            client.call("SET", "soon", "1", "PX", "4000")
            client.call("SET", "late", "1", "EX", "10000")
        written = time.monotonic()
        backup = os.path.join(cluster.directory, "backup")
        projects = [f"load-{i}" for i in range(4)]
        with Load(list(cluster.nodes), projects, writers_per_project=1, pause_s=0.002) as load:
            load.wait_for_writes(50)
            acknowledged = {
                writer: {name: int(key.acknowledged) for name, key in list(writer.keys.items()) if key.acknowledged}
                for writer in load.writers
            }
            told = json.loads(self.succeeds(cluster, "--json", "backup", backup))
            load.wait_for_writes(20)
        self.assertEqual((told["backup"], told["shards"]), ("complete", 4))
        for node in cluster.nodes:
            self.assertEqual(node.read_databases(), [], f"{node}: an outside reader removed files in use")
        self.assertEqual(load.errors(), [])
        self.assertIn("good", self.succeeds(cluster, "backup", "--verify", backup))
        # Ordinary SQLite files.
        keys = 0
        with open(os.path.join(backup, "backup.json"), encoding="utf-8") as file:
            manifest = json.load(file)
        for shard in manifest["shards"]:
            copy = os.path.join(cluster.directory, "copy.db")
            shutil.copy(os.path.join(backup, shard["file"]), copy)
            with sqlite3.connect(copy) as database:
                self.assertEqual(database.execute("PRAGMA integrity_check").fetchall(), [("ok",)])
                keys += database.execute("SELECT count(*) FROM kv").fetchone()[0]
            for suffix in ("", "-wal", "-shm"):
                if os.path.exists(copy + suffix):
                    os.remove(copy + suffix)
        self.assertGreaterEqual(keys, 6 * 201)
        # A second one goes elsewhere.
        code, _, err = invoke_kv(cluster.nodes, "backup", backup)
        self.assertEqual(code, 6)
        self.assertIn("already contains a backup", err)
        # Everything is lost.
        for node in cluster.nodes:
            node.kill()
            shutil.rmtree(node.data)
        time.sleep(max(0.0, written + 4.5 - time.monotonic()))
        self.restore(cluster, backup)
        cluster.start()
        for node in cluster.nodes:
            self.check(node)
        with cluster[2].client("expiring") as client:
            self.assertIsNone(client.call("GET", "soon"))
            self.assertEqual(client.call("GET", "late"), b"1")
            self.assertLessEqual(client.call("TTL", "late"), 9997)
        for writer, values in acknowledged.items():
            with cluster[3].client(writer.project) as client:
                found = client.pipeline([("GET", name) for name in values])
            for (name, least), value in zip(values.items(), found):
                self.assertGreaterEqual(int(value or 0), least, f"{writer.project}/{name}")
        self.assertEqual(cluster[1].call("SET", "new", "1"), "OK")
        self.succeeds(cluster, "cluster", "status", "--wait-healthy")
        # A directory that is somebody's is not written over.
        cluster[1].stop()
        status, _, err = self.server("restore", backup, "--config", cluster[1].config_path)
        self.assertEqual(status, 1)
        self.assertIn("requires an empty directory", err)

    def test_restore_into_a_cluster_of_another_size_and_name(self):
        first = self.start_cluster(1, shards=2, name="first")
        self.fill(first)
        backup = os.path.join(first.directory, "backup")
        self.succeeds(first, "backup", backup)
        first[1].stop()
        second = self.make_cluster(3, shards=2, name="second")
        for node in second.nodes:
            where = ("restore", backup, "--node-config", node.config_path, "--program")
            status, _, err = invoke_kv(second.nodes, *where, "/nowhere/invoke-kvd")
            self.assertEqual(status, 6)
            self.assertIn("cannot run /nowhere/invoke-kvd: No such file or directory", err)
            self.assertIn(f"restored node {node.id}", self.succeeds(second, *where, Options.binary))
        status, _, err = invoke_kv(second.nodes, "restore", backup)
        self.assertEqual(status, 2)
        self.assertIn("--node-config FILE", err)
        second.start()
        for node in second.nodes:
            self.check(node)
        self.succeeds(second, "cluster", "status", "--wait-healthy")

    def test_a_complete_backup_outlives_a_power_cut(self):
        cluster = self.start_cluster(1, shards=1)
        backup = os.path.join(cluster.directory, "backup")
        trace = os.path.join(cluster.directory, "trace")
        servers = f"127.0.0.1:{cluster[1].port}"
        words = ["strace", "-f", "-y", "-e", "trace=fsync,rename", "-o", trace, program()]
        subprocess.run([*words, "--server", servers, "backup", backup], check=True, timeout=60)
        with open(trace, encoding="utf-8") as file:
            calls = file.read().partition("rename(")
        for path in (f"{backup}/shard-0.db", backup, cluster.directory):
            self.assertIn(f"<{os.path.realpath(path)}>)", calls[0])
        self.assertIn(f"<{os.path.realpath(backup)}>)", calls[2])

    @quick
    def test_damaged_backups_are_refused(self):
        cluster = self.start_cluster(1, shards=2)
        self.fill(cluster)
        good = os.path.join(cluster.directory, "backup")
        self.succeeds(cluster, "backup", good)
        target = self.make_cluster(1, shards=2)
        bad = os.path.join(cluster.directory, "bad")

        def flipped():
            flip(os.path.join(bad, "shard-1.db"), 9000)

        def missing():
            os.remove(os.path.join(bad, "shard-0.db"))

        def short():
            os.truncate(os.path.join(bad, "shard-0.db"), 8192)

        def edited():
            path = os.path.join(bad, "backup.json")
            with open(path, encoding="utf-8") as file:
                text = file.read()
            with open(path, "w", encoding="utf-8") as file:
                file.write(text.replace('"index"', '"indox"', 1))

        def unfinished():
            os.remove(os.path.join(bad, "backup.json"))

        def newer():
            path = os.path.join(bad, "backup.json")
            with open(path, encoding="utf-8") as file:
                text = file.read()
            with open(path, "w", encoding="utf-8") as file:
                file.write(text.replace('"format": 1', '"format": 4', 1))

        for damage, words in [
            (flipped, "corrupt"),
            (missing, "cannot open"),
            (short, "bytes, but the backup recorded"),
            (edited, "entry is invalid"),
            (unfinished, "missing or incomplete"),
            (newer, "format 4"),
        ]:
            with self.subTest(damage=damage.__name__):
                shutil.rmtree(bad, ignore_errors=True)
                shutil.copytree(good, bad)
                damage()
                status, _, err = self.server("restore", bad, "--config", target[1].config_path)
                self.assertEqual(status, 1)
                self.assertIn(words, err)
                for flag in ("--detailed-exit-code", "--tell-damage") if damage is flipped else ():
                    status, _, _ = self.server("restore", bad, flag, "--config", target[1].config_path)
                    self.assertEqual(status, 2, flag)
                code, _, err = invoke_kv(cluster.nodes, "backup", "--verify", bad)
                self.assertEqual(code, 6)
                self.assertIn(words, err)
                self.assertFalse(os.path.exists(target[1].data))

    def test_lagging_followers_do_not_lose_acknowledged_writes(self):
        cluster = self.start_cluster(shards=4)
        self.fill(cluster, 1)
        cluster.wait_caught_up()
        # Node 3 serves clients, but it disagrees with its peers about all peer ports.
        cluster[3].stop()
        with contextlib.ExitStack() as stack:
            for node in cluster.nodes:
                stack.enter_context(mock.patch.object(node, "peer_port", free_port()))
            cluster[3].write_config()
        cluster.wait_ready()
        self.fill(cluster)
        cluster[3].start()
        wait_for(lambda: cluster[3].shards(), "node 3 to answer")
        backup = os.path.join(cluster.directory, "backup")
        code, _, err = invoke_kv(cluster.nodes, "backup", backup)
        self.assertEqual(code, 0, err)
        target = self.make_cluster(1, shards=4)
        self.restore(target, backup)
        self.check(target.start()[1])
        self.assertEqual(err.count(f":{cluster[3].port}: the node's replica may lack"), 1, err)

    def test_backup_goes_on_at_another_node(self):
        cluster = self.start_cluster(shards=4)
        self.fill(cluster)
        cluster[3].kill()
        self.succeeds(cluster, "backup", os.path.join(cluster.directory, "one-down"))
        # A copy that nobody fetches does not stay in the way.
        ticket = cluster[1].call("CLUSTER", "BACKUP", "BEGIN", "0")
        self.assertIsInstance(ticket, int)

        def holds_copy():
            return any(name.startswith("shard-0.db.snapshot") for name in os.listdir(cluster[1].data))

        wait_for(holds_copy, "the copy")
        self.assertEqual(cluster[1].call("CLUSTER", "BACKUP", "END", str(ticket)), "OK")
        wait_for(lambda: not holds_copy(), "the copy to go")


class RecoverTest(Tools):
    @gate_asan
    @sanitizer
    def test_majority_lost_recover_and_grow_back(self):
        cluster = self.start_cluster(shards=2)
        self.fill(cluster)
        cluster.wait_caught_up()
        for node in cluster.nodes:
            node.kill()
        # Two of three are gone. One of them will turn up later.
        survivor, ghost, lost = cluster[1], cluster[2], cluster[3]
        shutil.rmtree(lost.data)
        status, _, err = self.server("recover", "--config", survivor.config_path)
        self.assertEqual(status, 64)
        self.assertIn("--i-accept-data-loss", err)
        status, out, err = self.server("recover", "--config", survivor.config_path, "--i-accept-data-loss")
        self.assertEqual(status, 0, out + err)
        survivor.start()
        wait_for(lambda: len(survivor.led_shards()) == 2, "the survivor to lead")
        self.check(survivor)
        self.assertEqual(survivor.call("SET", "alone", "1"), "OK")
        # What is left of the cluster before is refused.
        ghost.start()
        survivor.wait_for_log("belongs to another cluster of this name")
        ghost.kill()
        # With empty directories they are welcome.
        shutil.rmtree(ghost.data)
        for node in (ghost, lost):
            node.settings["join"] = "yes"
            node.write_config()
            node.start()
            self.succeeds(cluster, "cluster", "add", node.id)
        self.succeeds(cluster, "cluster", "status", "--wait-healthy")
        for node in cluster.nodes:
            self.check(node)
        survivor.kill()
        wait_for(lambda: lost.call("GET", "alone") == b"1", "the replaced nodes to go on")

    def test_a_survivor_that_has_caught_up_has_every_write(self):
        """A replica applies the entries that the others have committed even if its own disk is behind.
        The recovery tests rely on wait_caught_up() to wait for that disk too."""
        cluster = self.start_cluster(shards=1)
        survivor = cluster.others(cluster.leader_of())[0]
        faults = DiskFaults(cluster.directory)
        survivor.stop()
        survivor.start(faults.environment())
        self.fill(cluster)
        cluster.wait_caught_up()
        faults.hang()
        for value in ("written but not synced", "not written"):
            survivor.call("SET", "last", value)
        with self.assertRaises(TimedOut):
            cluster.wait_caught_up(timeout_s=1)
        faults.resume()
        cluster.wait_caught_up()
        for node in cluster.nodes:
            node.kill()
        status, out, err = self.server("recover", "--config", survivor.config_path, "--i-accept-data-loss")
        self.assertEqual(status, 0, out + err)
        survivor.start()
        wait_for(survivor.led_shards, "the survivor to lead")
        self.check(survivor)
        self.assertEqual(survivor.call("GET", "last"), b"not written")


class VerifyTest(Tools):
    def test_the_last_entry_identifies_the_most_recent_replica(self):
        cluster = self.start_cluster(3, shards=1)
        cluster[1].call("SET", "k", "old")
        behind = cluster.leader_of()
        behind.kill()
        ahead = cluster.leader_of()
        ahead.call("SET", "k", "new")
        ahead.kill()
        terms = [int(re.search(r"last entry's term (\d+)", self.server("verify", node.data)[1])[1]) for node in (behind, ahead)]
        self.assertLess(0, terms[0])
        self.assertLess(terms[0], terms[1])

    @quick
    def test_sound_damaged_and_locked(self):
        cluster = self.start_cluster(3, shards=2)
        self.fill(cluster)
        node = cluster[2]
        status, _, err = self.server("verify", node.data)
        self.assertEqual(status, 1)
        self.assertIn("in use by the process", err)
        node.stop()
        status, out, err = self.server("verify", node.data)
        self.assertEqual(status, 0, out + err)
        self.assertIn("all checks passed", out)
        before = {name: os.path.getsize(os.path.join(node.data, "log", name)) for name in os.listdir(os.path.join(node.data, "log"))}
        copy = os.path.join(cluster.directory, "copy")

        def database():
            path = os.path.join(copy, "shard-1.db")
            with open(path, "rb") as file:
                at = file.read().find(b"project-")
            flip(path, at + 2 if at > 0 else 5000)

        def page():
            with open(os.path.join(copy, "shard-0.db"), "r+b") as file:
                file.seek(4096 * 3)
                file.write(b"\xff" * 4096)

        def log():
            names = sorted(name for name in os.listdir(os.path.join(copy, "log")) if name.endswith(".seg"))
            flip(os.path.join(copy, "log", names[-1]), 4096 + 60)

        def segment():
            names = sorted(name for name in os.listdir(os.path.join(copy, "log")) if name.endswith(".seg"))
            os.remove(os.path.join(copy, "log", names[-1]))

        def identity():
            flip(os.path.join(copy, "identity"), 20)

        def shard():
            os.remove(os.path.join(copy, "shard-0.db"))

        for damage in (database, page, log, segment, identity, shard):
            with self.subTest(damage=damage.__name__):
                shutil.rmtree(copy, ignore_errors=True)
                shutil.copytree(node.data, copy)
                damage()
                status, out, err = self.server("verify", copy)
                self.assertEqual(status, 2, out + err)
                self.assertIn("CORRUPT", out)

        def other_release():
            with contextlib.closing(sqlite3.connect(os.path.join(copy, "shard-0.db"))) as handle:
                # A format number that contradicts the checksum would be corruption.
                handle.executescript("DROP TABLE IF EXISTS checksum; PRAGMA user_version = 99")

        def other_log():
            shutil.rmtree(os.path.join(copy, "log"))
            shutil.copytree(os.path.join(cluster[1].data, "log"), os.path.join(copy, "log"))

        # Nothing is damaged: no reason to rebuild the node.
        for change, words in [(other_release, "format 99"), (other_log, "restore this node's own log")]:
            with self.subTest(change=change.__name__):
                shutil.rmtree(copy, ignore_errors=True)
                shutil.copytree(node.data, copy)
                change()
                status, out, err = self.server("verify", copy)
                self.assertEqual(status, 1, out + err)
                self.assertIn("NOT CHECKED", out)
                self.assertIn(words, out)
                self.assertNotIn("CORRUPT", out)
                self.assertNotRegex(out, "rebuild|corruption.md")
        status, _, err = self.server("verify", os.path.join(cluster.directory, "nothing"))
        self.assertEqual(status, 1)
        self.assertIn("not a data directory", err)
        # It changed nothing that matters: the node starts.
        after = {name: os.path.getsize(os.path.join(node.data, "log", name)) for name in os.listdir(os.path.join(node.data, "log"))}
        self.assertEqual(after, before)
        node.start()
        cluster.wait_ready()
        self.check(node)

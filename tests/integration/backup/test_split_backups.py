"""Backups, the archive, restores and the tools for a data directory, where shards split."""

import glob
import json
import os
import shutil
import signal
import time

from harness import resp
from harness.case import asan, long
from harness.cluster import Options
from harness.disk import DiskFaults
from harness.fixtures.archive import (
    Archiver,
    Archives,
    Counter,
    clocks_apart,
    text_of,
    wait_for_steps,
)
from harness.fixtures.split_backups import SplitBackups
from harness.fixtures.splits import PROJECTS, ask_for_split, shard_of, splits_of
from harness.wait import wait_for


class BackupTest(SplitBackups):
    def back_up_during_splits(self, node, to, copied):
        """Shard 0 is copied before its split, and shard 1 after a later one."""
        with node.client(resp.project_in_shard(0, 2)) as client:
            client.call("SET", "slow", os.urandom(1 << 20))
            backup = self.spawn("backup", to, "--rate", "1MiB", "--json")
            wait_for(lambda: glob.glob(copied), "shard 0 to be copied", 30, 0.005)
            backup.send_signal(signal.SIGSTOP)
            client.call("DEL", "slow")
        self.split("SPLIT", 0)
        self.split("SPLIT", 1)
        backup.send_signal(signal.SIGCONT)
        out, err = backup.communicate(timeout=60)
        self.assertEqual(backup.returncode, 0, err)
        self.assertIn(b"shard 0 was split during the backup; copying it again", err)
        self.assertEqual(json.loads(out)["keys"], 100 * len(PROJECTS))
        return json.loads(out)["shards"]

    @asan
    def test_during_splits_into_any_number_of_shards(self):
        node = self.begin(shards=2)
        backup = self.path("backup")
        self.assertEqual(self.back_up_during_splits(node, backup, f"{backup}/shard-0.db"), 4)
        for shards in (1, 2, 4, 7):
            restored = self.restored(backup, shards)
            self.assert_whole(restored)
            self.assertEqual(splits_of(restored), [])

    def test_in_a_place_and_one_project(self):
        node = self.begin(shards=2)
        place = self.path("all")
        os.mkdir(place)
        conf = self.configure(target=place)
        self.assertIn("verified: ", self.timer(conf, "--now").text)
        copied = f"{self.folder}/invoke-kv-scratch*/backup/shard-0.db"
        self.back_up_during_splits(node, conf, copied)
        self.tool("restore", os.path.join(place, self.listed(conf)[-1]["backup"]), *self.into(3))
        self.assertIn("verified: ", self.timer(conf, "--now").text)
        self.assertRegex(self.timer(conf, "--now").text, "(?s)unchanged since.*verified: ")
        self.assert_whole(self.restored(place, 2))
        self.assertEqual({shard_of(node, project) for project in PROJECTS}, {0, 1, 2, 3})
        for project in PROJECTS:
            self.assertIn('{"invoke_kv_end":100}', self.tool(*self.project_words(place, project)))

    def into(self, shards):
        return ("--config", self.make_cluster(1, shards=shards)[1].config_path)

    def test_a_slot_twice_or_not_at_all_is_refused(self):
        node = self.begin()
        before, place = self.path("before"), self.path("all")
        self.run_cli("backup", before)
        self.split("SPLIT", 0)
        self.run_cli("backup", f"file://{place}")
        after = os.path.join(place, self.listed(f"file://{place}")[0]["backup"])
        project = next(name for name in PROJECTS if shard_of(node, name) == 1)

        def described(backup):
            with open(f"{backup}/backup.json", encoding="utf-8") as file:
                return json.load(file)

        def assert_refused(shards, words):
            with open(f"{after}/backup.json", "w", encoding="utf-8") as file:
                json.dump({**manifest, "shards": shards}, file)
            for source in (after, place):
                said = self.tool("restore", source, *self.into(len(shards)), status=1)
                self.assertIn(words, said)
            self.assertIn(words, self.tool(*self.project_words(place, project), status=1))

        manifest = described(after)
        assert_refused(manifest["shards"][:1], "slots in no shard: shard 0 is from after")
        shutil.copy(f"{before}/shard-0.db", after)
        assert_refused(described(before)["shards"] + manifest["shards"][1:], "slots twice")


class ArchiveTest(SplitBackups, Archives):
    @long
    @asan
    def test_moments_before_at_and_after_splits(self):
        node = self.begin(3)
        place = self.path("place")
        archiver = Archiver(self, self.cluster, place)
        self.wait_backups(place, 1)
        counters = [Counter(project, self.cluster.nodes) for project in PROJECTS[:4]]
        for counter in counters:
            counter.start()
        wait_for_steps(*counters)
        margin = clocks_apart(self.cluster)
        moments = [time.time()]
        for words in (("SPLIT", 0), ("SPLIT", 1), ("ISOLATE", PROJECTS[0])):
            n = len(splits_of(node))
            ask_for_split(node, *words)
            wait_for(lambda n=n: len(node.shards()) > n + 1, "the split", 30, 0.002)
            moments.append(time.time())
            self.wait_done(n + 1)
        wait_for_steps(*counters)
        for counter in counters:
            counter.stopping.set()
            counter.join()
        moments.append(time.time())
        margin = max(margin, clocks_apart(self.cluster))
        self.wait_archived(self.cluster)
        with open(archiver.log, encoding="utf-8") as log:
            self.assertNotIn("gap", log.read())
        self.assertEqual(len(self.listed(f"file://{place}")), 1)

        tools = ("--node-config", node.config_path, "--program", Options.binary)
        for i, moment in enumerate(moments):
            restored = self.restored(place, 1 + i % 3, "--until", text_of(moment))
            self.assert_whole(restored)
            for counter in counters:
                self.assertEqual(counter.wrong(restored, moment, margin), [], counter.project)
            restored.stop()
            for counter in (counters[0], counters[1 + i % 3]):
                new = f"{counter.project}-at-{i}"
                words = ("project", "restore", place, counter.project, new)
                self.run_cli(*words, "--until", text_of(moment), *tools)
                self.assertEqual(counter.wrong(node, moment, margin, new), [], new)


class DataDirectoryTest(SplitBackups):
    def recover(self, node, status=0):
        words = ("recover", "--config", node.config_path, "--i-accept-data-loss")
        return self.tool(*words, status=status)

    def assert_goes_on_alone(self, node, n_shards):
        node.start()
        self.cluster.n_shards = n_shards
        self.cluster.wait_ready()
        self.assert_whole(node)
        self.assertEqual(len({shard_of(node, project) for project in PROJECTS}), n_shards)
        self.wait_done(n_shards - 1)

    def test_verify_export_and_recover(self):
        node = self.begin(3)
        self.split("SPLIT", 0)
        self.split("SPLIT", 1)
        self.cluster.wait_caught_up()
        keys = 100 * [shard_of(node, project) for project in PROJECTS].count(2)
        for each in self.cluster.nodes:
            each.kill()
        self.assertRegex(self.tool("verify", node.data), f"shard 2: .* {keys} keys.*: OK")
        self.assertIn(f"{keys} keys", self.tool("export", node.data, "2", self.path("2.sqlite")))
        self.assertIn("has shards 0 to 2",
                      self.tool("export", node.data, "3", self.path("3"), status=1))

        for path in glob.glob(f"{self.cluster[2].data}/shard-2.db*"):
            os.remove(path)
        self.assertIn("shard 2: CORRUPT", self.tool("verify", self.cluster[2].data, status=2))
        self.assertIn("shard-2.db is missing or empty: recover from another node",
                      self.recover(self.cluster[2], status=1))

        self.recover(node)
        self.assert_goes_on_alone(node, 3)
        self.assertEqual(self.split("SPLIT", 0), 3)

    def leave_a_split_in_the_log(self):
        """Kills all nodes, and returns one that has logged a split but has not applied it."""
        self.begin(3)
        fault = DiskFaults(self.cluster.directory).at_call("kill", 1, "shard-1.db.incoming-split")
        for node in self.cluster.nodes:
            node.kill()
            node.start(fault)
        self.cluster.wait_settled()
        self.cluster.leader_of().call("CLUSTER", "SPLIT", 0)
        killed = wait_for(
            lambda: self.cluster.others(*self.cluster.running()), "a node to begin the split"
        )
        for node in self.cluster.nodes:
            node.kill()
        self.assertTrue(glob.glob(f"{killed[0].data}/shard-0.db-rows-*"))
        self.assertEqual(glob.glob(f"{killed[0].data}/shard-1.db.born*"), [])
        return killed[0]

    @asan
    def test_recover_in_the_middle_of_a_split(self):
        node = self.leave_a_split_in_the_log()
        copy = shutil.copytree(node.data, self.path("copy"))
        self.assertIn("shard 1: up to entry", self.recover(node))
        for path in glob.glob(f"{node.data}/shard-1.db*"):
            name = os.path.basename(path).replace(".db", ".db.born")
            shutil.copy(path, os.path.join(copy, name))
        self.assert_goes_on_alone(node, 2)

        # A step later: the child's state is made, and not taken up.
        node.kill()
        shutil.rmtree(node.data)
        shutil.copytree(copy, node.data)
        self.assertIn("not opened yet: OK", self.tool("verify", node.data))
        said = self.tool("export", node.data, "1", self.path("1.sqlite"), status=1)
        self.assertIn("start the node", said)
        self.recover(node)
        self.assert_goes_on_alone(node, 2)
        os.remove(glob.glob(f"{copy}/shard-1.db.born-rows-*")[0])
        self.assertIn("shard 1: CORRUPT", self.tool("verify", copy, status=2))

    def test_recover_replays_more_than_a_memtable_before_a_split(self):
        node = self.begin(shard_cache="256MiB", snapshot_log_bytes="256MiB")
        node.stop()
        earlier = shutil.copytree(node.data, self.path("earlier"))
        faults = DiskFaults(self.cluster.directory)
        node.start(faults.at_call("kill", 1, "shard-1.db.incoming-split"))
        self.cluster.wait_settled()
        values = {f"bulk-{i}": os.urandom(1000) for i in range(20000 // len(PROJECTS))}
        for project in PROJECTS:
            with node.client(project) as client:
                client.call("MSET", *(word for pair in values.items() for word in pair))
        node.call("CLUSTER", "SPLIT", 0)
        node.wait_exit()
        # This is the state of a slow follower, which has logged the entries but flushed none.
        for path in glob.glob(f"{node.data}/shard-*"):
            os.remove(path)
        for path in glob.glob(f"{earlier}/shard-*"):
            shutil.copy(path, node.data)
        self.assertIn("shard 1: up to entry", self.recover(node))
        self.assert_goes_on_alone(node, 2)
        for project in PROJECTS:
            with node.client(project) as client:
                self.assertEqual(client.call("MGET", *values), list(values.values()))

"""Recovery when surviving copies are corrupt: it verifies them, and replays the surviving logs."""

import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.case import asan, big
from harness.cli import NO, REFUSED
from harness.cluster import SEED, run_server
from harness.disk import overwrite
from harness.fixtures.recovery import Recoveries, Writer
from harness.fixtures.releases import LEVEL, release_before
from harness.remedies import expect_remedy
from harness.resp import project_in_shard
from harness.segments import flip_bit
from harness.wait import require, wait_for

COLD = b"cold-value" * 3000
COUNT = 300
MOVED = project_in_shard(3, 4)  # A split of shard 1 moves this project.


class Damaged(Recoveries):
    def prepare(self, n=3, shard=1, binary=None, splits=False, **settings):
        """Leaves all nodes stopped, with a counter that was incremented after the backup."""
        cluster = self.cluster = self.make_cluster(n, shards=2, **{"scrub_interval": 0, **settings})
        for node in cluster.nodes:
            node.binary = binary
        cluster.start().wait_newest_level()
        self.shard, self.project = shard, project_in_shard(2 * shard, 4)
        self.backup = os.path.join(cluster.directory, "backup")
        cluster[1].call("SET", "key", "moved", project=MOVED)
        with cluster[1].client(self.project) as client:
            client.call("MSET", "cold", COLD, "counter", 0)
            cluster.wait_caught_up()
            self.kv("backup", self.backup)
            if splits:
                self.kv("cluster", "split", 1)
            for _ in range(COUNT):
                client.call("INCR", "counter")
        cluster.wait_caught_up()
        for node in reversed(cluster.nodes):
            node.stop()
        return cluster

    def damage_value(self, node, name="shard"):
        """The shard still opens, and only a read of the value fails."""
        paths = Path(node.data).glob(f"{name}-{self.shard}.db*")
        found = [(path, at) for path in paths if (at := path.read_bytes().find(COLD[:50])) >= 0]
        self.assertTrue(found)
        for path, at in found:
            flip_bit(path, at)

    def damage_sstables(self, node):
        """The shard no longer opens."""
        for path in Path(node.data).glob(f"shard-{self.shard}.db-rows-*"):
            overwrite(path, 0, b"not a database")

    def start(self, *nodes):
        for node in nodes:
            node.start()
        wait_for(lambda: all(node.call("PING") for node in nodes), "the survivors")

    def assert_data(self, node, count=COUNT):
        cold, counter = wait_for(
            lambda: node.call("MGET", "cold", "counter", project=self.project), "a leader"
        )
        self.assertEqual((cold == COLD, int(counter)), (True, count))

    def planned(self, plan, *fields):
        (shard,) = (one for one in plan["shards"] if one["shard"] == self.shard)
        return tuple(shard[field] for field in fields)

    def corrupt_everywhere(self, **settings):
        cluster = self.prepare(scrub_interval="200ms", **settings)
        for node in cluster.nodes:
            self.damage_value(node)
        self.start(*cluster.nodes)
        expect_remedy(self, cluster, "shards_corrupt", "replica_corrupt")
        return cluster


class QuorumLossTest(Damaged):
    def test_a_damaged_candidate_is_not_used(self):
        cluster = self.prepare(4)
        self.damage_value(cluster[1])
        self.start(cluster[1], cluster[2])
        plan = self.plan()
        self.confirm(plan)
        self.assert_data(cluster[1])
        self.assertEqual(self.planned(plan, "verified"), (True,))

    @asan
    def test_a_surviving_log_is_replayed_on_the_backup(self):
        node = self.prepare()[1]
        self.damage_sstables(node)
        self.start(node)
        plan = self.plan(*self.source(node, self.backup))
        self.damage_value(node, "recovery")
        self.assertIn("not the current", self.confirm(plan, expect=REFUSED))
        self.assertFalse(Path(node.data, "fences").exists())
        plan = self.plan(*self.source(node, self.backup))
        self.assertEqual(self.planned(plan, "source"), ("replayed",))
        self.assertCountEqual(*self.planned(plan, "projects"), [self.project, MOVED])
        self.confirm(plan)
        self.assert_data(node)
        wait_for(lambda: not list(Path(node.data).glob("recovery-*")), "the staged copies to go")

    def test_the_replayed_log_contains_a_split(self):
        cluster = self.prepare(2, splits=True)
        for node, damage in zip(cluster.nodes, (self.damage_value, self.damage_sstables)):
            damage(node)
            self.start(node)
            self.confirm(self.plan(*self.source(node, self.backup)))
            self.assert_data(node)
            self.assertEqual(node.call("GET", "key", project=MOVED), b"moved")
            self.assertCountEqual(self.kv("project", "list")[0].split(), [self.project, MOVED])
            node.stop()

    def test_shard_0_is_repaired_first(self):
        node = self.prepare(shard=0)[1]
        self.damage_sstables(node)
        self.start(node)
        plan = self.plan(*self.source(node, self.backup))
        self.assertIn("recover again", self.confirm(plan, expect=NO))
        self.confirm(self.plan())
        self.assert_data(node)

    def test_a_log_that_does_not_reach_the_backup_is_reported(self):
        node = self.prepare(trailing_entries=2)[1]
        self.damage_sstables(node)
        self.start(node)
        shown = self.kv("cluster", "recover", *self.source(node, self.backup), expect=NO)[0]
        self.assertIn("LOSES", shown.partition("shard 1:")[2])
        plan = self.plan()
        kept, logged = self.planned(plan, "last_index", "unused_log_index")
        self.assertGreaterEqual(logged - kept, COUNT)
        self.confirm(plan)
        self.assert_data(node, 0)

    def test_with_a_survivor_of_the_previous_release(self):
        cluster = self.prepare(4, binary=release_before())
        old, new = cluster[1], cluster[2]
        new.binary = None
        for node in (old, new):
            self.damage_sstables(node)
        self.start(old, new)
        plan = self.plan(*self.source(new, self.backup))
        self.assertEqual([shard["verified"] for shard in plan["shards"]], [True, True])
        self.confirm(plan)
        self.assert_data(old)
        old.wait_for_log("corrupt replica rebuilt")
        self.assertEqual(new.info()["feature_level"], str(LEVEL - 1))


class CorruptEverywhereTest(Damaged):
    @asan
    def test_a_serving_shard_is_repaired_without_loss(self):
        cluster = self.corrupt_everywhere()
        writer = Writer(cluster, self.project)
        self.addCleanup(writer.stopping.set)
        writer.start()
        self.assertIn("--from", self.kv("cluster", "recover", "--allow-empty", expect=REFUSED)[1])
        wait_for(lambda: writer.results, "a write to the corrupt shard")
        plan = self.plan(*self.source(cluster.leader_of(self.project), self.backup))
        self.assertEqual(self.planned(plan, "source", "repair"), ("replayed", True))
        self.wait_for_writes([writer])
        self.confirm(plan)
        self.kv("cluster", "status", "--wait-healthy")
        self.wait_for_writes([writer])
        counts = [count for count, _ in list(writer.results)]
        self.assertEqual(counts, sorted(set(counts)))
        self.assert_data(cluster[3])

    def test_writes_do_not_truncate_the_log_that_a_repair_needs(self):
        cluster = self.corrupt_everywhere(n=1, snapshot_log_bytes="1MiB")
        node = cluster[1]
        plan = self.plan(*self.source(node, self.backup))
        self.assertEqual(self.planned(plan, "repair"), (True,))
        with node.client(self.project) as client:
            for _ in range(200):
                client.call("MSET", *(word for i in range(50) for word in (i, b"x" * 500)))
        self.confirm(plan)
        self.assert_data(node)

    def test_the_repair_of_shard_0_reports_the_remaining_shards(self):
        cluster = self.prepare(shard=0)
        for node in cluster.nodes:
            for path in Path(node.data).glob("shard-*.db"):
                overwrite(path, 0, b"not a database")
        self.start(*cluster.nodes)
        source = self.source(cluster[3], self.backup)
        self.assertIn("recover again", self.confirm(self.plan(*source), expect=NO))
        self.confirm(self.plan(*source))
        self.assert_data(cluster[1])

    def test_a_serving_shard_goes_back_to_an_older_backup(self):
        cluster = self.corrupt_everywhere(trailing_entries=2)
        follower = cluster.others(cluster.leader_of(self.project))[0]
        plan = self.plan(*self.source(follower, self.backup))
        source, kept, committed = self.planned(plan, "source", "last_index", "known_commit")
        self.assertEqual((source, committed - kept >= COUNT), ("staged", True))
        self.confirm(plan)
        for node in cluster.nodes:
            self.assert_data(node, 0)


class OfflineTest(Damaged):
    def recover(self, node, *options, expect=0):
        words = ("recover", "--config", node.config_path, "--i-accept-data-loss", *options)
        status, out, err = run_server(*words)
        self.assertEqual(status, expect, out + err)
        return err

    def stage(self, node):
        words = ("restore", self.backup, "--stage", "1,8192", "--config", node.config_path)
        self.assertEqual(run_server(*words)[0], 0)

    def test_corruption_is_refused_until_a_backup_is_staged(self):
        cluster = self.prepare(2)
        for node, damage in zip(cluster.nodes, (self.damage_value, self.damage_sstables)):
            damage(node)
            self.assertIn("--stage 1,8192", self.recover(node, expect=1))
            self.stage(node)
            self.recover(node)
            self.start(node)
            self.assert_data(node)
            node.stop()

    def test_corruption_can_be_accepted(self):
        node = self.prepare(1, trailing_entries=2)[1]
        self.damage_value(node)
        self.stage(node)
        self.assertIn("does not continue", self.recover(node, expect=1))
        Path(node.data, "recovery-1.db").unlink()
        self.recover(node, "--allow-corrupt")
        self.cluster.start()
        self.assertEqual(int(node.call("GET", "counter", project=self.project)), COUNT)


class RandomDamageTest(Damaged):
    """Up to all survivors are damaged, and one of them crashes during the recovery."""

    def recover_once(self, host):
        words = ("cluster", "recover", *self.source(host, self.backup))
        out, err = self.kv(*words, expect=None)
        if out and not any(f"node {node.id}: lost" in out for node in self.survivors):
            self.confirm({"plan": out.split()[2]}, expect=None)
        require("nothing to recover" in err, out + err)
        return True

    def lose_and_recover(self, chance):
        cluster = self.prepare(chance.choice((3, 4, 5)), shard=chance.randrange(2))
        survivors = self.survivors = chance.sample(cluster.nodes, len(cluster.nodes) // 2)
        lost = cluster.others(*survivors)
        for node in survivors[: chance.randint(1, 2)]:
            chance.choice((self.damage_value, self.damage_sstables))(node)
        for node in lost:
            self.wipe(node, join=chance.choice(("yes", "no")))
        self.start(*survivors, *chance.sample(lost, chance.randint(0, len(lost))))
        host, victim = chance.choice(survivors), chance.choice(survivors)
        plan = self.plan(*self.source(host, self.backup))
        with ThreadPoolExecutor(1) as pool:
            pool.submit(self.confirm, plan, expect=None)
            time.sleep(chance.uniform(0, 1.5))  # This chooses the moment of the crash.
            victim.kill()
        self.start(victim)
        wait_for(lambda: self.recover_once(host), "the recovery", 120)
        for node in lost:
            self.kv("cluster", "replace", node.id)
        cluster.start(120)
        self.kv("cluster", "status", "--wait-healthy", "--within", "100s")
        self.assert_data(lost[0])
        for node in cluster.nodes:
            node.stop()
            self.assertEqual(run_server("verify", node.data)[0], 0)

    @big
    def test_nothing_is_lost(self):
        for number in range(6):
            self.lose_and_recover(random.Random(SEED + number))

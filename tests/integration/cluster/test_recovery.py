"""Online recovery of shards that have lost their quorum. test_runbook.py executes the procedure."""

import contextlib
import glob
import json
import os
import random
import shutil
import time
from concurrent.futures import ThreadPoolExecutor

from harness.audit import audit_records
from harness.case import big, long, sanitizer
from harness.cli import LOCAL, REFUSED
from harness.cluster import SEED
from harness.fixtures.archive import Archiver
from harness.fixtures.placement import PROJECTS, SHARDS, fill
from harness.fixtures.recovery import Recoveries, Writer
from harness.remedies import expect_remedy
from harness.resp import ConnectionLost, ReplyError
from harness.wait import require, wait_for


class RecoveryTest(Recoveries):
    @sanitizer
    def test_refusals_and_what_clients_see(self):
        cluster = self.cluster = self.make_cluster(3, shards=1)
        cluster.require_authentication()
        self.login = ("--user", "admin", "--secret-file", cluster.settings["admin_token_file"])
        node, *lost = cluster.start().nodes
        cluster.wait_newest_level()
        self.assertIn("nothing to recover", self.kv("cluster", "recover", expect=REFUSED)[1])
        with self.assertRaisesRegex(ReplyError, "NOPERM"):
            node.call("CLUSTER", "RECOVER", "PLAN", credentials=("service", cluster.service_secret))
        for words in ("PLAN X", "CONFIRM", "STATUS 1", "PROJECTS 0 X 0 0", "PROJECTS 0 STAGED 9 0"):
            with self.assertRaisesRegex(ReplyError, "syntax error|unknown_shard"):
                node.call("CLUSTER", "RECOVER", *words.split())
        node.call("PROJECT", "CREATE", "default")
        session = node.call("ONCE", "OPEN")
        node.call("ONCE", session, 1, "SET", "key", "kept")
        kept = node.call("GETVER", "key")
        cluster.wait_caught_up()
        node.stop()
        with lost[0].client() as client:
            client.call("SET", "key", "lost")
            lost_version, token = client.call("GETVER", "key")[1], client.call("TOKEN")
        for one in lost:
            one.kill()
        node.start()
        wait_for(lambda: node.call("PING"), "the survivor")

        plan = self.plan()
        self.assertEqual((plan["lost_nodes"], plan["shards"][0]["projects"]), ([2, 3], ["default"]))
        self.assertIn("not the current", self.confirm({"plan": "1234"}, expect=REFUSED))
        with node.client() as watcher:
            watcher.call("CONSISTENCY", "EVENTUAL")
            watcher.send("WATCHKEYS", "")
            reply = watcher.read(raise_errors=False)
            self.confirm(plan)
            # The recovery ends the watch, unless the feed has become stale first.
            with contextlib.suppress(ConnectionLost):
                while isinstance(reply, list):
                    reply = watcher.read(raise_errors=False)
                self.assertIn(reply.code, ("GONE", "STALE"))
        self.confirm(plan, expect=REFUSED)
        (record,) = audit_records(node.log(), action="cluster.recover-shards", outcome="ok")
        self.assertEqual((record["target"], record["role"]), (plan["plan"], "admin"))

        with self.assertRaisesRegex(ReplyError, "NOSESSION"):
            node.call("ONCE", session, 2, "SET", "key", "again")
        with self.assertRaisesRegex(ReplyError, "GONE"):
            node.call("WATCHKEYS", "", "FROM", lost_version)
        with node.client() as client:
            client.call("CONSISTENCY", "SESSION", token)
            self.assertEqual(client.call("GETVER", "key"), kept)
            client.call("SET", "key", "new")
            self.assertTrue(lost_version < client.call("GETVER", "key")[1] < 2**53)

    @sanitizer
    def test_a_shard_without_replicas_comes_from_a_backup(self):
        cluster = self.cluster = self.make_placed("abcd").start()
        voters = self.settle(cluster)
        fill(cluster[1], "before")
        backup = os.path.join(cluster.directory, "backup")
        self.kv("backup", backup)
        lost = [cluster[node] for node in voters[1]]
        gone = self.lose_all_replicas(voters)
        (node,) = cluster.running()
        self.assertIn("no copy", self.confirm(self.plan(expect=REFUSED), expect=REFUSED))
        self.assertEqual(self.plan("--allow-empty")["shards"][1]["source"], "empty")
        self.kv("cluster", "recover", *self.source(node, backup + "-missing"), expect=LOCAL)
        plan = self.plan(*self.source(node, backup))
        for number in gone:
            shard = plan["shards"][number]
            self.assertEqual((shard["source"], shard["projects"]), ("staged", [PROJECTS[number]]))
        self.confirm(plan)
        self.assert_filled(node, "before")
        self.assertEqual(glob.glob(f"{node.data}/recovery-*"), [])
        self.bring_back(lost)

    @long
    def test_the_archive_is_replayed_and_continues(self):
        cluster = self.cluster = self.make_placed("abcd").start()
        voters = self.settle(cluster)
        target = os.path.join(cluster.directory, "target")
        Archiver(self, cluster, target)
        self.wait_backups(target, 1)
        fill(cluster[1], "archived")
        self.wait_archived(cluster)
        self.lose_all_replicas(voters)
        (node,) = cluster.running()
        self.confirm(self.plan(*self.source(node, target)))
        self.assert_filled(node, "archived")
        self.kv("backup", f"file://{target}")
        for lost in cluster.others(node):
            self.wipe(lost)
            self.kv("cluster", "replace", lost.id)
            lost.start()
        self.settle(cluster)
        fill(node, "later")
        self.wait_archived(cluster, 120)
        self.assert_filled(self.restore(cluster, target, "latest"), "later")

    def test_a_split_that_only_the_backup_knows(self):
        cluster = self.cluster = self.start_cluster(3, shards=2)
        cluster.wait_newest_level()
        fill(cluster[1], "before")
        cluster.wait_caught_up()
        cluster[1].stop()
        fill(cluster[2], "later")
        self.kv("cluster", "split", 1)
        backup = os.path.join(cluster.directory, "backup")
        self.kv("backup", backup)
        for node in cluster.running():
            node.kill()
        cluster[1].start()
        wait_for(lambda: cluster[1].call("PING"), "the survivor")
        plan = self.plan(*self.source(cluster[1], backup))
        self.assertEqual([shard["source"] for shard in plan["shards"]], ["staged"] * 3)
        self.confirm(plan)
        self.assert_filled(cluster[1], "later")

    def test_a_backup_from_before_a_split_replaces_corrupt_shards(self):
        cluster = self.cluster = self.start_cluster(3, shards=2)
        older = os.path.join(cluster.directory, "older")
        self.kv("backup", older)
        fill(cluster[1], "before")
        backup = os.path.join(cluster.directory, "backup")
        self.kv("backup", backup)
        self.kv("cluster", "split", 1)
        cluster.wait_caught_up()
        for node in cluster.nodes:
            node.stop()
        for path in glob.glob(f"{cluster.directory}/node-*/data/shard-[12].db"):
            with open(path, "r+b") as file:
                file.write(b"not a database")
        for node in cluster.nodes:
            node.start()
        wait_for(lambda: all(node.shards()[0]["leader"] for node in cluster.nodes), "shard 0")
        newest = self.plan(*self.source(cluster[2], backup))["shards"][1]
        # An interrupted recovery leaves such a copy of the parent too, and it may be the only one.
        self.assertEqual(self.plan(*self.source(cluster[2], older))["shards"][1], newest)
        plan = self.plan(*self.source(cluster[2], backup))
        parent, child = (shard["projects"] for shard in plan["shards"])
        self.assertEqual((plan["lost_nodes"], sorted(parent + child)), ([], sorted(PROJECTS[3:])))
        self.confirm(plan)
        self.kv("cluster", "status", "--wait-healthy")
        self.assert_filled(cluster[3], "before")
        self.assertCountEqual(self.kv("project", "list")[0].split(), PROJECTS)
        self.kv("backup", backup + "-after")

    def test_a_read_replica_is_the_only_survivor(self):
        cluster = self.cluster = self.start_cluster(1, shards=SHARDS)
        voter, reader = cluster[1], cluster.add_node()
        reader.settings["role"] = "reader"
        cluster.write_configs()
        cluster.reload()
        reader.start()
        self.kv("cluster", "add", reader.id)
        fill(voter, "before")
        cluster.wait_caught_up()
        voter.kill()
        self.assertIn("restart a read replica", self.kv("cluster", "recover", expect=REFUSED)[1])
        reader.stop()
        del reader.settings["role"]
        reader.write_config()
        reader.start()
        wait_for(lambda: reader.call("PING"), "the former read replica")
        self.confirm(self.plan())
        self.assert_filled(reader, "before")
        self.kv("cluster", "remove", voter.id)
        cluster.drop_node(voter)
        cluster.reload()
        self.bring_back([voter])  # A sole voter needs no election, and nobody lists it any more.

    def test_wiped_nodes_run_during_the_recovery(self):
        cluster = self.cluster = self.start_cluster(3, shards=SHARDS)
        fill(cluster[1], "before")
        cluster.wait_caught_up()
        lost = cluster.others(cluster[1])
        for node in lost:
            node.kill()
        for node in lost:
            shutil.rmtree(node.data)
            node.start()
        expect_remedy(self, cluster, "quorum_refused", "bootstrapping")
        self.assertNotIn("rollback", self.kv("cluster", "status", expect=None)[0])
        self.confirm(self.plan())
        for node in lost:
            self.kv("cluster", "replace", node.id)
        self.kv("cluster", "status", "--wait-healthy")
        cluster.wait_settled(60)
        for node in cluster.nodes:
            self.assert_filled(node, "before")

    def add_voter(self):
        node = self.cluster.add_node()
        self.cluster.write_configs()
        self.cluster.reload()
        node.start()
        self.kv("cluster", "add", node.id)
        return node

    def test_a_majority_that_the_survivor_never_met_is_fenced(self):
        cluster = self.cluster = self.start_cluster(3, shards=1)
        cluster.wait_newest_level()
        survivor = cluster[1]
        survivor.stop()
        unknown = [self.add_voter() for _ in range(4)]
        for node in cluster.running():
            node.kill()
        survivor.start()
        wait_for(lambda: survivor.call("PING"), "the survivor")
        self.confirm(self.plan())
        survivor.call("SET", "key", "recovered")
        written = survivor.call("GETVER", "key")
        self.bring_back(unknown)
        self.assertEqual(survivor.call("GETVER", "key"), written)

    def test_a_later_member_that_lacks_the_list_is_not_fenced(self):
        cluster = self.cluster = self.start_cluster(2, shards=1)
        cluster.wait_newest_level()
        cluster[2].kill()
        self.confirm(self.plan())
        later = self.add_voter()
        later.stop()
        os.remove(f"{later.data}/fences")
        later.start()
        wait_for(lambda: later.call("SET", "key", "value"), "a write that needs the new member")
        wait_for(lambda: os.path.exists(f"{later.data}/fences"), "the list")


class RandomLossTest(Recoveries):
    """A write to an old leader would show as a version that is lower than its predecessor's."""

    def recover_despite_a_crash(self, chance, victim):
        plan = self.plan()
        with ThreadPoolExecutor(1) as pool:
            pool.submit(self.confirm, plan, expect=None)
            time.sleep(chance.uniform(0, 1))  # This chooses the moment of the crash.
            victim.kill()
        victim.start()

        def is_recovered():
            out, err = self.kv("cluster", "recover", "--json", expect=None)
            if out and json.loads(out)["lost_nodes"] == plan["lost_nodes"]:
                self.confirm(json.loads(out))
            require("nothing to recover" in err, out + err)
            return True

        wait_for(is_recovered, "the recovery", 120)

    def lose_quorums(self, cluster, choose_voters):
        self.cluster = cluster
        chance = random.Random(SEED)
        fill(cluster[1], "before")
        for node in cluster.nodes:  # A restart flushes the feature level.
            node.stop()
        cluster.start()
        writers = [Writer(cluster, project) for project in PROJECTS]
        for writer in writers:
            self.addCleanup(writer.stopping.set)
            writer.start()
        for are_restarted in chance.sample((False, True), 2):
            self.wait_for_writes(writers)
            lost = [cluster[node] for node in chance.sample(sorted(choose_voters(chance)), 2)]
            for node in lost:
                node.kill()
            survivors = cluster.running()
            for node in lost if are_restarted else ():
                self.wipe(node, join=chance.choice(("yes", "no")))
                node.start()
            self.recover_despite_a_crash(chance, chance.choice(survivors))
            self.wait_for_writes(writers)
            if not are_restarted:
                self.bring_back(lost)
                for node in lost:
                    self.wipe(node)
                    if chance.random() < 0.5:
                        node.start()
            for node in lost:
                self.kv("cluster", "replace", node.id)
            cluster.start(120)
            self.kv("cluster", "status", "--wait-healthy", "--within", "100s")
            self.assert_filled(lost[0], "before")
        for writer in writers:
            results = list(writer.results)
            for (count, version), (next_count, next_version) in zip(results, results[1:]):
                self.assertLess(version, next_version)
                is_recovered = next_version - version > 100_000
                self.assertTrue(count < next_count or is_recovered, results)

    @big
    def test_without_replicas(self):
        self.lose_quorums(self.start_cluster(3, shards=SHARDS), lambda _: {1, 2, 3})

    @big
    def test_with_replicas(self):
        cluster = self.make_placed("abcde").start()
        self.lose_quorums(cluster, lambda chance: self.settle(cluster)[chance.randrange(SHARDS)])

"""Neighbouring releases side by side: a rolling upgrade under load, and the way back."""

import itertools
import os
import random
import subprocess
import tempfile
import time

from harness.case import ClusterTest, quick
from harness.cli import invoke_kv
from harness.cluster import Options, run_server
from harness.fixtures.releases import (
    LEVEL,
    RELEASES,
    build_release,
    digests,
    level_2_release,
    level_3_release,
    next_release,
    release_before,
    stop_in_one_state,
)
from harness.fixtures.replies import as_map
from harness.load import Load
from harness.resp import ReplyError
from harness.wait import wait_for


class UpgradeTest(ClusterTest):
    old = None  # the server of the release before, where a test has it

    def releases(self, node):
        nodes = map(as_map, as_map(node.call("CLUSTER", "MEMBERS"))["nodes"])
        return {each["id"]: each["release"].decode() for each in nodes}

    def level(self, node):
        return as_map(node.call("CLUSTER", "MEMBERS"))["level"]

    def sees_all(self, node):
        return all(as_map(each)["connected"] for each in as_map(node.call("CLUSTER", "MEMBERS"))["nodes"])

    def go_back(self, node):
        status, out, err = run_server("go-back", "--config", node.config_path, timeout_s=120)
        self.assertEqual(status, 0, out + err)

    def restart(self, cluster, node, binary, needs_snapshot=False):
        node.stop()
        installed = node.log().count("snapshot installed")
        if needs_snapshot:
            cluster.wait_ready(60)
            # This is far more log than a leader retains for a follower.
            with cluster.running()[0].client("filler") as client:
                for _ in range(100):
                    client.call("SET", "fill", b"x" * 70000)
        if node.binary is None and binary is not None and binary == self.old:
            self.go_back(node)
        node.binary = binary
        node.start()
        cluster.wait_ready(60)
        # To know the leaders it takes no links between those who follow; orders about levels need them.
        wait_for(lambda: all(map(self.sees_all, cluster.running())), "all links to be up")
        if needs_snapshot:
            wait_for(lambda: node.log().count("snapshot installed") > installed, "a snapshot", 60)

    def wait_for_level(self, cluster, level):
        wait_for(lambda: {self.level(node) for node in cluster.running()} == {level}, "the common level", 60)

    def waiting(self, node):
        return as_map(node.call("CLUSTER", "LEVEL"))

    def use_everything(self, node, name):
        """Whatever reaches logs, databases and other nodes in a form of its own."""
        client = node.client(name)
        client.call("MSET", "a", "1", "b", "2" * 70000)
        # Digests would differ if it expired between the stops of two nodes.
        client.call("SET", "short", "x", "PX", "3600000")
        client.call("INCRBYFLOAT", "a", "0.5")
        client.call("EVAL", "redis.call('SET', KEYS[1], ARGV[1]); return redis.call('GET', KEYS[1])", "1", "lua", name)
        session = client.call("ONCE", "OPEN")
        self.assertEqual(client.call("ONCE", session, "1", "INCR", "once"), client.call("ONCE", session, "1", "INCR", "once"))
        client.call("ATOMIC", "CHECK", "lock", "0", "SET", "lock", name)
        client.call("MULTI")
        client.call("APPEND", "a", "x")
        client.call("DEL", "b")
        self.assertEqual(len(client.call("EXEC")), 2)
        for command in ("HSET h f v", "RPUSH l a b", "BLPOP l 1", "SADD s m", "ZADD z 0.1 m", "XADD x * f v",
                        "XGROUP CREATE x g 0", "XREADGROUP GROUP g c STREAMS x >", "QADD q job", "SETBIT bits 9 1", "MOVE s 1"):
            client.call(*command.split())
        node.call("PROJECT", "CREATE", f"{name}-made", "QUOTA", "1000000", "TOKEN", "READONLY")

    def test_from_the_release_before(self):
        """Each node, and all of them, can go back until the new level is used."""
        self.old = old = release_before()
        cluster = self.make_cluster(shards=4, trailing_entries=0, snapshot_log_bytes="64KiB")
        for node in cluster.nodes:
            node.binary = old
        cluster.start()
        first, second, third = cluster.nodes
        projects = [f"project-{i}" for i in range(4)]
        number = itertools.count()

        def move(node, binary, needs_snapshot=False):
            self.restart(cluster, node, binary, needs_snapshot)
            load.wait_for_writes(20, 60)
            self.assertEqual({self.level(each) for each in cluster.nodes}, {LEVEL - 1})
            for each in cluster.nodes:
                self.use_everything(each, f"all-{next(number)}")

        self.wait_for_level(cluster, LEVEL - 1)
        with Load([first, second, third], projects, writers_per_project=1, pause_s=0.002) as load:
            load.wait_for_writes(20, 60)
            move(second, None)
            # Asked through a node that does not know the new level.
            code, out, _ = invoke_kv([first], "cluster", "level")
            self.assertEqual(code, 0, out)
            self.assertRegex(out, rf"level {LEVEL} waits for node 1 \(release \S+\), node 3 \(release \S+\)\n")
            # A leader retains its log for a minute after it has sent a snapshot. The others restart
            # after the first node, so that they retain nothing for it below.
            for node, binary in ((first, None), (second, old), (second, None), (third, None)):
                move(node, binary)
            self.assertGreater(self.waiting(first)["rises_in_ms"], 80000000)
            for binary in (old, None):
                for node in cluster.nodes:
                    # The first node gets its snapshot from the other release, in both directions.
                    move(node, binary, needs_snapshot=node is first)
            self.assertEqual(first.call("CLUSTER", "LEVEL", "RAISE", LEVEL), "OK")
            self.wait_for_level(cluster, LEVEL)
            load.wait_for_writes(20, 60)
            # What the log holds from here on the release before cannot apply.
            first.stop()
            status, _, err = run_server("go-back", "--config", first.config_path)
            self.assertEqual((status, f"feature level {LEVEL}, which the previous release cannot read" in err), (1, True), err)
            first.binary = old
            first.start()
            self.assertNotEqual(first.wait_exit(), 0)
            first.wait_for_log(f"this release supports formats 2 to 5 and levels up to {LEVEL - 1}; start the release that wrote it")
            load.wait_for_writes(20, 60)
            first.binary = None
            first.start()
            cluster.wait_ready(60)
        cluster.wait_caught_up()
        for node in cluster.nodes:
            self.assertEqual(load.lost(node), [])
            self.assertEqual(node.info("cluster")["digest_mismatches"], "0")
        stop_in_one_state(cluster)
        self.assertEqual(len(digests(first)), 4)
        self.assertEqual(digests(first), digests(second))
        self.assertEqual(digests(first), digests(third))

    def test_through_every_release_without_finalizing(self):
        """The first upgraded node makes the cluster enable the previous level, which still allows a rollback."""
        self.old = release_before()
        cluster = self.make_cluster(shards=2)
        for node in cluster.nodes:
            node.binary = level_2_release()
        cluster.start()
        self.wait_for_level(cluster, 2)
        cluster[1].call("SET", "kept", "1")
        earlier = [(build_release(RELEASES[level]), level - 1) for level in range(3, LEVEL)]
        for binary, level in (*earlier, (None, LEVEL - 1), (self.old, LEVEL - 1)):
            for node in cluster.nodes:
                self.restart(cluster, node, binary)
                self.wait_for_level(cluster, level)
                self.assertEqual(node.call("GET", "kept"), b"1")

    def test_a_backup_of_the_release_before_is_restored(self):
        before = self.make_cluster(n=1, shards=2)
        before[1].binary = release_before()
        before.start()
        self.wait_for_level(before, LEVEL - 1)
        self.use_everything(before[1], "shop")
        after = self.make_cluster(n=1, shards=2)
        with tempfile.TemporaryDirectory() as directory:
            backup = os.path.join(directory, "backup")
            self.assertEqual(invoke_kv(before.nodes, "backup", backup)[0], 0)
            status, _, err = run_server("restore", backup, "--config", after[1].config_path)
            self.assertEqual(status, 0, err)
        after.start()
        self.wait_for_level(after, LEVEL)
        self.assertEqual(after[1].client("shop").call("GETVER", "a"), before[1].client("shop").call("GETVER", "a"))
        self.use_everything(after[1], "later")

    def test_go_back_refuses_a_level_that_is_only_in_the_log(self):
        cluster = self.make_cluster(n=1, shards=1)
        node = cluster[1]
        node.binary = release_before()
        cluster.start()
        self.wait_for_level(cluster, LEVEL - 1)
        self.restart(cluster, node, None)
        node.call("CLUSTER", "LEVEL", "RAISE", LEVEL)
        self.wait_for_level(cluster, LEVEL)
        node.kill()
        status, _, err = run_server("downgrade", "--config", node.config_path)
        self.assertEqual((status, f"uses feature level {LEVEL}" in err), (1, True), err)

    def test_newer_commands_wait_for_a_member_that_is_down(self):
        cluster = self.make_cluster(shards=1)
        for node in cluster.nodes:
            node.binary = level_3_release()
        cluster.start()
        self.wait_for_level(cluster, 3)
        for node in cluster.nodes:
            node.stop()
            node.binary = None
        for node in cluster.nodes[:2]:
            node.start()
        cluster.wait_ready(60)
        cluster[1].call("SET", "key", "value")
        # The reply can come from the leader, but a node learns the level from its own replica.
        cluster.wait_caught_up()
        # The third node may return with a release that cannot apply these commands.
        script = ("EVAL", "redis.call('TIME') return redis.call('PUBLISH', 'c', 'm')", 0)
        bits = [("SETBIT", "bits", 1, 1), ("EVAL", "return redis.call('GETBIT', 'bits', 0)", 0)]
        levels = {("PUBLISH", "c", "m"): 4, script: 4, ("CREDENTIAL", "CREATE", "early", "admin"): 4, **dict.fromkeys(bits, 5)}
        levels.update({("PFADD", "h"): 6, ("EVAL", "return redis.call('PFADD', 'h')", 0): 6, ("BLPOP", "l", 1): 6})
        with cluster[1].client(timeout_s=60) as client:
            for level, reply in zip(levels.values(), client.pipeline(list(levels))):
                self.assertIn(f"needs feature level {level}, see CLUSTER", str(reply))
            self.assertIn(b"db0:keys=1,", client.call("INFO", "keyspace"))
        cluster[3].start()
        self.wait_for_level(cluster, LEVEL - 1)
        self.assertEqual(cluster[1].call(*script), 0)
        self.assertEqual([cluster[1].call(*command) for command in bits], [0, 0])

    def test_going_back_is_killed(self):
        """Whenever that is, another attempt ends it, and nothing is lost."""
        cluster = self.make_cluster(n=1, shards=2)
        node = cluster[1]
        node.binary = level_2_release()
        cluster.start()
        self.wait_for_level(cluster, 2)
        for number in range(8):
            project = f"project-{number}"
            with node.client(project) as client:
                for first in range(0, 4000, 500):
                    client.call("MSET", *[word for i in range(first, first + 500) for word in (f"key-{i}", f"{project}-{i}")])
                client.call("SET", "long", project * 10000)
        before = None
        for round_number in range(4):
            # This release would raise the level at once. That of level 3 converts the files and stays at level 2.
            self.restart(cluster, node, level_3_release())
            node.call("SET", "round", str(round_number))
            node.stop()
            for _ in range(5):
                process = subprocess.Popen(
                    [Options.binary, "go-back", "--config", node.config_path], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
                )
                time.sleep(random.random() * 0.3)
                process.kill()
                process.wait()
            self.go_back(node)
            files = [name for name in os.listdir(node.data) if name.startswith("shard-") and not name.endswith(".db")]
            self.assertEqual(files, [])
            self.go_back(node)  # there is nothing to do
            node.binary = level_2_release()
            node.start()
            cluster.wait_ready(60)
            self.assertEqual(node.call("GET", "round"), str(round_number).encode())
            found = []
            for number in range(8):
                with node.client(f"project-{number}") as client:
                    found.append((client.call("DBSIZE"), client.call("GET", "key-3999"), client.call("GET", "long")))
            self.assertEqual(found[0], (4001, b"project-0-3999", b"project-0" * 10000))
            self.assertIn(before, (None, found))
            before = found

    @quick
    def test_rolling_upgrade_under_load_and_back(self):
        cluster = self.start_cluster(shards=4)
        stays = cluster[1]
        self.wait_for_level(cluster, LEVEL)
        own = self.releases(stays)[1]
        projects = [f"project-{i}" for i in range(4)]
        with Load([stays], projects, writers_per_project=1, pause_s=0.002) as load:
            load.wait_for_writes(20, 60)
            for number in (2, 3):
                self.restart(cluster, cluster[number], next_release())
                load.wait_for_writes(20, 60)
            wait_for(lambda: self.releases(stays) == {1: own, 2: "99.0.0", 3: "99.0.0"}, "the releases")
            # What the next release brings has to wait for the last one.
            self.assertEqual([self.level(node) for node in cluster.nodes], [LEVEL] * 3)
        self.assertEqual([text for _, _, text in load.errors()], [])
        with Load([cluster[3]], projects, writers_per_project=1, pause_s=0.002) as later:
            # One goes back: nothing was written yet that it could not read.
            self.restart(cluster, cluster[2], None)
            later.wait_for_writes(20, 60)
            self.restart(cluster, cluster[2], next_release())
            self.restart(cluster, stays, next_release())
            self.assertEqual(stays.call("CLUSTER", "LEVEL", "RAISE", LEVEL + 1), "OK")
            self.wait_for_level(cluster, LEVEL + 1)
            later.wait_for_writes(20, 60)
        self.assertEqual([text for _, _, text in later.errors()], [])
        cluster.wait_caught_up()
        for node in cluster.nodes:
            self.assertEqual(load.lost(node), [])
            self.assertEqual(later.lost(node), [])

    @quick
    def test_levels_that_are_too_far_apart(self):
        """A release that skips a level is refused by nodes of the old one, and they by it, until
        all have gone through the level between."""
        cluster = self.start_cluster(shards=1)
        self.wait_for_level(cluster, LEVEL)
        third = cluster[3]
        cluster[1].call("SET", "before", "1")
        third.stop()
        third.binary = next_release("far")
        third.start()
        refusal = r"only neighbouring levels work together; upgrade one level at a time"
        for node in cluster.nodes:
            node.wait_for_log(refusal)
        third.wait_for_log(f"node 1 runs release [0-9.]+ .level {LEVEL}. and node 3 supports level {LEVEL + 2}")
        # The others go on, and the level gates nothing else: what it says to clients it says.
        self.assertEqual(cluster[2].call("SET", "meanwhile", "2"), "OK")
        self.assertEqual(third.call("PING"), "PONG")
        self.assertEqual(self.level(cluster[1]), LEVEL)
        third.stop()
        third.binary = None
        third.start()
        cluster.wait_ready(60)
        for number in (1, 2, 3):
            self.restart(cluster, cluster[number], next_release())
        # No node runs this release any more: now it is a neighbour, and there is nothing to go back to.
        self.restart(cluster, third, next_release("far"))
        self.wait_for_level(cluster, LEVEL + 1)
        self.assertEqual(third.call("GET", "before"), b"1")
        self.assertEqual(third.call("GET", "meanwhile"), b"2")

    @quick
    def test_operators_say_when(self):
        cluster = self.start_cluster(shards=2)
        first, second, third = cluster.nodes
        self.wait_for_level(cluster, LEVEL)
        for node in (first, second):
            self.restart(cluster, node, next_release())
        with self.assertRaisesRegex(ReplyError, f"node 3 runs release .* up to {LEVEL}: upgrade it first"):
            first.call("CLUSTER", "LEVEL", "RAISE", LEVEL + 1)
        self.restart(cluster, third, next_release())
        wait_for(lambda: self.waiting(second)["rises_in_ms"] > 0, "the day to begin")
        # Told to one node, it holds for all, and through restarts.
        self.assertEqual(third.call("CLUSTER", "LEVEL", "AFTER", "NEVER"), "OK")
        wait_for(lambda: {self.waiting(node)["after_ms"] for node in cluster.nodes} == {-1}, "all to hear of it")
        self.restart(cluster, second, next_release())
        self.assertEqual(self.waiting(second)["after_ms"], -1)
        self.assertEqual(self.waiting(second)["level"], LEVEL)
        code, out, _ = invoke_kv([first], "cluster", "status")
        self.assertEqual((code, f"  (upgrade not finalized: feature level {LEVEL + 1} is pending" in out), (0, True), out)
        code, out, _ = invoke_kv([first], "cluster", "level", "--after", "1s")
        self.assertEqual(code, 0, out)
        self.wait_for_level(cluster, LEVEL + 1)
        code, out, _ = invoke_kv([first], "cluster", "level")
        self.assertEqual((code, out), (0, f"feature level {LEVEL + 1} is enabled, the newest that the nodes support\n"))

    def test_a_removed_node_that_still_runs_holds_no_level_back(self):
        cluster = self.start_cluster(shards=1)
        self.wait_for_level(cluster, LEVEL)
        for node in cluster.nodes[1:]:
            self.restart(cluster, node, next_release())
        for words in (("transfer", 0, "--to", 2), ("remove", 1), ("level", LEVEL + 1)):
            code, _, err = invoke_kv(cluster.nodes, "cluster", *words)
            self.assertEqual(code, 0, f"{words}: {err}")
        self.assertEqual([self.level(node) for node in cluster.nodes], [LEVEL, LEVEL + 1, LEVEL + 1])

    @quick
    def test_a_restored_cluster_waits_for_nobody(self):
        """It has no release before to go back to."""
        before = self.start_cluster(n=1, shards=1)
        self.wait_for_level(before, LEVEL)
        with tempfile.TemporaryDirectory() as directory:
            backup = os.path.join(directory, "backup")
            self.assertEqual(invoke_kv(before.nodes, "backup", backup)[0], 0)
            after = self.make_cluster(n=1, shards=1)
            after[1].binary = next_release()
            where = ("--node-config", after[1].config_path, "--program", next_release())
            code, _, err = invoke_kv(after.nodes, "restore", backup, *where)
            self.assertEqual(code, 0, err)
        after.start()
        self.wait_for_level(after, LEVEL + 1)

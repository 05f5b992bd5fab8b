"""Shards split while clients work: docs/splits.md."""

import os
import time

from harness import resp
from harness.case import quick, sanitizer
from harness.fixtures.splits import PROJECTS, Splits, shard_of, splits_of
from harness.resp import ReplyError
from harness.wait import wait_for

VOTING = ("leader", "follower", "candidate")


class SplitTest(Splits):
    @quick
    @sanitizer
    def test_while_clients_count(self):
        cluster = self.begin()
        with self.counting():
            for child, parent in enumerate((0, 1, 0), 1):
                self.assertEqual(self.split("SPLIT", parent), child)
        self.assertEqual({shard_of(cluster[1], project) for project in PROJECTS}, {0, 1, 2, 3})
        self.assertEqual(sum(node.log().count("snapshot installed") for node in cluster.nodes), 0)
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        self.check_keys()
        self.assertEqual(len(cluster[2].call("PROJECT", "LIST", "COUNT", 100)[1]), len(PROJECTS))
        for node in cluster.nodes:
            self.assertEqual([name for name in os.listdir(node.data) if "born" in name], [])

    def test_on_some_of_five_nodes(self):
        cluster = self.begin(5, shards=2, replicas=3)
        wait_for(lambda: any(n.info()["shards_held"] == "1" for n in cluster.nodes), "a map")
        with self.counting():
            for parent in (1, 0, 2, 3):
                self.split("SPLIT", parent)

            def held():
                return sorted(int(node.info()["shards_held"]) - 1 for node in cluster.nodes)

            wait_for(lambda: held() == [3] * 5, "the new shards to be spread", 90)
        self.check_keys()

    def test_a_voter_of_a_child_does_not_become_a_reader(self):
        cluster = self.begin(5, replicas=3)
        # A child that began with more voters would have some that are about to leave it.
        wait_for(lambda: all(n.shards()[0]["voters"] == 3 for n in cluster.nodes), "three voters")
        for _ in range(2):  # a single child is too light to be moved
            self.split("SPLIT", 0)

        def voter_of_a_child_only():
            for node in cluster.nodes:
                shards = node.shards()
                votes = [k for k in shards if shards[k]["role"] in VOTING]
                if votes and 0 not in votes:
                    return node, votes[0]
            return None

        node, child = wait_for(voter_of_a_child_only, "moves", 90)
        node.stop()
        node.settings["role"] = "reader"
        node.write_config()
        node.start()
        self.assertNotEqual(node.wait_exit(), 0)
        self.assertIn(f"role = reader, but this node votes in shard {child}", node.log())

    def test_what_a_project_has_goes_along(self):
        node = self.begin()[2]
        with node.client("shop") as client:
            client.call("SET", "timed", "1", "EX", 1000)
            client.call("SET", "soon", "1", "PX", 1500)
            client.call("SET", "large", b"x" * 100000)
            client.call("PROJECT", "SET-QUOTA", "shop", 200000)
            sha = client.call("SCRIPT", "LOAD", "return redis.call('INCR', KEYS[1])")
            session = client.call("ONCE", "OPEN")
            self.assertEqual(client.call("ONCE", session, 1, "INCR", "n"), 1)
            version = client.call("GETVER", "large")
            position = client.call("TOKEN")
            child = self.split("ISOLATE", "shop")
            self.assertEqual(shard_of(node, "shop"), child)
            self.assertEqual(client.call("ONCE", session, 1, "INCR", "n"), 1)
            self.assertEqual(client.call("EVALSHA", sha, 1, "n"), 2)
            self.assertEqual(client.call("GETVER", "large"), version)
            self.assertGreater(client.call("TTL", "timed"), 900)
            self.assertIn("QUOTA", str(client.pipeline([("SET", "more", b"x" * 100000)])[0]))
            wait_for(lambda: client.call("GET", "soon") is None, "a key to expire")
        with self.cluster[3].client("shop") as client:
            client.call("CONSISTENCY", "SESSION", position)
            self.assertEqual(client.call("GET", "n"), b"2")
        self.assertEqual({shard_of(node, project) for project in PROJECTS}, {0})
        with self.assertRaisesRegex(ReplyError, "a single slot"):
            node.call("CLUSTER", "ISOLATE", "shop")
        with self.assertRaisesRegex(ReplyError, "from 0 to 1"):
            node.call("CLUSTER", "SPLIT", 2)

    def test_a_scan_goes_on(self):
        with self.begin()[2].client(PROJECTS[0]) as client:
            cursor, keys = client.call("SCAN", 0, "COUNT", 30)
            self.split("ISOLATE", PROJECTS[0])
            while cursor != b"0":
                cursor, more = client.call("SCAN", cursor, "COUNT", 30)
                keys += more
        self.assertEqual(set(keys), {b"key-%d" % i for i in range(100)})

    def test_a_session_is_valid_in_all_shards_of_its_kin(self):
        node = self.begin(1)[1]
        self.split("ISOLATE", "shop")
        with node.client("shop") as here, node.client(PROJECTS[0]) as there:
            session = here.call("ONCE", "OPEN", "TTL", 10000)
            for _ in range(2):
                self.assertEqual(here.call("ONCE", session, 1, "INCR", "n"), 1)
                self.assertEqual(there.call("ONCE", session, 2, "INCR", "n"), 1)
            self.assertEqual(there.call("ONCE", "CLOSE", session), 1)
            with self.assertRaisesRegex(ReplyError, "NOSESSION"):
                there.call("ONCE", session, 2, "INCR", "n")
            wait_for(
                lambda: not any(shard["sessions"] for shard in node.shards().values()),
                "the session to expire",
            )
            for client in (here, there):
                with self.assertRaisesRegex(ReplyError, "NOSESSION"):
                    client.call("ONCE", session, 2, "INCR", "n")

    def test_watchers_miss_nothing(self):
        cluster = self.begin(4, shards=2, replicas=3)
        project = resp.project_in_shard(1, 2)
        wait_for(lambda: any(n.info()["shards_held"] == "1" for n in cluster.nodes), "a map")
        watchers = [node.client(project) for node in cluster.nodes]
        start = [watcher.call("WATCHKEYS", "")[2] for watcher in watchers][0]
        written = []
        with cluster[1].client(project) as client:
            cluster[2].call("CLUSTER", "ISOLATE", project)
            while len(written) < 20 or splits_of(cluster[1])[:1] == [] or len(written) % 200:
                written.append(b"key-%d" % len(written))
                client.call("SET", written[-1], "x")
                time.sleep(0.002)
            self.wait_done(1)
            written.append(b"last")
            client.call("SET", written[-1], "x")
        for node in cluster.nodes:
            watchers.append(node.client(project))
            watchers[-1].call("WATCHKEYS", "", "FROM", start)
        for watcher in watchers:
            with watcher:
                keys = []
                while len(keys) < len(written):
                    _, _, kind, key = watcher.read()
                    keys += [key] if kind == b"set" else []
                self.assertEqual(keys, written)

    def test_a_node_that_was_away(self):
        cluster = self.begin(snapshot_log_bytes="64KiB", trailing_entries=1)
        cluster[3].stop()
        cluster.wait_ready()
        self.split("SPLIT", 0)
        self.split("SPLIT", 1)
        for project in PROJECTS:
            with cluster[1].client(project) as client:
                for _ in range(10):
                    client.call("SET", "fill", b"x" * 20000)
        cluster[3].start()
        cluster.wait_ready()
        cluster.wait_caught_up()
        cluster[1].kill()
        cluster.wait_ready()
        self.check_keys()

    def test_by_size_and_then_they_rest(self):
        self.begin(1, shard_split_size="1MiB", shard_split_load=0, shard_split_after="300ms")
        node = self.cluster[1]
        for project in PROJECTS:
            with node.client(project) as client:
                client.call("SET", "fill", b"x" * 300000)
        with node.client("large") as client:
            client.call("SET", "fill", b"x" * 5000000)
        node.wait_for_log("one project dominates the shard")

        def sizes():
            shards = {}
            for project in PROJECTS:
                shards.setdefault(shard_of(node, project), []).append(project)
            return [len(projects) for projects in shards.values()]

        wait_for(lambda: max(sizes()) <= 3, "no shard to be too large")
        self.assertLess(len(splits_of(node)), 8)
        self.check_keys()

    def test_by_the_number_of_projects(self):
        node = self.begin(1, shard_split_load=0, shard_split_after="300ms")[1]
        with node.client() as client:
            for start in range(0, 20000, 500):
                client.pipeline([("PROJECT", "CREATE", f"p{i}") for i in range(start, start + 500)])
        node.wait_for_log("splitting a shard.*reason=projects")
        self.wait_done(1)
        self.check_keys()

    def test_by_load(self):
        node = self.begin(1, shard_split_load=200, shard_split_after="1s")[1]
        with self.counting():
            node.wait_for_log("splitting a shard.*reason=load")
            wait_for(lambda: splits_of(node)[0]["state"] == b"done", "the split to be done")

"""Keys expire on every node alike, by the cluster's time."""

import time

from harness.case import ClusterTest, asan, gate_asan, quick, sanitizer
from harness.resp import project_in_shard
from harness.wait import wait_for


class ExpiryTest(ClusterTest):
    @gate_asan
    @asan
    def test_keys_vanish_on_all_nodes(self):
        """Never early, soon after the time, on every node, and gone for all commands at once."""
        cluster = self.start_cluster()
        projects = [project_in_shard(shard, 8) for shard in range(8)]
        for project in projects:
            with cluster[1].client(project) as client:
                client.call("SET", "lasting", "1")
                written = time.monotonic()
                client.call("SET", "fading", "1", "PX", 700)
            clients = [node.client(project) for node in cluster.nodes]
            while time.monotonic() < written + 0.4:
                for client in clients:
                    asked = client.call("GET", "fading")
                    # Checked only when the answer was in before the time was up.
                    if time.monotonic() < written + 0.6:
                        self.assertEqual(asked, b"1", "expired early")
            wait_for(lambda: clients[0].call("GET", "fading") is None, "the key to expire")
            for client in clients:
                self.assertIsNone(client.call("GET", "fading"))
                self.assertEqual(client.call("EXISTS", "fading"), 0)
                self.assertEqual(client.call("TTL", "fading"), -2)
                self.assertEqual(client.call("DEL", "fading"), 0)
                self.assertEqual(client.call("DBSIZE"), 1)
                self.assertEqual(client.call("GET", "lasting"), b"1")
                client.close()

    @quick
    def test_no_command_sees_a_key_after_its_ttl(self):
        """The TTL starts before SET is acknowledged, so a slow machine cannot make this fail."""
        node = self.start_cluster(1, shards=1)[1]
        script = "return redis.call('GET', KEYS[1])"
        cases = [
            ([("GET", "k")], None),
            ([("SCAN", 0)], [b"0", []]),
            ([("PEXPIRE", "k", 60000)], 0),
            ([("SETNX", "k", "mine")], 1),
            ([("EVAL", script, 1, "k")], None),
            ([("EVAL_RO", script, 1, "k")], None),
            ([("MULTI",), ("GET", "k"), ("EXEC",)], [None]),
            ([("WATCH", "k"), ("MULTI",), ("INCR", "k"), ("EXEC",)], [1]),
        ]
        with node.client() as client:
            for commands, expected in cases * 4:
                client.call("SET", "k", "v", "PX", 10)
                time.sleep(0.011)
                self.assertEqual(client.pipeline(commands)[-1], expected, commands)

    def test_idle_cluster_removes_expired_keys(self):
        """Nobody reads or writes: ticks alone let the keys go, in the counts of every node."""
        cluster = self.start_cluster(shards=1)
        with cluster[2].client() as client:
            # Counted before they have an expiry: one slow sync outlasts them all.
            client.pipeline([("SET", f"k{i}", "v") for i in range(1000)])
            self.assertGreater(cluster.leader_of().shards()[0]["keys"], 0)
            client.pipeline([("SET", f"k{i}", "v", "PX", 300 + i) for i in range(1000)])
        wait_for(
            lambda: all(node.shards()[0]["keys"] == 0 for node in cluster.nodes),
            "1000 keys to expire on all nodes",
            20,
        )
        # And when nothing is left to expire, the log rests.
        quiet = cluster[1].shards()[0]["commit"]
        time.sleep(1)
        self.assertLessEqual(cluster[1].shards()[0]["commit"], quiet + 1)

    @quick
    def test_points_in_time(self):
        """The cluster's time is not this machine's clock, but it starts out close to it."""
        client = self.start_cluster(shards=1)[1].client()
        now_ms = int(time.time() * 1000)
        client.call("SET", "k", "v", "PXAT", now_ms + 50000)
        self.assertAlmostEqual(client.call("PTTL", "k"), 50000, delta=20000)
        client.close()

    @sanitizer
    def test_leader_change_does_not_revive(self):
        """Seen expired once, a key never comes back, whoever leads; and none goes early."""
        cluster = self.start_cluster(shards=1)
        with cluster[1].client() as client:
            client.call("SET", "short", "1", "PX", 200)
            client.call("SET", "long", "1", "PX", 3600000)
        wait_for(lambda: cluster[1].call("GET", "short") is None, "expiry")
        for _ in range(3):
            leader = cluster.leader_of()
            leader.kill()
            others = cluster.others(leader)
            for node in others:
                self.assertIsNone(wait_for(lambda n=node: [n.call("GET", "short")], "a read")[0])
                self.assertEqual(node.call("GET", "long"), b"1")
            leader.start()
            cluster.wait_ready()
        left = cluster[2].call("PTTL", "long")
        self.assertTrue(0 < left <= 3600000)

    def test_time_goes_on_while_the_cluster_is_down(self):
        cluster = self.start_cluster(shards=1)
        cluster[1].call("SET", "k", "v", "PX", 1500)
        cluster[1].call("SET", "stays", "v", "EX", 1000)
        for node in cluster.nodes:
            node.stop()
        time.sleep(1.6)
        cluster.start()
        # The new leader's clock settles, then a tick takes the key away, for good.
        for node in cluster.nodes:
            wait_for(lambda n=node: n.call("GET", "k") is None, "the key to expire")
        for node in cluster.nodes:
            self.assertIsNone(node.call("GET", "k"))
            self.assertGreater(node.call("TTL", "stays"), 900)

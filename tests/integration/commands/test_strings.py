"""Counters, versions and SCAN with several clients at once, on three nodes."""

import random
import threading

from harness.case import ClusterTest, asan, quick, sanitizer
from harness.wait import wait_for


def scan_all(client, *options, between=None):
    """The keys of one whole scan, in the order of the answers."""
    cursor, keys = b"0", []
    while True:
        cursor, page = client.call("SCAN", cursor, *options)
        keys += page
        if cursor == b"0":
            return keys
        if between is not None:
            client = between(client)


class StringTest(ClusterTest):
    @sanitizer
    def test_concurrent_increments_add_up(self):
        """Clients of all nodes count in one key; each sum is answered once, none is lost."""
        cluster = self.start_cluster(shards=1)
        answers = []

        def count(node):
            with node.client() as client:
                for _ in range(10):
                    answers.extend(client.pipeline([("INCR", "n")] * 50))

        threads = [threading.Thread(target=count, args=(node,)) for node in cluster.nodes * 2]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(sorted(answers), list(range(1, 3001)))

    def test_versions_guard_concurrent_writers(self):
        """Each adds to a list of its own by GETVER and SET IFVER; no addition is overwritten."""
        cluster = self.start_cluster(shards=1)
        cluster[1].call("SET", "list", "")

        def add(node, letter):
            with node.client() as client:
                for _ in range(30):
                    while True:
                        value, version = client.call("GETVER", "list")
                        if client.call("SET", "list", value + letter, "IFVER", version) is not None:
                            break

        threads = [threading.Thread(target=add, args=(node, b"xyz"[node.id - 1 : node.id])) for node in cluster.nodes]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        value = cluster[1].call("GET", "list")
        self.assertEqual(sorted(value.decode()), sorted("xyz" * 30))

    @quick
    @asan
    def test_scan_while_keys_come_and_go(self):
        """What is there all the time is answered, whatever else is written and deleted meanwhile."""
        cluster = self.start_cluster(shards=1)
        stable = {f"stable:{i}".encode() for i in range(500)}
        with cluster[1].client() as client, cluster[2].client() as writer:
            client.pipeline([("SET", key, "v") for key in stable])
            draw = random.Random(5)

            def churn(scanner):
                name = f"stable:{draw.randrange(500)}-{draw.randrange(9)}"
                writer.call("DEL" if draw.random() < 0.5 else "INCR", name)
                return scanner

            seen = scan_all(client, "COUNT", 7, between=churn)
            self.assertLessEqual(stable, set(seen))
            self.assertEqual(len(seen), len(set(seen)))

    @asan
    def test_scan_survives_leader_changes_and_restarts(self):
        cluster = self.start_cluster(shards=1)
        keys = {f"key:{i}".encode() for i in range(1000)}
        with cluster[1].client() as client:
            client.pipeline([("SET", key, "v") for key in keys])
        changes = [0]

        def change_leader(client):
            changes[0] += 1
            if changes[0] % 4 != 0:
                return client
            client.close()
            leader = cluster.leader_of()
            leader.kill()
            leader.start()
            cluster.wait_ready()
            return wait_for(lambda: leader.client(), "a connection")

        seen = scan_all(cluster[1].client(), "COUNT", 75, between=change_leader)
        self.assertGreaterEqual(changes[0], 8)
        self.assertEqual(set(seen), keys)
        self.assertEqual(len(seen), len(keys), "no key was deleted, so no part came twice")
